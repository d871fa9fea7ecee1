"""A step may resume its own work from a checkpoint, although its handler has durable calls."""

# ruff: noqa: F811
import asyncio

import pytest

from agentnode import current_context
from tests.support.strict import act, app, world  # noqa: F401


def copy_pages() -> int:
    ctx = current_context()
    for page in range(ctx.checkpoint_json(0), 3):
        act(f"page {page}")
        ctx.save_checkpoint(page + 1)
    return 3


async def in_coroutine(ctx):
    await ctx.step(act, "open")
    count = await ctx.step(copy_pages)
    await ctx.sleep(10_000)
    return await ctx.step(act, "close", count)


def in_thread(ctx):
    ctx.step(act, "open")
    count = ctx.step(copy_pages)
    ctx.sleep(10_000)
    return ctx.step(act, "close", count)


@pytest.mark.parametrize("body", [in_coroutine, in_thread])
async def test_a_step_continues_at_its_checkpoint_after_a_failure(app, body):
    world.outages["page 2"] = 1
    await app.deploy(body)
    assert await app.result() == "close 3"
    assert world.ledger == ["open", "page 0", "page 1", "page 2", "close 3"]


async def test_a_step_continues_at_its_checkpoint_after_a_crash(app):
    async def copy_slowly() -> None:
        ctx = current_context()
        for page in range(ctx.checkpoint_json(0), 3):
            await asyncio.sleep(10)
            act(f"page {page}")
            ctx.save_checkpoint(page + 1)

    async def body(ctx):
        await ctx.step(act, "open")
        await ctx.step(copy_slowly)

    await app.deploy(body, seconds=25)
    await app.crash(120)
    await app.result()
    assert world.ledger == ["open", "page 0", "page 1", "page 2"]
