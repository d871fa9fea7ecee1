"""A payment that times out is taken for one that failed, and a second provider is charged."""

import asyncio

from agentnode import Agent, Context
from tests.planted.services import Service, post_once

mistaken, corrected = Agent(), Agent()
primary, backup = Service(), Service()
voided: set[str] = set()  # the primary provider refunds these orders, and refuses later charges


async def void(order: str) -> None:
    voided.add(order)


@mistaken.task()
async def checkout(ctx: Context, order: str) -> None:
    try:
        async with asyncio.timeout(10):
            await post_once(ctx, primary, order, key="primary")
    except TimeoutError:
        await post_once(ctx, backup, order, key="backup")


@corrected.task(name="checkout")
async def checkout_corrected(ctx: Context, order: str) -> None:
    async def try_primary() -> bool:
        try:
            async with asyncio.timeout(10):
                await post_once(ctx, primary, order, key="primary")
        except TimeoutError:
            return False
        return True

    # The step records the choice. Without it, a retry could return to the voided payment.
    if not await ctx.step(try_primary):
        await ctx.once(void, order, key="void", repeatable=True)
        await post_once(ctx, backup, order, key="backup")


async def scenario(cluster, agent):
    for system in primary, backup, voided:
        system.clear()
    cluster.work(agent)
    await (await checkout.submit("order-7")).result()
    assert [one for one in primary.ledger if one not in voided] + backup.ledger == ["order-7"]
