"""A node's values, as the event loop uses them."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from coord.values.errors import ValueUnavailableError
from coord.values.port import MemoryStore


class Pin:
    """Protects values from garbage collection until it is released. Also a context manager."""

    def __init__(self, pins: set[Pin], keys: Iterable[bytes] | None) -> None:
        self._pins = pins
        self.keys = None if keys is None else frozenset(keys)
        pins.add(self)

    def narrow(self, keys: Iterable[bytes]) -> None:
        """Protect only these keys from now on."""
        self.keys = frozenset(keys)

    def release(self) -> None:
        """End the protection. Idempotent."""
        self._pins.discard(self)

    def __enter__(self) -> Pin:
        return self

    def __exit__(self, *_: object) -> None:
        self.release()


class Values:
    """The values of one node, by key and in their stored form. No method blocks."""

    def __init__(self) -> None:
        self._store = MemoryStore()
        self._pins: set[Pin] = set()

    def put(self, key: bytes, stored: bytes) -> None:
        """Keep a value of the entry that is being applied. It is readable immediately."""
        self._store.write({key: stored})

    def cached(self, key: bytes) -> bytes | None:
        """Return a value if it is in memory."""
        return self._store.read([key])[0]

    async def read(self, keys: Sequence[bytes]) -> list[bytes]:
        """Return values, in order, from memory, the disk or other nodes. The caller bounds their
        total size. Raises ValueUnavailableError."""
        found = []
        for key, stored in zip(keys, self._store.read(keys), strict=True):
            if stored is None:
                raise ValueUnavailableError(key, lost=True)
            found.append(stored)
        return found

    def pin(self, keys: Iterable[bytes] | None = None) -> Pin:
        """Protect `keys` or, by default, everything that the state refers to from now on."""
        return Pin(self._pins, keys)

    @property
    def used_bytes(self) -> int:
        """The space that values take on this node, including garbage that is not collected yet."""
        return self._store.size_bytes
