"""A deploy edits the prompt of a draft that may be waiting for approval."""

from agentnode import Agent, Context
from tests.planted.services import Model, Service, post_once

released, mistaken, corrected = Agent(), Agent(), Agent()
mail, model = Service(), Model()


@released.task()
async def reply(ctx: Context, ticket: str) -> None:
    draft = await ctx.step(model.ask, f"Answer {ticket} briefly")
    await post_once(ctx, mail, await ctx.approve("reply", draft), key="mail")


@mistaken.task(name="reply")
async def reply_mistaken(ctx: Context, ticket: str) -> None:
    draft = await ctx.step(model.ask, f"Answer {ticket} warmly")
    await post_once(ctx, mail, await ctx.approve("reply", draft), key="mail")


@corrected.task(name="reply")
async def reply_corrected(ctx: Context, ticket: str) -> None:
    tone = "warmly" if await ctx.patched("warm-tone") else "briefly"
    draft = await ctx.step(model.ask, f"Answer {ticket} {tone}")
    await post_once(ctx, mail, await ctx.approve("reply", draft), key="mail")


async def scenario(cluster, agent):
    mail.clear()
    model.clear()
    cluster.work(agent)
    handle = await reply.submit("ticket-7")
    seen = await cluster.client.tasks.approval_content(await handle.wait_for_approval("reply"))
    await handle.decide("reply")
    await handle.result()
    assert mail.ledger == [seen]
