"""Graphs that grow and nest, on the real state machine in memory."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

import pytest

from agentnode import Agent, Budget, Context, Node, PermanentError, Result, Results, micro, permille
from coord.client import Budget as ClientBudget
from coord.core.workflows.data.inputs import MAX_INPUT_RESULTS
from coord.node.rpc.services.tasks.claims import MAX_READ_A_TURN
from coord.node.runtime.slices import TurnBudget
from coord.testing import LocalCluster


@pytest.fixture
def agent() -> Agent:
    return Agent(queue="q")


@dataclass
class Page:
    url: str
    words: int


async def test_a_map_over_the_results_of_a_map(cluster: LocalCluster, agent: Agent) -> None:
    @agent.task()
    async def plan(count: int) -> Result[None]:
        return Result(None, items=range(count))

    @agent.task()
    async def fetch(number: int) -> str:
        if number == 1:
            raise PermanentError("gone")
        return f"page {number}"

    @agent.task()
    async def count(text: str) -> int:
        return len(text)

    @agent.task()
    async def add(lengths: Results[int]) -> list[int]:
        return [*await lengths.missing(), sum(await lengths.all(skip_failed=True))]

    @agent.workflow()
    def flow(number: int) -> Node[list[int]]:
        pages = fetch.map(plan.node(number).items, tolerate=permille(500))
        return add.node(count.map(pages.items))

    cluster.work(agent)
    assert await (await flow.start(3)).result() == [1, 12]


async def test_a_workflow_for_each_item(cluster: LocalCluster, agent: Agent) -> None:
    @agent.task()
    async def plan(count: int) -> Result[None]:
        return Result(None, items=range(count))

    @agent.task()
    async def times(number: int, by: int) -> int:
        return number * by

    @agent.task()
    async def add(numbers: Results[int]) -> int:
        return sum(await numbers.all())

    @agent.workflow()
    def grow(number: int, by: int = 10) -> Node[int]:
        return times.node(times.node(number, by), by)

    @agent.task()
    async def both(first: int, second: int) -> list[int]:
        return [first, second]

    @agent.workflow()
    def whole(count: int, by: int) -> Node[list[int]]:
        items = plan.node(count).items
        return both.node(add.node(grow.map(items, window=2)), add.node(grow.map(items, by)))

    cluster.work(agent)
    assert await (await whole.start(4, 2)).result() == [600, 24]


async def test_tasks_of_maps_and_loops_add_steps(cluster: LocalCluster, agent: Agent) -> None:
    @agent.task()
    async def plan() -> Result[None]:
        return Result(None, items=["a b", "c"])

    @agent.task()
    async def shout(word: str) -> str:
        return word.upper()

    @agent.task()
    async def join(words: list[str]) -> str:
        return "+".join(words)

    @agent.task()
    async def split(ctx: Context, text: str) -> str:
        ctx.spawn(join, [ctx.spawn(shout, word) for word in text.split()])
        return "split"

    @agent.task()
    async def improve(ctx: Context, text: str) -> Result[str]:
        ctx.spawn(shout, f"{text}!")
        return Result("improved", facts={"good": len(text) > 4})

    @agent.workflow()
    def maps() -> Node[Results[str]]:
        return split.map(plan.node().items)

    @agent.workflow()
    def loops(text: str) -> Node[Any]:
        better = improve.node(text)
        return better.loop(until=better.facts["good"], max_iterations=9)

    cluster.work(agent)
    assert [*await (await maps.start()).result()] == ["A+B", "C"]
    assert await (await loops.start("abc")).result() == "ABC!!!"


async def test_a_workflow_works_on_fields_and_facts(cluster: LocalCluster, agent: Agent) -> None:
    @agent.task()
    async def fetch(url: str) -> Result[Page]:
        return Result(Page(url, 3), facts={"language": "de", "good": True})

    @agent.task()
    async def show(url: str, language: str, topic: str, good: bool) -> str:
        return f"{topic}: {url} in {language}, {good}"

    @agent.workflow()
    def inner(url: str, language: str, topic: str, good: bool = False) -> Node[str]:
        return show.node(url, language, topic, good)

    @agent.workflow()
    def middle(page: Page, topic: str) -> Node[str]:
        known = fetch.node("known")
        return inner.node(known["url"], known.facts["language"], topic)

    @agent.workflow()
    def outer(topic: str, language: str) -> Node[list[str]]:
        page = fetch.node("raft")
        one = show.node(page["url"], page.facts["language"], topic, page.facts["good"])
        other = inner.node(page["url"], language, topic, page.facts["good"])
        return gather.node([one, other, middle.node(page, topic)])

    @agent.task()
    async def gather(texts: list[str]) -> list[str]:
        return texts

    cluster.work(agent)
    assert await (await outer.start("topic", "en")).result() == [
        "topic: raft in de, True",
        "topic: raft in en, True",
        "topic: known in de, False",
    ]


async def test_the_budget_of_a_workflow_holds_for_those_in_it(
    cluster: LocalCluster, agent: Agent
) -> None:
    @agent.task()
    async def ask(ctx: Context, question: str) -> str:
        ctx.charge("inner/budget", micro("0.9"))
        return question

    @agent.workflow(budget=Budget(usd="9"))
    def inner(question: str) -> Node[str]:
        return ask.node(ask.node(question))

    @agent.workflow(budget=Budget(usd="2"))
    def outer(question: str) -> Node[str]:
        return inner.node(inner.node(question))

    cluster.work(agent)
    handle, other = await outer.start("a"), await outer.start("b")
    await cluster.advance(days=1)
    for one in (handle, other):
        shown = {node.name: str(node.state) for node in (await one.info()).nodes}
        assert shown == {"inner": "done", "inner_2": "open"}
    await cluster.client.limits.set(
        "outer/budget", budget=ClientBudget(9_000_000), by="workflow:outer"
    )
    assert await handle.result() == "a"


async def test_a_loop_keeps_its_other_arguments(cluster: LocalCluster, agent: Agent) -> None:
    seen: list[tuple[str, str, int]] = []

    @agent.task()
    async def improve(text: str = "-", style: str = "plain", by: int = 1) -> Result[str]:
        seen.append((text, style, by))
        return Result(f"{text}!", facts={"good": len(text) > 2})

    @agent.task()
    async def choose(topic: str) -> str:
        return topic.upper()

    @agent.workflow()
    def known() -> Node[str]:
        better = improve.node("a", "formal")
        return better.loop(until=better.facts["good"], max_iterations=9)

    @agent.workflow()
    def mixed(topic: str) -> Node[str]:
        better = improve.node(choose.node(topic), choose.node("b"), by=2)
        return better.loop(until=better.facts["good"], max_iterations=9)

    @agent.workflow()
    def without_the_first(topic: str) -> Node[str]:
        better = improve.node(style=topic)
        return better.loop(until=better.facts["good"], max_iterations=9)

    cluster.work(agent)
    assert await (await known.start()).result() == "a!!!"
    assert seen == [("a", "formal", 1), ("a!", "formal", 1), ("a!!", "formal", 1)]
    seen.clear()
    assert await (await mixed.start("a")).result() == "A!!!"
    assert seen == [("A", "B", 2), ("A!", "B", 2), ("A!!", "B", 2)]
    seen.clear()
    assert await (await without_the_first.start("odd")).result() == "-!!!"
    assert seen == [("-", "odd", 1), ("-!", "odd", 1), ("-!!", "odd", 1)]


@pytest.mark.slow
async def test_long_lists_are_read_in_several_turns(
    cluster: LocalCluster, agent: Agent, monkeypatch: pytest.MonkeyPatch
) -> None:
    turns, begin = list[int](), TurnBudget._begin_turn

    def begin_turn(budget: TurnBudget) -> None:
        turns.append(budget._spent)
        begin(budget)

    monkeypatch.setattr(TurnBudget, "_begin_turn", begin_turn)

    @agent.task()
    async def plan(count: int) -> Result[None]:
        return Result(None, items=range(count))

    @agent.task()
    async def same(number: int) -> int:
        return number

    @agent.task()
    async def weigh(number: int, some: Results[int], others: Results[int]) -> int:
        return number + sum(await some.all()) + sum(await others.all())

    @agent.workflow()
    def weigh_all(count: int) -> Node[Results[int]]:
        some, others = [same.map(plan.node(count).items, window=600) for _ in range(2)]
        return weigh.map(plan.node(20).items, some, others, window=20)

    cluster.work(agent, slots=100)
    found = [*await (await weigh_all.start(600)).result()]
    assert found == [number + 2 * sum(range(600)) for number in range(20)]
    assert sum(turns) > 20 * 600
    assert max(turns) < MAX_READ_A_TURN + MAX_INPUT_RESULTS + 600
