"""What the leader stores through failovers, wipes and faults of the destination."""

from __future__ import annotations

import os
import shutil
import threading
import time

import pytest

from coord.cli.cluster.restore import node_in
from coord.client import CoordError
from coord.node import backup_log, backup_schedule
from coord.node.config import ConfigError, load_config
from coord.node.recovery.backups import restore_file
from coord.node.recovery.moments import iso_time
from coord.node.recovery.stopped import open_stopped
from coord.storage.backup import saving
from coord.storage.backup.directory import Directory
from coord.storage.backup.encryption import create_key
from coord.storage.backup.errors import BackupError
from coord.storage.backup.locations import open_backup
from tests.support.backups import verified
from tests.support.continuous_backups import BackedUpNodes
from tests.support.fake_s3 import fake_s3
from tests.support.history import finish, ids
from tests.support.waiting import eventually

pytestmark = pytest.mark.slow
SHORT_LOG = {"snapshot_bytes": 65_536, "keep_entries": 1}


async def assert_nothing_is_lost(nodes, key=None, source=None):
    """Stop a single node, and compare its directory with what the destination gives."""
    await nodes.stop()
    info = await nodes.rebuilt(key, source)
    with open_stopped(nodes.data()) as node:
        assert verified(info.path, key).digest == node.machine.digest()
    return info


async def restore(nodes, info):
    nodes.lose_disk("n1")
    restore_file(info.path, None, node_in(nodes.file())[1])
    await nodes.serving()


async def compact(nodes, client):
    status = nodes.nodes["n1"].server.replicator.status
    index = status().applied_index + 10
    while status().first_log_index <= index:
        await client.kv.put("large", os.urandom(30_000))


async def test_failovers_leave_no_gap(tmp_path):
    async with BackedUpNodes(tmp_path, 3) as nodes, nodes.client() as client:
        await nodes.serving()
        await nodes.stored()
        for crashes in (True, False, True):
            revision = await client.kv.put("k", os.urandom(5_000))
            leader = nodes.leader
            if crashes:
                nodes.nodes[leader].server.replicator.fail(OSError("crash"))
            await nodes.stop(leader)
            await nodes.serving(leader)
            now_ms = await nodes.stored()
        (period,) = nodes.periods()
        assert len(period.backups) == 1
        assert len({piece.term for piece in period.pieces}) >= 4
        status = (await client.cluster.status()).backup
        assert (status.restorable_from_unix_ms, status.error) == (period.from_ms, "")
        assert status.restorable_until_unix_ms > now_ms
        assert (await nodes.rebuilt()).manifest.revision >= revision


async def test_compaction_a_wipe_and_a_shutdown_within_one_interval_lose_nothing(tmp_path):
    async with BackedUpNodes(tmp_path, backup_log_interval_ms=3_600_000, **SHORT_LOG) as nodes:
        await nodes.serving()
        await eventually(lambda: nodes.activity.restorable_until_ms)
        async with nodes.client() as client:
            await compact(nodes, client)
            await client.kv.put("before", "the wipe")
            await eventually(nodes.nodes["n1"].server.replicator.wipe(True))
            await client.kv.put("after", "the wipe")
        await assert_nothing_is_lost(nodes)
        assert len(nodes.periods()) == 1


@pytest.mark.parametrize("fault", ["fails", "hangs"])
async def test_a_bad_destination_delays_nothing_and_is_reported(tmp_path, monkeypatch, fault):
    works, write = threading.Event(), backup_log.write_piece

    def faulty(*arguments):
        if not works.wait(60 if fault == "hangs" else 0):
            raise BackupError("no space left")
        write(*arguments)

    monkeypatch.setattr(backup_log, "_MAX_PENDING_BYTES", 50_000)
    async with BackedUpNodes(tmp_path, **SHORT_LOG) as nodes:
        await nodes.serving()
        before_ms = await nodes.stored()
        monkeypatch.setattr(backup_log, "write_piece", faulty)
        monkeypatch.setattr(backup_log, "_SLOW_S", 0.3 if fault == "hangs" else 60)
        async with nodes.client() as client:
            await compact(nodes, client)
            in_gap = await client.kv.put("k", "v")
            await eventually(nodes.nodes["n1"].server.replicator.wipe(True))
            await eventually(lambda: nodes.activity.alarms)
            status = await client.cluster.status()
            assert status.members[0].alarms == ("BACKUP_FAILED",)
            assert {"fails": "no space", "hangs": "not responded"}[fault] in status.backup.error
            monkeypatch.setattr(backup_log, "_SLOW_S", 60)
            works.set()
            await nodes.stored()
            assert not nodes.activity.alarms
        await assert_nothing_is_lost(nodes)
        first, second = nodes.periods()
        await nodes.rebuilt(until_ms=before_ms)
        gap = f"gap until {iso_time(second.from_ms)}.* --until {iso_time(first.until_ms)}"
        with pytest.raises(BackupError, match=gap):
            await nodes.rebuilt(before_revision=in_gap)


