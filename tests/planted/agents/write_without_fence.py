"""A step writes a key without its fence, so a worker that has lost the task can overwrite it."""

from agentnode import Agent, Context
from tests.planted.services import Model, Service, post_once

mistaken, corrected = Agent(), Agent()
mail, model = Service(), Model()


@mistaken.task()
async def quote(ctx: Context, customer: str) -> None:
    async def draft() -> str:
        text = await model.ask(f"Write a quote for {customer}")
        await ctx.client.kv.put(f"quotes/{customer}", text)
        return text

    await post_once(ctx, mail, await ctx.step(draft), key="mail")


@corrected.task(name="quote")
async def quote_corrected(ctx: Context, customer: str) -> None:
    async def draft() -> str:
        text = await model.ask(f"Write a quote for {customer}")
        await ctx.client.kv.put(f"quotes/{customer}", text, fence=ctx.fence)
        return text

    await post_once(ctx, mail, await ctx.step(draft), key="mail")


async def scenario(cluster, agent):
    mail.clear()
    model.clear()
    cluster.work(agent, workers=2)
    await (await quote.submit("ann")).result()
    await cluster.advance(minutes=2)  # the customer opens the stored quote
    stored = await cluster.client.kv.get("quotes/ann")
    assert mail.ledger == [stored.value.decode()]
