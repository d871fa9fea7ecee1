"""Order within a concurrency key, for tasks and for whole workflows."""

from __future__ import annotations

from typing import Any

import pytest
from pydantic import BaseModel

from agentnode import Agent, Concurrency, Context, Node, PermanentError, Retry, days, key, wait_for
from coord.client import CoordError, TaskState, WorkflowState
from coord.testing import LocalCluster
from tests.support.cross_products import sampled


class Ticket(BaseModel):
    customer: str | None
    number: int


def ticket(number: int, customer: str | None = "c1") -> Ticket:
    return Ticket(customer=customer, number=number)


def by_customer(strategy: str = "ordered", limit: int = 1) -> Concurrency:
    return Concurrency(key("ticket.customer"), strategy=strategy, limit=limit)


class Desk:
    """Answers tickets. Those in `broken` fail for good."""

    def __init__(self, strategy: str = "ordered", limit: int = 1) -> None:
        self.agent, self.done, self.broken = Agent(queue="q"), [], set()

        @self.agent.task(concurrency=by_customer(strategy, limit))
        async def reply(ticket: Ticket) -> None:
            self.answer(ticket.number)

        @self.agent.task()
        async def answer(number: int) -> None:
            self.answer(number)

        @self.agent.workflow(concurrency=by_customer(strategy, limit))
        def support(ticket: Ticket) -> Node[None]:
            return answer.node(ticket.number)

        @self.agent.workflow(concurrency=by_customer(strategy, limit))
        def waiting(ticket: Ticket) -> Node[None]:
            return answer.node(ticket.number).after(wait_for("go"))

        self.reply, self.support, self.waiting = reply, support, waiting

    def answer(self, number: int) -> None:
        if number in self.broken:
            raise PermanentError("broken")
        self.done.append(number)


@pytest.mark.slow
@sampled(
    pytest.mark.parametrize("mishap", ["retry", "sleep", "crash"]),
    pytest.mark.parametrize("as_workflow", [False, True]),
)
async def test_the_first_keeps_its_turn(
    cluster: LocalCluster, mishap: str, as_workflow: bool
) -> None:
    agent, done, hit = Agent(queue="q"), [], []

    @agent.task(retry=Retry(backoff_initial_ms=5_000))
    async def answer(ctx: Context, ticket: Ticket) -> None:
        if ticket.number == 1 and mishap == "sleep":
            await ctx.sleep(60_000)
        elif ticket.number == 1 and not hit:
            hit.append(mishap)
            if mishap == "crash":
                await cluster.crash()
            raise ConnectionError("429")
        done.append(ticket.number)

    @agent.workflow(concurrency=by_customer())
    def support(ticket: Ticket) -> Node[None]:
        return answer.node(ticket)

    begin = support.start if as_workflow else answer.options(concurrency=by_customer()).submit
    handles = [await begin(one) for one in (ticket(1), ticket(2), ticket(3), ticket(4, "c2"))]
    cluster.work(agent, slots=1)
    await handles[2].result()
    assert [number for number in done if number != 4] == [1, 2, 3]
    assert mishap == "crash" or done[0] == 4  # another customer does not wait


async def test_priority_and_delay_do_not_overtake(cluster: LocalCluster) -> None:
    desk = Desk()
    first = await desk.reply.options(delay_ms=9_000).submit(ticket(1))
    cancelled = await desk.reply.submit(ticket(2))
    last = await desk.reply.options(priority=9).submit(ticket(3))
    cluster.work(desk.agent)
    why = await cluster.client.tasks.explain(last.task_id)
    assert (
        f"key 'c1' is held by {first.task_id}, which is scheduled, and 1 more task" in why.summary
    )
    await cancelled.cancel()
    await last.result()
    assert desk.done == [1, 3]


async def test_redriven_tasks_go_before_those_that_have_not_started(cluster: LocalCluster) -> None:
    desk = Desk()
    desk.broken = {1, 2}
    for number in 1, 2, 3:
        handle = await desk.reply.submit(ticket(number))
    async with cluster.work(desk.agent):
        await handle.result()  # the dead ones have released the key
    desk.broken = set()
    last = await desk.reply.submit(ticket(4))
    await cluster.client.tasks.redrive("q")
    cluster.work(desk.agent)
    await last.result()
    assert desk.done == [3, 1, 2, 4]


@pytest.mark.parametrize(("remedy", "done"), [("retry", [1, 2]), ("cancel", [2])])
async def test_a_dead_task_blocks_beyond_its_retention(
    cluster: LocalCluster, remedy: str, done: list[int]
) -> None:
    desk, tasks = Desk("ordered_blocking"), cluster.client.tasks
    desk.broken = {1}
    first = await desk.reply.options(retention_ms=1_000).submit(ticket(1))
    second = await desk.reply.submit(ticket(2))
    cluster.work(desk.agent)
    await cluster.advance(10)
    assert f"coord task {remedy} {first.task_id}" in (await tasks.explain(second.task_id)).summary
    assert "BLOCKS_KEY" in (await tasks.explain(first.task_id)).reasons
    desk.broken = set()
    await getattr(tasks, remedy)(first.task_id)
    await second.result()
    assert desk.done == done


async def test_a_dead_task_of_a_workflow_can_stop_blocking(cluster: LocalCluster) -> None:
    desk = Desk("ordered_blocking")
    desk.broken = {1}

    @desk.agent.workflow()
    def flow(ticket: Ticket) -> Node[None]:
        return desk.reply.node(ticket)

    first, second = await flow.start(ticket(1)), await flow.start(ticket(2))
    cluster.work(desk.agent)
    await cluster.advance(10)
    assert desk.done == []
    (dead,) = (await first.info()).nodes[0].task_ids
    await cluster.client.tasks.cancel(dead)
    await second.result()
    assert (await cluster.client.tasks.get(dead)).state is TaskState.DEAD


