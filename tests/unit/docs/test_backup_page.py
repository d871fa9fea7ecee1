"""The commands of operations/backup.md."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from botocore.session import get_session
from botocore.validate import validate_parameters

from coord.client import Client
from coord.node.config import load_config
from coord.storage.backup.listing import list_backups
from tests.support.backups import real_nodes, verified
from tests.support.continuous_backups import BackedUpNodes
from tests.support.fake_s3 import fake_s3
from tests.support.pages import Page, Shell

PAGE = Page("operations/backup.md")


@pytest.mark.slow
async def test_the_commands_run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    async with real_nodes(tmp_path, 1) as nodes, Client(nodes.endpoints) as client:
        await client.tasks.submit("q", bytes(5_000))
        shell = Shell(nodes.endpoints)
        assert "quorum" in await shell.run(PAGE.block("list backups"))
        assert "last backup: " in await shell.run("coord status")
        shell.variables["FILE"] = (await client.backups.create("backups")).path
        assert (await shell.run(PAGE.block("backup verify"))).startswith("ok: ")
        await shell.run(PAGE.block("keygen"))
        assert list_backups("encrypted").backups[0].key_id
        with fake_s3(monkeypatch) as s3:
            s3.bucket = "my-bucket"
            assert "quorum" in await shell.run(PAGE.block("create s3://"))
        await shell.run(PAGE.block("read backup"))
    shell.variables["DATA_DIR"] = str(nodes.configs[0].data_dir)
    await shell.run(PAGE.block("--data-dir"))
    stopped = list_backups("backups").backups[-1]
    assert (stopped.manifest.source, stopped.manifest.max_age_ms) == ("directory", 0)
    verified(stopped.path)


@pytest.mark.slow
async def test_a_past_moment_is_rebuilt(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    async with BackedUpNodes(tmp_path) as nodes, nodes.client(use_session=False) as client:
        await nodes.serving()
        shell = Shell(nodes.endpoints())
        revisions = [await client.kv.put("k", "earlier")]
        shell.variables |= {"DESTINATION": str(nodes.place), "TIME": str(await nodes.stored())}
        assert "UTC; log interval" in await shell.run("coord status")
        revisions.append(await client.kv.put("k", "latest"))
    await shell.run(PAGE.block("--until"))
    rebuilt = [list_backups(folder).backups[0] for folder in ("earlier", "latest")]
    assert [info.manifest.revision for info in rebuilt] == revisions


def test_the_lifecycle_rule_is_valid_and_expires_only_pruned_versions() -> None:
    configuration = json.loads(PAGE.block("NoncurrentDays"))
    shape = get_session().get_service_model("s3").shape_for("BucketLifecycleConfiguration")
    validate_parameters(configuration, shape)
    assert [rule["Expiration"] for rule in configuration["Rules"]] == [
        {"ExpiredObjectDeleteMarker": True}
    ]


def test_the_settings_are_valid(tmp_path: Path) -> None:
    (tmp_path / "node.toml").write_text(
        f"{PAGE.block('backup_keep')}\n{PAGE.block('log_interval')}"
    )
    config = load_config({}, tmp_path / "node.toml")
    assert config.backup_key_file == tmp_path / "backup.key"
