"""Stands in for the shop's order system and its bank. Every tenth order is lost in the mail."""

from __future__ import annotations

from coord.client import Client

REFUNDS = "support/refunds/"


def is_lost(order: int) -> bool:
    return order % 10 == 0


async def status_of(client: Client, order: int) -> str:
    if await client.kv.get(f"{REFUNDS}{order}") is not None:
        return "refunded"
    return "lost" if is_lost(order) else "on its way"


async def transfer(client: Client, order: int) -> bool:
    """Refund an order, and return whether this call paid. Like a real payment API, the bank takes
    an idempotency key, here the order number, so the call is safe to repeat."""
    return await client.kv.compare_and_set(f"{REFUNDS}{order}", 0, "paid")