async def test_called_children_with_the_key_run_within_the_turn(cluster: LocalCluster) -> None:
    desk = Desk()

    @desk.agent.task(concurrency=by_customer())
    async def split(ctx: Context, ticket: Ticket) -> None:
        first = await ctx.start(desk.reply.options(delay_ms=500), ticket.model_copy())
        await ctx.call(desk.reply, Ticket(customer="c1", number=2))
        await first.result()
        later = desk.reply.options(idempotency_key="later")
        await later.submit(Ticket(customer="c1", number=4))  # this one joins the line

    await split.submit(ticket(1))
    await desk.reply.submit(ticket(3))
    cluster.work(desk.agent)
    await cluster.advance(10)
    assert desk.done == [1, 2, 3, 4]


@pytest.mark.parametrize("how", ["call", "spawn"])
async def test_a_workflow_inside_one_with_its_key(cluster: LocalCluster, how: str) -> None:
    agent, done = Agent(queue="q"), []

    @agent.task()
    async def answer(ctx: Context, number: int) -> None:
        if number == 1 and how == "call":
            await ctx.call(support, ticket(10))
        elif number == 1:
            ctx.spawn(support, ticket(10))
        else:
            done.append(number)

    @agent.workflow(concurrency=by_customer())
    def support(ticket: Ticket) -> Node[None]:
        return answer.node(ticket.number)

    await support.start(ticket(1))
    last = await support.start(ticket(2))
    cluster.work(agent)
    await last.result()
    assert done == [10, 2]


async def test_a_queued_workflow_keeps_signals_and_obeys_operators(cluster: LocalCluster) -> None:
    desk = Desk()
    runs = [await desk.waiting.start(ticket(number), id=f"w{number}") for number in range(5)]
    cluster.work(desk.agent)
    await runs[1].cancel()
    await runs[2].signal("go")
    await runs[2].pause()
    await runs[3].skip("wait_for_go")
    await runs[4].complete("wait_for_go")
    await cluster.advance(5)
    shown = await runs[4].info()
    assert (shown.queued, shown.concurrency_key, desk.done) == (True, "c1", [])
    summary = (await runs[4].explain()).summary
    assert "key 'c1' is held by workflow 'w0' (running), and 1 more is ahead" in summary
    await runs[0].signal("go")
    await cluster.advance(5)
    assert desk.done == [0]  # the paused one has the turn
    await runs[2].resume()
    await runs[4].result()
    assert desk.done == [0, 2, 4]
    kinds = [event.kind.upper() for event in await runs[2].history()]
    assert kinds.index("QUEUED") < kinds.index("ADMITTED") < kinds.index("OPENED")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("strategy", "limit", "done"),
    [
        ("queue", 1, [1, 2, 3]),
        ("ordered", 2, [1, 2, 3]),
        ("cancel_newest", 2, [1, 2]),
        ("cancel_oldest", 1, [3]),
        ("replace", 1, [1, 3]),
    ],
)
async def test_strategies_of_workflows(
    cluster: LocalCluster, strategy: str, limit: int, done: list[int]
) -> None:
    desk = Desk(strategy, limit)
    runs = [await desk.support.start(ticket(number)) for number in (1, 2, 3)]
    shown = [await run.info() for run in runs]
    assert sum(not one.queued and not one.finished for one in shown) == limit
    assert all("concurrency key" in one.error for one in shown if one.finished)
    cluster.work(desk.agent, slots=1)
    await cluster.advance(20)
    assert desk.done == done


@pytest.mark.parametrize("strategy", ["ordered", "ordered_blocking"])
async def test_a_failed_workflow(cluster: LocalCluster, strategy: str) -> None:
    desk = Desk(strategy)
    desk.broken = {1}
    first = await desk.support.start(ticket(1), id="first", retention_ms=1_000)
    second = await desk.support.start(ticket(2), retention_ms=days(1))
    cluster.work(desk.agent)
    await cluster.advance(10)
    if strategy == "ordered_blocking":
        assert (desk.done, (await first.info()).blocks_key) == ([], True)
        assert "coord workflow cancel first" in (await second.explain()).summary
        await first.cancel()
        assert (await first.info()).state is WorkflowState.FAILED
    await second.result()
    assert desk.done == [2]


async def test_a_fork_takes_over_the_turn_of_a_blocking_run(cluster: LocalCluster) -> None:
    desk = Desk("ordered_blocking")
    desk.broken = {1}
    first, second = await desk.support.start(ticket(1)), await desk.support.start(ticket(2))
    cluster.work(desk.agent)
    await cluster.advance(10)
    desk.broken = set()
    await first.fork("answer")
    await second.result()
    assert (desk.done, (await first.info()).blocks_key) == ([1, 2], False)


async def test_a_start_without_the_key_is_refused_and_null_is_no_key(cluster: LocalCluster) -> None:
    desk, flows = Desk(), cluster.client.workflows
    wrong: list[Any] = [b'{"number": 1}', b"no JSON", b'{"customer": [1]}', b"[" * 5_000]
    for given in wrong:
        with pytest.raises(CoordError, match=r"concurrency_key from 'input\.customer'") as refused:
            await flows.start(desk.support.definition, given)
        assert refused.value.reason == "INVALID_ARGUMENT"
    runs = [await desk.support.start(ticket(number, None)) for number in (1, 2)]
    assert [(await run.info()).queued for run in runs] == [False, False]


def test_an_unknown_strategy_names_the_known_ones() -> None:
    with pytest.raises(ValueError, match="ordered, ordered_blocking"):
        by_customer("fifo")
