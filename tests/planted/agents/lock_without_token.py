"""A lock guards a write to an outside system, which is not given the fencing token."""

import asyncio

from agentnode import Agent, Context

mistaken, corrected = Agent(), Agent()
catalog: list[str] = []
index = {"products": [], "token": 0}


async def build_index() -> list[str]:
    products = sorted(catalog)
    await asyncio.sleep(2)
    return products


async def upload(products: list[str], token: int | None = None) -> None:
    await asyncio.sleep(0.05)
    if token is None or token >= index["token"]:
        index.update(products=products, token=token or 0)


@mistaken.task()
async def reindex(ctx: Context) -> None:
    async with ctx.client.locks.lock("index"):
        await upload(await build_index())


@corrected.task(name="reindex")
async def reindex_corrected(ctx: Context) -> None:
    async with ctx.client.locks.lock("index") as grant:
        await upload(await build_index(), grant.fencing_token)


async def scenario(cluster, agent):
    catalog.clear()
    index.update(products=[], token=0)
    cluster.work(agent, workers=2)
    handles = []
    for product in "jam", "tea":
        catalog.append(product)
        handles.append(await reindex.submit())
        await cluster.advance(seconds=1)
    for handle in handles:
        await handle.result()
    await cluster.advance(minutes=2)  # a customer searches
    assert index["products"] == ["jam", "tea"]
