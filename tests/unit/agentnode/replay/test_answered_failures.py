"""Under the default rules, a retry may repeat a failure that an effect has answered, and warns."""

import asyncio

import pytest
from structlog.testing import capture_logs

from agentnode import Agent, Context, Retry


class Shop:
    def __init__(self, *down):
        self.down, self.ledger = set(down), []

    async def call(self, service, seconds=0):
        await asyncio.sleep(seconds)
        if service in self.down:
            self.down.remove(service)
            raise ConnectionError(service)
        self.ledger.append(service)


async def refund(ctx, shop):
    try:
        await ctx.step(shop.call, "ship")
    except ConnectionError:
        await ctx.once(shop.call, "refund", key="refund")
        raise


async def fallback(ctx, shop):
    try:
        await ctx.step(shop.call, "ship", key="ship")
    except ConnectionError:
        await ctx.once(shop.call, "courier", key="courier")
        await ctx.step(shop.call, "mail")


async def effect_comes_first(ctx, shop):
    await ctx.once(shop.call, "charge", key="charge")
    await ctx.step(shop.call, "ship")


async def effect_of_a_sibling(ctx, shop):
    async def charge():
        await ctx.step(shop.call, "quote", 2)
        await ctx.once(shop.call, "charge", key="charge")

    charging = asyncio.create_task(charge())
    try:
        await ctx.step(shop.call, "ship")
    finally:
        await charging


@pytest.mark.slow
@pytest.mark.parametrize(
    ("body", "ledger", "answer"),
    [
        (refund, ["refund", "ship"], "effect 'refund'"),
        (fallback, ["courier", "ship"], "effect 'courier'"),
        (effect_comes_first, ["charge", "ship"], None),
        (effect_of_a_sibling, ["quote", "charge", "ship"], None),
    ],
)
async def test_a_retry_warns_if_it_repeats_an_answered_failure(cluster, body, ledger, answer):
    agent, shop = Agent(), Shop("ship", "mail")

    @agent.task(retry=Retry(2))
    async def order(ctx: Context) -> None:
        await body(ctx, shop)

    with capture_logs() as logs:
        cluster.work(agent)
        await (await order.submit()).result()
    warnings = [one["event"] for one in logs if "the retry repeats" in one["event"]]
    assert shop.ledger == ledger
    assert [answer in one and "strict=True" in one for one in warnings] == [True] * bool(answer)
