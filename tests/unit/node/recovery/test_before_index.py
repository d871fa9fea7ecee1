"""The state of a stopped node before a log entry, and what `coord recover` says about it."""

from __future__ import annotations

import asyncio
import io
import json
from pathlib import Path

import pytest

from coord.node.node import EXIT_FATAL, Node
from coord.node.recovery.errors import RecoveryError
from coord.node.recovery.stopped import open_stopped
from tests.support.coord_command import coord_here
from tests.support.disk_nodes import DiskNodes, files_in
from tests.support.state_machine_bugs import SECRET, TRIGGER_KEY, planted_bugs
from tests.support.waiting import eventually


async def test_an_entry_that_fails_only_at_replay(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    def recover(*arguments: object, code: int = 0) -> str:
        capsys.readouterr()
        done = coord_here(capsys, "recover", "--config", str(nodes.file()), *map(str, arguments))
        assert done.returncode == code, done.stderr
        return " ".join((done.stdout + done.stderr).split())

    async with DiskNodes(tmp_path, snapshot_bytes=65_536) as nodes:
        await nodes.serving()
        server = nodes.nodes["n1"].server
        async with nodes.client(use_session=False) as client:
            await client.kv.put("large", bytes(70_000))
            await eventually(lambda: server.replicator.status().snapshot_index)
            await client.kv.put("before", "")
            kept, digest = server.replicator.status(), server.state_machine.machine.digest()
            await client.kv.put(TRIGGER_KEY, SECRET)
        await nodes.stop()
        monkeypatch.setenv("COORD_SNAPSHOT_BYTES", "10000000")
        await nodes.serving()  # the dropped entries include a later term
    index, files = kept.applied_index + 1, files_in(nodes.data())

    with open_stopped(nodes.data(), 10**9) as whole:
        assert (whole.dropped_entries, whole.is_complete) == (0, True)
        assert whole.term > kept.term
    with open_stopped(nodes.data(), index) as cut:
        assert (cut.index, cut.term, cut.machine.digest()) == (index - 1, kept.term, digest)
        assert (cut.dropped_entries, cut.is_complete) == (whole.index - cut.index, False)
    with open_stopped(nodes.data(), kept.snapshot_index + 1) as snapshot:
        assert snapshot.index == kept.snapshot_index
    with pytest.raises(RecoveryError, match=r"the snapshot in .* includes"):
        open_stopped(nodes.data(), kept.snapshot_index).__enter__()
    assert "WARNING: this node's log ends" in recover("--dry-run", "--before-index", 10**9)

    with planted_bugs():
        refusal = recover("--yes", code=1)
        assert f"entry {index} raised KeyError (requests: 1 KV_PUT). If other nodes" in refusal
        assert f"--before-index {index} " in refusal
        assert SECRET not in refusal
        assert "reproduces no bug" in recover("--dry-run", "--before-index", index - 1)
        monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(b"n\n")))
        asked = recover("--before-index", index, code=1)
        assert f"Drop {cut.dropped_entries} log entries and make" in asked
        assert "before an upgrade, all writes after" in asked
        assert files_in(nodes.data()) == files
        facts = json.loads(recover("--before-index", index, "--yes", "-o", "json"))
    assert (facts["dropped_entries"], facts["may_lose_writes"]) == (cut.dropped_entries, True)


async def test_a_fixed_build_needs_no_recovery(tmp_path: Path, monkeypatch) -> None:
    # Otherwise loggers are cached, and later tests cannot capture their events.
    monkeypatch.setattr("coord.node.node.set_up_logs", lambda *_, **__: None)
    async with DiskNodes(tmp_path) as nodes, nodes.client(use_session=False) as client:
        await nodes.serving()
        await client.kv.put(TRIGGER_KEY, SECRET)
        await client.kv.put("later", "")
        await nodes.stop()
        with planted_bugs():
            assert await asyncio.wait_for(Node(nodes.config()).run(), 30) == EXIT_FATAL
        await nodes.serving()
        found = await client.kv.get(TRIGGER_KEY)
        assert (found and found.version) == 1
        assert await client.kv.get("later")


async def test_a_lagging_node_may_lack_writes(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    async with DiskNodes(tmp_path, 3) as nodes:
        await nodes.serving()
    command = ("recover", "--config", str(nodes.file()), "--dry-run", "--before-index")
    shown = coord_here(capsys, *command, "500").stdout
    assert "may lack acknowledged writes" in " ".join(shown.split())
    assert "no state before entry 1" in coord_here(capsys, *command, "1").stderr