@pytest.mark.parametrize("keep", [1, 2])
async def test_pieces_are_pruned_with_their_backup(tmp_path, keep):
    async with BackedUpNodes(tmp_path, backup_keep=keep) as nodes:
        await nodes.serving()
        await nodes.stored()
        first, from_ms = min(nodes.place.glob("*.backuplog")), nodes.activity.restorable_from_ms
        foreign = first.with_name(first.name.replace("scheduled-", "scheduled-0"))
        partial = first.with_name(f".{first.name}.0123abcd.partial")
        for copy in (foreign, partial):
            shutil.copy(first, copy)
        nodes.nodes["n1"].config.backup_interval_ms = 1_000
        await eventually(lambda: not first.exists() and not partial.exists())
        await eventually(lambda: nodes.activity.restorable_from_ms > from_ms)
        foreign.unlink()
        await assert_nothing_is_lost(nodes)


async def test_a_locked_backup_is_reported_and_keeps_no_other_file(tmp_path, monkeypatch):
    async with BackedUpNodes(tmp_path, backup_keep=1) as nodes:
        await nodes.serving()
        await nodes.stored()
        (locked,), piece = nodes.place.glob("*.backup"), min(nodes.place.glob("*.backuplog"))
        delete = Directory.delete

        def refusing(place, name):
            if name == locked.name:
                raise BackupError(f"{name} is locked")
            delete(place, name)

        monkeypatch.setattr(Directory, "delete", refusing)
        nodes.nodes["n1"].config.backup_interval_ms = 1_000
        await eventually(lambda: not piece.exists())
        await eventually(lambda: f"remain: {locked.name} is locked" in nodes.activity.failure.error)
        monkeypatch.setattr(Directory, "delete", delete)
        await eventually(lambda: not locked.exists() and not nodes.activity.alarms)


async def test_backups_under_a_retention_lock_keep_their_log(tmp_path, monkeypatch):
    async with BackedUpNodes(tmp_path, backup_keep=1) as nodes:
        await nodes.serving()
        before_ms, attempts = await nodes.stored(), []
        async with nodes.client() as client:
            await client.kv.put("k", "between two backups")

        def refusing(_, name):
            attempts.append(name)
            raise BackupError(f"{name} is locked")

        monkeypatch.setattr(Directory, "delete", refusing)
        nodes.nodes["n1"].config.backup_interval_ms = 1_000
        await eventually(lambda: "is locked" in nodes.activity.failure.error)
        await nodes.stop()
        assert not [name for name in attempts if name.endswith(".backuplog")]
        await nodes.rebuilt(until_ms=before_ms)


@pytest.mark.parametrize("call", ["exists", "upload", "reading", "files"])
async def test_a_hung_destination_cannot_keep_the_process_alive(tmp_path, monkeypatch, call):
    hung, released = [], threading.Event()

    def hang(*_):
        hung.append(threading.current_thread())
        released.wait()
        raise BackupError("timed out")

    monkeypatch.setattr(Directory, call, hang)
    monkeypatch.setattr(saving, "_CLEANUP_S", 0)
    try:
        async with BackedUpNodes(tmp_path, backup_log_interval_ms=0) as nodes:
            await nodes.serving()
            await eventually(lambda: hung)
        assert all(thread.is_alive() and thread.daemon for thread in hung)
    finally:
        released.set()
    await eventually(lambda: not any(thread.is_alive() for thread in hung))


async def test_deleted_files_and_a_new_key_begin_a_new_chain(tmp_path, monkeypatch):
    monkeypatch.setattr(backup_schedule, "_FIRST_RETRY_MS", 0)
    old, new = create_key(tmp_path / "key"), create_key(tmp_path / "new")
    async with BackedUpNodes(tmp_path, backup_key_file=str(tmp_path / "key")) as nodes:
        await nodes.serving()
        await nodes.stored()
        nodes.place.rename(tmp_path / "gone")
        now_ms = await nodes.stored()
        (tmp_path / "new").replace(tmp_path / "key")
        await eventually(lambda: nodes.activity.restorable_from_ms > now_ms)
        async with nodes.client() as client:
            await client.kv.put("k", secret := os.urandom(100))
        await assert_nothing_is_lost(nodes, new)
        verified((await nodes.rebuilt(old, until_ms=now_ms)).path, old)
        assert not any(secret in file.read_bytes() for file in nodes.place.iterdir())


