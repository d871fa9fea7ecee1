"""Copies and restores of real nodes that share a backup destination."""

from __future__ import annotations

import asyncio
import os
import shlex
import shutil
import subprocess
import time

import pytest

from coord.cli.cluster.restore import node_in
from coord.core.backups.state import backups_of
from coord.node import backup_history, backup_log, backup_schedule
from coord.node.node import Hardware, Node
from coord.node.recovery.backups import restore_file
from coord.node.recovery.forks import SeveralHistoriesError, selector_of
from coord.storage.backup.encryption import create_key
from coord.storage.backup.errors import BackupError
from coord.storage.backup.listing import list_backups
from tests.support.cli import Cli
from tests.support.continuous_backups import BackedUpNodes
from tests.support.pages import Page
from tests.support.waiting import eventually

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def short_pauses(monkeypatch):
    monkeypatch.setattr(backup_history, "_WATCH_S", 0.1)
    monkeypatch.setattr(backup_history, "_WATCH_S_PER_FILE", 0)
    monkeypatch.setattr(backup_schedule, "_POLL_S", 0.05)
    monkeypatch.setattr(backup_schedule, "_FIRST_RETRY_MS", 0)


def beside(original, name, **settings):
    usual = {"backup_destination": str(original.place)}
    return BackedUpNodes(original.folder / name, **usual | settings)


async def put(nodes, *keys):
    async with nodes.client(use_session=False) as client:
        return [await client.kv.put(key, "") for key in keys][-1]


def first_backup_is_recorded(nodes):
    return backups_of(nodes.nodes["n1"].server.backend.state).slot_unix_ms


async def forked(*clusters):
    await eventually(lambda: all("BACKUP_FORKED" in one.activity.alarms for one in clusters))


async def choices(nodes):
    """Return the backup that each choice in the refusal leads to."""
    with pytest.raises(SeveralHistoriesError, match=r"have forked|those of a copy") as raised:
        await nodes.rebuilt()
    everything = raised.value.listing.histories
    names = [selector_of(one, everything) for one in raised.value.histories]
    return [await nodes.rebuilt(source=nodes.place / name) for name in names]


@pytest.mark.skipif(not shutil.which("jq"), reason="needs jq")
def test_two_copies_of_one_disk_that_are_both_restarted(tmp_path, monkeypatch, capsys):
    """The copy starts first, so nothing in the destination tells it from a restart."""
    production = BackedUpNodes(tmp_path / "it's here")
    copy = beside(production, "copy")

    async def fork():
        async with production, copy:
            await production.serving()
            await production.stored()
            await put(production, "shared")
            await production.stored()
            await production.stop()
            shutil.copytree(production.data(), copy.data())
            revisions = set()
            for nodes, keys in ((copy, "abc"), (production, "p")):
                await nodes.serving()
                revisions.add(await put(nodes, *keys))
                await nodes.stored()
            await forked(production, copy)
        return revisions

    revisions = asyncio.run(fork())
    monkeypatch.chdir(tmp_path)
    cli, place = Cli(monkeypatch, capsys), str(production.place)
    refused = cli("backup", "create", "my out", "--from", place)
    assert (refused.code, refused.err.count("last write 20")) == (1, 2)
    commands = [shlex.split(line)[1:] for line in refused.err.splitlines() if line[0] == " "]
    assert {cli(*words, "-o", "json").json["revision"] for words in commands} == revisions

    refused = cli(
        "backup", "create", "out", "--from", place, "--before-revision", "1", "-o", "json"
    )
    for one in refused.json["histories"]:
        assert cli(*shlex.split(one["command"])[1:]).json["revision"] == 0

    assert "history 2: " in cli("backup", "list", place).out
    histories = cli("backup", "list", place, "-o", "json").json["histories"]
    (of_copy,) = [one for one in histories if copy.endpoints()[0] in one["voters"]]
    listed = cli("backup", "list", place, "-o", "json").out
    jq = Page("operations/backup-forks.md").text.split("-o json | ")[1].splitlines()[0]
    variables = os.environ | {"FROM": of_copy["from"]}
    printed = subprocess.check_output(["sh", "-c", jq], input=listed, env=variables, text=True)
    own_files = printed.splitlines()

    async def end_the_fork():
        async with production:
            await production.serving()
            await forked(production)
            for path in own_files:
                os.unlink(path)
            await eventually(lambda: not production.activity.alarms)
            await production.stored()
        assert (await production.rebuilt()).manifest.revision == min(revisions)

    asyncio.run(end_the_fork())


