"""A fair queue: owners take turns. The items of one owner leave in order. However many there are,
the first item of another owner waits only for one short turn."""

from __future__ import annotations

from collections import OrderedDict, deque
from collections.abc import Callable, Hashable, Iterable
from typing import Final, Generic, TypeVar

T = TypeVar("T")

TURN: Final = 32  # items of one owner before the next owner's turn


class FairQueue(Generic[T]):
    """A queue with one line for each owner. `owner_of` returns the owner of an item."""

    def __init__(self, owner_of: Callable[[T], Hashable]) -> None:
        self._owner_of = owner_of
        self._lines: OrderedDict[Hashable, deque[T]] = OrderedDict()  # none is empty
        self._line: deque[T] = deque()  # the first of them
        self.count = 0
        self._left = TURN  # items left in the turn of the first line

    def __len__(self) -> int:
        return self.count

    def append(self, thing: T) -> None:
        """Add an item behind all others of its owner."""
        owner = self._owner_of(thing)
        line = self._lines.get(owner)
        if line is not None:
            line.append(thing)
        else:
            self._lines[owner] = line = deque((thing,))
            if not self.count:
                self._begin(line)
        self.count += 1

    def put_back(self, things: Iterable[T]) -> None:
        """Put back the items that were taken last, given in the order in which they were taken.
        They are the next items again."""
        for thing in reversed(list(things)):
            owner = self._owner_of(thing)
            self._lines.setdefault(owner, deque()).appendleft(thing)
            self._lines.move_to_end(owner, last=False)
            self.count += 1
        if self.count:
            self._begin(next(iter(self._lines.values())))

    def first(self) -> T:
        """Return the next item without removing it. Raises IndexError if there is none."""
        return self._line[0]

    def pop(self) -> T:
        """Remove and return the next item. Raises IndexError if there is none."""
        thing = self._line.popleft()
        self.count -= 1
        self._left -= 1
        if not self._line or not self._left:
            self._next_turn()
        return thing

    def _begin(self, line: deque[T]) -> None:
        self._line, self._left = line, TURN

    def _next_turn(self) -> None:
        owner, line = self._lines.popitem(last=False)
        if line:
            self._lines[owner] = line
        if self._lines:
            self._begin(next(iter(self._lines.values())))
