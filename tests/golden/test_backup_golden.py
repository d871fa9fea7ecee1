"""Backups that earlier builds wrote still verify. `--rewrite` creates only missing files, because
a released format must stay readable."""

from __future__ import annotations

import os
import shutil
from contextlib import closing
from pathlib import Path

import pytest

from coord.node.history.search import list_runs
from coord.node.history.store import Store
from coord.node.history.terms import Filter
from coord.node.recovery.verify import checked_history, load_state
from coord.storage.backup.directory import Directory
from coord.storage.backup.encryption import BackupKey
from coord.storage.backup.locations import open_backup
from coord.storage.backup.pieces import Piece, pieces_among, read_piece, write_piece
from tests.support.backups import MANIFEST, backup_of_tasks, verified
from tests.support.disk_nodes import DiskNodes
from tests.support.history import finish
from tests.support.waiting import eventually

HERE = Path(__file__).parent
PAYLOADS = [b"small", b"large " * 400]


@pytest.mark.parametrize(
    ("name", "level", "key", "values"),
    [
        ("backup_v1_level7.backup", 7, None, 0),
        ("backup_v1_level8_encrypted.backup", 8, BackupKey(bytes(range(32))), 1),
    ],
)
async def test_a_golden_backup_verifies(
    pytestconfig: pytest.Config, name: str, level: int, key: BackupKey | None, values: int
) -> None:
    if pytestconfig.getoption("--rewrite") and not (HERE / name).exists():
        os.rename((await backup_of_tasks(HERE, PAYLOADS, level, key)).path, HERE / name)
    assert verified(HERE / name, key).values == values
    with open_backup(HERE / name, key) as reader:
        state = load_state(reader).state
    assert reader.manifest.created_unix_ms == MANIFEST.created_unix_ms
    assert (state.level, state.revision, len(state.tasks)) == (level, 3, 2)


def test_a_golden_piece_of_the_log_is_read(pytestconfig: pytest.Config) -> None:
    piece = Piece("prod-20270115T080000Z-scheduled-ab.backup", 9, 12, 2, 1_800_000_010_000)
    entries, key = [(10, b"first"), (12, b"second")], BackupKey(bytes(range(32)))
    if pytestconfig.getoption("--rewrite"):
        write_piece(Directory(HERE), piece, MANIFEST, entries, key)
    assert pieces_among(os.listdir(HERE)) == [piece]
    assert read_piece(Directory(HERE), piece, key) == (MANIFEST, entries)


async def _backup_with_history(folder: Path) -> str:
    """Back up a purged run with large values, and a failed one."""
    async with DiskNodes(folder) as nodes, nodes.client() as client:
        await nodes.serving()
        await finish(client, payload=PAYLOADS[1], labels={"user": "bob"}, retention_ms=1)
        await eventually(lambda: not nodes.nodes["n1"].server.backend.state.tasks)
        await finish(client, error="card expired")
        return (await client.backups.create(folder / "backups", history=True)).path


async def test_a_golden_backup_restores_its_history(
    pytestconfig: pytest.Config, tmp_path: Path
) -> None:
    path = HERE / "backup_v1_level9_history.backup"
    if pytestconfig.getoption("--rewrite") and not path.exists():
        shutil.move(await _backup_with_history(tmp_path / "source"), path)
    verified(path, None)
    with open_backup(path, None) as reader:
        values = dict(checked_history(reader, set(), tmp_path / "history"))
    assert (reader.history_runs, len(values)) == (2, 2)
    # A node would evict these runs once they are older than the retention period.
    with closing(Store(tmp_path / "history")) as store:
        store.load()
        failed, purged = list_runs(store, Filter(""), 10).heads
        assert (failed.error, purged.labels) == ("card expired", (("user", "bob"),))
        assert list_runs(store, Filter("", error="expired"), 10).heads == [failed]
        assert list_runs(store, Filter("", labels=purged.labels), 10).heads == [purged]
