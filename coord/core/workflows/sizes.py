"""Sizes of workflows in memory: see `coord.core.base.sizes`. Tasks are on the account of their
queues."""

from __future__ import annotations

from typing import Final

from coord.core.base.sizes import ITEM_BYTES
from coord.core.workflows.records import Event, Items, Lists, Parts, Signal, Stored, Workflow

WORKFLOW_BYTES: Final = 1_000
NODE_BYTES: Final = 600
SIGNAL_BYTES: Final = 500
EVENT_BYTES: Final = 300
_TURN_BYTES: Final = 1_000  # with a line of its own
_DEFINITION_BYTES: Final = 1_000
_DEFINITION_PARTS: Final = 8  # of its source, as objects


def workflow_size(one: Workflow) -> int:
    """Return the size of a workflow without its nodes."""
    size = WORKFLOW_BYTES + len(one.input) + len(one.name[1]) + parts_size(one.parts)
    size += len(one.fairness_key) + (0 if one.turn is None else _TURN_BYTES + len(one.turn.key))
    for _, given in one.inputs:
        size += len(given)
    for user in one.requesters:
        size += len(user)
    for name, value in one.attributes:
        size += ITEM_BYTES + len(name) + (len(value) if isinstance(value, str) else 0)
    return size


def parts_size(parts: Parts) -> int:
    """Return the bytes in the parts of an input."""
    sizes = [
        len(one.value) if isinstance(one.value, bytes) else parts_size(one.value) for one in parts
    ]
    return ITEM_BYTES * len(sizes) + sum(sizes)


def outcome_size(result: bytes | None) -> int:
    """Return the size of what came of one workflow of a map."""
    return ITEM_BYTES + len(result or b"")


def results_size(results: tuple[bytes | None, ...] | None) -> int:
    """Return the size of the results that a node holds itself."""
    return 0 if results is None else sum([ITEM_BYTES + len(one or b"") for one in results])


def items_size(items: Items) -> int:
    """Return the size of what a node has committed for maps."""
    size = len(items) * ITEM_BYTES
    for payload, key, _ in items:
        size += len(payload)
        if key:
            size += len(key)
    return size


def lists_size(lists: Lists) -> int:
    """Return the size of the lists that a map has gathered, or that one of its tasks committed."""
    return ITEM_BYTES + sum([items_size(items or ()) for items in lists.items])


def signal_size(one: Signal) -> int:
    """Return the size of a signal."""
    return SIGNAL_BYTES + len(one.value) + len(one.id)


def event_size(one: Event) -> int:
    """Return the size of an event."""
    return EVENT_BYTES + len(one.detail)


def stored_size(one: Stored) -> int:
    """Return the size of a definition."""
    return _DEFINITION_BYTES + _DEFINITION_PARTS * len(one.source)
