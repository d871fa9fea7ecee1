"""Real nodes whose cluster remembers its backups: their settings, their files and their sites."""

from __future__ import annotations

import asyncio
import json
import shutil
import socket

import pytest

from coord.cli.cluster.restore import node_in
from coord.client.transport.errors import BackupFailedError
from coord.core.backups.state import backups_of
from coord.node import backup_history, backup_policy, backup_schedule, backup_sites
from coord.node.config import ConfigError, ServerConfig, load_config
from coord.node.recovery.backups import restore_file
from coord.node.recovery.forks import SeveralHistoriesError, selector_of
from coord.storage.backup.directory import Directory
from coord.storage.backup.encryption import create_key
from coord.storage.backup.listing import list_backups
from tests.support.cli import Cli
from tests.support.continuous_backups import BackedUpNodes
from tests.support.waiting import eventually

pytestmark = pytest.mark.slow
NO_DESTINATION = {"backup_destination": None, "backup_log_interval_ms": None}


@pytest.fixture(autouse=True)
def short_pauses(monkeypatch):
    monkeypatch.setattr(backup_history, "_WATCH_S", 0.1)
    monkeypatch.setattr(backup_history, "_WATCH_S_PER_FILE", 0)
    monkeypatch.setattr(backup_policy, "_POLL_S", 0.05)
    monkeypatch.setattr(backup_schedule, "_POLL_S", 0.05)
    monkeypatch.setattr(backup_schedule, "_FIRST_RETRY_MS", 0)


def change(nodes, node_id="n1", **settings):
    """Edit a node's configuration file. None removes a setting."""
    file = nodes.file(node_id)
    kept = [one for one in file.read_text().splitlines() if one.split(" =")[0] not in settings]
    new = [f"{name} = {json.dumps(value)}" for name, value in settings.items() if value is not None]
    file.write_text("\n".join([*kept, *new]))


def policy(nodes, node_id="n1"):
    return backups_of(nodes.nodes[node_id].server.backend.state).policy


def alarms(nodes, node_id="n1"):
    return nodes.nodes[node_id].server.backend.backups.alarms


def names(nodes):
    return {file.name for file in nodes.place.glob("*.backup*") if file.name[0] != "."}


def encrypted(folder, count=1, **settings):
    create_key(folder / "key")
    return BackedUpNodes(folder, count, backup_key_file=str(folder / "key"), **settings)


async def test_a_leader_without_the_settings_hands_over_to_the_node_that_has_them(tmp_path):
    async with encrypted(
        tmp_path, 3, election_timeout_ms=1_000, transfer_timeout_ms=5_000
    ) as nodes:
        await nodes.serving()
        await nodes.stored()
        await nodes.stop()
        change(nodes, "n1", backup_key_file=None)
        change(nodes, "n2", **NO_DESTINATION)
        await nodes.serving("n1", "n2")
        wanted = {"n1": ("BACKUP_FAILED", "BACKUP_UNENCRYPTED"), "n2": ("BACKUP_FAILED",)}
        async with nodes.client("n1", "n2") as client:
            for node_id in wanted:
                if nodes.leader != node_id:
                    await client.cluster.transfer_leader(node_id)
                await eventually(lambda one=node_id: alarms(nodes, one))
        await nodes.serving("n3")
        await eventually(lambda: nodes.leader == "n3")
        await nodes.stored()
        assert {one: alarms(nodes, one) for one in wanted} == wanted
    assert all(info.key_id for info in list_backups(nodes.place).backups)


async def test_a_leader_that_cannot_read_its_key_hands_over(tmp_path):
    async with encrypted(tmp_path, 3) as nodes:
        for one in nodes.ids:
            change(
                nodes, one, backup_key_file=shutil.copy(tmp_path / "key", f"{tmp_path}/{one}.key")
            )
        await nodes.serving()
        await nodes.stored()
        first = nodes.leader
        (tmp_path / f"{first}.key").unlink()
        await eventually(lambda: nodes.leader not in ("", first))
        await nodes.stored()
        assert alarms(nodes, first) == ("BACKUP_FAILED",)
        shutil.copy(tmp_path / "key", tmp_path / f"{first}.key")
        await eventually(
            lambda: not nodes.nodes[first].server.backend.backups.settings_failure.error
        )


