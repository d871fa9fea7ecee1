"""The census number of each key that a node knows, in little memory.

A dict takes about 130 bytes for a key, and pauses the node whenever it grows. So only the first
keys are in one. The others are 36-byte records in byte arrays, chosen by Python's salted hash so
that users cannot crowd one of them."""

from __future__ import annotations

import struct
from collections.abc import Iterable, Iterator
from typing import Final

_KEY_BYTES: Final = 32
_RECORD: Final = struct.Struct(f"={_KEY_BYTES}si")
_DICT_KEYS: Final = 20_000
_BUCKETS: Final = 65_536  # a search reads 3 KB on average with ten million keys
_SCANNED_KEYS: Final = 10_000  # for one list of `Marks.below`; about a millisecond


class Marks:
    """A mapping from keys to numbers."""

    def __init__(self, dict_keys: int = _DICT_KEYS, buckets: int = _BUCKETS) -> None:
        self._dict_keys, self._bucket_count = dict_keys, buckets
        self._first: dict[bytes, int] = {}
        self._buckets: list[bytearray] = []
        self._packed = 0

    def __len__(self) -> int:
        return len(self._first) + self._packed

    def __iter__(self) -> Iterator[bytes]:
        """Yield the keys. The mapping may change meanwhile: every key that stays in it is yielded
        once."""
        yield from list(self._first)
        for bucket in filter(None, self._buckets):
            yield from [key for key, _ in _RECORD.iter_unpack(bucket)]

    def below(self, limit: int) -> Iterator[list[bytes]]:
        """Yield the keys with a number below `limit`, in one or more lists. Each takes bounded
        work, so it may be empty. The mapping may change meanwhile."""
        yield [key for key, number in self._first.items() if number < limit]
        step = max(1, self._bucket_count * _SCANNED_KEYS // max(self._packed, _SCANNED_KEYS))
        for at in range(0, self._bucket_count if self._packed else 0, step):
            records = _RECORD.iter_unpack(b"".join(self._buckets[at : at + step]))
            yield [key for key, number in records if number < limit]

    def get(self, key: bytes) -> int | None:
        number = self._first.get(key)
        if number is None and self._packed and len(key) == _KEY_BYTES:
            bucket, at = self._find(key)
            if at >= 0:
                number = _RECORD.unpack_from(bucket, at)[1]
        return number

    def put(self, key: bytes, number: int, *, replace: bool = True) -> bool:
        """Set the number of a key, and return whether the key is new."""
        first = self._first
        if key in first:
            if replace:
                first[key] = number
            return False
        is_full = len(first) >= self._dict_keys
        if (is_full or self._packed) and len(key) == _KEY_BYTES:  # a damaged store has any keys
            bucket, at = self._find(key)
            if at >= 0:
                if replace:
                    _RECORD.pack_into(bucket, at, key, number)
                return False
            if is_full:
                bucket += _RECORD.pack(key, number)
                self._packed += 1
                return True
        first[key] = number
        return True

    def put_all(self, keys: Iterable[bytes], number: int) -> list[bytes]:
        """Set the number of many keys, and return the new ones. A snapshot sets all of them, so the
        common cases make no calls."""
        first, count, new = self._first, self._bucket_count, []
        write, size = _RECORD.pack_into, _RECORD.size
        for key in keys:
            if key in first:
                first[key] = number
                continue
            if self._packed and len(key) == _KEY_BYTES:
                bucket = self._buckets[hash(key) % count]
                if not (at := bucket.find(key)) % size:
                    write(bucket, at, key, number)
                    continue
            if self.put(key, number):
                new.append(key)
        return new

    def add_unmarked(self, keys: Iterable[bytes]) -> None:
        """Add the unknown keys with the number 0. A start adds all stored keys, so the common case
        makes no calls."""
        first, count, zero = self._first, self._bucket_count, bytes(_RECORD.size - _KEY_BYTES)
        for key in keys:
            if self._packed and len(key) == _KEY_BYTES and key not in first:
                bucket = self._buckets[hash(key) % count]
                if bucket.find(key) < 0:
                    bucket += key + zero
                    self._packed += 1
                    continue
            self.put(key, 0, replace=False)

    def remove(self, key: bytes) -> None:
        """Remove a key. Raises KeyError if it is unknown."""
        if self._first.pop(key, None) is None:
            bucket, at = self._find(key)
            if at < 0 or len(key) != _KEY_BYTES:
                raise KeyError(key)
            del bucket[at : at + _RECORD.size]
            self._packed -= 1

    def _find(self, key: bytes) -> tuple[bytearray, int]:
        """Return the bucket of a key and the offset of its record, or -1."""
        if not self._buckets:
            self._buckets = [bytearray() for _ in range(self._bucket_count)]
        bucket = self._buckets[hash(key) % self._bucket_count]
        at = bucket.find(key)
        while at > 0 and at % _RECORD.size:
            at = bucket.find(key, at + 1)
        return bucket, at
