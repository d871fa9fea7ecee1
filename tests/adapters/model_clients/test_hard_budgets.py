"""A hard budget admits each request of a metered client, and is overspent by at most one."""

import asyncio
import json
from collections import Counter
from contextlib import suppress
from datetime import UTC, datetime

import pytest

from tests.support.extras import needs_extra

needs_extra("model-tests")

import httpx2
import openai

from agentnode import Agent, Context, Retry, TaskFailedError, current_context, key
from coord.client import LimitBudget, TaskState
from coord.integrations.usage import metered
from tests.support.deployments import check_state, checked_cluster
from tests.support.model_api import BASE_URL
from tests.support.provider_formats import respond

pytestmark = pytest.mark.slow

INPUT, OUTPUT = 100, 4_900  # far more than a request is estimated to cost
PRICE = INPUT + OUTPUT


async def each(pieces):
    for one in pieces:
        yield one


class Provider:
    """Bills each user, and takes 300 ms to answer an async client."""

    def __init__(self) -> None:
        self.bills: Counter[str] = Counter()
        self.open = self.most_open = 0
        options = {"base_url": BASE_URL, "api_key": "dummy"}
        later = httpx2.AsyncClient(transport=httpx2.MockTransport(self._answer_later))
        now = httpx2.Client(transport=httpx2.MockTransport(self._answer))
        self.llm = metered(openai.AsyncOpenAI(http_client=later, **options), "tokens")
        self.blocking = metered(openai.OpenAI(http_client=now, **options), "tokens")

    def _answer(self, request):
        body = json.loads(request.content)
        self.bills[body["user"]] += PRICE
        path = request.url.path.replace("/rerank", "/chat/completions")
        form, pieces = respond(path, body, INPUT, OUTPUT)
        content = each(pieces) if body.get("stream") else b"".join(pieces)
        return httpx2.Response(200, headers={"content-type": form}, content=content)

    async def _answer_later(self, request):
        self.open += 1
        self.most_open = max(self.most_open, self.open)
        await asyncio.sleep(0.3)
        self.open -= 1
        return self._answer(request)


provider: Provider


@pytest.fixture(autouse=True)
def _provider():
    global provider  # noqa: PLW0603 - a step's data leaves out global variables
    provider = Provider()


def question(user: str, **options):
    return {
        "model": "gpt-4.1",
        "messages": [{"role": "user", "content": "Hi"}],
        "user": user,
        **options,
    }


async def ask(user: str, times: int = 1, **options) -> None:
    for _ in range(times):
        answer = await provider.llm.chat.completions.create(**question(user, **options))
        if options.get("stream"):
            async for _ in answer:
                await asyncio.sleep(0.1)


async def states(cluster, handles, seconds=60) -> Counter:
    await cluster.advance(seconds=seconds)
    check_state(cluster)
    return Counter([(await cluster.client.tasks.get(one.task_id)).state for one in handles])


@pytest.mark.parametrize(
    ("options", "limits"),
    [
        ({"max_tokens": OUTPUT}, {}),
        pytest.param({"stream": True}, {"tokens": 200}, marks=pytest.mark.long),
    ],
    ids=["capped", "streamed"],
)
async def test_100_concurrent_runs_overspend_by_at_most_one_request(options, limits):
    agent, amount = Agent(), 20 * PRICE + 1

    @agent.task(labels={"tenant": key("tenant")}, limits=limits, retention_ms=3_600_000)
    async def work(ctx: Context, tenant: str) -> None:
        await ctx.step(ask, tenant, **options)

    async with checked_cluster(start=datetime(2027, 3, 31, 23, 50, tzinfo=UTC)) as cluster:
        client = cluster.client
        budget = LimitBudget(amount, per="month", hard=True)
        await client.limits.set("tokens", budget=budget, by="tenant")
        runs = [await work.submit("acme") for _ in range(100)]
        cluster.work(agent, slots=100)
        found = await states(cluster, runs)
        assert amount - limits.get("tokens", 0) <= provider.bills["acme"] < amount + PRICE
        done = provider.bills["acme"] // PRICE
        assert found == {TaskState.COMPLETED: done, TaskState.READY: 100 - done}
        assert (provider.most_open > 10) == ("max_tokens" in options)
        used = await client.limits.get_key("tokens", "acme")
        assert (used.spent, used.in_use, used.blocked) == (provider.bills["acme"], 0, True)
        await (await work.submit("other")).result()

        await client.limits.set_key_budget("tokens", "acme", 80 * PRICE)
        assert (await states(cluster, runs, 200))[TaskState.COMPLETED] == 80
        assert await states(cluster, runs, 600) == {TaskState.COMPLETED: 100}  # in April
        assert provider.bills["acme"] == 100 * PRICE
        assert (await client.limits.get_key("tokens", "acme")).spent == 20 * PRICE


