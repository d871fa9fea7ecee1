"""This build continues the runs that 0.9.0 began under its default rules, or parks them.

The release imports this module for its handlers."""

import asyncio
from functools import partial
from http.cookiejar import CookieJar

import pytest

import agentnode
from agentnode import Context, Retry
from agentnode.offline.check import Check
from tests.support.old_build import LAST_COMMIT, extract, why_missing
from tests.support.reader_trials import paid, started

pytestmark = pytest.mark.slow

REMEDY = "Let a worker of 0.9.0 finish it"
AFTER_A_MINUTE = Retry(3, backoff_initial_ms=60_000)


@pytest.fixture(scope="module")
def old(tmp_path_factory):
    if why := why_missing(LAST_COMMIT):
        pytest.skip(why)
    with started(extract(LAST_COMMIT, tmp_path_factory.mktemp("release"))) as release:
        yield release


async def pay(what: str) -> str:
    paid.append(what)
    return what.upper()


async def charge() -> str:
    paid.append("charge")
    if paid.count("charge") == 1:
        raise ConnectionError("declined")
    return "charged"


async def check(run):
    async with run.opened() as (cluster, agent):
        return await Check(agent.registry, cluster.client, ["default"]).run()


async def late_lambda(ctx: Context) -> list[str]:
    await ctx.wait("first")
    tea = await ctx.step(pay, "tea")
    return [tea, await ctx.step(lambda: pay("jam"))]


async def test_a_lambda_parks_the_run_until_old_code_finishes_it(old):
    run = old.begin(late_lambda)
    reason = (await run.work("first")).parked
    assert "has no key" in reason
    assert REMEDY in reason
    assert paid == ["tea"]
    assert old.work(run).result == ["TEA", "JAM"]
    assert paid == ["tea", "jam"]


@getattr(agentnode, "service", lambda kind: kind)  # the release lacks it
class Shop:
    requests = 0

    async def price(self, item: str) -> str:
        self.requests += 1
        return await pay(item)


SHOP = Shop()


async def with_service(ctx: Context) -> list[str]:
    prices = await asyncio.gather(*(ctx.step(SHOP.price, item) for item in ("tea", "jam")))
    await ctx.wait("first")
    return prices


async def test_a_client_that_has_become_a_service_may_have_another_state(old, monkeypatch):
    run = old.begin(with_service)
    monkeypatch.setattr(SHOP, "requests", 99)
    assert (await run.work("first")).result == ["TEA", "JAM"]
    assert paid == ["tea", "jam"]


async def lambda_during_effect(ctx: Context) -> list[str]:
    async def ship() -> str:
        await asyncio.sleep(2)
        return await pay("ship")

    async def later() -> str:
        await ctx.step(asyncio.sleep, 1)
        return await ctx.step(lambda: pay("jam"))

    await ctx.wait("first")
    return await asyncio.gather(ctx.once(ship, key="ship"), later())


async def test_parking_waits_for_a_running_effect(old):
    run = old.begin(lambda_during_effect)
    assert REMEDY in (await run.work("first")).parked
    assert old.work(run).result == ["SHIP", "JAM"]
    assert paid == ["ship", "jam"]


async def early_lambda(ctx: Context) -> None:
    await ctx.step(lambda: pay("jam"))
    await ctx.wait("first")


async def test_check_lists_the_runs_that_would_park(old):
    run = old.begin(early_lambda)
    (group,) = (await check(run)).groups.values()
    assert (group.verdict, group.task_ids) == ("parked", [run.task_id])
    assert REMEDY in group.cause


async def equal_drinks(ctx: Context) -> list[str]:
    found = [await ctx.step(pay, one, key="drink") for one in ("tea", "tea")]
    await ctx.wait("first")
    return found


async def different_drinks(ctx: Context) -> list[str]:
    found = [await ctx.step(pay, one, key="drink") for one in ("tea", "milk")]
    await ctx.wait("first")
    return found


@pytest.mark.parametrize(("handler", "second"), [(equal_drinks, "tea"), (different_drinks, "milk")])
async def test_check_finds_steps_that_share_a_key(old, handler, second):
    report = await check(run := old.begin(handler))
    assert report.counts == {"continue": 1}
    assert any("share the key 'drink'" in one for one in report.warnings) == (second == "tea")
    assert (await run.work("first")).result == ["TEA", second.upper()]
    assert paid == list(dict.fromkeys(["tea", second]))


async def lambdas_with_one_key(ctx: Context) -> list[str]:
    found = []
    for item in "tea", "jam", "milk":
        found.append(await ctx.step(lambda item=item: pay(item), key="buy"))
        if item != "tea":
            await ctx.wait(item)
    return found


async def test_lambdas_with_one_key_keep_their_own_outcomes(old):
    run = old.begin(lambdas_with_one_key)
    assert not (await run.work("jam")).parked
    assert paid == ["tea", "jam", "milk"]
    assert old.work(run, "milk").result == ["TEA", "JAM", "MILK"]
    assert paid == ["tea", "jam", "milk"]


