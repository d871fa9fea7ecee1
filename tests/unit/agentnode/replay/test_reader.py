"""A strict agent continues the runs that began under the default rules, or parks them."""

import asyncio
from http.cookiejar import CookieJar

import pytest

from agentnode import Agent, Context, Retry, TaskFailedError
from agentnode.offline.check import Check

REMEDY = "Let a worker of 0.9.0 finish it"
paid: list[str] = []


@pytest.fixture(autouse=True)
def _nothing_paid():
    paid.clear()


async def pay(what: str) -> str:
    paid.append(what)
    return what.upper()


async def charge() -> str:
    paid.append("charge")
    if paid.count("charge") == 1:
        raise ConnectionError("declined")
    return "charged"


class Deploys:
    """One handler under both settings, of which one at a time has a worker."""

    def __init__(self, cluster, handler, **options):
        self.cluster, self._workers = cluster, None
        self.old, self.new = Agent(), Agent(strict=True)
        self._task = self.old.task(**options)(handler)
        self.new.task(**options)(handler)

    async def begin(self):
        self.run = await self._task.submit()
        await self.deploy(self.old)
        return self

    async def deploy(self, agent, signal=""):
        """Return why the run is parked after that, if it is."""
        if self._workers is not None:
            await self._workers.stop()
        self._workers = self.cluster.work(agent)
        if signal:
            await self.run.signal(signal)
        await self.cluster.advance(seconds=5)
        return await self.parked()

    async def parked(self):
        return (await self.cluster.client.tasks.get(self.run.task_id)).parked

    async def check(self):
        return await Check(self.new.registry, self.cluster.client, ["default"]).run()


async def test_a_lambda_parks_the_run_until_old_code_finishes_it(cluster):
    async def order(ctx: Context) -> list[str]:
        await ctx.wait("first")
        tea = await ctx.step(pay, "tea")
        return [tea, await ctx.step(lambda: pay("jam"))]

    app = await Deploys(cluster, order).begin()
    reason = await app.deploy(app.new, "first")
    assert "has no key" in reason
    assert REMEDY in reason
    assert paid == ["tea"]
    await app.deploy(app.old)
    assert await app.run.result() == ["TEA", "JAM"]
    assert paid == ["tea", "jam"]


async def test_parking_waits_for_a_running_effect(cluster):
    async def ship() -> str:
        await asyncio.sleep(2)
        return await pay("ship")

    async def order(ctx: Context) -> list[str]:
        async def later() -> str:
            await ctx.step(asyncio.sleep, 1)
            return await ctx.step(lambda: pay("jam"))

        await ctx.wait("first")
        return await asyncio.gather(ctx.once(ship, key="ship"), later())

    app = await Deploys(cluster, order).begin()
    assert REMEDY in await app.deploy(app.new, "first")
    await app.deploy(app.old)
    assert await app.run.result() == ["SHIP", "JAM"]
    assert paid == ["ship", "jam"]


async def test_check_lists_the_runs_that_would_park(cluster):
    async def order(ctx: Context) -> None:
        await ctx.step(lambda: pay("jam"))
        await ctx.wait("first")

    app = await Deploys(cluster, order).begin()
    (group,) = (await app.check()).groups.values()
    assert (group.verdict, group.task_ids) == ("parked", [app.run.task_id])
    assert REMEDY in group.cause


@pytest.mark.parametrize("second", ["tea", "jam"])
async def test_check_finds_steps_that_share_a_key(cluster, second):
    async def order(ctx: Context) -> list[str]:
        found = [await ctx.step(pay, one, key="drink") for one in ("tea", second)]
        await ctx.wait("first")
        return found

    app = await Deploys(cluster, order).begin()
    report = await app.check()
    assert report.counts == {"continue": 1}
    assert any("share the key 'drink'" in one for one in report.warnings) == (second == "tea")
    await app.deploy(app.new, "first")
    assert await app.run.result() == ["TEA", second.upper()]
    assert paid == list(dict.fromkeys(["tea", second]))