async def test_a_loop_waits_without_a_worker_and_without_polling():
    agent = Agent()

    @agent.task(retry=Retry(1))
    async def loop(ctx: Context) -> None:
        for number in range(3):
            await ctx.step(ask, f"round {number}")
        await ctx.sleep(5_000)

    async with checked_cluster() as cluster:
        client = cluster.client
        await client.limits.set("tokens", budget=LimitBudget(1_000, hard=True))
        cluster.work(agent)
        run = await loop.submit()
        assert await states(cluster, [run]) == {TaskState.READY: 1}
        assert (
            "'tokens' has spent its budget of 1000"
            in (await client.tasks.explain(run.task_id)).summary
        )
        before = await client.tasks.get(run.task_id)
        await cluster.advance(hours=1)
        assert await client.tasks.get(run.task_id) == before
        assert provider.bills.total() == PRICE
        # The last request exhausts the budget again, which must not hold back the end of the run.
        await client.limits.set("tokens", budget=LimitBudget(3 * PRICE, hard=True))
        assert await states(cluster, [run]) == {TaskState.COMPLETED: 1}
        assert (await client.limits.get("tokens")).spent == provider.bills.total() == 3 * PRICE


@pytest.mark.parametrize("where", ["step", "effect"])
async def test_a_request_that_cannot_start_over_waits_in_place_and_lends_its_slot(where):
    agent = Agent()

    @agent.task(limits={"tokens": 500})
    async def work(ctx: Context) -> None:
        await (ctx.step(ask, "acme", 3) if where == "step" else ctx.once(ask, "acme", 3, key="ask"))

    @agent.task()
    async def other() -> None:
        pass

    async with checked_cluster() as cluster:
        limits = cluster.client.limits
        await limits.set("tokens", budget=LimitBudget(1_000, hard=True))
        cluster.work(agent, slots=1)
        runs = [await work.submit(), await other.submit()]
        assert await states(cluster, runs) == {TaskState.CLAIMED: 1, TaskState.COMPLETED: 1}
        assert provider.bills.total() == PRICE
        why = await cluster.client.tasks.explain(runs[0].task_id)
        assert "a model request is waiting for budget 'tokens': limit" in why.summary
        assert [(one.kind, one.name) for one in why.blocked_by] == [("budget", "tokens")]
        await limits.set("tokens", budget=LimitBudget(10 * PRICE, hard=True))
        await runs[0].result()
        assert (await limits.get("tokens")).spent == provider.bills.total() == 3 * PRICE


def ask_blocking(user: str) -> None:
    provider.blocking.chat.completions.create(**question(user))


async def test_a_plain_handler_waits_too():
    agent = Agent()

    @agent.task()
    def loop() -> None:
        for number in range(2):
            current_context().step(ask_blocking, f"round {number}")

    async with checked_cluster() as cluster:
        await cluster.client.limits.set("tokens", budget=LimitBudget(1, hard=True))
        cluster.work(agent)
        run = await loop.submit()
        assert await states(cluster, [run]) == {TaskState.READY: 1}
        await cluster.client.limits.set("tokens", budget=LimitBudget(2 * PRICE, hard=True))
        await run.result()
        assert provider.bills.total() == 2 * PRICE


async def test_a_blocking_client_on_the_event_loop_stops_the_run():
    agent = Agent()

    async def block() -> None:
        ask_blocking("acme")

    @agent.task(retry=Retry(1))
    async def work(ctx: Context) -> None:
        await ctx.step(block)

    async with checked_cluster() as cluster:
        await cluster.client.limits.set("tokens", budget=LimitBudget(1, hard=True))
        cluster.work(agent)
        run = await work.submit()
        await cluster.advance(seconds=60)
        assert "use the async client" in str(await cluster.client.tasks.explain(run.task_id))
        assert not provider.bills


async def test_parallel_steps_suspend_once_the_last_has_to_wait():
    agent = Agent()

    async def slow() -> None:
        await asyncio.sleep(20)

    @agent.task()
    async def work(ctx: Context) -> None:
        await asyncio.gather(ctx.step(slow), *[ctx.step(ask, user) for user in "abc"])

    async with checked_cluster() as cluster:
        await cluster.client.limits.set("tokens", budget=LimitBudget(1, hard=True))
        cluster.work(agent)
        run = await work.submit()
        assert await states(cluster, [run]) == {TaskState.READY: 1}
        assert provider.bills.total() == PRICE
        await cluster.client.limits.set("tokens", budget=LimitBudget(3 * PRICE, hard=True))
        await run.result()
        assert provider.bills == dict.fromkeys("abc", PRICE)


