"""Child workflows that are compensated or repeated, and maps that finish all their items."""

from __future__ import annotations

from contextlib import suppress
from typing import Any

import pytest

from agentnode import Agent, Context, Node, PermanentError, Result, days, delay
from coord.client import (
    CoordError,
    NodeState,
    NotFoundError,
    Workflow,
    WorkflowFailedError,
    WorkflowState,
)
from coord.testing import LocalCluster


class Bookings:
    """Tasks that fail for the names in `broken`, and a workflow with one compensated step."""

    def __init__(self) -> None:
        self.agent = agent = Agent(queue="q")
        self.booked: list[str] = []
        self.undone: list[str] = []
        self.broken = {"fail"}

        @agent.task()
        async def book(name: str) -> Result[str]:
            if name in self.broken:
                raise PermanentError(f"{name} is broken")
            self.booked.append(name)
            return Result(f"{name}+", facts={"length": len(name) + 1})

        @agent.task()
        async def undo(booking: str) -> None:
            if f"undo {booking}" in self.broken:
                raise PermanentError("too late")
            self.undone.append(booking)

        @agent.task()
        async def names() -> Result[None]:
            return Result(None, items=["x", "y", "z"])

        @agent.workflow()
        def leaf(name: str) -> Node[str]:
            return book.node(name).compensate(undo)

        self.book, self.undo, self.names, self.leaf = book, undo, names, leaf

    def fail_after(self, *others: Node[Any]) -> Node[str]:
        return self.book.node("fail").named("fail").after(*others)


@pytest.fixture
def shop() -> Bookings:
    return Bookings()


async def run(cluster: LocalCluster, shop: Bookings, flow: Any, *args: Any) -> Workflow:
    cluster.work(shop.agent)
    handle = await flow.start(*args, id="w")
    with suppress(WorkflowFailedError):
        await handle.result()
    return await handle.info()


async def test_nested_and_mapped_children_are_undone_in_reverse(
    cluster: LocalCluster, shop: Bookings
) -> None:
    @shop.agent.workflow()
    def middle() -> Node[Any]:
        return shop.leaf.map(shop.names.node().after(shop.leaf.node("b")).items)

    @shop.agent.workflow()
    def root() -> Node[str]:
        first = shop.book.node("a").compensate(shop.undo)
        last = shop.book.node("c").compensate(shop.undo).after(middle.node().after(first))
        return shop.fail_after(last)

    end = await run(cluster, shop, root)
    assert shop.undone == ["c+", "z+", "y+", "x+", "b+", "a+"]
    assert (end.state, end.node("middle").state) == (WorkflowState.FAILED, NodeState.COMPENSATED)
    child = await cluster.client.workflows.get("w/middle/leaf")
    assert (child.state, child.nodes[0].state) == (WorkflowState.COMPLETED, NodeState.COMPENSATED)
    explained = await cluster.client.workflows.explain("w/middle")
    assert "its parent has compensated it" in explained.summary


async def test_a_compensated_child_needs_a_fork_instead_of_a_resume(
    cluster: LocalCluster, shop: Bookings
) -> None:
    @shop.agent.workflow()
    def root() -> Node[str]:
        return shop.fail_after(shop.leaf.node("a"))

    await run(cluster, shop, root)
    shop.broken.clear()
    with pytest.raises(CoordError, match="coord workflow fork w leaf"):
        await root.handle("w").redrive()
    assert await (await root.handle("w").fork("fail")).result() == "fail+"
    assert (shop.booked, shop.undone) == (["a", "a", "fail"], ["a+"])


async def test_a_resumed_map_runs_only_its_failed_items(
    cluster: LocalCluster, shop: Bookings
) -> None:
    @shop.agent.workflow()
    def root() -> Node[Any]:
        return shop.book.map(["x", "y", "z"], window=1, finish_all=True)

    shop.broken = {"x", "z"}
    await run(cluster, shop, root)
    shop.broken, handle = {"x"}, root.handle("w")
    await handle.redrive()
    with pytest.raises(WorkflowFailedError, match="x is broken"):
        await handle.result()
    shop.broken = set()
    await handle.redrive()
    assert [*await handle.result()] == ["x+", "y+", "z+"]
    assert shop.booked == ["y", "z", "x"]


async def test_a_spawned_child_is_undone(cluster: LocalCluster, shop: Bookings) -> None:
    @shop.agent.task()
    async def plan(ctx: Context) -> None:
        ctx.spawn(shop.leaf, "a")

    @shop.agent.workflow()
    def root() -> Node[str]:
        return shop.fail_after(plan.node())

    await run(cluster, shop, root)
    assert shop.undone == ["a+"]


async def test_a_parent_can_opt_out(cluster: LocalCluster, shop: Bookings) -> None:
    @shop.agent.workflow(compensate_children=False)
    def root() -> Node[str]:
        return shop.fail_after(shop.leaf.node("a"), shop.book.node("b").compensate(shop.undo))

    assert (await run(cluster, shop, root)).node("leaf").state is NodeState.DONE
    assert shop.undone == ["b+"]