async def test_an_idle_original_shows_a_fork_with_scheduled_backups_alone(tmp_path):
    """The copy writes far more than the original before it gets a destination."""
    settings = {"backup_log_interval_ms": 0, "backup_keep": 1}
    async with BackedUpNodes(tmp_path, **settings) as production:
        await production.serving()
        await eventually(lambda: first_backup_is_recorded(production))
        async with beside(production, "copy", backup_destination="", **settings) as copy:
            shutil.copytree(production.data(), copy.data())  # as a volume snapshot does
            server = production.nodes["n1"].server
            last_index = server.replicator.status().last_log_index
            branch = backups_of(server.backend.state).branches.current
            await copy.serving()
            revisions = {await put(copy, *"abcdefghij"), await put(production, "p")}
            backend = copy.nodes["n1"].server.backend
            await eventually(lambda: not backups_of(backend.state).branches.current)
            assert dict(backups_of(backend.state).branches.ended)[branch] <= last_index
        async with beside(production, "copy", backup_interval_ms=1_000, **settings) as copy:
            await copy.serving()
            await forked(production, copy)
    assert {info.manifest.revision for info in await choices(production)} == revisions


async def test_a_restore_to_an_earlier_moment_is_a_fork_only_if_the_old_cluster_continues(tmp_path):
    async with BackedUpNodes(tmp_path) as old, beside(old, "restored") as restored:
        await old.serving()
        await old.stored()
        mistake = await put(old, "right", "wrong")
        await old.stored()
        await old.stop()
        earlier = await old.rebuilt(before_revision=mistake)
        restore_file(earlier.path, None, node_in(restored.file())[1])
        await restored.serving()
        async with restored.client() as client:
            await client.cluster.resume()
        revision = await put(restored, "again")
        await restored.stored()
        assert (await old.rebuilt()).manifest.revision >= revision
        assert not restored.activity.alarms
        await old.serving()
        await forked(old, restored)
    assert {info.manifest.revision for info in await choices(old)} == {mistake, revision}


async def test_an_idle_cluster_notices_that_a_restored_one_has_replaced_it(tmp_path):
    settings = {"backup_log_interval_ms": 0}
    async with (
        BackedUpNodes(tmp_path, **settings) as old,
        beside(old, "drill", **settings) as drill,
    ):
        await old.serving()
        await eventually(lambda: first_backup_is_recorded(old))
        restore_file((await old.rebuilt()).path, None, node_in(drill.file())[1])
        await drill.serving()
        async with drill.client() as client:
            await client.cluster.resume()
        await forked(old, drill)
    assert len(await choices(old)) == 2


async def test_a_leader_whose_wrong_clock_fails_its_backups_hands_over(tmp_path, monkeypatch):
    wrong, write = set(), backup_log.write_piece

    def checking_the_time(place, piece, manifest, *rest):
        if manifest.node_id in wrong:
            raise BackupError("certificate is not yet valid")
        write(place, piece, manifest, *rest)

    def clock_of(node_id):
        return lambda: time.time_ns() - (node_id in wrong) * 1_200 * 10**9

    monkeypatch.setattr(backup_log, "write_piece", checking_the_time)
    monkeypatch.setattr(backup_schedule, "_HAND_OVER_PAUSES_S", (0.5, 0.5))
    async with BackedUpNodes(tmp_path, 3) as nodes:
        nodes.bootstrap_if_empty("n1")
        for node_id in nodes.ids:
            node = Node(nodes.config(node_id), Hardware(wall_ns=clock_of(node_id)))
            await node.start()
            nodes.nodes[node_id] = node
        await nodes.stored()
        await eventually(lambda: nodes.leader)
        wrong.add(nodes.leader)
        await eventually(lambda: nodes.leader not in ("", *wrong))
        async with nodes.client() as client:
            revision = await client.kv.put("k", "")
        await nodes.stored()
    assert (await nodes.rebuilt()).manifest.revision >= revision
    assert len(list_backups(nodes.place).histories) == 1


async def test_a_restored_cluster_without_the_key_raises_the_alarm(tmp_path):
    key = create_key(tmp_path / "key")
    async with (
        BackedUpNodes(tmp_path, backup_key_file=str(tmp_path / "key")) as old,
        beside(old, "restored") as restored,
    ):
        await old.serving()
        await old.stored()
        await old.stop()
        restore_file((await old.rebuilt(key)).path, key, node_in(restored.file())[1])
        await restored.serving()
        async with restored.client() as client:
            await client.cluster.resume()
        await eventually(lambda: "BACKUP_UNENCRYPTED" in restored.activity.alarms)
        await eventually(lambda: restored.activity.schedule_failure.error)
    assert {info.key_id for info in list_backups(old.place).backups} == {key.id}
