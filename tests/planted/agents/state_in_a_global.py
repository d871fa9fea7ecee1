"""A mailbox agent keeps its state in a global variable, which a replay changes again."""

from collections import defaultdict

from agentnode import Agent, Context, hours
from tests.planted.services import Service, post_once

mistaken, corrected = Agent(), Agent()
shop = Service()
carts: defaultdict[str, list[str]] = defaultdict(list)


@mistaken.mailbox("cart")
async def cart(ctx: Context) -> None:
    message = await ctx.receive_message(returns=str)
    if message.value == "checkout":
        await post_once(ctx, shop, list(carts[ctx.mailbox]), key="order")
    else:
        carts[ctx.mailbox].append(message.value)
    await ctx.reply(message, "ok")
    ctx.restart()


@corrected.mailbox("cart")
async def cart_corrected(ctx: Context, items: tuple[str, ...] = ()) -> None:
    message = await ctx.receive_message(returns=str)
    if message.value == "checkout":
        await post_once(ctx, shop, list(items), key="order")
    else:
        items = (*items, message.value)
    await ctx.reply(message, "ok")
    ctx.restart(items)


async def scenario(cluster, agent):
    shop.clear()
    carts.clear()
    cluster.work(agent)
    await cluster.advance(seconds=1)
    for text in "tea", "jam", "checkout":
        await cluster.client.mailboxes.request("cart/ann", text, wait_ms=hours(1))
    assert shop.ledger == [["tea", "jam"]]
