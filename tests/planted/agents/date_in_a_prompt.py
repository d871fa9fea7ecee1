"""A prompt contains today's date, so it is another prompt when the approval comes tomorrow."""

from datetime import date

from agentnode import Agent, Context
from tests.planted.services import Model, Service, post_once

mistaken, corrected = Agent(), Agent()
blog, model = Service(), Model()


@mistaken.task()
async def digest(ctx: Context) -> None:
    today = date.today()  # agentnode: ignore
    draft = await ctx.step(model.ask, f"Today is {today}. Summarize the news.")
    await post_once(ctx, blog, await ctx.approve("digest", draft), key="post")


@corrected.task(name="digest")
async def digest_corrected(ctx: Context) -> None:
    today = (await ctx.now()).date()
    draft = await ctx.step(model.ask, f"Today is {today}. Summarize the news.")
    await post_once(ctx, blog, await ctx.approve("digest", draft), key="post")


async def scenario(cluster, agent):
    blog.clear()
    model.clear()
    cluster.work(agent)
    handle = await digest.submit()
    seen = await cluster.client.tasks.approval_content(await handle.wait_for_approval("digest"))
    await cluster.advance(minutes=1)
    await handle.decide("digest")
    await handle.result()
    assert blog.ledger == [seen]
