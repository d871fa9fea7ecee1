"""A webhook's task forwards a payment in a step without `signal_id`, so it can count twice."""

from agentnode import Agent, Context
from tests.planted.services import Service, post_once

mistaken, corrected = Agent(), Agent()
warehouse = Service()


async def ship_when_paid(ctx: Context, price: int) -> None:
    paid = 0
    while paid < price:
        paid += await ctx.wait("paid", returns=int)
    await post_once(ctx, warehouse, "sofa", key="ship")


order = mistaken.task(name="order")(ship_when_paid)
corrected.task(name="order")(ship_when_paid)


@mistaken.task()
async def on_payment(ctx: Context, order_id: str, event_id: str, amount: int) -> None:
    await ctx.step(lambda: order.handle(order_id).signal("paid", amount), key="forward")


@corrected.task(name="on_payment")
async def on_payment_corrected(order_id: str, event_id: str, amount: int) -> None:
    await order.handle(order_id).signal("paid", amount, signal_id=event_id)


async def scenario(cluster, agent):
    warehouse.clear()
    cluster.work(agent)
    handle = await order.submit(100)
    await (await on_payment.submit(handle.task_id, "event-1", 50)).result()
    await cluster.advance(minutes=1)
    assert warehouse.ledger == [], "shipped after the first of two instalments"
    await on_payment.submit(handle.task_id, "event-2", 50)
    await handle.result()
    assert warehouse.ledger == ["sofa"]
