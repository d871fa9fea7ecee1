"""`explore` on one program that combines many features, across a deploy.

A subscriber takes each customer's orders in sequence. It asks a mailbox agent for stock, prices the
order with concurrent children under a rate limit, gets an approval, pays, and counts on a board."""

import asyncio

import pytest

from agentnode import Agent, Context, Rate, Retry, hours
from coord.testing import LocalCluster, explore
from tests.planted.services import Model, Service, post_once

ORDERS = [("ann", "tea"), ("bob", "jam"), ("ann", "fig")]
bank, mail, model = Service(), Service(), Model()


def shop(*, is_new: bool = False, counts_safely: bool = True) -> Agent:
    agent = Agent(queue="shop")

    @agent.mailbox("stock")
    async def stock(ctx: Context, sold: int = 0) -> None:
        await ctx.reply(await ctx.receive_message(), sold + 1)
        ctx.restart(sold + 1)

    @agent.task(limits={"model": 1})
    async def describe(ctx: Context, item: str, aspect: str) -> str:
        return await ctx.step(model.ask, f"the {aspect} of {item}")

    @agent.subscribe("orders", subscription="sell", retry=Retry(5))
    async def sell(ctx: Context, order: tuple[str, str]) -> None:
        serial = await ctx.request("stock/main", order[1], returns=int, timeout_ms=hours(1))
        aspects = ["price", "weight"]
        if is_new and await ctx.patched("origin"):
            aspects.append("origin")
        offer = await asyncio.gather(*(ctx.call(describe, order[1], one) for one in aspects))
        await ctx.send("review", ctx.task_id)
        offer = await ctx.approve("offer", offer)
        await post_once(ctx, bank, (*order, serial), key="pay")
        await post_once(ctx, mail, offer, key="mail")
        board = ctx.board.named("sales")
        if counts_safely:
            await board.update("count", lambda count: count + 1, default=0)
        else:
            await board.set("count", await board.get("count", 0) + 1)
        await ctx.send("done", order)

    return agent


def scenario_of(agent: Agent):
    async def scenario(cluster: LocalCluster) -> None:
        client, approved = cluster.client, []
        for system in bank, mail, model:
            system.clear()
        await client.limits.set("model", rate=Rate(2, period_ms=1_000))
        await client.topics.create("orders")
        cluster.work(agent, workers=2)
        for order in ORDERS:
            await client.topics.publish("orders", order, key=order[0])
        for _ in ORDERS:
            task_id = (await client.mailboxes.receive("review", wait_ms=hours(1))).json()
            request = await client.tasks.wait_for_approval(task_id, "offer")
            approved.append(await client.tasks.approval_content(request))
            await client.tasks.decide(task_id, "offer", approve=True, request_id=request.request_id)
        for _ in ORDERS:
            assert await client.mailboxes.receive("done", wait_ms=hours(1))

        assert sorted(paid[:2] for paid in bank.ledger) == sorted(ORDERS)
        assert [item for customer, item, _ in bank.ledger if customer == "ann"] == ["tea", "fig"]
        assert sorted(serial for _, _, serial in bank.ledger) == [1, 2, 3]
        assert sorted(mail.ledger) == sorted(approved)
        assert await client.boards.named("sales").get("count") == 3, "a sale was not counted"

    return scenario


@pytest.mark.slow
@pytest.mark.parametrize("seconds", [2, pytest.param(120, marks=pytest.mark.long)])
async def test_the_ledgers_stay_right(seconds):
    assert await explore(scenario_of(shop()), deploy=shop(is_new=True), seconds=seconds)


@pytest.mark.slow
@pytest.mark.long
async def test_a_lost_update_is_found_among_the_other_features():
    with pytest.raises(AssertionError, match="a sale was not counted"):
        await explore(scenario_of(shop(counts_safely=False)), seconds=200)
