"""The lines of ordered concurrency keys, for tasks and for workflows.

A member of a line either has a turn or waits for one. That is stored in the member's own row, so
the lines are derived state."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterator
from typing import Final, Generic, TypeVar

from coord.core.base.sorted_keys import Serials, SortedKeys, with_serial, without_serial

K = TypeVar("K", bound=Hashable)

_ADMITTED_AT_ONCE: Final = 4  # more than one is needed only after the limit of a key was raised
_NONE: Final[SortedKeys[int]] = SortedKeys()  # shared; never modified


class Line:
    """The serials of the members of one key."""

    __slots__ = ("holders", "waiting")

    def __init__(self) -> None:
        self.holders: Serials = ()
        self.waiting: SortedKeys[int] = _NONE

    def __contains__(self, serial: int) -> bool:
        return serial in self.holders or serial in self.waiting

    def oldest_holder(self) -> int:
        return next(iter(self.holders))

    def newest_holder(self) -> int:
        holders = self.holders
        return holders.last() if isinstance(holders, SortedKeys) else holders[-1]

    def older_holders(self, serial: int) -> int:
        if isinstance(self.holders, SortedKeys):
            return self.holders.rank(serial)
        return sum([one < serial for one in self.holders])

    def has_room(self, limit: int) -> bool:
        """Return whether a new member gets a turn immediately."""
        return len(self.holders) < limit and not len(self.waiting)


class Lines(Generic[K]):
    """The lines that have members, by name. A line with waiting members always has a holder."""

    __slots__ = ("_lines",)

    def __init__(self) -> None:
        self._lines: dict[K, Line] = {}

    def get(self, name: K) -> Line:
        """Return a line for reading; an empty one if it has no members."""
        return self._lines.get(name) or _EMPTY

    def add(self, name: K, serial: int, *, waits: bool) -> None:
        """Add a member."""
        line = self._lines.get(name)
        if line is None:
            line = self._lines[name] = Line()
        if not waits:
            line.holders = with_serial(line.holders, serial)
            return
        if line.waiting is _NONE:
            line.waiting = SortedKeys()
        line.waiting.add(serial)

    def remove(self, name: K, serial: int) -> None:
        """Remove a member."""
        line = self._lines[name]
        if serial in line.holders:
            line.holders = without_serial(line.holders, serial)
        else:
            line.waiting.remove(serial)
        if not len(line.holders) and not len(line.waiting):
            del self._lines[name]

    def admit(self, name: K, limit_of: Callable[[int], int]) -> Iterator[int]:
        """Give the free turns to the oldest waiting members, and yield these."""
        line = self.get(name)
        for _ in range(_ADMITTED_AT_ONCE):
            if not len(line.waiting) or len(line.holders) >= limit_of(line.waiting.first()):
                return
            serial = line.waiting.first()
            line.waiting.remove(serial)
            line.holders = with_serial(line.holders, serial)
            yield serial

    def entries(self) -> dict[K, tuple[list[int], list[int]]]:
        """Return the holders and the waiting members of every line, for invariants."""
        return {name: ([*one.holders], [*one.waiting]) for name, one in self._lines.items()}


_EMPTY: Final = Line()
