"""A consumer deduplicates within its task, but a message can be redelivered to another task."""

from agentnode import Agent, Context, Result, hours
from tests.planted.services import Service

mistaken, corrected = Agent(), Agent()
loyalty = Service()


@mistaken.task()
async def award_points(ctx: Context) -> Result[int]:
    async def award(order: str) -> None:
        await loyalty.post(order, ctx.idempotency_key)

    deliveries = await ctx.client.topics.fetch("orders", "points", wait_ms=1_000)
    for order in [one.json() for one in deliveries]:
        await ctx.once(award, order, key=order, repeatable=True)
    return Result(len(deliveries), acks=deliveries)


@corrected.task(name="award_points")
async def award_points_corrected(ctx: Context) -> Result[int]:
    async def award(order: str) -> None:
        await loyalty.post(order, f"points-{order}")

    deliveries = await ctx.client.topics.fetch("orders", "points", wait_ms=1_000)
    for order in [one.json() for one in deliveries]:
        await ctx.once(award, order, key=order, repeatable=True)
    return Result(len(deliveries), acks=deliveries)


async def scenario(cluster, agent):
    loyalty.clear()
    await cluster.client.topics.create("orders")
    await cluster.client.topics.subscribe("orders", "points")
    await cluster.client.topics.publish("orders", "order-7")
    cluster.work(agent, workers=2)
    polls = []
    for _ in range(3):
        polls.append((await award_points.submit()).task_id)
        await cluster.advance(seconds=40)
    # A poll that is too slow to acknowledge ends as dead.
    await cluster.client.tasks.wait(polls, timeout_ms=hours(1))
    await cluster.advance(seconds=40)
    await cluster.client.tasks.wait([(await award_points.submit()).task_id], timeout_ms=hours(1))
    assert loyalty.ledger == ["order-7"]
