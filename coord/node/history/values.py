"""The large values that records refer to. They stay in the node's value store.

When the store finds that the state no longer needs a value, the history adopts it if a record
refers to it. Only adopted values count against the budget. They return to the store's garbage
collection with their last record."""

from __future__ import annotations

import asyncio
from typing import Final

from coord.node.history.records import HELD
from coord.storage.values.errors import ValueUnavailableError
from coord.storage.values.front import Values
from coord.storage.values.port import count_within
from coord.storage.values.search import MAX_KEYS

MIN_VALUE_BYTES: Final = 4_096
"""The least that a value counts for, so that the budget also bounds the memory for the keys."""

_ONE: Final = 1 << 32  # one more reference; the bits below it are the size
_ONE_SMALL: Final = _ONE + MIN_VALUE_BYTES  # most values share this object


def counted_bytes(held: bytes) -> int:
    """Return what joined `HELD` entries count for."""
    return sum([max(size, MIN_VALUE_BYTES) for _, size in HELD.iter_unpack(held)])


class HeldValues:
    """Reference counts for the values of one history. Lists of values are joined `HELD` entries."""

    def __init__(self, values: Values) -> None:
        self._values = values
        self._inventory = values.inventory
        # A key is in only one of these, so its adoption takes no further memory.
        self._counts: dict[bytes, int] = {}
        self._adopted: dict[bytes, int] = {}
        self._of_segments: dict[int, bytearray] = {}
        self.adopted_bytes = 0
        values.adopt, values.adopted = self._adopt, self._adopted

    def hold(self, held: bytes | bytearray) -> None:
        """Count references."""
        for key, size in HELD.iter_unpack(held):
            counts = self._adopted if key in self._adopted else self._counts
            if key in counts:
                counts[key] += _ONE
            else:
                counts[key] = _ONE + size if size > MIN_VALUE_BYTES else _ONE_SMALL

    def release(self, held: bytes | bytearray) -> None:
        """Undo `hold`."""
        garbage = []
        for key, _ in HELD.iter_unpack(held):
            counts = self._adopted if key in self._adopted else self._counts
            left = counts[key] - _ONE
            if left >= _ONE:
                counts[key] = _ONE_SMALL if left == _ONE_SMALL else left
                continue
            del counts[key]
            if counts is self._adopted:
                self.adopted_bytes -= left
                garbage.append(key)
        if garbage:
            self._inventory.add_stored(garbage)
            self._inventory.sweep_again()

    def assign(self, segment: int, held: bytes) -> None:
        """Note that references which are already counted were written to a segment."""
        self._of_segments.setdefault(segment, bytearray()).extend(held)

    def replace(self, segment: int, held: bytes) -> None:
        """Note that a segment now has exactly these references."""
        self.hold(held)
        self.release(self._of_segments.pop(segment, b""))
        if held:
            self.assign(segment, held)

    async def fetch(self, held: bytes) -> None:
        """Durably store the values of copied records, from other nodes. One that no member has is
        skipped. Raises ValueUnavailableError."""
        values, sizes = self._values, dict(HELD.iter_unpack(held))
        keys = [key for key in sizes if self._lacks(key)]
        while keys:
            count = count_within([sizes[key] for key in keys[:MAX_KEYS]], values.limits.batch_bytes)
            try:
                found = await values.read(keys[:count])
            except ValueUnavailableError as error:
                if not error.lost:
                    raise
                keys.remove(error.key)
                continue
            # Without a pin, a wipe would pass over a value that is erased before it is written.
            with values.pin(keys[:count]):
                for key, stored in zip(keys, found, strict=False):
                    if self._lacks(key):  # its record may have been erased meanwhile
                        self._adopt([key])
                        values.writer.add(key, stored)
                await self._sync()
            del keys[:count]

    def _lacks(self, key: bytes) -> bool:
        is_missing = key in self._inventory.missing
        if key in self._adopted:
            return is_missing
        return key in self._counts and (is_missing or key not in self._inventory)

    async def _sync(self) -> None:
        outcomes: asyncio.Queue[Exception | None] = asyncio.Queue(1)
        self._values.writer.sync(outcomes.put_nowait)
        while await outcomes.get():  # the disk is full
            await asyncio.sleep(self._values.limits.flush_s)
            self._values.writer.sync(outcomes.put_nowait)

    def _adopt(self, garbage: list[bytes]) -> list[bytes]:
        rest = []
        for key in garbage:
            if (count := self._counts.pop(key, None)) is not None:
                self._adopted[key] = count
                self.adopted_bytes += count % _ONE
            elif key not in self._adopted:
                rest.append(key)
        return rest
