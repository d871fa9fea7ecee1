"""A handler's model requests reach its budget and the costs in the state in which they ended."""

from __future__ import annotations

import asyncio
from contextlib import suppress

import pytest
from structlog.testing import capture_logs

from agentnode import Agent, Context, LimitBudget, Retry, TaskContext, WorkflowBudget
from agentnode.handler.requests import begin_request, record_model_call
from coord.client.limits import Limits
from tests.support.deployments import checked_cluster

ESTIMATE, GUESS, USED = 2_000, 30, 700
CALL = {"model": "m", "input_tokens": USED}
TOKENS = {"limits": {"tokens": ESTIMATE}, "retry": Retry(1)}
agent = Agent(queue="llm")


async def request(ctx: Context, end: str, seconds: float = 1, budget: str = "tokens") -> None:
    """`deaf` is billed even if the handler is cancelled meanwhile."""
    sent = begin_request(ctx, model="m", estimated_tokens=GUESS, estimate={budget: GUESS})
    try:
        with suppress(*[asyncio.CancelledError] * (end == "deaf")):
            await asyncio.sleep(seconds)
        if end == "rejected":
            sent.rejected()
        elif end != "unknown":
            sent.billed(CALL, {budget: USED})
    finally:
        sent.unknown()


@agent.task(**TOKENS)
async def ask(ctx: Context, ends: list[str], seconds: float = 1) -> None:
    for at, end in enumerate(ends):
        await ctx.step(lambda end=end: request(ctx, end, seconds), key=str(at))
        await ctx.sleep(60)


@agent.task(**TOKENS)
def ask_in_thread(ctx: TaskContext) -> None:
    begin_request(ctx, estimate={"tokens": GUESS}).billed(CALL, {"tokens": USED})
    begin_request(ctx, estimate={"tokens": GUESS})  # a stream that is never closed


@agent.task(**TOKENS)
async def outside_steps(ctx: Context) -> None:
    await request(ctx, "billed")
    record_model_call(ctx, CALL, "m", {"tokens": USED})
    await ctx.sleep(60)


@agent.task(**TOKENS)
async def misspelled(ctx: Context) -> None:
    await ctx.step(lambda: request(ctx, "billed", budget="tokns"), key="ask")


@agent.task(**TOKENS)
async def burst(ctx: Context) -> None:
    for _ in range(130):
        begin_request(ctx, estimate={"tokens": GUESS}).billed(CALL, {"tokens": USED})


@agent.task()
async def in_block(ctx: Context, ends: list[str]) -> None:
    async with ctx.limit("tokens", cost=500):
        for end in ends:
            await request(ctx, end)


@agent.task()
async def node(ctx: Context) -> None:
    for end in "billed", "unknown":
        await request(ctx, end, budget="inner/budget")


@agent.workflow(budget=WorkflowBudget(1_000_000))
def inner():
    return node.node()


@agent.workflow(budget=WorkflowBudget(1_000_000))
def outer():
    return inner.node()


@pytest.fixture
async def cluster():
    async with checked_cluster() as running:
        await running.client.limits.set("tokens", budget=LimitBudget(10**9))
        running.workers = running.work(agent)
        yield running


async def run(task, *args) -> None:
    await (await task.submit(*args)).result()


async def totals(cluster) -> tuple[int, int, int]:
    """Return the calls, their billed tokens, and what the budget has spent."""
    await cluster.advance(seconds=5)
    total = (await cluster.client.history.cost()).total
    return total.calls, total.input_tokens, (await cluster.client.limits.get("tokens")).spent


@pytest.mark.slow
@pytest.mark.parametrize(
    ("ends", "wanted"),
    [
        ([], (0, 0, ESTIMATE)),
        (["rejected", "rejected"], (0, 0, 0)),
        (["rejected", "billed"], (1, USED, USED)),
        (["unknown"], (1, 0, ESTIMATE)),
        (["billed", "unknown"], (2, USED, USED + ESTIMATE)),
    ],
)
async def test_each_end_has_its_cost_across_replays(cluster, ends, wanted):
    await run(ask, ends)
    assert await totals(cluster) == wanted


