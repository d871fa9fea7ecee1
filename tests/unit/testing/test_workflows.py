"""Workflows on the real state machine in memory: what takes days takes milliseconds."""

from __future__ import annotations

import asyncio
import time
from dataclasses import dataclass
from typing import Any

import pytest

from agentnode import (
    Agent,
    Budget,
    Context,
    Node,
    PermanentError,
    Result,
    Results,
    Retry,
    approve,
    days,
    delay,
    micro,
    permille,
    wait_for,
)
from coord.client import Budget as ClientBudget
from coord.client import OutputChunk, OutputEnd, WorkflowFailedError, WorkflowState
from coord.testing import LocalCluster, crash_everywhere
from coord.workflow.files import read_text


@dataclass
class Plan:
    topic: str
    urls: list[str]


@pytest.fixture
def agent() -> Agent:
    return Agent(queue="q")


async def states_of(handle: Any) -> dict[str, str]:
    return {node.name: str(node.state) for node in (await handle.info()).nodes}


@pytest.mark.slow
async def test_a_report_over_days(cluster: LocalCluster, agent: Agent) -> None:
    @agent.task()
    async def make_plan(topic: str) -> Result[Plan]:
        urls = [f"{topic}/{number}" for number in range(200)]
        return Result(Plan(topic, urls), items=urls, facts={"pages": len(urls)})

    @agent.task(retry=Retry(1))
    async def read_page(url: str, language: str) -> str:
        if url.endswith("/7"):
            raise PermanentError("gone")
        return f"{language}:{url}"

    @agent.task()
    async def write(ctx: Context, pages: Results[str], plan: Plan) -> str:
        return f"{plan.topic}: {len(await pages.all(skip_failed=True))} of {pages.total}"

    @agent.task()
    def publish(draft: str) -> str:
        return draft.upper()

    @agent.workflow(deadline=days(30))
    def research(topic: str) -> Node[str]:
        plan = make_plan.node(topic)
        pages = read_page.map(plan.items, "en", window=50, tolerate=permille(50))
        draft = write.node(pages, plan)
        ok = approve("editor", timeout=days(5)).after(draft, delay(days(2)))
        return publish.node(draft).when(ok.approved & (plan.facts["pages"] > 100))

    began = time.process_time()
    cluster.work(agent, slots=20)
    handle = await research.start("raft", id="research-42")
    await cluster.advance(days=3)
    assert await handle.status() is WorkflowState.RUNNING
    await handle.decide("editor", by="ada")
    assert await handle.result() == "RAFT: 199 OF 200"
    assert time.process_time() - began < 30  # of three days
    again = await research.start("raft", id="research-42")
    assert (again.existed, await again.result()) == (True, "RAFT: 199 OF 200")


async def test_a_value_is_the_first_of_several_arguments(
    cluster: LocalCluster, agent: Agent
) -> None:
    @agent.task()
    async def plan(topic: str, count: int = 2) -> Result[str]:
        return Result(topic, items=[topic] * count)

    @agent.task()
    async def read(url: str, language: str = "en") -> str:
        return url + language

    @agent.task()
    async def add(pages: Results[str], mark: str = "+") -> str:
        return mark.join(pages)

    @agent.workflow()
    def flow(topic: str) -> Node[str]:
        return read.node(add.node(read.map(plan.node(topic).items)))

    cluster.work(agent)
    assert await (await flow.start("x")).result() == "xen+xenen"


async def test_a_branch_is_skipped(cluster: LocalCluster, agent: Agent) -> None:
    @agent.task()
    async def check(amount: int) -> Result[None]:
        return Result(None, facts={"large": amount > 100})

    @agent.task()
    async def ask() -> None: ...

    @agent.task()
    async def pay() -> str:
        return "paid"

    @agent.workflow()
    def order(amount: int) -> Node[str]:
        checked = check.node(amount)
        asked = ask.node().when(checked.facts["large"])
        return pay.node().after(asked.done, asked.skipped).join("any")

    cluster.work(agent)
    small, large = await order.start(5), await order.start(500)
    assert (await small.result(), await large.result()) == ("paid", "paid")
    assert (await states_of(small))["ask"] == "skipped"
    assert (await states_of(large))["ask"] == "done"


@pytest.mark.parametrize(("fact", "given"), [(False, "false"), ("", '""'), (0, "0")])
async def test_a_fact_is_compared_with_false_and_nothing(
    cluster: LocalCluster, agent: Agent, fact: bool | int | str, given: str
) -> None:
    @agent.task(queue="work")
    async def check() -> Result[str]:
        return Result("checked", facts={"found": fact})

    @agent.task(queue="work")
    async def go_on(text: str) -> str:
        return text

    cluster.work(agent)
    bundle = read_text(
        "name: compare\nnodes:\n  check: {queue: work, type: check}\n"
        "  then: {queue: work, type: go_on, after: [check], "
        f"when: {{fact: check.found, equals: {given}}}}}\n"
    )
    started = await cluster.client.workflows.start(bundle)
    ended = await cluster.client.workflows.wait(started.workflow_id)
    assert ended.result == b'"checked"'


