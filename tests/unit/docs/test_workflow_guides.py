"""The snippets of the workflow guides run, and do what the text says."""

from __future__ import annotations

import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from agentnode import (
    Agent,
    Context,
    Node,
    PermanentError,
    Result,
    Results,
    WorkflowHandle,
    each,
    wait_for,
)
from agentnode.sdk.workflow import WorkflowOptions
from coord.client import WorkflowFailedError
from coord.testing import LocalCluster
from coord.workflow.files import read_text
from tests.support.page_reader import Reader
from tests.support.pages import Page

WORKFLOWS = Page("guides/workflows.md")
BUILDER = Page("reference/workflow-files.md", "Build a definition in code")
DEPLOYING = Page("guides/deploying.md")
API = Page("reference/workflow-functions.md")
FAILURES = Page("guides/workflow-failures.md")
WITH_TESTS = [DEPLOYING, FAILURES]
SHOP = """
from agentnode import Agent, delay, wait_for

@Agent().workflow()
def order():
    return delay(5).after(wait_for("paid"))
"""


@pytest.fixture
def reader(
    cluster: LocalCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Iterator[Reader]:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "shop.py").write_text(SHOP, encoding="utf-8")
    monkeypatch.setattr(sys, "path", [*sys.path])  # FILE.py:FUNCTION imports the file
    yield Reader(cluster)
    for name in ("flows", "shop"):
        sys.modules.pop(name, None)


async def states(run: WorkflowHandle[Any]) -> dict[str, str]:
    return {node.name: str(node.state) for node in (await run.info()).nodes}


@pytest.mark.parametrize(
    ("page", "name"),
    [pytest.param(page, name, id=name) for page in WITH_TESTS for name in page.tests],
)
async def test_the_tests_in_the_guides_pass(page: Page, name: str) -> None:
    await page.run_test(name)


async def test_keys(cluster: LocalCluster, capsys: pytest.CaptureFixture[str]) -> None:
    guide = Page("guides/keys.md").module()
    cluster.work(guide.agent)
    for number in 1, 2, 3:
        await guide.support.start(guide.Ticket(customer="ada", number=number))
        await guide.reindex.submit("home", f"edit {number}")
    run = await guide.follow_up.start(guide.Ticket(customer="bob", number=4))
    await cluster.advance(minutes=59)
    assert not (await run.info()).finished
    assert await run.result() == "How did we do, bob?"
    printed = capsys.readouterr().out
    assert re.findall(r"answered ([1-3])", printed) == ["1", "2", "3"]
    assert re.findall(r"indexed (.*)", printed) == ["edit 3"]


async def test_cleaning_up(cluster: LocalCluster, capsys: pytest.CaptureFixture[str]) -> None:
    guide = FAILURES.module()
    cluster.work(guide.agent)
    await (await guide.checkout.start("books", id="order-7")).wait_for_handlers()
    printed = re.findall(r"^(?:refunded|order-7) .*", capsys.readouterr().out, re.MULTILINE)
    assert printed == ["refunded payment for books", "order-7 failed"]


@pytest.mark.slow
async def test_the_commands_work_in_order(cluster: LocalCluster, reader: Reader) -> None:
    printed = await reader.follow(WORKFLOWS)
    assert '"thanks for 5"' in printed
    assert await reader.modules["flows.py"].expense.handle("expense-7").result() == "paid 500"

    assert printed.count("raft: 20 pages, 2000 words") == 2  # from Python and from the file
    assert "paxos: 20 pages, 2000 words" in printed
    built, workflows = BUILDER.module().definition, cluster.client.workflows
    await workflows.start(built, "zab", workflow_id="built")
    assert await workflows.result("built") == b'"zab: 20 pages, 2000 words"'
    from_file = read_text(WORKFLOWS.block("# research.yaml"))
    assert built.digest == from_file.digest


@pytest.mark.slow
async def test_loops_children_and_added_nodes(cluster: LocalCluster) -> None:
    guide = WORKFLOWS.module()
    cluster.work(guide.agent)
    for workflow, given, result in (
        (guide.expense, 5, "paid 5"),
        (guide.polish, "x", "x!!!"),
        (guide.article, "a", "a: 20 pages, 2000 words!!!"),
        (guide.answer, "a b", "a: 20 pages, 2000 words; b: 20 pages, 2000 words"),
    ):
        assert await (await workflow.start(given)).result() == result


