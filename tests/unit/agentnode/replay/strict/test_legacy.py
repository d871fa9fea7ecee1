"""Runs that began when an `Iterable` still arrived as pydantic's iterator."""

import asyncio
from collections.abc import Iterable

import pydantic
import pytest

from agentnode import Agent, Context
from coord.client.serializer.typed import ValueType
from tests.support.strict import act, world

before = pydantic.TypeAdapter(Iterable[int]).validate_json
today = ValueType(Iterable[int]).read


def total(items, unit="kg") -> str:
    return act("total", sum(items or ()))


async def step(ctx, read):
    return await ctx.step(total, read(b"[1,2]"), {1: "a"})


async def effect(ctx, read):
    return await ctx.once(total, items=read(b"[1,2]"), key="total")


async def captured(ctx, read):
    history = [{"content": read(b"[1,2]")} for _ in range(100)]
    return await ctx.step(lambda: total(history[0]["content"]), key="total")


async def branches(ctx, read):
    return (await asyncio.gather(*(ctx.step(total, read(one)) for one in (b"[1]", b"[3]"))))[1]


async def then_wait(ctx, body, *args):
    result = await body(ctx, *args)
    await ctx.wait("go")
    await ctx.sleep(30_000)
    return result


@pytest.mark.parametrize("body", [step, effect, captured, branches])
async def test_such_a_run_replays(app, body):
    await app.deploy(then_wait, body, before)
    await app.deploy(then_wait, body, today)
    await app.signal()
    assert (await app.result(), world.ledger.count("total 3")) == ("total 3", 1)


async def test_its_child_is_not_started_again(app):
    agent = Agent(queue="children")

    @agent.task()
    async def child(ctx: Context, items: Iterable[int]) -> str:
        return total(items)

    async def body(ctx, read):
        return await ctx.call(child, read(b"[1,2]"))

    app.cluster.work(agent)
    await app.deploy(then_wait, body, before)
    await app.deploy(then_wait, body, today)
    await app.signal()
    assert (await app.result(), world.ledger) == ("total 3", ["total 3"])


@pytest.mark.parametrize(
    ("old", "new"),
    [
        (lambda: [before(b"[1]"), "kg"], lambda: [today(b"[1]"), "g"]),
        (lambda: [today(b"[1]")], lambda: [today(b"[2]")]),
        (lambda: [None], lambda: [[*today(b"[1]")]]),
    ],
)
async def test_other_data_still_parks(app, old, new):
    async def body(ctx, arguments):
        return await ctx.step(total, *arguments())

    await app.deploy(then_wait, body, old)
    await app.deploy(then_wait, body, new)
    await app.signal()
    assert "the replay differs" in await app.parked()