async def test_lambdas_with_one_key_keep_their_own_outcomes(cluster):
    async def order(ctx: Context) -> list[str]:
        found = []
        for item in "tea", "jam", "milk":
            found.append(await ctx.step(lambda item=item: pay(item), key="buy"))
            if item != "tea":
                await ctx.wait(item)
        return found

    app = await Deploys(cluster, order).begin()
    assert not await app.deploy(app.new, "jam")
    await app.deploy(app.old, "milk")
    assert await app.run.result() == ["TEA", "JAM", "MILK"]
    assert paid == ["tea", "jam", "milk"]


async def test_a_run_whose_only_call_has_a_plain_key_is_not_taken_for_a_strict_one(cluster):
    async def nap(ctx: Context) -> str:
        await ctx.sleep(60_000, key="nap")
        return await ctx.step(pay, "tea")

    app = await Deploys(cluster, nap).begin()
    await app.deploy(app.new)
    assert await app.run.result(timeout_ms=55_000) == "TEA"


async def test_a_closure_keeps_its_outcome_although_its_library_object_differs(cluster):
    async def order(ctx: Context) -> str:
        jar, item = CookieJar(), "tea"
        jar.requests = len(paid)

        async def buy() -> str:
            jar.clear()
            return await pay(item)

        found = await ctx.step(buy)
        await ctx.wait("first")
        return found

    app = await Deploys(cluster, order).begin()
    assert not await app.deploy(app.new, "first")
    assert (await app.run.result(), paid) == ("TEA", ["tea"])


async def test_a_closure_does_not_get_the_outcome_for_other_data(cluster):
    async def order(ctx: Context) -> str:
        item = "jam" if paid else "tea"

        async def buy() -> str:
            return await pay(item)

        found = await ctx.step(buy)
        await ctx.wait("first")
        return f"{item}: {found}"

    app = await Deploys(cluster, order).begin()
    assert REMEDY in await app.deploy(app.new, "first")
    assert paid == ["tea"]


async def test_the_reader_records_how_a_step_changes_its_argument(cluster):
    async def add(basket: list[str]) -> None:
        basket.append(await pay("tea"))

    async def order(ctx: Context) -> list[str]:
        await ctx.wait("first")
        await ctx.step(add, basket := [])
        await ctx.wait("second")
        return basket

    app = await Deploys(cluster, order).begin()
    await app.deploy(app.new, "first")
    await app.deploy(app.old, "second")
    assert (await app.run.result(), paid) == (["TEA"], ["tea"])


async def refunding(ctx: Context) -> str:
    await ctx.wait("first")
    try:
        return await ctx.step(charge)
    except ConnectionError:
        await ctx.once(pay, "refund", key="refund")
        raise


async def test_a_failure_that_the_handler_answers_is_final(cluster):
    app = await Deploys(cluster, refunding, retry=Retry(3, backoff_initial_ms=1)).begin()
    await app.deploy(app.new, "first")
    with pytest.raises(TaskFailedError, match="is final"):
        await app.run.result()
    assert paid == ["charge", "refund"]


async def test_a_refunded_step_is_not_retried(cluster):
    app = await Deploys(cluster, refunding, retry=Retry(3, backoff_initial_ms=60_000)).begin()
    await app.deploy(app.old, "first")
    await app.deploy(app.new)
    await cluster.advance(minutes=5)
    assert REMEDY in await app.parked()
    assert paid == ["charge", "refund"]


async def test_a_call_of_a_failed_attempt_does_not_answer_another_one(cluster):
    async def order(ctx: Context) -> str:
        try:
            await ctx.step(charge)
        except ConnectionError:
            await ctx.step(pay, "notice")
            raise
        return await ctx.step(pay, "notice")

    app = await Deploys(cluster, order, retry=Retry(3, backoff_initial_ms=60_000)).begin()
    await app.deploy(app.new)
    await cluster.advance(minutes=5)
    assert "equals a call of a failed attempt" in await app.parked()
    await app.deploy(app.old)
    assert await app.run.result() == "NOTICE"
    assert paid == ["charge", "notice", "charge", "notice"]