async def test_nothing_is_undone_twice_or_after_abandon(
    cluster: LocalCluster, shop: Bookings
) -> None:
    @shop.agent.workflow()
    def root() -> Node[str]:
        replaced = shop.leaf.node("a").compensate(shop.undo)
        return shop.fail_after(replaced, shop.leaf.node("b", abandon=True))

    await run(cluster, shop, root)
    assert shop.undone == ["a+"]


async def test_a_failed_compensation_shows_in_the_parent(
    cluster: LocalCluster, shop: Bookings
) -> None:
    @shop.agent.workflow()
    def root() -> Node[str]:
        return shop.fail_after(shop.leaf.map(shop.names.node().items))

    shop.broken.add("undo y+")
    node = (await run(cluster, shop, root)).node("leaf")
    assert shop.undone == ["z+", "x+"]
    assert node.state is NodeState.COMPENSATION_FAILED
    assert "w/leaf/1 could not be fully compensated" in node.error


async def test_a_child_outlasts_its_retention_while_it_may_be_undone(
    cluster: LocalCluster, shop: Bookings
) -> None:
    @shop.agent.workflow()
    def root() -> Node[None]:
        return delay(days(3)).after(shop.leaf.node("a"))

    async with cluster.work(shop.agent):
        cancelled, completed = await root.start(id="w1"), await root.start(id="w2")
        await cluster.advance(1)
    await cluster.advance(days=2)
    await cancelled.cancel()
    reasons = [one.reason for one in (await cancelled.explain()).nodes]
    assert "it is waiting for workflow 'w1/leaf' to be compensated" in reasons
    async with cluster.work(shop.agent):
        await cluster.advance(1)
    assert shop.undone == ["a+"]
    await completed.result()
    await cluster.advance(days=1, seconds=1)
    assert await cluster.client.workflows.list() == []
    with pytest.raises(NotFoundError):
        await cluster.client.workflows.get("w2/leaf")


@pytest.mark.slow
@pytest.mark.parametrize("of_workflows", [False, True])
@pytest.mark.parametrize(("tolerate", "state"), [(0, "failed"), (0.4, "completed")])
async def test_a_map_finishes_all_items(
    cluster: LocalCluster, shop: Bookings, of_workflows: bool, tolerate: float, state: str
) -> None:
    each: Any = shop.leaf if of_workflows else shop.book

    @shop.agent.workflow()
    def root() -> Node[Any]:
        items = shop.names.node().items
        return each.map(items, window=1, tolerate=tolerate, finish_all=True).named("each")

    shop.broken.add("x")
    end = await run(cluster, shop, root)
    assert shop.booked == ["y", "z"]
    assert str(end.state) == state
    assert end.node("each").facts == {"done": 2, "failed": 1, "total": 3}


async def test_a_parameter_called_finish_all_stays_an_argument(
    cluster: LocalCluster, shop: Bookings
) -> None:
    @shop.agent.task()
    async def own(name: str, finish_all: str) -> str:
        return name + finish_all

    @shop.agent.workflow()
    def root() -> Node[Any]:
        return own.map(shop.names.node().items, finish_all="!")

    cluster.work(shop.agent)
    assert [*await (await root.start()).result()] == ["x!", "y!", "z!"]


async def test_a_loop_gives_each_round_the_last_result(
    cluster: LocalCluster, shop: Bookings
) -> None:
    @shop.agent.task()
    async def extend(text: str, suffix: str) -> str:
        return text + suffix

    @shop.agent.workflow()
    def one_round(text: str, suffix: str) -> Node[str]:
        return shop.leaf.node(extend.node(text, suffix))

    @shop.agent.workflow()
    def root(text: str) -> Node[str]:
        rounds = one_round.node(text, "-")
        return rounds.loop(until=rounds.facts["length"] > 5, max_iterations=5)

    end = await run(cluster, shop, root, "a")
    assert end.result == b'"a-+-+-+"'
    node = end.node("one_round")
    assert (node.kind, node.iteration, node.workflow_id) == ("loop", 3, "w/one_round/3")


@pytest.mark.parametrize(
    ("broken", "options", "error", "undone"),
    [
        ("", {}, "3 iterations", ["a+++", "a++", "a+"]),
        ("a++", {}, "w/leaf/3", ["a++", "a+"]),
        ("", {"max_tasks": 2}, "max_tasks", ["a++", "a+"]),
    ],
)
async def test_a_loop_that_fails_undoes_every_round(
    cluster: LocalCluster, shop: Bookings, broken: str, options: Any, error: str, undone: list[str]
) -> None:
    @shop.agent.workflow(**options)
    def root() -> Node[str]:
        rounds = shop.leaf.node("a")
        return rounds.loop(until=rounds.facts["length"] > 9, max_iterations=3)

    shop.broken.add(broken)
    assert error in (await run(cluster, shop, root)).error
    assert shop.undone == undone


async def test_a_loop_with_its_own_compensation_is_undone_once(
    cluster: LocalCluster, shop: Bookings
) -> None:
    @shop.agent.workflow()
    def root() -> Node[str]:
        rounds = shop.leaf.node("a").compensate(shop.undo)
        return rounds.loop(until=rounds.facts["length"] > 9, max_iterations=2)

    await run(cluster, shop, root)
    assert shop.undone == ["a++"]
