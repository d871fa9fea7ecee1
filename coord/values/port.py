"""The blocking interface of a value store, and its implementation in memory.

A store maps keys to *stored forms*. Both are opaque bytes here; the codec gives them meaning. Equal
keys mean equal content, so writing a key twice is harmless.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import accumulate
from typing import Any, Protocol


class ValueStore(Protocol):
    """A store that one thread at a time uses.

    Changes raise DiskFullError if there is no space, and can then be repeated. They raise
    StoreReplacedError if the store was damaged and has started again, empty. Any other StorageError
    means that the store cannot be used any more."""

    def write(self, values: Mapping[bytes, bytes]) -> None:
        """Store the values durably, replacing what their keys held. A crash leaves each one whole
        or unchanged. Pass a few MB at a time."""
        ...

    def read(self, keys: Sequence[bytes], max_bytes: int | None = None) -> list[bytes | None]:
        """Return the value of each key, or None for one that is missing or damaged. With
        `max_bytes`, stop after the value that reaches it."""
        ...

    def delete(self, keys: Sequence[bytes]) -> None:
        """Delete the keys that exist."""
        ...

    def keys(self) -> Iterator[bytes]:
        """Yield every key. The store must not change meanwhile."""
        ...

    def maintain(self, spare_bytes: int, *, complete: bool) -> bool:
        """Check that the store is in place, and return some of the reusable space beyond
        `spare_bytes` to the system. Return whether there is more to return.

        `complete`: no value is missing, so the remains of a replaced store can be deleted."""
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


class MemoryStore:
    """A `ValueStore` in memory."""

    reusable_bytes = 0

    def __init__(self) -> None:
        self._values: dict[bytes, bytes] = {}
        self.size_bytes = 0

    def write(self, values: Mapping[bytes, bytes]) -> None:
        """See `ValueStore.write`."""
        for key, value in values.items():
            self.size_bytes += len(value) - len(self._values.get(key, b""))
            self._values[key] = value

    def read(self, keys: Sequence[bytes], max_bytes: int | None = None) -> list[bytes | None]:
        """See `ValueStore.read`."""
        found = [self._values.get(key) for key in keys]
        return found[: count_within([len(value or b"") for value in found], max_bytes)]

    def delete(self, keys: Sequence[bytes]) -> None:
        """See `ValueStore.delete`."""
        for key in keys:
            self.size_bytes -= len(self._values.pop(key, b""))

    def keys(self) -> Iterator[bytes]:
        """See `ValueStore.keys`."""
        return iter(self._values)

    def maintain(self, spare_bytes: int, *, complete: bool) -> bool:
        """See `ValueStore.maintain`."""
        return False

    def close(self) -> None:
        """See `ValueStore.close`."""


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
