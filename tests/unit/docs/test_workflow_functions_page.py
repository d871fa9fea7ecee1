"""docs/guides/workflow-functions.md: its Python runs, and it names what there is."""

from __future__ import annotations

import re
import sys
import types
from pathlib import Path

import pytest

from agentnode.sdk.nodes import Node
from agentnode.sdk.workflow_handle import WorkflowHandle
from coord.testing import LocalCluster

PAGE = Path(__file__).parents[3] / "docs" / "guides" / "workflow-functions.md"


@pytest.fixture
def module(monkeypatch: pytest.MonkeyPatch) -> types.ModuleType:
    """All the Python of the page in one module."""
    module = types.ModuleType("workflows_of_the_docs")
    monkeypatch.setitem(sys.modules, module.__name__, module)
    for block in re.findall(r"```python\n(.*?)```", PAGE.read_text("utf-8"), re.DOTALL):
        exec(compile(block, str(PAGE), "exec"), vars(module))
    return module


async def test_the_test_of_the_page_passes(module: types.ModuleType) -> None:
    await module.test_research()


async def test_the_workflows_of_the_page_run(
    module: types.ModuleType, cluster: LocalCluster
) -> None:
    cluster.work(module.agent)
    handle = await module.answer.start("why is that")
    assert await handle.result() == "WHY IN EN; IS IN EN; THAT IN EN"
    assert await module.run() == "A PLAN ABOUT RAFT, FROM 5 PAGES"
    handle = await module.review.start("text")
    await handle.decide("editor", approve=False)
    assert await handle.result() == "archived: text"


def test_every_method_is_named() -> None:
    text = PAGE.read_text("utf-8")
    methods = [name for name in vars(WorkflowHandle) if not name.startswith("_")]
    methods += ["after", "join", "when", "loop", "compensate", "named"]
    assert [name for name in methods if f"{name}(" not in text] == []
    assert all(callable(getattr(Node, name)) for name in methods[-6:])
