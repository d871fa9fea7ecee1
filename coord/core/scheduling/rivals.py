"""Who competes for a limit or a resource, and whose turn it is at a limit.

`coord.core.tasks.queues.reserving` decides with both who may take the free capacity."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from coord.common.records import NamedTuple
from coord.core.base.names import Name, name_in_row, name_row
from coord.core.base.table import GivenRow, Row
from coord.core.scheduling.lanes import SchedulingClass
from coord.core.scheduling.limits.limits import KeyName
from coord.core.scheduling.needs import Demands

TURN_BYTES: Final = 700

Amounts = tuple[tuple[str, int], ...]
Size = tuple[Amounts, Amounts, int]
"""The limits and resources of a task, and the size of its gang."""
Wanted = Name | tuple[Name, str]
"""A limit, or a queue and the name of a resource."""


class Rivals:
    """The classes of ready tasks that need one limit or resource."""

    __slots__ = ("queues", "sizes")

    def __init__(self) -> None:
        self.queues: dict[Name, dict[SchedulingClass, None]] = {}
        self.sizes: dict[Size, int] = {}  # the number of classes of each size


class RivalIndex(dict[Wanted, Rivals]):
    """The rivals for everything that a ready task needs. Derived from the backlogs."""

    __slots__ = ()

    def add(self, queue: Name, one: SchedulingClass, demands: Demands) -> None:
        """Note that a class has ready tasks."""
        size = size_of(demands)
        for wanted in _wanted(queue, demands):
            rivals = self.get(wanted)
            if rivals is None:
                rivals = self[wanted] = Rivals()
            rivals.queues.setdefault(queue, {})[one] = None
            rivals.sizes[size] = rivals.sizes.get(size, 0) + 1

    def drop(self, queue: Name, one: SchedulingClass, demands: Demands) -> None:
        """Note that it has none any more."""
        size = size_of(demands)
        for wanted in _wanted(queue, demands):
            rivals = self[wanted]
            del rivals.queues[queue][one]
            if not rivals.queues[queue]:
                del rivals.queues[queue]
            if left := rivals.sizes.pop(size) - 1:
                rivals.sizes[size] = left
            if not rivals.queues:
                del self[wanted]

    def differ(self, wanted: Wanted) -> bool:
        """Return whether tasks of different sizes need this."""
        rivals = self.get(wanted)
        return rivals is not None and len(rivals.sizes) > 1


def size_of(demands: Demands) -> Size:
    """Return the part of the demands that takes capacity."""
    return demands.limits, demands.resources, demands.gang_size


def _wanted(queue: Name, demands: Demands) -> Iterator[Wanted]:
    for name, _ in demands.limits:
        yield queue[0], name
    for name, _ in demands.resources:
        yield queue, name


class WaitingBlock(NamedTuple):
    """A running task that waits to take a limit, as a `ctx.limit` block does. Its place lapses at
    `until_ms`, unless its request is repeated."""

    serial: int
    token: int
    use: int
    cost: int
    since_ms: int
    until_ms: int


class LimitTurn(NamedTuple):
    """Who last took a limit, or a key of it, for which several queues or blocks compete. `queue` is
    the last queue that did, and `after_block` is true if a block has taken it since."""

    expires_ms: int = 0
    queue: str = ""
    after_block: bool = False
    block: WaitingBlock | None = None


def encode_turn(scope: KeyName, turn: LimitTurn) -> Row:
    """Return the row of a turn. The label and the value are empty for a limit without keys."""
    return (name_row(scope[0]), *scope[1:], *turn[:3], turn.block and tuple(turn.block))


def decode_turn(row: GivenRow) -> tuple[KeyName, LimitTurn]:
    """Decode `encode_turn`."""
    limit, label, value, expires_ms, queue, after_block, block = row
    turn = LimitTurn(expires_ms, queue, after_block, block and WaitingBlock(*block))
    return (name_in_row(limit), label, value), turn
