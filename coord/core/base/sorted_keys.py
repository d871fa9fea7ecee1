"""A sorted set of keys, optimized for how this state grows: nearly every new key is the largest so
far, and most removed keys are the smallest.

Theory of operation. The keys are stored in ascending chunks of bounded length. A second list holds
the *end* of each chunk but the last: no key of the chunk is after it, and all keys of the next one
are. So a key is found by two binary searches. Adding a new largest key is one append, without a
search; every other change moves the keys of one chunk. The number of keys before each chunk is
computed when a rank is first requested, and discarded from the changed chunk on.

`sortedcontainers` has a similar design, but it searches and maintains a tree of positions for every
key. That takes two to four times as long for operations that happen several times for every task.
"""

from __future__ import annotations

import bisect
from collections.abc import Callable, Iterable, Iterator
from itertools import accumulate, chain
from typing import Any, Final, Generic, TypeAlias, TypeVar

K = TypeVar("K")

# The keys have a total order, which their type variable cannot express.
bisect_left: Final[Callable[[list[Any], Any], int]] = bisect.bisect_left
bisect_right: Final[Callable[[list[Any], Any], int]] = bisect.bisect_right

_FULL: Final = 1_024


class SortedKeys(Generic[K]):
    """A set of keys that have a total order. Any change invalidates the iterators over it."""

    __slots__ = ("_before", "_chunks", "_ends", "_last", "_size")

    def __init__(self) -> None:
        self._before: list[int] = [0]  # the number of keys before each chunk, for the first chunks
        self._last: list[Any] = []  # the last chunk
        self._chunks: list[list[Any]] = [self._last]  # none is empty, unless it is the only one
        self._ends: list[Any] = []  # of all chunks but the last
        self._size = 0

    def __len__(self) -> int:
        return self._size

    def __iter__(self) -> Iterator[K]:
        return chain.from_iterable(self._chunks)

    def __contains__(self, key: object) -> bool:
        chunk = self._chunks[bisect_left(self._ends, key)]
        place = bisect_left(chunk, key)
        return place < len(chunk) and bool(chunk[place] == key)

    def first(self) -> K:
        """Return the smallest key. Raises IndexError if there is none."""
        key: K = self._chunks[0][0]
        return key

    def last(self) -> K:
        """Return the largest key. Raises IndexError if there is none."""
        key: K = self._last[-1]
        return key

    def add(self, key: K) -> None:
        """Add a key that is not in the set."""
        last = self._last
        self._size += 1
        if last and key < last[-1]:
            self._insert(key)
        elif len(last) < _FULL:
            last.append(key)
        else:
            self._ends.append(last[-1])
            self._last = [key]
            self._chunks.append(self._last)

    def pop_first(self) -> K:
        """Remove and return the smallest key. Raises IndexError if there is none."""
        chunk = self._chunks[0]
        key: K = chunk.pop(0)
        self._size -= 1
        if len(self._before) > 1:
            del self._before[1:]
        if not chunk:
            self._drop(0)
        return key

    def remove_first(self, key: K) -> None:
        """The same as `remove`, quicker if it is the smallest."""
        first = self._chunks[0]
        if first and first[0] == key:
            self.pop_first()
        else:
            self.remove(key)

    def remove(self, key: K) -> None:
        """Remove a key. Raises KeyError if it is not in the set."""
        number = bisect_left(self._ends, key)
        chunk = self._chunks[number]
        place = bisect_left(chunk, key)
        if place == len(chunk) or chunk[place] != key:
            raise KeyError(key)
        del chunk[place]
        self._size -= 1
        if len(self._before) > 1:
            del self._before[number + 1 :]
        if not chunk:
            self._drop(number)

    def remove_adjacent(self, keys: list[K]) -> None:
        """Remove keys in ascending order. This is quick if no other key is between them."""
        number = bisect_left(self._ends, keys[0])
        chunk = self._chunks[number]
        place = bisect_left(chunk, keys[0])
        if len(keys) == len(chunk) or chunk[place : place + len(keys)] != keys:
            for key in keys:
                self.remove(key)
            return
        del chunk[place : place + len(keys)]
        self._size -= len(keys)
        del self._before[number + 1 :]

    def update(self, keys: Iterable[K]) -> None:
        """Add many keys at once, in any order. None of them may be in the set yet."""
        ordered = sorted(chain(self, keys))  # type: ignore[type-var]
        self._chunks = [ordered[at : at + _FULL] for at in range(0, len(ordered), _FULL)] or [[]]
        self._last = self._chunks[-1]
        self._ends = [chunk[-1] for chunk in self._chunks[:-1]]
        self._size = len(ordered)
        self._before = [0]

    def rank(self, key: K) -> int:
        """Return the number of keys smaller than `key`, which need not be in the set."""
        if not self._last or key > self._last[-1]:
            return self._size
        number = bisect_left(self._ends, key)
        if number >= len(self._before):
            self._count_before(number)
        return self._before[number] + bisect_left(self._chunks[number], key)

    def sample(self, stride: int) -> list[K]:
        """Return every `stride`th key, beginning with the first."""
        found: list[K] = []
        skipped = 0
        for chunk in self._chunks:
            found += chunk[skipped::stride]
            skipped = (skipped - len(chunk)) % stride
        return found

    def between(
        self,
        low: K | None = None,
        high: K | None = None,
        inclusive: tuple[bool, bool] = (True, False),
        reverse: bool = False,
    ) -> Iterator[K]:
        """Yield the keys of an interval in order, by default low <= key < high. None leaves a side
        open."""
        begin = (0, 0) if low is None else self._place(low, after=not inclusive[0])
        end = (len(self._chunks), 0) if high is None else self._place(high, after=inclusive[1])
        return self._walk_back(begin, end) if reverse else self._walk(begin, end)

    def _place(self, key: K, *, after: bool) -> tuple[int, int]:
        """Return (chunk, place in it) of the first key that is not smaller than `key`, or, with
        `after`, of the first that is larger."""
        search = bisect_right if after else bisect_left
        number = search(self._ends, key)
        return number, search(self._chunks[number], key)

    def _walk(self, begin: tuple[int, int], end: tuple[int, int]) -> Iterator[K]:
        chunks, (number, place) = self._chunks, begin
        while number < end[0]:
            yield from chunks[number][place:] if place else chunks[number]
            number, place = number + 1, 0
        if number == end[0] < len(chunks):
            yield from chunks[number][place : end[1]]

    def _walk_back(self, begin: tuple[int, int], end: tuple[int, int]) -> Iterator[K]:
        chunks, (number, place) = self._chunks, end
        if number < len(chunks) and number >= begin[0]:
            first = begin[1] if number == begin[0] else 0
            yield from reversed(chunks[number][first:place])
        for whole in range(min(number, len(chunks)) - 1, begin[0] - 1, -1):
            first = begin[1] if whole == begin[0] else 0
            yield from reversed(chunks[whole][first:])

    def _count_before(self, number: int) -> None:
        """Extend the counts up to the chunk with this number."""
        before = self._before
        last = len(before) - 1
        so_far = before.pop()
        before.extend(accumulate(map(len, self._chunks[last:number]), initial=so_far))

    def _insert(self, key: K) -> None:
        number = bisect_left(self._ends, key)
        if len(self._before) > 1:
            del self._before[number + 1 :]
        chunk = self._chunks[number]
        chunk.insert(bisect_left(chunk, key), key)
        if len(chunk) > 2 * _FULL:
            half = chunk[_FULL:]
            del chunk[_FULL:]
            self._chunks.insert(number + 1, half)
            self._ends.insert(number, chunk[-1])
            self._last = self._chunks[-1]

    def _drop(self, number: int) -> None:
        """Remove an empty chunk, unless it is the only one."""
        if not self._ends:
            return
        del self._chunks[number]
        del self._ends[min(number, len(self._ends) - 1)]
        self._last = self._chunks[-1]
        # Discard the count at the emptied place too: the next chunk may have other keys before it.
        del self._before[max(number, 1) :]


Serials: TypeAlias = tuple[int, ...] | SortedKeys[int]
"""A sorted set that usually has one member. It is a tuple until it gets a second one, because
`SortedKeys` takes eight times the memory."""


def with_serial(serials: Serials, serial: int) -> Serials:
    """Add a serial that is not in the set. The result replaces the argument."""
    if isinstance(serials, SortedKeys):
        serials.add(serial)
        return serials
    if not serials:
        return (serial,)
    several: SortedKeys[int] = SortedKeys()
    several.update((*serials, serial))
    return several


def without_serial(serials: Serials, serial: int) -> Serials:
    """Remove a serial, or raise KeyError. The result is either the same object or empty."""
    if isinstance(serials, SortedKeys):
        serials.remove_first(serial)
        return serials
    if serial not in serials:
        raise KeyError(serial)
    return ()
