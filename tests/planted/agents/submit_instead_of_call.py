"""A parent submits its children in a step, so it starts them again if that step runs twice."""

import asyncio

from agentnode import Agent, Context
from tests.planted.services import Service, post_once

mistaken, corrected = Agent(), Agent()
mail = Service()


async def send_invitation(ctx: Context, guest: str) -> None:
    await post_once(ctx, mail, guest, key="mail")


invite = mistaken.task(name="invite")(send_invitation)
invite_corrected = corrected.task(name="invite")(send_invitation)


@mistaken.task()
async def invite_all(ctx: Context, guests: list[str]) -> None:
    async def submit(guest: str) -> str:
        return (await invite.submit(guest)).task_id

    for task_id in [await ctx.step(submit, guest) for guest in guests]:
        await invite.handle(task_id).result()


@corrected.task(name="invite_all")
async def invite_all_corrected(ctx: Context, guests: list[str]) -> None:
    await asyncio.gather(*(ctx.call(invite_corrected, guest) for guest in guests))


async def scenario(cluster, agent):
    mail.clear()
    cluster.work(agent)
    await (await invite_all.submit(["ann", "bob"])).result()
    assert sorted(mail.ledger) == ["ann", "bob"]