async def test_only_explicit_settings_end_backups_and_encryption(tmp_path):
    async with encrypted(tmp_path) as nodes:
        await nodes.serving()
        await nodes.stored()
        await nodes.stop()
        change(nodes, backup_key_file=None, **NO_DESTINATION)
        await nodes.serving()
        await eventually(lambda: alarms(nodes))
        async with nodes.client() as client:
            assert "backup_disabled = true" in (await client.cluster.status()).backup.error
        for setting, is_encrypted in (("backup_disabled", True), ("backup_unencrypted", False)):
            await nodes.stop()
            change(nodes, **{setting: True})
            await nodes.serving()
            await eventually(lambda wanted=(False, is_encrypted): policy(nodes)[:2] == wanted)
            assert not alarms(nodes)


@pytest.mark.parametrize(
    "text",
    [
        'backup_disabled = true\nbackup_destination = "b"',
        'backup_unencrypted = true\nbackup_key_file = "k"',
    ],
)
def test_contradictory_settings_are_refused(tmp_path, text):
    (tmp_path / "coord.toml").write_text(text)
    with pytest.raises(ConfigError, match="conflicts with"):
        load_config({}, tmp_path / "coord.toml")


def test_a_manual_backup_needs_the_key_even_after_a_restore(tmp_path, monkeypatch, capsys):
    nodes, restored = encrypted(tmp_path), BackedUpNodes(tmp_path / "restored")
    change(restored, **NO_DESTINATION)
    out = tmp_path / "manual"

    async def back_up_and_restore():
        async with nodes, restored:
            await nodes.serving()
            await nodes.stored()
            async with nodes.client() as client:
                with pytest.raises(BackupFailedError, match="--key-file, or --unencrypted"):
                    await client.backups.create(out)
                assert not out.exists()
                assert (await client.backups.create(out, key_file=tmp_path / "key")).key_id
                plain = await client.backups.create(out, unencrypted=True)
            restore_file(plain.path, None, node_in(restored.file())[1])
            await restored.serving()
            async with restored.client() as client:
                await client.cluster.resume()
            assert policy(restored)[:2] == (False, True)

    asyncio.run(back_up_and_restore())
    cli = Cli(monkeypatch, capsys)
    create = "backup", "create", str(out), "--data-dir", str(restored.data())
    refused = cli(*create)
    assert (refused.code, "--unencrypted" in refused.err) == (1, True)
    assert cli(*create, "--unencrypted", "--key-file", str(tmp_path / "key")).code == 2
    assert cli(*create, "--unencrypted").code == 0


async def test_a_leader_reports_that_its_last_log_file_is_not_listed(tmp_path, monkeypatch):
    async with BackedUpNodes(tmp_path) as nodes:
        await nodes.serving()
        await nodes.stored()
        listed, files = names(nodes), Directory.files
        monkeypatch.setattr(
            Directory, "files", lambda place: [one for one in files(place) if one.name in listed]
        )
        await eventually(lambda: ".backuplog, which" in nodes.activity.listing_failure.error)
        assert alarms(nodes) == ("BACKUP_FAILED",)


