"""The snippets of docs/guides/topics.md."""

from __future__ import annotations

import asyncio

from coord.testing import LocalCluster
from tests.support.pages import Page, Shell

PAGE = Page("guides/topics.md")


async def test_the_first_commands_print_the_message(cluster: LocalCluster) -> None:
    block = PAGE.block("topic create")
    printed = await Shell(cluster.client.endpoints).run(block)
    assert printed.splitlines()[-1] == block.rpartition("# ")[2].strip()


async def test_a_failing_order_holds_up_only_its_customer(cluster: LocalCluster) -> None:
    guide, client = PAGE.module(), cluster.client
    orders = [{"id": n, "customer": who} for n, who in enumerate(("ada", "ada", "bob", "cy"), 1)]
    for order in orders:
        await client.topics.publish("orders", order, key=str(order["customer"]))
    failures, charged = {1: ConnectionError("bank is down"), 4: ValueError("no card")}, []

    async def charge(order: dict) -> None:
        if order["id"] in failures:
            raise failures[order["id"]]
        charged.append(order["id"])

    consumer = asyncio.create_task(guide.bill_orders(client, charge))
    await cluster.advance(2)
    assert charged == [3]
    await cluster.advance(2)
    assert charged == [3, 2]
    failures.clear()
    printed = await Shell(client.endpoints).run(PAGE.block("topic redrive"))
    assert all(text in printed for text in ("bank is down", "no card", "2 dead letters redriven"))
    await cluster.advance(1)
    assert charged == [3, 2, 1, 4]
    consumer.cancel()
    await asyncio.wait([consumer])


async def test_only_the_idle_conversation_expires(cluster: LocalCluster) -> None:
    client = cluster.client
    await PAGE.module().create_buffer(client)
    await client.topics.create("chat/7", expire_after_ms=3_600_000)
    await client.topics.publish("chat/7", "hello")
    await cluster.advance(3_601)
    assert [one.name for one in await client.topics.list()] == ["jobs"]
