"""The conversion between the options of a task that schedule it and their message."""

from __future__ import annotations

from collections.abc import Mapping
from operator import attrgetter
from typing import Any, Final, cast

from coord.client.durations import to_ms
from coord.client.types import ConcurrencyStrategy, TaskSpec
from coord.pb import scheduling_pb2 as pb
from coord.workflow.requirements import requirement_of, text_of

NEEDS: Final = (
    "requires",
    "resources",
    "limits",
    "concurrency_key",
    "concurrency_limit",
    "fairness_key",
    "concurrency_strategy",
    "affinity_key",
    "affinity_wait_ms",
)
_needs_of: Final = attrgetter(*NEEDS)


def has_needs(spec: TaskSpec) -> bool:
    """Return whether the task has any of these options."""
    return any(_needs_of(spec))


def strategy_of(strategy: int | str) -> int:
    """Return a concurrency strategy that is given by its number or its name. Raises ValueError for
    an unknown name."""
    if not isinstance(strategy, str):
        return strategy
    found = ConcurrencyStrategy.__members__.get(strategy.upper().replace("-", "_"))
    if found is None:
        known = ", ".join(one.name.lower() for one in ConcurrencyStrategy)
        raise ValueError(f"unknown concurrency strategy {strategy!r}: use one of {known}")
    return found


def needs_message(spec: TaskSpec) -> pb.Needs:
    """Return the message. Raises ValueError for a condition that cannot be read."""
    if isinstance(spec.requires, str):
        raise TypeError("requires must be a list of conditions, not a single string")
    return pb.Needs(
        requirements=[requirement_of(text) for text in spec.requires],
        resources=spec.resources,
        limits=spec.limits,
        concurrency_key=spec.concurrency_key,
        concurrency_limit=spec.concurrency_limit or (1 if spec.concurrency_key else 0),
        fairness_key=spec.fairness_key,
        concurrency_strategy=cast("pb.ConcurrencyStrategy", strategy_of(spec.concurrency_strategy)),
        affinity_key=spec.affinity_key,
        affinity_wait_ms=to_ms(spec.affinity_wait_ms),
    )


def needs_from(message: pb.Needs) -> Mapping[str, Any]:
    """Return the options in a message, by their names."""
    return {
        "requires": tuple(text_of(one) for one in message.requirements),
        "resources": dict(message.resources),
        "limits": dict(message.limits),
        "concurrency_key": message.concurrency_key,
        "concurrency_limit": message.concurrency_limit,
        "fairness_key": message.fairness_key,
        "concurrency_strategy": int(message.concurrency_strategy),
        "affinity_key": message.affinity_key,
        "affinity_wait_ms": message.affinity_wait_ms,
    }
