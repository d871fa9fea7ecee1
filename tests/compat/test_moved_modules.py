"""Import paths and recorded class names of the releases lead to today's modules."""

import importlib
import subprocess
import sys

import pytest

from agentnode.replay.journal.exception_data import loaded
from coord.common.moved import current_path
from tests.support.old_build import ROOT

RELEASED = (
    "coord.backup.errors:BackupError",
    "coord.backup.manifest:BackupInfo",
    "coord.client.errors:CoordError",
    "coord.histogram:Histogram",
    "coord.rpc.server:RpcServer",
    "coord.wal.filesystem:OsFileSystem",
)
PROGRAM = """
import sys
from coord.rpc import gen
from coord.backup import manifest, verify
from coord.node import grpc_io
from coord import clock
import coord.wal.errors
import coord.rpc.gen.task_pb2 as messages

assert gen.task_pb2 is messages and coord.wal.errors.__file__
modules = {one for name, one in sys.modules.items() if name.startswith("coord.")}
assert len({one.__file__ for one in modules}) == len(modules), "a file was loaded twice"
"""


@pytest.mark.parametrize("name", RELEASED)
def test_a_recorded_class_is_found_without_its_old_module(name, monkeypatch):
    module, _, member = name.partition(":")
    kind = getattr(importlib.import_module(module), member)
    assert kind.__module__ == current_path(module)
    if kind.__module__ != module:
        monkeypatch.delitem(sys.modules, module)
    assert loaded(name) is kind


@pytest.mark.parametrize(
    "name", ["coord", "coord.configs", "coord.core.history", "my.coord.config"]
)
def test_other_names_are_unchanged(name):
    assert current_path(name) == name


@pytest.mark.slow
def test_every_form_of_import_works_in_a_new_process():
    subprocess.run([sys.executable, "-c", PROGRAM], cwd=ROOT, check=True)


def test_a_compiled_module_of_an_earlier_release_cannot_load():
    with pytest.raises(ImportError, match="compiled modules of an earlier release"):
        importlib.import_module("coord_core__mypyc")
