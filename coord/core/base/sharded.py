"""A dictionary that grows without long pauses.

A `dict` copies all of its entries when it is full. That takes a tenth of a second for a million of
them, and happens again and again while entries come and go. So a large one is split into shards,
which become full at different times.

The shard of a key depends on `hash`, which differs between processes. No method shows it, so
nothing that the state machine does can depend on it.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from itertools import chain, filterfalse
from typing import Any, Final, Generic, TypeVar

K = TypeVar("K")
V = TypeVar("V")

SPLIT_AT: Final = 8_192  # entries; splitting them takes some 2 ms
_SHARDS: Final = 251  # a prime, so that numbers with a common step are spread too
# Neighbouring numbers share a shard. Otherwise serials would fill all shards at the same moment.
_RUN_BITS: Final = 10


class ShardedDict(Generic[K, V]):
    """The part of `dict` that needs no order.

    Each method repeats the choice of the shard, which takes less time than a call would."""

    __slots__ = ("_shards", "_split", "size")

    def __init__(self) -> None:
        self._shards: list[dict[K, V]] = [{}]
        self._split = False
        self.size = 0

    def __len__(self) -> int:
        return self.size

    def __contains__(self, key: K) -> bool:
        return key in self._shards[(hash(key) >> _RUN_BITS) % _SHARDS if self._split else 0]

    def __getitem__(self, key: K) -> V:
        return self._shards[(hash(key) >> _RUN_BITS) % _SHARDS if self._split else 0][key]

    def get(self, key: K) -> V | None:
        """Return the value of a key, or None."""
        return self._shards[(hash(key) >> _RUN_BITS) % _SHARDS if self._split else 0].get(key)

    def values_of(self, keys: Iterable[K]) -> Iterator[V]:
        """Yield the values of these keys, each only when it is asked for. Raises KeyError."""
        for key in keys:
            yield self._shards[(hash(key) >> _RUN_BITS) % _SHARDS if self._split else 0][key]

    def without(self, other: ShardedDict[K, Any]) -> list[K]:
        """Return the keys that `other` lacks, sorted."""
        # With equal shards, the loop over the keys runs in C.
        is_alike = self._split == other._split
        others: Sequence[Any] = other._shards if is_alike else [other] * len(self._shards)
        lacking = map(filterfalse, [one.__contains__ for one in others], self._shards, strict=False)
        keys: Iterable[Any] = chain.from_iterable(lacking)
        return sorted(keys)

    def update(self, pairs: Iterable[tuple[K, V]]) -> list[K]:
        """Set many values, and return their keys in the given order."""
        keys: list[K] = []
        rest = iter(pairs)
        for key, value in rest:
            self.put(key, value)
            keys.append(key)
            if self._split:
                break
        shards = self._shards
        for key, value in rest:
            shards[(hash(key) >> _RUN_BITS) % _SHARDS][key] = value
            keys.append(key)
        self.size = sum(map(len, shards))
        return keys

    def put(self, key: K, value: V) -> V | None:
        """Set the value of a key. Return the one that it had, or None."""
        shard = self._shards[(hash(key) >> _RUN_BITS) % _SHARDS if self._split else 0]
        if key in shard:
            before, shard[key] = shard[key], value
            return before
        shard[key] = value
        self.size += 1
        if not self._split and self.size > SPLIT_AT:
            self._split_up()
        return None

    def discard(self, key: K) -> V | None:
        """Remove a key if it is there. Return the value that it had, or None."""
        shard = self._shards[(hash(key) >> _RUN_BITS) % _SHARDS if self._split else 0]
        if key not in shard:
            return None
        self.size -= 1
        return shard.pop(key)

    def pop(self, key: K) -> V:
        """Remove a key, and return its value. Raises KeyError if it is not there."""
        value = self._shards[(hash(key) >> _RUN_BITS) % _SHARDS if self._split else 0].pop(key)
        self.size -= 1
        return value

    def items(self) -> list[tuple[K, V]]:
        """Return all entries, sorted by their keys. This takes long, and is meant for checks."""
        return sorted([item for shard in self._shards for item in shard.items()])

    def unsorted_items(self) -> Iterator[tuple[K, V]]:
        """Yield all entries. The order differs between nodes, so no state may depend on it."""
        for shard in self._shards:
            yield from shard.items()

    def _split_up(self) -> None:
        shards: list[dict[K, V]] = [{} for _ in range(_SHARDS)]
        for key, value in self._shards[0].items():
            shards[(hash(key) >> _RUN_BITS) % _SHARDS][key] = value
        self._shards, self._split = shards, True
