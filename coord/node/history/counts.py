"""How many records refer to each large value, in 41 bytes of memory for a key.

As in `coord.storage.values.marks`, the records are packed into byte arrays that Python's salted
hash chooses. A dict would take three times as much, and pause the node whenever it grows."""

from __future__ import annotations

import struct
from collections import defaultdict
from collections.abc import Iterator
from typing import Final

from coord.core.base.values import KEY_BYTES
from coord.node.history.records import HELD, MIN_VALUE_BYTES

# The key, the size that it counts for, the number of references, and whether it is adopted.
_RECORD: Final = struct.Struct(f"={KEY_BYTES}sII?")
_RECORD_BYTES: Final = _RECORD.size
_ADOPTED_AT: Final = _RECORD_BYTES - 1
_BUCKETS: Final = 65_536


class Counts:
    """Reference counts by key. As a collection, it has the keys of the adopted values. Any thread
    may use `in`, and the counts may change during an iteration."""

    def __init__(self) -> None:
        self._buckets: defaultdict[int, bytearray] = defaultdict(bytearray)
        self._adopted = 0
        self.adopted_bytes = 0

    def __len__(self) -> int:
        return self._adopted

    def __contains__(self, key: object) -> bool:
        bucket = bytes(self._buckets.get(hash(key) % _BUCKETS, b""))
        at = _find(bucket, key) if isinstance(key, bytes) else -1
        return at >= 0 and bool(bucket[at + _ADOPTED_AT])

    def __iter__(self) -> Iterator[bytes]:
        for bucket in list(self._buckets.values()) if self._adopted else ():
            if 1 in bucket[_ADOPTED_AT::_RECORD_BYTES]:
                yield from [key for key, _, _, adopted in _RECORD.iter_unpack(bucket) if adopted]

    def is_held(self, key: bytes) -> bool:
        """Return whether any record refers to a key."""
        return _find(self._buckets.get(hash(key) % _BUCKETS, b""), key) >= 0

    def hold(self, held: bytes | bytearray) -> None:
        """Count joined `HELD` entries."""
        buckets, pack = self._buckets, _RECORD.pack
        for key, size in HELD.iter_unpack(held):
            bucket = buckets[hash(key) % _BUCKETS]
            if bucket.find(key) < 0 or (at := _find(bucket, key)) < 0:
                bucket += pack(key, size if size > MIN_VALUE_BYTES else MIN_VALUE_BYTES, 1, False)
            else:
                _, known_size, count, adopted = _RECORD.unpack_from(bucket, at)
                _RECORD.pack_into(bucket, at, key, known_size, count + 1, adopted)

    def release(self, held: bytes | bytearray) -> list[bytes]:
        """Undo `hold`, and return the adopted keys that have lost their last reference."""
        buckets, unpack, garbage = self._buckets, _RECORD.unpack_from, []
        for key, _ in HELD.iter_unpack(held):  # of a whole segment, so the loop avoids calls
            bucket = buckets[number := hash(key) % _BUCKETS]
            if (at := bucket.find(key)) % _RECORD_BYTES and (at := _find(bucket, key)) < 0:
                raise KeyError(key)
            _, size, count, adopted = unpack(bucket, at)
            if count > 1:
                _RECORD.pack_into(bucket, at, key, size, count - 1, adopted)
                continue
            del bucket[at : at + _RECORD_BYTES]
            if not bucket:
                del buckets[number]
            if adopted:
                self.adopted_bytes -= size
                garbage.append(key)
        self._adopted -= len(garbage)
        return garbage

    def adopt(self, keys: list[bytes]) -> list[bytes]:
        """Adopt the keys that have references, and return the others."""
        rest = []
        for key in keys:
            bucket = self._buckets.get(hash(key) % _BUCKETS)
            if bucket is None or (at := _find(bucket, key)) < 0:
                rest.append(key)
            elif not bucket[at + _ADOPTED_AT]:
                bucket[at + _ADOPTED_AT] = True
                self._adopted += 1
                self.adopted_bytes += _RECORD.unpack_from(bucket, at)[1]
        return rest


def _find(bucket: bytes | bytearray, key: bytes) -> int:
    """Return the offset of a key's record, or -1."""
    at = bucket.find(key) if len(key) == KEY_BYTES else -1
    while at > 0 and at % _RECORD_BYTES:
        at = bucket.find(key, at + 1)
    return at
