"""A LangGraph whose internals have changed is rejected when the adapter is imported."""

import ast
import sys
from importlib import import_module
from pathlib import Path

import pytest

from tests.support.extras import needs_extra

needs_extra("langgraph")

from coord import integrations
from coord.integrations.internals import INTERNALS

pytestmark = pytest.mark.slow


def renamed_locals(value):
    config, index = {}, 0
    return value.resume, config, index


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("langgraph.types.interrupt", renamed_locals),
        ("langgraph.types._interrupt_id", lambda namespace: ""),
        ("langgraph._internal._constants.CONFIG_KEY_REPLAY_STATE", "__other"),
        ("langgraph.pregel._task_status.read_task_statuses", None),
    ],
)
def test_a_change_names_itself_and_a_version_that_works(monkeypatch, name, value):
    import_module("coord.integrations.langgraph")
    monkeypatch.delitem(sys.modules, "coord.integrations.langgraph")
    monkeypatch.setattr(name, value)
    wanted = rf"does not work with langgraph \d.*{name} is missing .*'langgraph==1\.3\.7\.\*'"
    with pytest.raises(integrations.FrameworkError, match=wanted):
        import_module("coord.integrations.langgraph")


def test_every_private_import_of_an_adapter_is_checked():
    imported = {
        f"{node.module}:{one.name}"
        for file in Path(integrations.__file__).parent.rglob("*.py")
        for node in ast.walk(ast.parse(file.read_text()))
        if isinstance(node, ast.ImportFrom) and not node.module.startswith(("coord", "agentnode"))
        for one in node.names
        if "._" in f"{node.module}.{one.name}"
    }
    assert imported
    assert imported <= {name for names in INTERNALS.values() for name in names}
