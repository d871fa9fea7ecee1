"""The conversion between the options of a task that schedule it and their message."""

from __future__ import annotations

from collections.abc import Mapping
from operator import attrgetter
from typing import Any, Final

from coord.client.durations import to_ms
from coord.client.task_spec import TaskSpec
from coord.client.types import ConcurrencyStrategy
from coord.common.task_options.table import OPTIONS
from coord.pb import scheduling_pb2 as pb
from coord.workflow.requirements import requirement_of, text_of

NEEDS: Final = tuple(one.name for one in OPTIONS if one.in_needs)
_DURATIONS: Final = tuple(one.name for one in OPTIONS if one.in_needs and one.type == "duration")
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


def is_exclusive(spec: TaskSpec) -> bool:
    """Return whether a task holds its concurrency key until it ends: it has a limit of one and no
    strategy. A plain 0 is no strategy, whereas `ConcurrencyStrategy.QUEUE` is one."""
    strategy, limit = spec.concurrency_strategy, spec.concurrency_limit
    is_single = limit == 1 or (not limit and bool(spec.concurrency_key))
    return is_single and strategy == 0 and not isinstance(strategy, ConcurrencyStrategy)


def needs_message(spec: TaskSpec) -> pb.Needs:
    """Return the message. Raises ValueError for a condition that cannot be read."""
    if isinstance(spec.requires, str):
        raise TypeError("requires must be a list of conditions, not a single string")
    given = dict(zip(NEEDS, _needs_of(spec), strict=True))
    requirements = [requirement_of(text) for text in given.pop("requires")]
    given["concurrency_limit"] = spec.concurrency_limit or (1 if spec.concurrency_key else 0)
    given["concurrency_strategy"] = strategy_of(spec.concurrency_strategy)
    for name in _DURATIONS:
        given[name] = to_ms(given[name])
    return pb.Needs(requirements=requirements, exclusive=is_exclusive(spec), **given)


def needs_from(message: pb.Needs) -> Mapping[str, Any]:
    """Return the options in a message, by their names."""
    strategy: int = message.concurrency_strategy
    if message.concurrency_limit == 1 and not (strategy or message.exclusive):
        strategy = ConcurrencyStrategy.QUEUE
    return {
        **{name: getattr(message, name) for name in NEEDS if name != "requires"},
        "concurrency_strategy": strategy,
        "requires": tuple(text_of(one) for one in message.requirements),
        "resources": dict(message.resources),
        "limits": dict(message.limits),
    }