async def nap(ctx: Context) -> str:
    await ctx.sleep(60_000, key="nap")
    return await ctx.step(pay, "tea")


async def test_a_run_whose_only_call_has_a_plain_key_is_not_taken_for_a_strict_one(old):
    assert (await old.begin(nap).work(seconds=59)).result == "TEA"


async def closure_with_jar(ctx: Context) -> str:
    jar, item = CookieJar(), "tea"
    jar.requests = len(paid)

    async def buy() -> str:
        jar.clear()
        return await pay(item)

    found = await ctx.step(buy)
    await ctx.wait("first")
    return found


async def test_a_closure_keeps_its_outcome_although_its_library_object_differs(old):
    run = old.begin(closure_with_jar)
    assert ((await run.work("first")).result, paid) == ("TEA", ["tea"])


async def closure_with_other_data(ctx: Context) -> str:
    item = "jam" if paid else "tea"

    async def buy() -> str:
        return await pay(item)

    found = await ctx.step(buy)
    await ctx.wait("first")
    return f"{item}: {found}"


async def test_a_closure_does_not_get_the_outcome_for_other_data(old):
    run = old.begin(closure_with_other_data)
    assert REMEDY in (await run.work("first")).parked
    assert paid == ["tea"]


async def add_tea(basket: list[str]) -> None:
    basket.append(await pay("tea"))


async def fill_basket(ctx: Context) -> list[str]:
    await ctx.wait("first")
    await ctx.step(add_tea, basket := [])
    await ctx.wait("second")
    return basket


async def test_the_reader_records_how_a_step_changes_its_argument(old):
    run = old.begin(fill_basket)
    await run.work("first")
    assert paid == ["tea"]
    assert (old.work(run, "second").result, paid) == (["TEA"], ["tea"])


async def refunding(ctx: Context) -> str:
    await ctx.wait("first")
    try:
        return await ctx.step(charge)
    except ConnectionError:
        await ctx.once(pay, "refund", key="refund")
        raise


async def test_a_failure_that_the_handler_answers_is_final(old):
    run = old.begin(refunding, retry=Retry(3, backoff_initial_ms=1))
    assert "is final" in (await run.work("first")).last_error
    assert paid == ["charge", "refund"]


async def test_a_refunded_step_is_not_retried(old):
    run = old.begin(refunding, retry=AFTER_A_MINUTE)
    old.work(run, "first")
    assert REMEDY in (await run.work(seconds=300)).parked
    assert paid == ["charge", "refund"]


async def notice_either_way(ctx: Context) -> str:
    try:
        await ctx.step(charge)
    except ConnectionError:
        await ctx.step(pay, "notice")
        raise
    return await ctx.step(pay, "notice")


async def test_a_call_of_a_failed_attempt_does_not_answer_another_one(old):
    run = old.begin(notice_either_way, retry=AFTER_A_MINUTE)
    assert "equals a call of a failed attempt" in (await run.work(seconds=300)).parked
    assert old.work(run).result == "NOTICE"
    assert paid == ["charge", "notice", "charge", "notice"]


async def order_tea(ctx: Context) -> list[str]:
    found = [await ctx.step(pay, "tea"), await ctx.step(pay, "tea")]
    await ctx.wait("first")
    found.append(await ctx.step(pay, "tea"))
    await ctx.wait("second")
    return found


async def order_jam(ctx: Context) -> list[str]:
    found = [await ctx.step(pay, "jam"), await ctx.step(pay, "jam")]
    await ctx.wait("first")
    found.append(await ctx.step(pay, "jam"))
    await ctx.wait("second")
    return found


async def test_the_outcomes_that_an_operator_has_kept_stay_with_their_calls(old):
    run = old.begin(order_tea, name="order")
    run.handler = order_jam
    assert old.work(run, "first").parked
    async with run.opened() as (cluster, _):
        await cluster.client.tasks.resolve(run.task_id, keep=True)
    assert not old.work(run).parked
    assert paid == ["tea", "tea", "jam"]
    assert (await run.work("second")).result == ["TEA", "TEA", "JAM"]
    assert paid == ["tea", "tea", "jam"]


async def test_the_release_reads_a_decision_about_a_run_that_the_reader_has_parked(old):
    run = old.begin(order_tea, name="order")
    run.handler = order_jam
    assert (await run.work("first")).parked
    async with run.opened() as (cluster, _):
        await cluster.client.tasks.resolve(run.task_id, keep=True)
    assert old.work(run, "second").result == ["TEA", "TEA", "JAM"]
    assert paid == ["tea", "tea", "jam"]


async def closure_with_partial(ctx: Context) -> str:
    buy_tea = partial(pay, "tea")

    async def buy() -> str:
        return await buy_tea()

    found = await ctx.step(buy)
    await ctx.wait("first")
    return found


async def test_a_closure_keeps_its_outcome_although_its_partial_has_another_address(old):
    run = old.begin(closure_with_partial)
    assert ((await run.work("first")).result, paid) == ("TEA", ["tea"])
