"""A payment is made in a plain step, which can run twice."""

from agentnode import Agent, Context
from tests.planted.services import Model, Service

mistaken, corrected = Agent(), Agent()
bank, model = Service(), Model()


@mistaken.task()
async def refund(ctx: Context, order: str) -> str:
    letter = await ctx.step(model.ask, f"Apologize for {order}")
    await ctx.step(bank.post, order)
    return letter


@corrected.task(name="refund")
async def refund_corrected(ctx: Context, order: str) -> str:
    async def pay() -> None:
        await bank.post(order, ctx.idempotency_key)

    letter = await ctx.step(model.ask, f"Apologize for {order}")
    await ctx.once(pay, key="pay", repeatable=True)
    return letter


async def scenario(cluster, agent):
    bank.clear()
    model.clear()
    cluster.work(agent)
    await (await refund.submit("order-7")).result()
    assert bank.ledger == ["order-7"]
