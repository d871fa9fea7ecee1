"""Backups of one node, through the client: their content, their right and their record."""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from coord.client import (
    BackupFailedError,
    Client,
    InvalidArgumentError,
    TaskSpec,
)
from coord.client.backups import RECORD_BACKUP
from coord.core.auth.state import auth_tables
from coord.core.base.table import ViewGivenUpError
from coord.core.snapshot import StateView
from coord.node.rpc.services.backups import MAX_RUNNING, backup_parts
from coord.node.rpc.streams.backup import PATH
from coord.node.runtime.errors import CallError
from coord.node.runtime.state_copy import BUSY_REST, HURRIED_REST, IDLE_REST, Pace
from coord.pb import backup_pb2 as pb
from tests.support.backups import verified
from tests.support.rpc import LocalNode, local_node, refused
from tests.support.secured import Person, secured_node
from tests.support.waiting import eventually


def client_of(node: LocalNode) -> Client:
    return Client(f"127.0.0.1:{node.server.port}", use_session=False)


@pytest.fixture
async def node() -> AsyncIterator[LocalNode]:
    async with local_node() as node:
        yield node


async def test_the_backup_has_the_nodes_digest_and_shows_in_the_status(
    node: LocalNode, tmp_path: Path
) -> None:
    async with client_of(node) as client:
        await client.tasks.submit_many([TaskSpec("q", b"%d" % n) for n in range(700)])
        await client.kv.put("large", b"'\"" * 200_000)  # digested in several slices
        machine = node.server.state_machine.machine
        digest, revision = machine.digest(), machine.revision
        info = await client.backups.create(tmp_path)
        status = await client.cluster.status()
    assert verified(info.path).digest == digest
    assert (info.manifest.revision, info.manifest.max_age_ms) == (revision, 0)
    assert (status.revision, status.backup.last_revision) == (revision, revision)
    assert status.backup.last_unix_ms == info.manifest.created_unix_ms


async def test_writes_during_a_backup_do_not_change_it(node: LocalNode) -> None:
    async with client_of(node) as client:
        for n in range(3):
            await client.kv.put(f"k{n}", bytes(300_000))
        digest, found = node.server.state_machine.machine.digest(), []
        async for part in backup_parts(node.server.backend, is_current=True):
            await client.kv.put("k2", b"%d" % len(found))
            found.append(part.digest)
    assert len(found) > 4
    assert found[-1] == digest


async def test_a_view_that_is_given_up_fails_cleanly(
    node: LocalNode, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def give_up(*_: object) -> None:
        raise ViewGivenUpError

    monkeypatch.setattr(StateView, "next_rows", give_up)
    async with client_of(node) as client:
        with pytest.raises(BackupFailedError, match="changed faster than the backup"):
            await client.backups.create(tmp_path)
    assert not os.listdir(tmp_path)
    assert node.server.backend.backups.running == 0


async def test_a_client_that_leaves_releases_the_view(node: LocalNode, tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    async with client_of(node) as client:
        await client.kv.put("k", "v")
        with pytest.raises(BackupFailedError, match="must be a directory"):
            await client.backups.create(tmp_path / "file")
        await eventually(lambda: not node.server.backend.backups.running)
        assert not any(table._views for table in node.server.backend.state.tables())
        assert not (await client.cluster.status()).backup.last_unix_ms


async def test_a_node_takes_only_a_few_backups_at_a_time(node: LocalNode) -> None:
    copies = [backup_parts(node.server.backend, is_current=True) for _ in range(MAX_RUNNING + 1)]
    for copy in copies[:-1]:
        await anext(copy)
    with pytest.raises(CallError, match="is taking 2 backups"):
        await anext(copies[-1])
    for copy in copies:
        await copy.aclose()


async def test_the_record_keeps_the_newest_backup_and_none_from_the_future(node: LocalNode) -> None:
    async with client_of(node) as client:

        async def record(revision: int, unix_ms: int) -> None:
            request = pb.RecordBackupRequest(
                revision=revision, created_unix_ms=unix_ms, node_id="n1"
            )
            await client._core.caller.call(RECORD_BACKUP, request, client._core.deadline(None))

        await client.kv.put("k", "v")
        state = node.server.backend.state
        await record(state.revision, 1 << 50)
        recorded_at = state.wall_ms
        await record(state.revision - 1, 5)
        with pytest.raises(InvalidArgumentError, match="revision"):
            await record(state.revision + 1, 5)
        backup = (await client.cluster.status()).backup
        assert (backup.last_revision, backup.last_unix_ms) == (state.revision, recorded_at)


async def test_backups_need_their_own_right_and_are_audited() -> None:
    async def first_part(person: Person, **request: bool) -> pb.BackupPart:
        stream = person.channel.stream_stream(PATH)(metadata=person.metadata)
        await stream.write(pb.CreateBackupRequest(**request).SerializeToString())
        part = pb.BackupPart.FromString(await stream.read())
        stream.cancel()
        return part

    async with secured_node() as node:
        await node.put_role("backups", ("read", "backup", b"", b""))
        for name, role in {
            "reader": ("reader", "*"),
            "operator": ("operator", "*"),
            "tenant": ("admin", "team"),
            "local": ("backups", "team"),
        }.items():
            person = await node.person(name, role, namespace="team")
            for stale in (False, True):
                _, reason, _, message = await refused(first_part(person, stale=stale))
                assert (reason, "may not read backups" in message) == ("PERMISSION_DENIED", True)
        assert (await first_part(await node.person("cron", ("backups", "*")))).manifest.revision
        audit = auth_tables(node.node.server.backend.state).audit

        def outcomes() -> dict[str, str]:
            return {one.user: one.outcome for one in audit.values() if one.action == PATH[1:]}

        await eventually(lambda: "cron" in outcomes())
        assert outcomes()["cron"] != outcomes()["operator"] == "PERMISSION_DENIED"


async def test_a_backup_yields_while_there_are_requests(monkeypatch: pytest.MonkeyPatch) -> None:
    counts, pauses = {"seconds": 0.0, "requests": 0}, []

    def work() -> bool:
        counts["seconds"] += 0.004
        return True

    async def sleep(seconds: float) -> None:
        pauses.append(seconds / 0.004)

    pace = Pace(lambda: counts["requests"], lambda: counts["seconds"])
    with monkeypatch.context() as patch:
        patch.setattr(asyncio, "sleep", sleep)
        for requests, hurry in ((1_000, False), (1_000, True), (2, False), (100, False)):
            counts["seconds"] += 1
            counts["requests"] += requests
            await pace.run(work, hurry=hurry)
    assert pauses == pytest.approx([BUSY_REST, HURRIED_REST, IDLE_REST, BUSY_REST])


async def test_reads_and_writes_count_as_requests(node: LocalNode) -> None:
    requests = node.server.backend.backups.pace._requests
    async with client_of(node) as client:
        await client.kv.put("k", "first")  # the first key skips a revision
        before = requests()
        await client.kv.put("k", "v")
        await client.kv.get("k")
        await client.queues.list()
    assert requests() == before + 3
