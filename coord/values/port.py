"""The blocking interface of a value store, and its implementation in memory.

A store maps keys to *stored forms*. Both are opaque bytes here; the codec gives them meaning. Equal
keys mean equal content, so writing a key twice is harmless.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Protocol


class ValueStore(Protocol):
    """A store that one thread at a time uses.

    Changes raise DiskFullError if there is no space, and can then be repeated. Any other
    StorageError means that the store cannot be trusted any more."""

    def write(self, values: Mapping[bytes, bytes]) -> None:
        """Store the values durably, replacing what their keys held. Pass a few MB at a time."""
        ...

    def read(self, keys: Sequence[bytes]) -> list[bytes | None]:
        """Return the value of each key, or None for one that is missing or damaged."""
        ...

    def delete(self, keys: Sequence[bytes]) -> None:
        """Delete the keys that exist."""
        ...

    def keys(self) -> Iterator[bytes]:
        """Yield every key. The store must not change meanwhile."""
        ...

    @property
    def size_bytes(self) -> int:
        """The space that the values take. Usable from any thread."""
        ...

    def close(self) -> None:
        """Release the store. Idempotent."""
        ...


class MemoryStore:
    """A `ValueStore` for nodes without a data directory."""

    def __init__(self) -> None:
        self._values: dict[bytes, bytes] = {}
        self.size_bytes = 0

    def write(self, values: Mapping[bytes, bytes]) -> None:
        """See `ValueStore.write`."""
        for key, value in values.items():
            self.size_bytes += len(value) - len(self._values.get(key, b""))
            self._values[key] = value

    def read(self, keys: Sequence[bytes]) -> list[bytes | None]:
        """See `ValueStore.read`."""
        return [self._values.get(key) for key in keys]

    def delete(self, keys: Sequence[bytes]) -> None:
        """See `ValueStore.delete`."""
        for key in keys:
            self.size_bytes -= len(self._values.pop(key, b""))

    def keys(self) -> Iterator[bytes]:
        """See `ValueStore.keys`."""
        return iter(self._values)

    def close(self) -> None:
        """See `ValueStore.close`."""