@pytest.mark.slow
async def test_branches_and_timeouts(cluster: LocalCluster) -> None:
    guide = WORKFLOWS.module()
    cluster.work(guide.agent)
    urgent = await guide.triage.start("an outage")
    unapproved = await guide.expense.start(500, retention_ms=guide.days(30))
    await urgent.result()
    assert await states(urgent) == {"classify": "done", "page": "done", "mail": "skipped"}
    unpaid = await guide.invoice.start()
    await unpaid.result()
    assert await states(unpaid) == {"wait_for_paid": "done", "notify": "done", "thank": "skipped"}
    with pytest.raises(WorkflowFailedError):
        await unapproved.result()
    assert (await states(unapproved))["pay"] == "skipped"


async def test_zipped_lists_in_python_and_in_a_file(cluster: LocalCluster) -> None:
    agent, workflows = Agent(queue="shop"), cluster.client.workflows

    @agent.task()
    async def price(sku: str) -> int:
        if not sku:
            raise PermanentError("unknown product")
        return len(sku)

    @agent.task()
    async def line_total(unit_price: int, quantity: int, discount: int) -> int:
        return unit_price * quantity - discount

    @agent.workflow()
    def totals(skus: list[str], quantities: list[int]) -> Node[Results[int]]:
        prices = price.map(each(skus), tolerate=0.5)
        return line_total.map(prices.items, each(quantities), 3)

    cluster.work(agent)
    assert [*await (await totals.start(["ab", "abc"], [5, 10])).result()] == [7, 27]
    partial = await (await totals.start(["ab", "", "abc"], [5, 1, 10])).result()
    assert (await partial.all(skip_failed=True), await partial.missing()) == ([7, 27], [1])
    file = read_text(Page("reference/workflow-files.md").block("totals_file"))
    await workflows.start(file, {"skus": ["ab"], "quantities": [5]}, workflow_id="w")
    await workflows.wait("w")
    assert await workflows.results("w") == [b"7"]


async def test_an_alias_handles_the_old_name(cluster: LocalCluster) -> None:
    guide = DEPLOYING.module()
    task = await Agent().task(name="greet")(guide.welcome.function).submit("Ada")
    cluster.work(guide.agent)
    assert await task.result() == "Welcome, Ada"


def release(version: str):
    agent = Agent(version=version)

    @agent.task()
    async def review(ctx: Context) -> str:
        await ctx.wait("approved")
        return version

    return agent, review


async def test_a_run_stays_on_its_version(cluster):
    (one, review), (two, _) = release("1"), release("2")
    cluster.work(one)
    cluster.work(two)
    before = await review.submit()
    await cluster.settle()
    await cluster.client.deployments.set("2")
    after = await review.submit()
    for task in before, after:
        await task.signal("approved")
    assert (await before.result(), await after.result()) == ("1", "2")


async def test_roll_out_roll_back_and_upgrade(cluster: LocalCluster, reader: Reader) -> None:
    agent = Agent(version="2")

    @agent.workflow()
    def order() -> Node[Any]:
        return wait_for("paid")

    for version in ("1", "2"):
        cluster.work(release(version)[0])
    await cluster.settle()
    run = await order.start(id="order-7", attributes={"region": "eu"})
    reader.save(DEPLOYING)
    await reader.shell.run("".join(DEPLOYING.blocks("bash")[2:]))  # those about versions
    assert (await states(run)).keys() == {"wait_for_paid", "delay"}
    review = await release("2")[1].submit()
    await review.signal("approved")
    assert await review.result() == "1"


async def test_the_snippets_of_the_api_reference(cluster: LocalCluster, reader: Reader) -> None:
    await reader.follow(API)
    assert (await cluster.client.limits.get("answer/budget")).budget.amount == 5_000_000


def test_the_api_reference_is_complete() -> None:
    """The page names the options, and leaves the rest to the SDK reference."""
    assert [name for name in WorkflowOptions.__annotations__ if f"`{name}`" not in API.text] == []
    sdk = Page("reference/sdk.md", "Workflows").text
    methods = [f"WorkflowHandle.{name}" for name in vars(WorkflowHandle) if name[0] != "_"]
    node_methods = ["after", "join", "when", "loop", "compensate", "named"]
    assert all(callable(getattr(Node, name)) for name in node_methods)
    methods += [f"Node.{name}" for name in node_methods]
    assert [name for name in methods if f"#### `{name}`" not in sdk] == []
    result = sdk.partition("### `Result`")[2].partition("###")[0]
    assert [name for name in Result.__annotations__ if f"\n{name}: " not in result] == []
