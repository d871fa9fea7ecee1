"""A deploy adds a required parameter to a child task, which queued children do not have."""

from agentnode import Agent, Context
from tests.planted.services import Service, post_once

released, mistaken, corrected = Agent(), Agent(), Agent()
mail = Service()


@released.task()
async def greet(ctx: Context, user: str) -> None:
    await post_once(ctx, mail, user, key="mail")


@released.task()
async def sign_up(ctx: Context, user: str) -> None:
    await ctx.call(greet, user)


@mistaken.task(name="greet")
async def greet_mistaken(ctx: Context, user: str, language: str) -> None:
    ctx.logger.debug("greeting", language=language)
    await post_once(ctx, mail, user, key="mail")


@mistaken.task(name="sign_up")
async def sign_up_mistaken(ctx: Context, user: str) -> None:
    await ctx.call(greet_mistaken, user, "en")


@corrected.task(name="greet")
async def greet_corrected(ctx: Context, user: str, language: str = "en") -> None:
    ctx.logger.debug("greeting", language=language)
    await post_once(ctx, mail, user, key="mail")


@corrected.task(name="sign_up")
async def sign_up_corrected(ctx: Context, user: str) -> None:
    await ctx.call(greet_corrected, user)


async def scenario(cluster, agent):
    mail.clear()
    cluster.work(agent)
    await (await sign_up.submit("ann")).result()
    assert mail.ledger == ["ann"]
