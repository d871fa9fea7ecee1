"""The entry point of a process that checks the runs of an unpacked release.

    python -m agentnode.offline.release_main FOLDER

Standard input brings the credentials, and standard output gets a line for each finding."""

from __future__ import annotations

import asyncio
import os
import sys
from pathlib import Path
from typing import BinaryIO

from agentnode.base import identity, logs
from agentnode.handler.registry import Registry
from agentnode.offline.check import Check
from agentnode.offline.in_release import FINISHED, REQUEST, Finding, Request
from agentnode.releases.main import load_release
from agentnode.runners.in_process import note_handlers
from agentnode.runners.loop import new_loop
from coord.client import Client
from coord.client.transport.read_only import refusing_writes


async def _check(registry: Registry, request: Request, output: BinaryIO) -> None:
    def send(line: bytes) -> None:
        output.write(line)
        output.flush()

    def on_finding(finding: Finding) -> None:
        send(finding.model_dump_json().encode() + b"\n")

    async with Client(request.endpoints) as client:
        check = Check(registry, client, request.queues, (), (), request.timeout_s, request.keep)
        await check.run_as_release(request.release, request.task_ids, on_finding)
    send(FINISHED)


def main() -> None:
    folder = sys.argv[1]
    request = Request.model_validate_json(Path(folder, REQUEST).read_bytes())
    logs.configure(level="warning")
    identity.receive()
    with open(os.dup(1), "wb") as output, refusing_writes():
        os.dup2(2, 1)  # for what the application prints
        registry = load_release(folder)
        note_handlers(registry)
        with asyncio.Runner(loop_factory=new_loop) as runner:
            runner.run(_check(registry, request, output))


if __name__ == "__main__":
    main()
