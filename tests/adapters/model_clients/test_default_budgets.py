"""With default settings, a metered request is sent only if a budget with capacity is charged."""

import asyncio
import contextvars
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.extras import needs_extra

needs_extra("model-tests")

from agentnode import Agent, Context, TaskContext, TaskFailedError, WorkflowBudget
from coord.client import LimitBudget, TaskState
from coord.integrations.usage import metered
from tests.adapters.model_clients.test_hard_budgets import PRICE, Provider, question, states
from tests.support.deployments import checked_cluster
from tests.support.old_rules import found_at

pytestmark = pytest.mark.slow

provider: Provider
shared: ThreadPoolExecutor


@pytest.fixture(autouse=True)
def _provider():
    global provider, shared  # noqa: PLW0603 - a step's data leaves out global variables
    provider = Provider()
    with ThreadPoolExecutor(1, "shared") as shared:
        shared.submit(int).result()
        yield


@pytest.fixture
async def cluster():
    async with checked_cluster() as running:
        yield running


async def ask(**options) -> None:
    await provider.llm.chat.completions.create(**question("ann", **options))


def ask_blocking() -> None:
    provider.blocking.chat.completions.create(**question("ann"))


def thinker():
    agent = Agent()

    @agent.task()
    async def think(ctx: Context, rounds: int, options: dict[str, int]) -> None:
        for _ in range(rounds):
            await ctx.step(ask, **options)

    return agent, think


@pytest.mark.parametrize(("kind", "requests"), [({}, 2), ({"hard": False}, 4)])
async def test_a_running_task_stops_unless_its_budget_is_soft(cluster, kind, requests):
    (agent, think), limits = thinker(), cluster.client.limits
    await limits.set("tokens", budget=LimitBudget(2 * PRICE, **kind))
    assert (await limits.get("tokens")).budget == LimitBudget(2 * PRICE, **kind)
    cluster.work(agent)
    run = await think.submit(4, {})
    await cluster.advance(seconds=60)
    assert provider.bills.total() == requests * PRICE
    await limits.set("tokens", budget=LimitBudget(4 * PRICE, **kind))
    await run.result()
    assert provider.bills.total() == (await limits.get("tokens")).spent == 4 * PRICE


@pytest.mark.parametrize(
    ("kind", "options", "concurrent"),
    [({}, {}, 3), ({}, {"max_tokens": 6_000}, 2), ({"hard": True}, {}, 1)],
)
async def test_a_request_reserves_its_max_tokens_or_4000(cluster, kind, options, concurrent):
    agent, think = thinker()
    await cluster.client.limits.set("tokens", budget=LimitBudget(10_000, **kind))
    cluster.work(agent, slots=5)
    await states(cluster, [await think.submit(1, options) for _ in range(5)])
    assert provider.most_open == concurrent


@pytest.mark.usefixtures("named_program")
async def test_a_declared_budget_stops_a_running_node(cluster):
    agent, provider.llm = Agent(), metered(provider.llm, "answer/budget")

    @agent.task()
    async def think(ctx: Context) -> None:
        for _ in range(4):
            await ctx.step(ask)

    @agent.workflow(budget=WorkflowBudget(2 * PRICE))
    def answer():
        return think.node()

    await cluster.client.limits.set("tokens", budget=LimitBudget(100 * PRICE))
    cluster.work(agent)
    await answer.start()
    await cluster.advance(seconds=60)
    assert provider.bills.total() == 2 * PRICE


@pytest.mark.parametrize("has_slots", [False, True])
async def test_a_request_without_its_budget_fails_the_task_until_it_is_created(cluster, has_slots):
    (agent, think), limits = thinker(), cluster.client.limits
    if has_slots:
        await limits.set("tokens", slots=1)
    cluster.work(agent)
    run = await think.submit(1, {})
    with pytest.raises(TaskFailedError, match="`coord limit set tokens --budget AMOUNT`"):
        await run.result()
    assert not provider.bills
    await limits.set("tokens", budget=LimitBudget(PRICE))
    await cluster.client.tasks.retry(run.task_id)
    await run.result()
    assert provider.bills.total() == (await limits.get("tokens")).spent == PRICE


async def test_a_run_from_level_14_needs_no_budget(monkeypatch):
    agent, think = thinker()
    found_at(monkeypatch, 14)
    async with checked_cluster() as cluster:
        run = await think.submit(1, {})
        await cluster.client.cluster.raise_level(15)
        cluster.work(agent)
        assert await states(cluster, [run]) == {TaskState.COMPLETED: 1}


async def in_executor() -> None:
    await asyncio.get_running_loop().run_in_executor(None, ask_blocking)


def in_pool() -> None:
    with ThreadPoolExecutor(1) as pool:
        pool.submit(ask_blocking).result()


def in_nested_pool() -> None:
    with ThreadPoolExecutor(1) as pool:
        pool.submit(in_pool).result()


def in_shared_pool() -> None:
    shared.submit(ask_blocking).result()


async def on_loop() -> None:
    ask_blocking()


@pytest.mark.parametrize("step", [in_executor, in_pool, in_nested_pool, in_shared_pool, on_loop])
async def test_a_request_that_cannot_be_checked_is_not_sent(cluster, step):
    agent = Agent()

    @agent.task()
    async def work(ctx: Context) -> None:
        await ctx.step(step)

    await cluster.client.limits.set("tokens", budget=LimitBudget(PRICE))
    cluster.work(agent)
    with pytest.raises(TaskFailedError, match=r"asyncio\.to_thread"):
        await (await work.submit()).result()
    assert not provider.bills


async def test_a_thread_with_the_context_is_charged_and_one_outside_handlers_is_free(cluster):
    agent = Agent()

    def with_context() -> None:
        with ThreadPoolExecutor(1) as pool:
            pool.submit(contextvars.copy_context().run, ask_blocking).result()

    @agent.task()
    def work(ctx: TaskContext) -> None:
        ctx.step(with_context)

    await cluster.client.limits.set("tokens", budget=LimitBudget(PRICE))
    cluster.work(agent)
    await (await work.submit()).result()
    in_pool()
    spent = (await cluster.client.limits.get("tokens")).spent
    assert (spent, provider.bills.total()) == (PRICE, 2 * PRICE)
