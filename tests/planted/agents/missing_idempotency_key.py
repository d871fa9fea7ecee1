"""An effect of a workflow's node is marked as repeatable, but sends no idempotency key."""

from agentnode import Agent, Context, Node
from tests.planted.services import Service

mistaken, corrected = Agent(), Agent()
warehouse = Service()


@mistaken.task()
async def pack(order: str) -> str:
    return f"parcel for {order}"


@mistaken.task()
async def ship(ctx: Context, parcel: str) -> None:
    async def dispatch() -> None:
        await warehouse.post(parcel)

    await ctx.once(dispatch, key="dispatch", repeatable=True)


@corrected.task(name="pack")
async def pack_corrected(order: str) -> str:
    return f"parcel for {order}"


@corrected.task(name="ship")
async def ship_corrected(ctx: Context, parcel: str) -> None:
    async def dispatch() -> None:
        await warehouse.post(parcel, ctx.idempotency_key)

    await ctx.once(dispatch, key="dispatch", repeatable=True)


@mistaken.workflow()
def fulfil(order: str) -> Node[None]:
    return ship.node(pack.node(order))


async def scenario(cluster, agent):
    warehouse.clear()
    cluster.work(agent)
    await (await fulfil.start("order-7")).result()
    assert warehouse.ledger == ["parcel for order-7"]
