"""A subscriber builds its idempotency key from the date, so a retry after midnight pays again."""

from datetime import UTC, datetime

from agentnode import Agent, Context
from tests.planted.services import Service

mistaken, corrected = Agent(), Agent()
bank = Service()


@mistaken.subscribe("renewals", subscription="renew")
async def renew(ctx: Context, customer: str) -> None:
    async def charge() -> None:
        await bank.post(customer, f"{customer}-{datetime.now(UTC):%Y-%m-%d}")

    await ctx.once(charge, key="charge", repeatable=True)
    await ctx.send("receipts", customer)


@corrected.subscribe("renewals", name="renew", subscription="renew")
async def renew_corrected(ctx: Context, customer: str) -> None:
    async def charge() -> None:
        await bank.post(customer, ctx.idempotency_key)

    await ctx.once(charge, key="charge", repeatable=True)
    await ctx.send("receipts", customer)


async def scenario(cluster, agent):
    bank.clear()
    await cluster.client.topics.create("renewals")
    cluster.work(agent)
    await cluster.advance(seconds=1)
    await cluster.client.topics.publish("renewals", "ann")
    while await cluster.client.mailboxes.receive("receipts", wait_ms=60_000) is None:
        pass
    assert bank.ledger == ["ann"]
