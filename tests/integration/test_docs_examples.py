"""The code and the diagrams in docs/guides/examples.md match the example programs.

`UPDATE_GRAPHS=1 pytest tests/integration/test_docs_examples.py` redraws the diagrams."""

from __future__ import annotations

import os
import re
from collections.abc import Sequence
from pathlib import Path

import pytest

from agentnode import Budget as WorkflowBudget
from agentnode import WorkflowFunction
from coord.cli.workflows.graph import mermaid
from coord.client import Budget, WorkflowNode
from coord.client.workflows.convert import nodes_of
from coord.demo.stdlib_report import workflow as report
from coord.testing import LocalCluster
from examples import evaluation, placement, planner, recommender, saga, try_confirm_cancel
from examples.support import desk as support
from tests.support.pages import Page

ROOT = Path(__file__).resolve().parents[2]
PAGE = "guides/examples.md"
PICTURE = re.compile(r"^(?:```mermaid\n.*?^```|GRAPH \w+)$", re.M | re.S)
PROGRAMS = [*(ROOT / "examples").rglob("*.py"), Path(report.__file__)]
SOURCES = "\n".join([path.read_text("utf-8") for path in PROGRAMS])

pytestmark = pytest.mark.integration


def check_picture(heading: str, nodes: Sequence[WorkflowNode]) -> None:
    section = Page(PAGE, heading)
    drawn = "\n".join(["```mermaid", *mermaid(nodes), "```"])
    if os.environ.get("UPDATE_GRAPHS"):
        redrawn = PICTURE.sub(lambda _: drawn, section.text)
        section.path.write_text(Page(PAGE).text.replace(section.text, redrawn), encoding="utf-8")
    else:
        assert PICTURE.findall(section.text) == [drawn]


@pytest.mark.parametrize(
    ("heading", "workflow"),
    [
        ("Evaluate prompts in parallel", evaluation.evaluation),
        ("Route tasks by GPU and memory", placement.search_engine),
        ("A nightly recommender", recommender.retrain),
        ("Map-reduce under failures", report.stdlib_report),
        ("Book a trip with a saga", saga.book_trip),
        ("A support desk", support.support),
        ("Try, confirm, cancel", try_confirm_cancel.reserve_trip),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_the_picture_is_that_of_the_workflow(
    heading: str, workflow: WorkflowFunction[..., object]
) -> None:
    check_picture(heading, nodes_of(workflow.definition.definition))


async def test_the_picture_of_the_planner_shows_what_it_has_added() -> None:
    async with LocalCluster() as cluster:
        cluster.work(planner.agent)
        more = Budget(WorkflowBudget(usd="1").amount)
        await cluster.client.limits.set(planner.BUDGET, budget=more, by="workflow:investigate")
        handle = await planner.investigate.start("Why did sales drop?")
        await handle.result()
        check_picture("A planner with a budget", (await handle.info()).nodes)


def test_the_programs_are_those_of_the_examples() -> None:
    blocks = Page(PAGE).blocks("python")
    assert blocks
    assert [block for block in blocks if block not in SOURCES] == []
