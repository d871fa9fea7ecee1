"""Recorded classes are found whether their file runs as a script or is imported."""

import itertools
import sys
from contextlib import contextmanager
from types import ModuleType

import pytest

from agentnode import Registry, RegistryRunner
from agentnode.base import scripts
from agentnode.replay.journal.exceptions import rebuild, record_of

SOURCE = """
import dataclasses, enum
class Why(enum.Enum):
    BUSY = 1
class Refused(Exception): ...
@dataclasses.dataclass
class Note:
    why: Why
def local():
    class Inner(Exception): ...
    return Inner
"""
NAMES = ("__main__", "__mp_main__", "desk", "shop.desk")


@contextmanager
def loaded_as(name, file="/srv/shop/desk.py"):
    module = ModuleType(name)
    module.__file__ = file
    with pytest.MonkeyPatch.context() as patch:
        patch.setitem(sys.modules, name, module)
        patch.setattr(scripts, "_applications", {*scripts._applications})
        exec(SOURCE, vars(module))
        registry = Registry()
        registry.task()(module.local)
        RegistryRunner(registry)
        yield module


@pytest.fixture(autouse=True)
def no_other_applications(monkeypatch):
    monkeypatch.setattr(scripts, "_applications", set())


@pytest.mark.parametrize(("writer", "reader"), list(itertools.permutations(NAMES, 2)))
def test_exceptions_and_enums_keep_their_classes(writer, reader):
    with loaded_as(writer) as old:
        records = [record_of(kind(old.Why.BUSY)) for kind in (old.Refused, old.local())]
    with loaded_as(reader) as new:
        for record, kind in zip(records, (new.Refused, new.local()), strict=True):
            error = rebuild(record, "step", pytest.fail)
            assert (type(error), error.args) == (kind, (new.Why.BUSY,))


def test_a_class_of_another_file_is_not_guessed():
    with loaded_as("__main__"):
        assert scripts.current_module("billing", "Refused") == "billing"
    with loaded_as("desk"), loaded_as("billing", "/srv/billing.py"):
        assert scripts.current_module("__main__", "Refused") == "__main__"


@pytest.mark.slow
@pytest.mark.parametrize(("writer", "reader"), [("__main__", "desk"), ("desk", "__main__")])
def test_langgraph_checkpoints_keep_their_classes(writer, reader):
    pytest.importorskip("langgraph")
    from coord.integrations.langgraph.serializer import SafeSerializer

    with loaded_as(writer) as old:
        data = SafeSerializer().dumps_typed({1: [old.Note(old.Why.BUSY), b"x", {2}]})
    with loaded_as(reader) as new:
        assert SafeSerializer().loads_typed(data) == {1: [new.Note(new.Why.BUSY), b"x", {2}]}
