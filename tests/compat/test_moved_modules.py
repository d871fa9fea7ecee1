"""Class names that earlier releases recorded lead to today's classes."""

import importlib

import pytest

from agentnode.replay.journal.exception_data import loaded
from coord.common.moved import current_path

RECORDED = {
    "coord.backup.errors:BackupError": "coord.storage.backup.errors",
    "coord.backup.manifest:BackupInfo": "coord.storage.backup.manifest",
    "coord.client.errors:CoordError": "coord.client.transport.errors",
    "coord.histogram:Histogram": "coord.common.histogram",
    "coord.rpc.server:RpcServer": "coord.node.rpc.server",
    "coord.wal.filesystem:OsFileSystem": "coord.storage.wal.filesystem",
}


@pytest.mark.parametrize(("name", "module"), RECORDED.items())
def test_a_recorded_class_is_found_without_its_old_module(name, module):
    kind = getattr(importlib.import_module(module), name.partition(":")[2])
    assert loaded(name) is kind


@pytest.mark.parametrize(
    "name", ["coord", "coord.configs", "coord.core.history", "my.coord.config"]
)
def test_other_names_are_unchanged(name):
    assert current_path(name) == name