async def test_a_step_is_not_postponed_once_its_other_request_is_billed():
    agent = Agent()

    async def both() -> None:
        await asyncio.gather(ask("a"), ask("b"))

    @agent.task()
    async def work(ctx: Context) -> None:
        await ctx.step(both)

    async with checked_cluster() as cluster:
        await cluster.client.limits.set("tokens", budget=LimitBudget(1, hard=True))
        cluster.work(agent)
        run = await work.submit()
        await cluster.advance(seconds=60)
        await cluster.client.limits.set("tokens", budget=LimitBudget(10**6, hard=True))
        await run.result()
        assert provider.bills == dict.fromkeys("ab", PRICE)


async def test_a_postponed_step_sends_none_of_its_other_requests():
    agent = Agent()

    async def slow() -> None:
        await asyncio.sleep(20)

    async def later() -> None:
        await asyncio.sleep(1.5)
        await ask("b")

    async def both() -> None:
        await asyncio.gather(ask("a"), later())

    @agent.task()
    async def work(ctx: Context) -> None:
        await ctx.step(ask, "first")
        await asyncio.gather(ctx.step(both), ctx.step(slow))

    async with checked_cluster() as cluster:
        await cluster.client.limits.set("tokens", budget=LimitBudget(1, hard=True))
        cluster.work(agent)
        run = await work.submit()
        await cluster.advance(seconds=3)  # "a" has given up, and "b" still waits
        await cluster.client.limits.set("tokens", budget=LimitBudget(10**6, hard=True))
        await run.result()
        assert provider.bills == dict.fromkeys(["first", "a", "b"], PRICE)


async def test_a_task_group_in_a_step_waits_without_polling():
    agent = Agent()

    async def both() -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(ask("a"))
            await asyncio.sleep(1)
            group.create_task(ask("b"))

    @agent.task(retry=Retry(1))
    async def work(ctx: Context) -> None:
        await ctx.step(ask, "first")
        await ctx.step(both)

    async with checked_cluster() as cluster:
        client = cluster.client
        await client.limits.set("tokens", budget=LimitBudget(1, hard=True))
        cluster.work(agent)
        run = await work.submit()
        await cluster.advance(seconds=10)
        before = await client.tasks.get(run.task_id)
        await cluster.advance(seconds=60)
        assert await client.tasks.get(run.task_id) == before
        await client.limits.set("tokens", budget=LimitBudget(10**6, hard=True))
        await run.result()
        assert provider.bills == dict.fromkeys(["first", "a", "b"], PRICE)


@pytest.mark.parametrize("seconds", [1, 20])
async def test_a_run_that_has_given_up_its_request_does_not_wait_for_the_budget(seconds):
    agent = Agent()

    @agent.task()
    async def work(ctx: Context) -> None:
        await ctx.step(ask, "first")
        with suppress(TimeoutError):
            await asyncio.wait_for(ctx.step(ask, "second"), seconds)
        await ctx.sleep(5_000)

    async with checked_cluster() as cluster:
        await cluster.client.limits.set("tokens", budget=LimitBudget(1, hard=True))
        cluster.work(agent)
        assert await states(cluster, [await work.submit()]) == {TaskState.COMPLETED: 1}
        assert provider.bills == {"first": PRICE}


async def test_a_stream_that_is_left_unread_does_not_block_the_next_request():
    agent = Agent()

    async def peek() -> None:
        for user in "ab":
            stream = await provider.llm.chat.completions.create(**question(user, stream=True))
            await anext(stream)

    @agent.task()
    async def work(ctx: Context) -> None:
        await ctx.step(peek)

    async with checked_cluster() as cluster:
        limits = cluster.client.limits
        await limits.set("tokens", budget=LimitBudget(100_000, hard=True))
        cluster.work(agent)
        assert await states(cluster, [await work.submit()]) == {TaskState.COMPLETED: 1}
        assert provider.bills == dict.fromkeys("ab", PRICE)
        assert (await limits.get("tokens")).in_use == 0


async def test_an_unlisted_endpoint_waits_once_it_has_reported_usage():
    agent = Agent()

    async def rerank(number: int) -> None:
        await provider.llm.post("/rerank", body=question("acme"), cast_to=object)

    @agent.task()
    async def work(ctx: Context) -> None:
        await ctx.step(rerank, 0)
        await asyncio.gather(*[ctx.step(rerank, number) for number in range(1, 5)])

    async with checked_cluster() as cluster:
        limits = cluster.client.limits
        await limits.set("tokens", budget=LimitBudget(PRICE + 1, hard=True))
        cluster.work(agent)
        assert await states(cluster, [await work.submit()]) == {TaskState.READY: 1}
        used = await limits.get("tokens")
        assert (used.spent, used.in_use, provider.bills.total()) == (2 * PRICE, 0, 2 * PRICE)