@pytest.mark.parametrize(
    ("end", "wanted"), [("billed", (1, 0, ESTIMATE)), ("deaf", (1, USED, USED))]
)
async def test_a_stopped_request_is_unknown_unless_its_response_arrives(cluster, end, wanted):
    handle = await ask.submit([end], 20)
    await cluster.advance(seconds=1)
    await handle.cancel()
    assert await totals(cluster) == wanted
    [call] = await cluster.client.history.model_calls(handle.task_id)
    assert (call.model, call.step.partition(":")[0], call.input_tokens) == ("m", "0", wanted[1])


async def test_a_worker_that_dies_a_moment_after_the_start_leaves_an_unknown_request(cluster):
    handle = await ask.submit(["billed"], 20)
    await cluster.advance(seconds=0.005)
    cluster.workers.kill()
    cluster.work(agent)
    await handle.result()
    assert await totals(cluster) == (2, USED, ESTIMATE + USED)


async def test_only_the_start_of_a_request_in_a_step_needs_a_call_of_its_own(cluster, monkeypatch):
    reports, charge = [], Limits.charge
    monkeypatch.setattr(Limits, "charge", lambda *args: reports.append(args) or charge(*args))
    await run(ask, ["billed", "billed"], 5)
    assert (len(reports), await totals(cluster)) == (2, (2, 2 * USED, 2 * USED))


async def test_a_request_for_a_missing_budget_is_recorded_with_a_warning(cluster):
    with capture_logs() as logs:
        await run(misspelled)
    assert [one["limit"] for one in logs if "charge ignored" in one["event"]] == ["tokns"]
    assert await totals(cluster) == (1, USED, ESTIMATE)


async def test_a_failover_during_a_request_counts_it_once(cluster):
    handle = await ask.submit(["billed"], 2)
    await cluster.advance(seconds=1)
    await cluster.lose_leader(3)
    await handle.result()
    assert await totals(cluster) == (1, USED, USED)


async def test_a_request_that_never_ends_is_unknown_when_its_task_does(cluster):
    await ask_in_thread.submit()
    assert await totals(cluster) == (2, USED, USED + ESTIMATE)


async def test_a_replay_sends_a_request_outside_steps_again_but_records_a_usage_once(cluster):
    await run(outside_steps)
    assert await totals(cluster) == (3, 3 * USED, 3 * USED)


async def test_calls_that_need_several_reports_keep_their_charges(cluster, monkeypatch):
    booked = []
    monkeypatch.setattr(
        "coord.node.history.capture.Capture.models_called",
        lambda _, task, token, calls: booked.extend(call.charges for call in calls),
    )
    await run(burst)
    assert booked == [(("tokens", USED),)] * 130


@pytest.mark.slow
@pytest.mark.parametrize(
    ("ends", "spent"),
    [([], 500), (["rejected"], 0), (["billed"], USED), (["rejected", "unknown"], 500)],
)
async def test_the_cost_of_a_block_is_the_estimate_of_its_request(cluster, ends, spent):
    await run(in_block, ends)
    assert (await totals(cluster))[2] == spent


async def test_requests_count_against_the_workflows_around_their_own(cluster):
    await (await outer.start()).result()
    for name in "inner/budget", "outer/budget":
        assert [key.spent for key in await cluster.client.limits.keys(name)] == [USED + GUESS]


@pytest.mark.slow
async def test_the_budgets_of_a_workflow_and_its_child_go_after_their_purge(cluster):
    def spent():
        limits = cluster._server.state_machine.state.task_tables.scheduling
        return {name[0][1]: key.limit.budget.spent for name, key in limits.limit_keys.items()}

    await (await outer.start()).result()
    assert spent() == {"inner/budget": USED + GUESS, "outer/budget": USED + GUESS}
    await cluster.advance(days=2)
    assert spent() == {}
