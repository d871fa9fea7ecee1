"""The entry point of `python -m bench.timeline.node CONFIG FILE`: `coord serve` that writes its
moments to FILE at the end."""

from __future__ import annotations

import sys
from pathlib import Path

from bench.timeline.notes import Notes
from coord.node.config import load_config
from coord.node.rpc.streams.calls import _ClientStream
from coord.node.rpc.streams.outgoing import Outgoing
from coord.node.runtime.proposer import Proposer
from coord.node.serve import run
from coord.replication.host.driver import ReplicaDriver
from coord.replication.raft.engine_owner import EngineOwner
from coord.replication.storage.operations import LogWriter
from coord.replication.storage.storage import _LogWorker


def main(config: Path, file: Path) -> int:
    notes = Notes()
    notes.calls(_ClientStream, "_begin", begun="request")
    notes.calls(Proposer, "_propose", ended="proposed")
    notes.calls(ReplicaDriver, "_flush", ended="sent")
    notes.calls(ReplicaDriver, "on_message", begun="message", ended="message taken")
    notes.calls(_LogWorker, "_write", begun="write")
    notes.calls(LogWriter, "sync", begun="sync", ended="synced")
    notes.calls(ReplicaDriver, "on_synced", begun="sync known", ended="acknowledged")
    notes.calls(EngineOwner, "engine_apply", ended="applied")
    notes.calls(Outgoing, "_next_message", begun="answer")
    try:
        return run(load_config(config_file=config))
    finally:
        notes.write(file)


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1]), Path(sys.argv[2])))