async def test_a_possible_copy_spares_the_earlier_backups_until_the_move_is_confirmed(tmp_path):
    settings = {"backup_interval_ms": 1_000, "backup_keep": 1}
    async with BackedUpNodes(tmp_path, 3, **settings) as nodes:
        await nodes.serving()
        async with nodes.client(use_session=False) as client:
            before = await client.kv.put("before", "")
        await nodes.stored()
        await eventually(lambda: len(policy(nodes, nodes.leader).sites) == 3)

        async def move(*node_ids):
            await nodes.stop(*node_ids)
            for one in node_ids:
                old = nodes.config(one).data_dir
                change(nodes, one, data_dir=shutil.copytree(str(old), f"{old}-new"))
            earlier = names(nodes)
            await nodes.serving(*node_ids)
            return earlier

        async def first_backups_are_pruned(earlier):
            await eventually(lambda: any(one.endswith(".backup") for one in names(nodes) - earlier))
            first = {one for one in names(nodes) - earlier if one.endswith(".backup")}
            await eventually(lambda: first.isdisjoint(names(nodes)))

        await move(moved := nodes.leader)
        site = nodes.nodes[moved].server.backend.backups.site
        await eventually(lambda: (moved, site) in policy(nodes, moved).sites)
        assert not policy(nodes, moved).moved_at

        earlier = await move(*nodes.ids)
        async with nodes.client(use_session=False) as client:
            after = await client.kv.put("after", "")
        await nodes.stored()
        await first_backups_are_pruned(earlier)
        await eventually(lambda: nodes.activity.alarms == ("BACKUP_MOVED",))
        await nodes.stop()
        assert earlier <= names(nodes)
        with pytest.raises(SeveralHistoriesError, match="confirm-move") as raised:
            await nodes.rebuilt()
        histories = raised.value.histories
        files = {one.is_moved: nodes.place / selector_of(one, histories) for one in histories}
        assert before <= (await nodes.rebuilt(source=files[False])).manifest.revision < after
        assert (await nodes.rebuilt(source=files[True])).manifest.revision >= after

        await nodes.serving()
        async with nodes.client() as client:
            await client.backups.confirm_move()
        await eventually(lambda: earlier.isdisjoint(names(nodes)) and not nodes.activity.alarms)
    assert (await nodes.rebuilt()).manifest.revision >= after


async def test_a_confirmation_reaches_the_destination_before_the_next_interval(tmp_path):
    async with BackedUpNodes(tmp_path, backup_log_interval_ms=0) as nodes:
        await nodes.serving()
        await eventually(lambda: backups_of(nodes.nodes["n1"].server.backend.state).slot_unix_ms)
        await nodes.stop()
        change(nodes, data_dir=shutil.move(nodes.data(), str(tmp_path / "new")))
        change(nodes, backup_log_interval_ms=100)
        await nodes.serving()
        await nodes.stored()
        await nodes.stop()
        assert len(list_backups(nodes.place).histories) == 2
        change(nodes, backup_log_interval_ms=0)
        await nodes.serving()
        async with nodes.client() as client:
            await client.backups.confirm_move()
        await eventually(lambda: len(list_backups(nodes.place).histories) == 1)


@pytest.mark.parametrize("variable", ["KUBERNETES_SERVICE_HOST", "container", None])
def test_another_host_is_another_site_unless_it_is_a_new_container(tmp_path, monkeypatch, variable):
    monkeypatch.setattr(backup_sites, "_MACHINE_ID", tmp_path / "machine-id")
    monkeypatch.setattr(backup_sites, "_DOCKER_FILE", tmp_path / ".dockerenv")
    monkeypatch.delenv("KUBERNETES_SERVICE_HOST", raising=False)
    monkeypatch.delenv("container", raising=False)
    if variable:
        monkeypatch.setenv(variable, "set")

    def site(host, address):
        (tmp_path / "machine-id").write_text(host)
        monkeypatch.setattr(socket, "gethostname", lambda: host)
        config = ServerConfig(data_dir=tmp_path, advertise=f"{address}:7400", insecure=True)
        return backup_sites.site_of(config)

    assert (site("a", "127.0.0.1") == site("b", "127.0.0.2")) == bool(variable)
    assert site("a", "coord-0.prod") != site("a", "coord-0.drill")
