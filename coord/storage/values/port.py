"""The blocking interface of a value store, and what its implementations share.

A store maps keys to *stored forms*. Both are opaque bytes here; the codec gives them meaning. Equal
keys mean equal content, so writing a key twice is harmless.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import accumulate
from typing import Any, Protocol

from coord.common.checksum import crc32


class ValueStore(Protocol):
    """A store that one thread at a time uses.

    Changes raise DiskFullError if there is no space, and can then be repeated. They raise
    StoreReplacedError if the store was damaged, so that all values have to be written again. Any
    other StorageError means that the store cannot be used any more."""

    def write(self, values: Mapping[bytes, bytes]) -> None:
        """Store the values durably, replacing what their keys held. A crash leaves each one whole
        or unchanged. Pass a few MB at a time."""
        ...

    def read(self, keys: Sequence[bytes], max_bytes: int | None = None) -> list[bytes | None]:
        """Return the value of each key, or None for one that is missing or damaged. With
        `max_bytes`, stop after the value that reaches it."""
        ...

    def delete(self, keys: Sequence[bytes]) -> None:
        """Durably delete the keys that exist. After DiskFullError, they are all still there."""
        ...

    def keys(self) -> Iterator[bytes]:
        """Yield every key. The store must not change meanwhile."""
        ...

    def maintain(self, spare_bytes: int, *, complete: bool) -> bool:
        """Check that the store is in place, and return some of the reusable space beyond
        `spare_bytes` to the system. Return whether there is more to return.

        `complete`: no value is missing, so the remains of a replaced store can be deleted."""
        ...

    def rewrite(self) -> bool:
        """Do the next part of copying the values to new files, which have no trace of those that
        were deleted before. Return whether there is more. After an error, it starts again."""
        ...

    @property
    def size_bytes(self) -> int:
        """The space that the store takes. Usable from any thread."""
        ...

    @property
    def reusable_bytes(self) -> int:
        """The part of `size_bytes` that deleted values have left. Usable from any thread."""
        ...

    def close(self) -> None:
        """Release the store. Idempotent."""
        ...


class StoreWorker(Protocol):
    """Runs jobs on a store in order, away from the event loop. It then calls back on the event loop
    with the result or the exception of the job."""

    def run(self, job: Callable[[ValueStore], Any], done: Callable[[Any], None]) -> None: ...


def count_within(sizes: Sequence[int], max_bytes: int | None) -> int:
    """Return how many of the sizes it takes to reach `max_bytes`, or the number of all."""
    if max_bytes is not None:
        for count, total in enumerate(accumulate(sizes), 1):
            if total >= max_bytes:
                return count
    return len(sizes)


def checksum(key: bytes, value: bytes) -> int:
    """Return the checksum to store with a value. It covers the key, so that a damaged index cannot
    lead to another key's value."""
    return crc32(value, crc32(key))


def verified(key: bytes, crc: object, value: object) -> bytes | None:
    """Return what was read for a key if it is intact, else None."""
    return value if type(value) is bytes and crc == checksum(key, value) else None
