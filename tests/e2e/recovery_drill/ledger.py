"""Checks the payments, which the worker records outside the cluster. Times are Unix times in ms."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import NamedTuple

INTERVAL_MS = 1_000
UPLOAD_MS = 4_000  # on a busy machine

Payments = dict[int, list[int]]
"""The times at which each order was paid."""


class Outage(NamedTuple):
    reached_ms: int  # the moment that `coord backup create --from` printed
    destroyed_ms: int
    resumed_ms: int


def read_payments(file: Path) -> Payments:
    payments: Payments = {}
    for line in file.read_text().split("\n")[:-1]:
        order, unix_ms = map(int, line.split())
        payments.setdefault(order, []).append(unix_ms)
    return payments


def violations(payments: Payments, confirmed: Iterable[int], outage: Outage) -> Iterator[str]:
    """Yield what is wrong. `confirmed` are the orders whose runs reported a payment."""
    for order in confirmed:
        if order not in payments:
            yield f"order {order}: never paid"
    for order, (first_ms, *again) in payments.items():
        if not again:
            continue
        if len(again) > 1 or not first_ms < outage.resumed_ms <= again[0]:
            yield f"order {order}: paid twice by one cluster, or during the hold"
        elif first_ms < outage.reached_ms:
            yield f"order {order}: repeated from before the restored moment"
        elif first_ms < outage.destroyed_ms - INTERVAL_MS - UPLOAD_MS:
            yield f"order {order}: repeated from before the last interval"