@pytest.mark.parametrize(("by", "seconds"), [("", 1), ("", 2.8), ("", 60), ("tenant", 60)])
async def test_making_a_budget_soft_releases_a_waiting_run(by, seconds):
    agent = Agent()

    @agent.task()
    async def work(ctx: Context) -> None:
        for user in "ab":
            await ctx.step(ask, user)

    @agent.task(limits={"tokens": 1})
    async def limited() -> None:
        pass

    async with checked_cluster() as cluster:
        limits = cluster.client.limits
        await limits.set("tokens", budget=LimitBudget(10, hard=True), by=by)
        cluster.work(agent)
        run = await work.submit()
        await cluster.advance(seconds=seconds)
        other = await limited.submit()
        await limits.set("tokens", budget=LimitBudget(10, hard=False), by=by)
        assert await states(cluster, [run]) == {TaskState.COMPLETED: 1}
        assert await states(cluster, [other]) == {TaskState.READY: 1}


async def test_a_lost_worker_is_not_charged_the_reservation():
    agent = Agent()

    @agent.task()
    async def work(ctx: Context) -> None:
        await ctx.step(ask, "acme")

    async with checked_cluster() as cluster:
        limits = cluster.client.limits
        await limits.set("tokens", budget=LimitBudget(10**6, hard=True))
        workers = cluster.work(agent)
        run = await work.submit()
        await cluster.advance(seconds=0.2)
        check_state(cluster)
        assert (await limits.get("tokens")).in_use > 128_000
        workers.kill()
        cluster.work(agent)
        await run.result()
        used = await limits.get("tokens")
        assert used.in_use == 0
        assert PRICE < used.spent < PRICE + 1_000  # the estimate of the interrupted request


async def test_an_attempt_that_fails_before_any_request_costs_nothing():
    agent = Agent()

    @agent.task(limits={"tokens": 700, "emails": 1}, retry=Retry(2))
    async def work() -> None:
        raise ValueError("no such ticket")

    async with checked_cluster() as cluster:
        limits = cluster.client.limits
        for name in "tokens", "emails":
            await limits.set(name, budget=LimitBudget(10**6))
        cluster.work(agent)
        with pytest.raises(TaskFailedError):
            await (await work.submit()).result()
        assert {one.name: one.spent for one in await limits.list()} == {"tokens": 0, "emails": 2}


@pytest.mark.parametrize("delay_s", [0, 10], ids=["earlier", "later"])
async def test_a_timer_fires_while_a_request_waits(cluster, delay_s):
    agent, fired = Agent(), []

    @agent.task(limits={"tokens": 1})
    async def work(ctx: Context) -> None:
        await ctx.step(ask, "ann")
        second = asyncio.create_task(ctx.step(ask, "ann"))
        await ctx.step(asyncio.sleep, delay_s)
        await ctx.sleep(120_000)
        await ctx.once(fired.append, True, key="remind")
        await second

    await cluster.client.limits.set("tokens", budget=LimitBudget(PRICE, hard=True))
    cluster.work(agent)
    run = await work.submit()
    await cluster.advance(100)
    assert "for budget 'tokens'" in (await cluster.client.tasks.explain(run.task_id)).summary
    assert (await states(cluster, [run]), fired) == ({TaskState.READY: 1}, [True])
    assert provider.bills["ann"] == PRICE
    await cluster.client.limits.set("tokens", budget=LimitBudget(3 * PRICE, hard=True))
    await run.result()


async def test_a_timer_does_not_make_the_wait_use_up_an_attempt(cluster):
    agent = Agent()

    @agent.task(attempt_timeout_ms=20_000, max_attempts=1)
    async def work(ctx: Context) -> None:
        await ctx.step(ask, "ann")
        await asyncio.gather(ctx.step(ask, "ann"), ctx.sleep(19_000))

    await cluster.client.limits.set("tokens", budget=LimitBudget(PRICE, hard=True))
    cluster.work(agent)
    run = await work.submit()
    await cluster.advance(10)
    assert await states(cluster, [run]) == {TaskState.READY: 1}
    await cluster.advance(30)
    await cluster.client.limits.set("tokens", budget=LimitBudget(3 * PRICE, hard=True))
    await run.result()