async def test_a_rejected_workflow_says_that_it_has_no_result(
    cluster: LocalCluster, agent: Agent
) -> None:
    @agent.task()
    async def publish(text: str) -> str:
        return text

    @agent.workflow()
    def flow(text: str) -> Node[str]:
        editor = approve("editor")
        return publish.node(text).when(editor.approved)

    cluster.work(agent)
    handle = await flow.start("x")
    await handle.decide("editor", approve=False)
    with pytest.raises(WorkflowFailedError, match="completed without a result") as caught:
        await handle.result()
    assert caught.value.state == "COMPLETED"


async def test_a_failure_undoes_what_was_done(cluster: LocalCluster, agent: Agent) -> None:
    undone = []

    @agent.task()
    async def book(what: str) -> str:
        return f"{what}-1"

    @agent.task()
    async def cancel(booking: str) -> None:
        undone.append(booking)

    @agent.task()
    async def pay(first: str, second: str) -> None:
        raise PermanentError("no money")

    @agent.workflow()
    def travel() -> None:
        flight = book.node("flight").compensate(cancel)
        hotel = book.node("hotel").after(flight).compensate(cancel)
        pay.node(flight, hotel)

    cluster.work(agent)
    handle = await travel.start()
    with pytest.raises(WorkflowFailedError) as raised:
        await handle.result()
    assert raised.value.state == "FAILED"
    assert undone == ["hotel-1", "flight-1"]


async def test_signals_and_times(cluster: LocalCluster, agent: Agent) -> None:
    @agent.task()
    async def ship(payment: dict[str, int]) -> int:
        return payment["amount"]

    @agent.task()
    async def remind() -> str:
        return "reminded"

    @agent.workflow()
    def order() -> None:
        paid = wait_for("paid", timeout=days(3), on_timeout="go_on")
        ship.node(paid).when(paid.facts["signal"] == "paid")
        remind.node().when(paid.facts["timed_out"])

    cluster.work(agent)
    early, late = await order.start(), await order.start()
    assert await early.signal("paid", {"amount": 5}, signal_id="p1")
    assert not await early.signal("paid", {"amount": 5}, signal_id="p1")
    await early.result()
    assert await states_of(early) == {"wait_for_paid": "done", "ship": "done", "remind": "skipped"}
    await late.result()
    assert await states_of(late) == {"wait_for_paid": "done", "ship": "skipped", "remind": "done"}


async def test_a_loop_goes_on_with_its_result(cluster: LocalCluster, agent: Agent) -> None:
    @agent.task()
    async def improve(text: str) -> Result[str]:
        return Result(f"{text}!", facts={"good": len(text) > 3})

    @agent.workflow()
    def polish(text: str) -> Node[Any]:
        better = improve.node(text)
        return better.loop(until=better.facts["good"], max_iterations=10)

    cluster.work(agent)
    assert await (await polish.start("x")).result() == "x!!!!"


async def test_a_cancelled_workflow_has_no_result(cluster: LocalCluster, agent: Agent) -> None:
    @agent.workflow()
    def flow() -> None:
        wait_for("nothing")

    handle = await flow.start()
    await handle.cancel("enough")
    with pytest.raises(WorkflowFailedError, match="enough"):
        await handle.result()


async def test_handlers_may_go_on_until_the_grace_is_over(
    cluster: LocalCluster, agent: Agent
) -> None:
    """One returns what it has when it is cancelled at last; the other one returns nothing."""
    undone: list[str] = []

    @agent.task()
    async def write() -> str:
        try:
            await asyncio.sleep(3_600)
        except asyncio.CancelledError:
            return "the first half"
        return "all"

    @agent.task()
    async def wait(ctx: Context) -> None:
        await asyncio.sleep(3_600)

    @agent.task()
    async def remove(text: str) -> None:
        undone.append(text)

    @agent.workflow()
    def flow() -> None:
        write.node().compensate(remove)
        wait.node().compensate(remove)

    cluster.work(agent)
    handle = await flow.start()
    await cluster.advance(seconds=1)
    await handle.cancel(grace_ms=60_000)
    await cluster.advance(seconds=58)
    assert await handle.status() is WorkflowState.CANCELLING
    await cluster.advance(seconds=2)
    assert await handle.status() is WorkflowState.CANCELLED
    assert undone == ["the first half"]
    assert await states_of(handle) == {"write": "compensated", "wait": "cancelled"}


async def test_a_planner_adds_the_next_steps(cluster: LocalCluster, agent: Agent) -> None:
    @agent.task()
    async def search(word: str) -> str:
        return word.upper()

    @agent.task()
    async def write(found: list[str]) -> str:
        return "+".join(found)

    @agent.task()
    async def plan(ctx: Context, topic: str) -> str:
        found = [ctx.spawn(search, word) for word in topic.split()]
        ctx.spawn(write, found)
        return "planned"

    @agent.workflow()
    def research(topic: str) -> Node[str]:
        return search.node(plan.node(topic))

    cluster.work(agent)
    assert await (await research.start("raft and paxos")).result() == "RAFT+AND+PAXOS"


