"""The order of a queue on the command line, what its tenants are charged for, and how it chooses
between workers."""

from __future__ import annotations

from enum import StrEnum
from typing import Any

from coord.cli.amounts import period_ms
from coord.common.terminal.text import duration
lazy from coord.client import FairnessCharge, OrderPolicy, PlacementPolicy, QueueInfo


class Order(StrEnum):
    """The orders, as they are written on the command line."""

    FIFO = "fifo"
    DEADLINE = "deadline"
    COST = "cost"


class Charge(StrEnum):
    """What tenants are charged for, as it is written on the command line."""

    COUNT = "count"
    TIME = "time"
    TOKENS = "tokens"


class Placement(StrEnum):
    """The choice between workers, as it is written on the command line."""

    FIRST_COME = "first-come"
    ROUND_ROBIN = "round-robin"
    WEIGHTED = "weighted"
    LEAST_LOADED = "least-loaded"
    RANDOM = "random"


def order_settings(
    order: Order | None,
    ageing: str | None,
    speeds: list[int] | None,
    charge: Charge | None,
    placement: Placement | None,
    seed: int | None,
) -> dict[str, Any]:
    """Return what was given, as `client.queues.configure` takes it."""
    given: dict[str, Any] = {}
    if order is not None:
        given["order"] = OrderPolicy[order.name]
    if ageing is not None:
        given["ageing_ms"] = 0 if ageing == "0" else period_ms(ageing, "--ageing")
    if speeds:
        given["speeds"] = speeds
    if charge is not None:
        given["fairness_charge"] = FairnessCharge[charge.name]
    if placement is not None:
        given["placement"] = PlacementPolicy[placement.name]
    if seed is not None:
        given["placement_seed"] = seed
    return given


def order_json(queue: QueueInfo) -> dict[str, Any]:
    """Return the order of a queue with stable keys."""
    return {
        "policy": queue.order.name.lower(),
        "ageing_ms": queue.ageing_ms,
        "speeds": [*queue.speeds],
        "fairness_charge": queue.fairness_charge.name.lower(),
        "reordering": queue.reordering,
        "placement": Placement[queue.placement.name].value,
        "placement_seed": queue.placement_seed,
    }


def order_facts(queue: QueueInfo) -> dict[str, object]:
    """Return the order of a queue for people."""
    order = queue.order.name.lower()
    if queue.speeds and queue.order is OrderPolicy.COST:
        order += f", with speeds {', '.join(map(str, queue.speeds))}"
    if queue.reordering:
        order += " (ready tasks are being sorted)"
    ageing = f"{duration(queue.ageing_ms)} per priority level" if queue.ageing_ms else "none"
    charge = queue.fairness_charge.name.lower()
    placement = Placement[queue.placement.name].value
    if queue.placement is PlacementPolicy.RANDOM:
        placement += f", with seed {queue.placement_seed}"
    return {
        "policy": order,
        "ageing": ageing,
        "tenants are charged by": charge,
        "placement": placement,
    }