async def test_a_restored_cluster_succeeds_the_original_but_an_empty_one_does_not(tmp_path):
    async with BackedUpNodes(tmp_path) as nodes:
        await nodes.serving()
        await nodes.stored()
        original = await assert_nothing_is_lost(nodes)
        await restore(nodes, original)
        async with nodes.client() as client:
            await client.cluster.resume()
        await nodes.stored()
        restored = await assert_nothing_is_lost(nodes)
        again = await nodes.rebuilt(until_ms=original.manifest.created_unix_ms)
        assert verified(again.path) == verified(original.path)
        with pytest.raises(BackupError, match="gap until"):  # the hold
            await nodes.rebuilt(before_revision=10**15)

        nodes.lose_disk("n1")
        await nodes.serving()
        await nodes.stored()
        with pytest.raises(BackupError, match="several clusters") as raised:
            await nodes.rebuilt()
        chosen = await nodes.rebuilt(source=str(raised.value).split("--from ")[2].split()[0])
        assert verified(chosen.path) == verified(restored.path)


async def test_the_history_has_the_runs_of_the_backup_and_the_log_except_erased_ones(tmp_path):
    payloads, runs = [os.urandom(5_000) for _ in range(4)], []
    async with BackedUpNodes(tmp_path) as nodes:
        await nodes.serving()
        await nodes.stored()
        async with nodes.client() as client:
            for number, payload in enumerate(payloads):
                runs.append(await finish(client, payload=payload, retention_ms=1))
                await eventually(lambda: not nodes.nodes["n1"].server.backend.state.tasks)
                if number == 1:
                    nodes.place.rename(tmp_path / "gone")  # forces a full backup
                    await nodes.stored()
            for run in runs[::2]:
                await client.history.erase(run)
        info = await assert_nothing_is_lost(nodes)
        with open_backup(info.path) as reader:
            content = b"".join(reader.history())
        assert [payload in content for payload in payloads] == [False, True] * 2
        await restore(nodes, info)
        async with nodes.client() as client:
            assert await ids(client) == runs[1::2]
            assert [(await client.history.get(run)).input for run in runs[1::2]] == payloads[1::2]
            assert not (await client.history.status()).gaps


async def test_a_node_that_stops_at_an_entry_stores_all_earlier_ones(tmp_path, monkeypatch):
    async with BackedUpNodes(tmp_path, backup_log_interval_ms=3_600_000) as nodes:
        await nodes.serving()
        await eventually(lambda: nodes.activity.restorable_until_ms)
        nodes.record_states()
        machine = nodes.nodes["n1"].server.state_machine.machine
        async with nodes.client(use_session=False) as client:
            await client.kv.put("paid", "yes")
            monkeypatch.setattr(
                machine, "apply", lambda batch, apply=machine.apply: apply(batch).bug
            )
            with pytest.raises(CoordError):
                await client.kv.put("trigger", "", timeout_ms=500)
        await nodes.stop()
        last = max(nodes.seen.values())
        for limit in ({}, {"before_index": last.index + 1}):
            assert verified((await nodes.rebuilt(**limit)).path).digest == last.digest


async def test_a_time_that_the_clock_passed_twice_is_not_guessed(tmp_path, monkeypatch):
    async with BackedUpNodes(tmp_path) as nodes:
        await nodes.serving()
        began_ms, clock = await nodes.stored(), nodes.nodes["n1"].server.clock
        async with nodes.client(use_session=False) as client:
            with monkeypatch.context() as patch:
                patch.setattr(clock, "_wall_ns", lambda: time.time_ns() + 300 * 10**9)
                await client.kv.put("k", "ahead")
                await eventually(lambda: nodes.activity.restorable_until_ms > began_ms + 200_000)
            revision = await client.kv.put("k", "corrected")
        await eventually(lambda: nodes.activity.restorable_until_ms < began_ms + 200_000)
        await nodes.stored()
        with pytest.raises(BackupError, match="more than once") as raised:
            await nodes.rebuilt(until_ms=await nodes.stored())
        index = int(str(raised.value).split()[-4])
        assert (await nodes.rebuilt(before_index=index)).manifest.revision == revision


async def test_s3_as_the_destination(tmp_path, monkeypatch):
    with fake_s3(monkeypatch):
        async with BackedUpNodes(tmp_path, backup_destination="s3://bucket/prod") as nodes:
            await nodes.serving()
            await nodes.stored()
            async with nodes.client() as client:
                await client.kv.put("k", "v")
            await assert_nothing_is_lost(nodes, source="s3://bucket/prod")


@pytest.mark.parametrize(
    "more", [{"data_dir": "d"}, {"in_memory": True, "backup_destination": "b"}]
)
def test_the_interval_needs_a_destination_and_a_log(more):
    with pytest.raises(ConfigError, match="backup_log_interval_ms: needs backup_destination"):
        load_config({"backup_log_interval_ms": 10_000, **more})
