"""The large values that records refer to. They stay in the node's value store.

When the store finds that the state no longer needs a value, the history adopts it if a record
refers to it. Only adopted values count against the budget. They return to the store's garbage
collection with their last record."""

from __future__ import annotations

import asyncio

from coord.node.history.counts import Counts
from coord.node.history.records import HELD, MIN_VALUE_BYTES
from coord.storage.values.errors import ValueUnavailableError
from coord.storage.values.front import Values
from coord.storage.values.port import count_within
from coord.storage.values.search import MAX_KEYS


def counted_bytes(held: bytes) -> int:
    """Return what joined `HELD` entries count for."""
    return sum([max(size, MIN_VALUE_BYTES) for _, size in HELD.iter_unpack(held)])


class HeldValues:
    """Reference counts for the values of one history. Lists of values are joined `HELD` entries."""

    def __init__(self, values: Values) -> None:
        self._values = values
        self._inventory = values.inventory
        self._counts = Counts()
        self._of_segments: dict[int, bytearray] = {}
        values.adopt, values.adopted = self._counts.adopt, self._counts

    @property
    def adopted_bytes(self) -> int:
        """What the adopted values count for."""
        return self._counts.adopted_bytes

    def hold(self, held: bytes | bytearray) -> None:
        """Count references."""
        self._counts.hold(held)

    def release(self, held: bytes | bytearray) -> None:
        """Undo `hold`."""
        if garbage := self._counts.release(held):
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
                        self._counts.adopt([key])
                        values.writer.add(key, stored)
                await self._sync()
            del keys[:count]

    def _lacks(self, key: bytes) -> bool:
        is_missing = key in self._inventory.missing
        if key in self._values.adopted:
            return is_missing
        return self._counts.is_held(key) and (is_missing or key not in self._inventory)

    async def _sync(self) -> None:
        outcomes: asyncio.Queue[Exception | None] = asyncio.Queue(1)
        self._values.writer.sync(outcomes.put_nowait)
        while await outcomes.get():  # the disk is full
            await asyncio.sleep(self._values.limits.flush_s)
            self._values.writer.sync(outcomes.put_nowait)
