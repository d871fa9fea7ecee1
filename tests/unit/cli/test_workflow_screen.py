"""The live tree of a workflow."""

from __future__ import annotations

import io
import re

from rich.console import Console

from coord.cli.workflows.screen import WorkflowScreen, tree
from coord.client import NodeState, Workflow, WorkflowNode, WorkflowState
from tests.unit.cli.test_workflow import ENDED, NODES, workflow


def shown(of: Workflow, lines: int = 20, width: int = 100) -> list[str]:
    console = Console(file=io.StringIO(), width=width, color_system=None)
    with console.capture() as captured:
        console.print(tree(of, lines, 1_700_000_005_000, width))
    return [line.rstrip() for line in captured.get().splitlines()]


def shown_of(nodes: tuple[WorkflowNode, ...]) -> list[str]:
    return shown(workflow(nodes=nodes))[1:]


def test_a_tree_has_bars_for_maps() -> None:
    heading, plan, pages, tell = shown(workflow())
    assert heading.startswith("r1  running")
    assert heading.endswith("1 of 3 nodes, 5.0 s")
    assert plan.startswith("├─ ● plan   done")
    assert "━" in pages
    assert "2 of 4, 1 failed" in pages
    assert tell.startswith("└─ ○ tell   blocked")


def test_added_nodes_are_below_the_one_that_has_added_them() -> None:
    nodes = (
        WorkflowNode("plan", NodeState.OPEN),
        WorkflowNode("last", NodeState.BLOCKED),
        WorkflowNode("plan/a", NodeState.DONE, added_by="plan"),
        WorkflowNode("plan/b", NodeState.OPEN, added_by="plan"),
        WorkflowNode("plan/b/c", NodeState.OPEN, added_by="plan/b"),
    )
    names = [re.split(" +(open|done|blocked)", line)[0] for line in shown_of(nodes)]
    assert names == [
        "├─ ◐ plan",
        "│  ├─ ● a",
        "│  └─ ◐ b",
        "│     └─ ◐ c",
        "└─ ○ last",
    ]


def test_a_large_workflow_fits_on_the_screen() -> None:
    states = [NodeState.DONE] * 400 + [NodeState.OPEN] * 5 + [NodeState.BLOCKED] * 500
    nodes = tuple([WorkflowNode(f"n{at}", state) for at, state in enumerate(states)])
    lines = shown(workflow(nodes=nodes), lines=10)
    assert len(lines) == 12
    assert sum("◐" in line for line in lines) == 5
    assert lines[-1] == "   and 395 done, 500 blocked"


def test_a_narrow_terminal_has_a_line_for_each_node() -> None:
    nodes = (*NODES, WorkflowNode("a-name-that-is-too-long-for-this", NodeState.OPEN))
    heading, plan, pages, tell, long = shown(workflow(nodes=nodes), width=40)
    assert heading == "r1  running  1/3  5.0 s"
    assert plan.split() == ["├─", "●", "plan", "done"]
    assert pages.endswith("2 of 4, 1 failed")
    assert tell.endswith("blocked")
    assert long == "└─ ◐ a-name-that-is…  open"


def test_the_last_tree_stays() -> None:
    console = Console(file=io.StringIO(), width=100, height=20, force_terminal=True)
    with WorkflowScreen(console) as screen:
        screen.show(workflow())
        screen.show(ENDED)
    assert isinstance(console.file, io.StringIO)
    last = console.file.getvalue().rpartition("r1")[2]
    assert str(WorkflowState.COMPLETED) in last
    assert "3 of 3 nodes" in last
