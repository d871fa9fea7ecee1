"""Stands in for the shop's order system and its bank. Every tenth order is lost in the mail."""

from __future__ import annotations

import asyncio

from agentnode import Client

REFUNDS = "support/refunds/"
BANK_STALLED = "support/bank-stalled"  # while this key exists, the bank pays but does not respond


def is_lost(order: int) -> bool:
    return order % 10 == 0


async def status_of(client: Client, order: int) -> str:
    if await client.kv.get_prefix(f"{REFUNDS}{order}/"):
        return "refunded"
    return "lost" if is_lost(order) else "on its way"


async def transfer(client: Client, order: int, idempotency_key: str) -> None:
    """Refund an order. Like a real payment API, the bank pays once for each idempotency key."""
    await client.kv.put(f"{REFUNDS}{order}/{idempotency_key}", str(order))
    while await client.kv.get(BANK_STALLED):  # noqa: ASYNC110
        await asyncio.sleep(0.2)


async def payments(client: Client) -> list[int]:
    """Return the order number of each payment that the bank has made."""
    return [int(one.value) for one in await client.kv.get_prefix(REFUNDS)]
