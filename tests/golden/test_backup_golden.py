"""Backups that earlier builds wrote still verify. `--rewrite` creates only missing files, because
a released format must stay readable."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from coord.backup.encryption import BackupKey
from coord.backup.locations import open_backup
from coord.backup.verify import load_state
from tests.support.backups import MANIFEST, backup_of_tasks, verified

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
