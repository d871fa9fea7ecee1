"""The strategy `queue` is expected to keep updates in order, but one can overtake a retry."""

from agentnode import Agent, Concurrency, Context, key
from tests.planted.services import Service, post_once

mistaken, corrected = Agent(), Agent()
crm = Service()


@mistaken.task(concurrency=Concurrency(key("customer"), strategy="queue"))
async def move(ctx: Context, customer: str, city: str) -> None:
    await post_once(ctx, crm, city, key="address")


@corrected.task(name="move", concurrency=Concurrency(key("customer"), strategy="ordered"))
async def move_corrected(ctx: Context, customer: str, city: str) -> None:
    await post_once(ctx, crm, city, key="address")


async def scenario(cluster, agent):
    crm.clear()
    cluster.work(agent)
    task = move if agent is mistaken else move_corrected  # the submitter sets the key
    handles = [await task.submit("ann", city) for city in ("Oslo", "Rome")]
    for handle in handles:
        await handle.result()
    assert crm.ledger == ["Oslo", "Rome"]
