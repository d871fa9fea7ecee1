"""Two tasks add to a total on a board with `get` and `set`."""

from agentnode import Agent, Context
from tests.planted.services import Service, post_once

mistaken, corrected = Agent(), Agent()
bank = Service()


@mistaken.task()
async def donate(ctx: Context, cents: int) -> None:
    await post_once(ctx, bank, cents, key="collect")
    board = ctx.board.named("campaign")
    await board.set("raised", await board.get("raised", 0) + cents)


@corrected.task(name="donate")
async def donate_corrected(ctx: Context, cents: int) -> None:
    await post_once(ctx, bank, cents, key="collect")
    await ctx.board.named("campaign").update("raised", lambda total: total + cents, default=0)


async def scenario(cluster, agent):
    bank.clear()
    cluster.work(agent)
    first = await donate.submit(500)
    await cluster.advance(seconds=3)
    second = await donate.submit(70)
    await first.result()
    await second.result()
    assert await cluster.client.boards.named("campaign").get("raised") == sum(bank.ledger) == 570
