"""`ctx.retrying` tries a step again before the handler sees its failure."""

import asyncio
from concurrent.futures import ThreadPoolExecutor

import pytest

from agentnode import Agent, Context, PermanentError, Retry, RetryLater, hours
from tests.support.cross_products import sampled
from tests.support.strict import act, charge, slowly, world

HOURLY = Retry(4, backoff_initial_ms=hours(1), backoff_multiplier_permille=1_000)


async def checkout(ctx, retry):
    try:
        with ctx.retrying(retry):
            return await ctx.step(charge)
    except TimeoutError:
        return await ctx.once(act, "gave up", key="undo")


def blocking_checkout(ctx, retry):
    try:
        with ctx.retrying(retry):
            return ctx.step(charge)
    except TimeoutError:
        return ctx.once(act, "gave up", key="undo")


@sampled(
    pytest.mark.parametrize("handler", [checkout, blocking_checkout]),
    pytest.mark.parametrize(("failures", "result"), [(3, "charged"), (9, "gave up")]),
)
async def test_the_count_and_the_key_survive_and_no_worker_is_held(app, handler, failures, result):
    world.outages["charge"] = failures
    await app.deploy(handler, HOURLY)
    for tries in 1, 2, 3:
        assert ((await app.get()).state.name, len(world.keys)) == ("SUSPENDED", tries)
        await app.crash(seconds=3_600 * 1.21)
    assert await app.result() == result
    assert world.keys == world.keys[:1] * 4
    assert (await app.get()).attempt == 1


async def test_the_count_survives_a_crash_during_a_short_backoff(app):
    world.outages["charge"] = 9
    await app.deploy(checkout, Retry(3, backoff_initial_ms=500), seconds=0.8)
    assert len(world.keys) == 2
    await app.crash()
    assert await app.result() == "gave up"
    assert len(world.keys) == 3


async def test_each_attempt_of_the_task_counts_anew(app):
    async def unhandled(ctx):
        with ctx.retrying(Retry(2)):
            return await ctx.step(charge)

    world.outages["charge"] = 5
    await app.deploy(unhandled)
    assert await app.result() == "charged"
    assert ((await app.get()).attempt, len(set(world.keys))) == (3, 1)


async def test_branches_back_off_together_and_a_patch_is_new(app):
    async def fan_out(ctx):
        with ctx.retrying(HOURLY):
            steps = [ctx.step(slowly, name, 1) for name in "abc"]
        return [*await asyncio.gather(*steps), await ctx.patched("new")]

    world.outages.update(a=1, b=2)
    await app.deploy(fan_out)
    assert (await app.get()).state.name == "SUSPENDED"
    await app.cluster.advance(hours=3)
    assert await app.result() == ["a", "b", "c", True]
    assert world.ledger == ["c", "a", "b"]


async def test_the_threads_of_a_pool_follow_the_block(app):
    def fan_out(ctx):
        with ctx.retrying(Retry(2, backoff_initial_ms=1)), ThreadPoolExecutor(2) as pool:
            return list(pool.map(lambda name: ctx.step(act, name), "ab"))

    world.outages.update(a=1, b=1)
    await app.deploy(fan_out, attempts=1)
    assert await app.result() == ["a", "b"]


async def test_effects_permanent_errors_and_later_steps_are_not_retried(app):
    def refuse():
        act("refused")
        raise PermanentError("declined")

    async def each(ctx):
        with ctx.retrying(Retry(5)):
            calls = [ctx.once(act, "effect", key="k"), ctx.step(refuse)]
        found = await asyncio.gather(*calls, ctx.step(act, "later"), return_exceptions=True)
        return [type(one).__name__ for one in found]

    world.outages.update(effect=1, later=1)
    await app.deploy(each)
    assert await app.result() == ["ConnectionError", "PermanentError", "ConnectionError"]
    assert world.ledger == ["refused"]


async def test_a_requested_delay_replaces_the_backoff(app):
    def limited():
        if act("try") and len(world.ledger) == 1:
            raise RetryLater(hours(2))

    async def call(ctx):
        with ctx.retrying(Retry(2)):
            await ctx.step(limited)

    await app.deploy(call, seconds=7_100)
    assert world.ledger == ["try"]
    await app.cluster.advance(hours=1)
    await app.result()


async def test_only_the_innermost_step_is_retried(app):
    async def nested(ctx):
        async def outer():
            await ctx.step(act, "inner")
            act("outer")

        with ctx.retrying(Retry(3)):
            await ctx.step(outer)

    world.outages.update(inner=2, outer=1)
    await app.deploy(nested)
    await app.result()
    assert (world.ledger, (await app.get()).attempt) == (["inner", "outer"], 2)


async def test_a_timeout_ends_the_tries(app):
    async def bounded(ctx):
        try:
            async with asyncio.timeout(10):
                await checkout(ctx, HOURLY)
        except TimeoutError:
            await ctx.wait("go")
            return "timed out"

    world.outages["charge"] = 9
    await app.deploy(bounded)
    await app.signal()
    assert (await app.result(), len(world.keys)) == ("timed out", 1)


async def test_a_block_can_be_added_and_removed_while_a_run_waits(app):
    async def steps(ctx, *retries):
        for name, retry in zip("ab", retries, strict=True):
            if retry:
                with ctx.retrying(retry):
                    await ctx.step(act, name)
            else:
                await ctx.step(act, name)
        await ctx.wait("go")

    world.outages["a"] = 1
    await app.deploy(steps, Retry(2, backoff_initial_ms=5_000), None)
    await app.deploy(steps, None, Retry(2))
    await app.signal()
    await app.result()
    assert world.ledger == ["a", "b"]


@pytest.mark.parametrize(
    ("retry", "message"),
    [
        (3, "takes a Retry"),
        (Retry(-1), "max_attempts must be 0 for the default, or from 1 to 1000"),
        (Retry(on_exhausted="pause"), "apply to tasks"),
    ],
)
async def test_an_invalid_policy_is_refused_and_a_direct_call_does_not_wait(retry, message):
    @Agent().task()
    async def pay(ctx: Context):
        with pytest.raises((TypeError, ValueError), match=message):
            ctx.retrying(retry)
        with ctx.retrying(HOURLY):
            return await ctx.step(act, "direct")

    world.outages["direct"] = 3
    assert await pay() == "direct"
