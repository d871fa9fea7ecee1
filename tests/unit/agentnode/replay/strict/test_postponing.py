"""A step that an integration postpones runs again, and its handler notices nothing."""

import asyncio
import contextlib

import pytest

from agentnode import Retry, current_context
from agentnode.handler.postponing import can_postpone, postpone
from tests.support.strict import act, world, write


def ask(how: str = "") -> str:
    ctx = current_context()
    if world.outages["gate"] and can_postpone(ctx):
        world.outages["gate"] -= 1
        wait = (lambda suspend: suspend(["open"], None)) if how == "signal" else None
        with contextlib.suppress(BaseException if how == "swallow" else Exception):
            postpone(ctx, "the gate is closed", after_ms=100_000, wait=wait)
        return "swallowed"
    return act("ask")


async def in_coroutine(ctx, how):
    await ctx.step(write, "first")
    with ctx.retrying(Retry(1)):
        return await ctx.step(ask, how)


def in_thread(ctx, how):
    ctx.step(write, "first")
    return ctx.step(ask, how)


@pytest.mark.slow
@pytest.mark.parametrize("body", [in_coroutine, in_thread])
@pytest.mark.parametrize("how", ["", "swallow"])
async def test_the_task_suspends_and_uses_up_no_attempt(app, body, how):
    world.outages["gate"] = 3
    await app.deploy(body, how, attempts=1, seconds=250)
    assert (await app.get()).state.name == "SUSPENDED"
    await app.cluster.advance(60)
    assert (await app.result(), world.ledger) == ("ask", ["write first", "ask"])


@pytest.mark.parametrize("body", [in_coroutine, in_thread])
async def test_an_integration_can_wait_for_a_signal(app, body):
    world.outages["gate"] = 2
    await app.deploy(body, "signal", attempts=1, seconds=1_000)
    for _ in range(2):
        assert (await app.get()).state.name == "SUSPENDED"
        await app.signal("open")
    assert (await app.result(), world.ledger) == ("ask", ["write first", "ask"])


async def test_only_a_step_that_has_done_nothing_can_be_postponed(app):
    async def probe(before: str = "") -> bool:
        ctx = current_context()
        if before == "charge":
            ctx.charge("tokens", 1)
        elif before == "step":
            await ctx.step(write, "inner")
        return can_postpone(ctx)

    async def body(ctx):
        steps = await asyncio.gather(*[ctx.step(probe, one) for one in ("", "charge", "step")])
        return [*steps, await ctx.once(probe, key="effect"), await probe()]

    await app.deploy(body)
    assert await app.result() == [True, False, False, False, False]