@pytest.mark.slow
async def test_a_planner_that_repeats_itself_is_stopped(
    cluster: LocalCluster, agent: Agent
) -> None:
    calls = []

    @agent.task()
    async def think(thought: str) -> str:
        return thought

    @agent.task()
    async def plan(ctx: Context, topic: str) -> str:
        calls.append(topic)
        ctx.spawn(plan, topic)
        return topic

    @agent.task()
    async def many(ctx: Context, count: int) -> None:
        for number in range(count):
            ctx.spawn(think, ctx.spawn(think, f"thought {number}"))

    @agent.workflow()
    def endless(topic: str) -> None:
        plan.node(topic)

    @agent.workflow()
    def wide(count: int) -> None:
        many.node(count)

    cluster.work(agent)
    with pytest.raises(WorkflowFailedError):
        await (await endless.start("raft")).result()
    assert len(calls) == 4  # it was added three times
    await (await wide.start(10)).result()


async def test_workflows_in_workflows(cluster: LocalCluster, agent: Agent) -> None:
    @agent.task()
    async def double(number: int) -> int:
        return 2 * number

    @agent.workflow()
    def inner(number: int) -> Node[int]:
        return double.node(number)

    @agent.workflow()
    def outer(number: int) -> Node[int]:
        return double.node(inner.node(inner.node(number)))

    cluster.work(agent)
    assert await (await outer.start(3)).result() == 24


async def test_the_result_of_a_map_is_a_list(cluster: LocalCluster, agent: Agent) -> None:
    @agent.task()
    async def plan(count: int) -> Result[None]:
        return Result(None, items=range(count))

    @agent.task()
    async def double(number: int) -> int:
        return 2 * number

    @agent.workflow()
    def all_of_them(count: int) -> Node[Results[int]]:
        return double.map(plan.node(count).items)

    cluster.work(agent, slots=50)
    assert [*await (await all_of_them.start(3)).result()] == [0, 2, 4]
    assert [*await (await all_of_them.start(0)).result()] == []


async def test_changes_are_watched(cluster: LocalCluster, agent: Agent) -> None:
    @agent.task()
    async def work() -> None: ...

    @agent.workflow()
    def flow() -> None:
        work.node().after(delay(days(1)))

    cluster.work(agent)
    handle = await flow.start()
    seen = [(workflow.state, workflow.nodes_ended) async for workflow in handle.watch()]
    assert seen[0] == (WorkflowState.RUNNING, 0)
    assert seen[-1] == (WorkflowState.COMPLETED, 2)


@pytest.mark.slow
async def test_a_workflow_outlives_crashes_of_workers() -> None:
    async def test(cluster: LocalCluster) -> None:
        agent = Agent(queue="q")

        @agent.task()
        async def plan(count: int) -> Result[None]:
            return Result(None, items=range(count), facts={"ok": True})

        @agent.task()
        async def double(number: int) -> int:
            return 2 * number

        @agent.task()
        async def add(numbers: Results[int]) -> int:
            return sum(numbers)

        @agent.workflow()
        def flow(count: int) -> Node[int]:
            planned = plan.node(count)
            return add.node(double.map(planned.items)).when(planned.facts["ok"])

        cluster.work(agent, workers=2)
        assert await (await flow.start(3)).result() == 6

    assert await crash_everywhere(test) >= 10


async def test_the_answer_of_a_node_is_streamed(cluster: LocalCluster, agent: Agent) -> None:
    @agent.task()
    async def answer(ctx: Context, question: str) -> str:
        for word in question.split():
            ctx.emit(word)
            await asyncio.sleep(1)
        return "done"

    @agent.task()
    async def never() -> None: ...

    @agent.workflow()
    def serve(question: str) -> None:
        never.node().after(answer.node(question).failed)

    cluster.work(agent)
    handle = await serve.start("why is that")
    events = [event async for event in handle.stream("answer")]
    assert [one.value for one in events if isinstance(one, OutputChunk)] == ["why", "is", "that"]
    assert isinstance(events[-1], OutputEnd)
    assert [event async for event in handle.stream("never")] == []
    with pytest.raises(KeyError):
        await anext(handle.stream("nobody"))


async def test_each_workflow_has_a_budget(cluster: LocalCluster, agent: Agent) -> None:
    @agent.task()
    async def ask(ctx: Context, question: str) -> str:
        ctx.charge("answer/budget", micro("0.9"))
        return question

    @agent.workflow(budget=Budget(usd="2"))
    def answer(question: str) -> Node[str]:
        found = ask.node(question)
        for _ in range(3):
            found = ask.node(found)
        return found

    cluster.work(agent)
    first, second = await answer.start("a"), await answer.start("b")
    await cluster.advance(days=1)
    for handle in (first, second):
        assert [*(await states_of(handle)).values()] == ["done", "done", "done", "open"]
    await cluster.client.limits.set("answer/budget", budget=ClientBudget(9_000_000), by="workflow")
    assert await first.result() == "a"
