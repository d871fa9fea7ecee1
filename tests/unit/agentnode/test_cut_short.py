"""What a handler returns because its worker is shutting down is not its outcome."""

import asyncio
import threading

import pytest

from agentnode.handler.registry import Registry
from coord.client import JournalState
from tests.support.agentnode import FakeClient, running_worker
from tests.support.waiting import eventually


async def swallow():
    try:
        await asyncio.Event().wait()
    except asyncio.CancelledError:
        return "half"


def poll(ctx):
    while not ctx.is_cancelled:
        threading.Event().wait(0.001)
    return "half"


def fall_back(ctx):
    try:
        while True:
            ctx.check_cancelled()
            threading.Event().wait(0.001)
    except Exception:
        return "half"


async def async_result(_: object, ctx):
    return await swallow()


async def async_step(_: object, ctx):
    return await ctx.step(swallow)


def plain_result(_: object, ctx):
    return fall_back(ctx)


def plain_step(_: object, ctx):
    return ctx.step(lambda: poll(ctx), key="poll")


def waiting_step(_: object, ctx):
    return ctx.step(lambda: ctx.cancelled.wait(10), key="wait")


async def steps_after_a_drain(handler, on_cancel=lambda: None):
    client, registry = FakeClient(), Registry()
    registry.task()(handler)
    task, written, write = client.tasks.add(), [], client.journal.write

    async def note(claim, items):
        written.extend(one.outcome for one in items if one.state == JournalState.STEP)
        return await write(claim, items)

    client.journal.write = note
    async with running_worker(client, registry, drain_timeout_ms=50) as worker:
        await eventually(lambda: worker._unsettled)
        next(iter(worker._unsettled.values())).on_cancel(on_cancel)
    return task.state, written


@pytest.mark.parametrize(
    "handler", [async_result, async_step, plain_result, plain_step, waiting_step]
)
async def test_a_reaction_to_the_cancellation_is_not_recorded(handler):
    assert await steps_after_a_drain(handler) == ("released", [])


async def test_a_step_that_never_saw_the_cancellation_is_recorded():
    cancelled = threading.Event()

    def unaware(_: object, ctx):
        assert not ctx.is_cancelled
        return ctx.step(lambda: cancelled.wait(10), key="paid")

    assert await steps_after_a_drain(unaware, cancelled.set) == ("completed", [b"true"])
