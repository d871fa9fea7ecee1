"""Stands in for the shop's order system, carrier and bank. Every tenth order is lost."""

from __future__ import annotations

import asyncio
import functools
import hmac
import json
import os
import time
from typing import Any

from pydantic import SecretStr

from agentnode import Client
from examples.support import books, ledger

PAYMENTS = "support/refunds/"
BANK_STALLED = "support/bank-stalled"  # while this key exists, the bank pays but does not respond
SLOW_RESPONSE_S = 4  # under `chaos run`, so that faults hit between a payment and its record
TENANTS = ("acme", "globex", "initech")  # the sellers who share the desk


def secret() -> SecretStr:
    return SecretStr(os.environ["SUPPORT_BANK_SECRET"])


@functools.cache
def site() -> Any:
    """Return an HTTP client for the desk's web server."""
    from openai import DefaultAsyncHttpxClient

    return DefaultAsyncHttpxClient(base_url=os.environ["SUPPORT_URL"], trust_env=False)


def tenant_of(customer: str) -> str:
    return TENANTS[sum(customer.encode()) % len(TENANTS)]


def is_lost(order: int) -> bool:
    return order % 10 == 0


def price_of(order: int) -> int:
    """Return the price in dollars."""
    return 40 if order % 400 < 200 else 400


async def status_of(order: int) -> str:
    if await asyncio.to_thread(books.is_refunded, order):
        return "refunded"
    return "lost" if is_lost(order) else "on its way"


def is_carrier_away(order: int) -> bool:
    """Under `chaos run`, the first request about each order fails."""
    return "CHAOS_DIR" in os.environ and ledger.Entry("recall failed", order) not in ledger.read()


async def recall_parcel(order: int) -> None:
    """Have the carrier return the parcel to the shop if it turns up."""
    if is_carrier_away(order):
        ledger.write("recall failed", order)
        raise ConnectionError("the carrier is unavailable")


async def transfer(client: Client, order: int, idempotency_key: str, reference: str) -> None:
    """Refund an order. Like a real payment API, the bank pays once for each idempotency key, and
    confirms the payment with a signed webhook, which it may repeat."""
    ledger.write("paid", order, idempotency_key)
    await client.kv.put(f"{PAYMENTS}{order}/{idempotency_key}", str(order))
    event, now = json.dumps({"id": idempotency_key, "reference": reference}), int(time.time())
    signing_key = secret().get_secret_value().encode()
    signature = hmac.new(signing_key, f"{now}.{event}".encode(), "sha256").hexdigest()
    headers = {"Stripe-Signature": f"t={now},v1={signature}", "Content-Type": "application/json"}
    (await site().post("/bank/", content=event, headers=headers)).raise_for_status()
    if "CHAOS_DIR" in os.environ:
        await asyncio.sleep(SLOW_RESPONSE_S)
    while await client.kv.get(BANK_STALLED):  # noqa: ASYNC110
        await asyncio.sleep(0.2)


async def payments(client: Client) -> list[int]:
    """Return the order number of each payment that the bank has made."""
    return [int(one.value) for one in await client.kv.get_prefix(PAYMENTS)]
