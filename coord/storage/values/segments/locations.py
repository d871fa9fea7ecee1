"""Where each stored value is, in 44 bytes of memory for a key.

As in `coord.storage.values.marks`, the records are packed into byte arrays that Python's salted
hash chooses. A dict would take four times as much, and pause the node whenever it grows."""

from __future__ import annotations

import struct
from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import Final, TypeAlias

KEY_BYTES: Final = 32
_LOCATION: Final = struct.Struct("=III")
_RECORD: Final = struct.Struct(f"={KEY_BYTES}sIII")
_RECORD_BYTES: Final = _RECORD.size
_BUCKETS: Final = 65_536
_EMPTY: Final = bytearray()

Location: TypeAlias = tuple[int, int, int]
"""The number of a segment, and the offset and length of a record in it."""


class Locations:
    """A mapping from keys to locations."""

    def __init__(self) -> None:
        self._buckets: defaultdict[int, bytearray] = defaultdict(bytearray)

    def get(self, key: bytes) -> Location | None:
        bucket, at = self._find(key)
        return None if at < 0 else _LOCATION.unpack_from(bucket, at + KEY_BYTES)

    def put(self, number: int, entries: Iterable[tuple[bytes, int, int]]) -> list[Location]:
        """Add keys with their offsets and lengths in a segment. Return the replaced locations."""
        buckets, pack, replaced = self._buckets, _RECORD.pack, []
        for key, offset, length in entries:
            index = hash(key) % _BUCKETS
            if buckets[index].find(key) >= 0 and (previous := self.pop(key)):
                replaced.append(previous)
            buckets[index] += pack(key, number, offset, length)
        return replaced

    def pop(self, key: bytes) -> Location | None:
        """Remove a key, and return its location if it had one."""
        bucket, at = self._find(key)
        if at < 0:
            return None
        previous: Location = _LOCATION.unpack_from(bucket, at + KEY_BYTES)
        del bucket[at : at + _RECORD_BYTES]
        if not bucket:  # or a node with few values would grow until it has used every bucket
            del self._buckets[hash(key) % _BUCKETS]
        return previous

    def records(self) -> Iterator[tuple[bytes, int, int, int]]:
        """Yield each key with the fields of its location. The mapping must not change meanwhile."""
        for bucket in self._buckets.values():
            yield from _RECORD.iter_unpack(bytes(bucket))

    def _find(self, key: bytes) -> tuple[bytearray, int]:
        """Return the bucket of a key and the offset of its record, or -1."""
        bucket = self._buckets.get(hash(key) % _BUCKETS, _EMPTY)
        at = bucket.find(key) if len(key) == KEY_BYTES else -1
        while at > 0 and at % _RECORD_BYTES:
            at = bucket.find(key, at + 1)
        return bucket, at
