"""The code and the diagrams in docs/guides/examples match the example programs.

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

ROOT = Path(__file__).resolve().parents[2]
PAGES = ROOT / "docs" / "guides" / "examples"
PICTURE = re.compile(r"^(?:```mermaid\n.*?^```|GRAPH \w+)$", re.M | re.S)
PROGRAMS = [*(ROOT / "examples").rglob("*.py"), Path(report.__file__)]
SOURCES = "\n".join([path.read_text("utf-8") for path in PROGRAMS])

pytestmark = pytest.mark.integration


def check_picture(page: str, nodes: Sequence[WorkflowNode]) -> None:
    path = PAGES / f"{page}.md"
    text = path.read_text("utf-8")
    drawn = "\n".join(["```mermaid", *mermaid(nodes), "```"])
    if os.environ.get("UPDATE_GRAPHS"):
        path.write_text(PICTURE.sub(lambda _: drawn, text), encoding="utf-8")
    else:
        assert PICTURE.findall(text) == [drawn]


@pytest.mark.parametrize(
    ("page", "workflow"),
    [
        ("evaluation", evaluation.evaluation),
        ("placement", placement.search_engine),
        ("recommender", recommender.retrain),
        ("report", report.stdlib_report),
        ("saga", saga.book_trip),
        ("support", support.support),
        ("try_confirm_cancel", try_confirm_cancel.reserve_trip),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_the_picture_is_that_of_the_workflow(
    page: str, workflow: WorkflowFunction[..., object]
) -> None:
    check_picture(page, nodes_of(workflow.definition.definition))


async def test_the_picture_of_the_planner_shows_what_it_has_added() -> None:
    async with LocalCluster() as cluster:
        cluster.work(planner.agent)
        more = Budget(WorkflowBudget(usd="1").amount)
        await cluster.client.limits.set(planner.BUDGET, budget=more, by="workflow:investigate")
        handle = await planner.investigate.start("Why did sales drop?")
        await handle.result()
        check_picture("planner", (await handle.info()).nodes)


@pytest.mark.parametrize("page", sorted(path.stem for path in PAGES.iterdir()))
def test_the_programs_are_those_of_the_examples(page: str) -> None:
    text = (PAGES / f"{page}.md").read_text("utf-8")
    for block in re.findall(r"^```python\n(.*?)^```$", text, re.M | re.S):
        assert block in SOURCES
