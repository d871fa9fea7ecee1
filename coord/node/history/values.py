"""The large values that records refer to. They stay in the node's value store.

When the store finds that the state no longer needs a value, the history adopts it if a record
refers to it. Only adopted values count against the budget. They return to the store's garbage
collection with their last record.

The record of a result above 1 MiB refers to the chunks of its blob as to any other large value."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Final

from coord.common.pointers import MAX_BLOB_BYTES, MAX_INLINE_BYTES
from coord.core.base.levels import LARGE_RESULTS_LEVEL
from coord.core.base.values import REF_BYTES, Value, size_of
from coord.core.blobs.attaching import names_in
from coord.core.blobs.store import DELETED
from coord.core.history.state import history_tables
from coord.core.state import State
from coord.node.history.counts import Counts
from coord.node.history.records import HELD, MIN_VALUE_BYTES, RecordedBlob
from coord.storage.values.errors import ValueUnavailableError
from coord.storage.values.front import Values
from coord.storage.values.port import count_within
from coord.storage.values.search import MAX_KEYS

_MAX_PACKED_BYTES: Final = 8 * 1024 * 1024  # of a list of results, which the event loop packs


def _max_bytes(state: State) -> int:
    """Return the size of the largest result that is kept. One run must not evict all others."""
    if state.level < LARGE_RESULTS_LEVEL:
        return 0
    return min(history_tables(state).settings.budget_bytes // 2, MAX_BLOB_BYTES)


def is_list_kept(state: State, results: Sequence[Value | None]) -> bool:
    """Return whether the record of a workflow can have its list of results."""
    size = sum([size_of(one or b"") for one in results])
    if size <= MAX_INLINE_BYTES:
        return True
    packed = sum([len(one) if isinstance(one, bytes) else REF_BYTES for one in results])
    return size <= _max_bytes(state) and packed <= _MAX_PACKED_BYTES


def blobs_of(state: State, owners: Sequence[int], result: object) -> tuple[RecordedBlob, ...]:
    """Return the blobs of these owners to which a result points, or none if they are too large."""
    store, room = state.task_tables.blobs, _max_bytes(state)
    found = []
    for name in dict.fromkeys(names_in(result)):
        blob = next(filter(None, [store.find_owned(owner, name) for owner in owners]), None)
        if blob is None or blob.content == DELETED:
            continue
        size = store.contents[blob.content].size
        if (room := room - size) < 0:
            return ()
        keys = store.chunks.keys_between((blob.content, 0), (blob.content + 1, 0))
        chunks = tuple(store.chunks.records(keys))
        found.append(RecordedBlob(name, size, blob.content, blob.written_wall_ms, chunks))
    return tuple(found)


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
