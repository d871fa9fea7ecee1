"""A task checks that a key is free, and writes it later."""

from agentnode import Agent, Context
from tests.planted.services import Service, post_once

mistaken, corrected = Agent(), Agent()
tickets = Service()


@mistaken.task()
async def book(ctx: Context, seat: str, guest: str) -> None:
    async def reserve() -> bool:
        holder = await ctx.client.kv.get(seat)
        if holder is not None:
            return holder.value.decode() == guest
        await ctx.client.kv.put(seat, guest)
        return True

    if await ctx.step(reserve):
        await post_once(ctx, tickets, guest, key="ticket")


@corrected.task(name="book")
async def book_corrected(ctx: Context, seat: str, guest: str) -> None:
    async def reserve() -> bool:
        await ctx.client.kv.compare_and_set(seat, 0, guest)
        return (await ctx.client.kv.get(seat)).value.decode() == guest

    if await ctx.step(reserve):
        await post_once(ctx, tickets, guest, key="ticket")


async def scenario(cluster, agent):
    tickets.clear()
    cluster.work(agent, workers=2)
    ann = await book.submit("seat/12A", "ann")
    await cluster.advance(seconds=1)
    bob = await book.submit("seat/12A", "bob")
    await ann.result()
    await bob.result()
    assert tickets.ledger in (["ann"], ["bob"])
