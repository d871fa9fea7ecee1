"""The values that were written or read most recently."""

from __future__ import annotations

from collections import OrderedDict
from typing import Final

_OVERHEAD_BYTES: Final = 200  # for each value


class ValueCache:
    """A cache that evicts the least recently used values beyond `max_bytes`."""

    def __init__(self, max_bytes: int) -> None:
        self._max_bytes = max_bytes
        self._values: OrderedDict[bytes, bytes] = OrderedDict()
        self.size_bytes = 0

    def get(self, key: bytes) -> bytes | None:
        """Return a value, or None if it is not cached."""
        value = self._values.get(key)
        if value is not None:
            self._values.move_to_end(key)
        return value

    def add(self, key: bytes, value: bytes) -> None:
        """Cache a value."""
        self.discard(key)
        self._values[key] = value
        self.size_bytes += len(value) + _OVERHEAD_BYTES
        while self.size_bytes > self._max_bytes:
            self.size_bytes -= len(self._values.popitem(last=False)[1]) + _OVERHEAD_BYTES

    def discard(self, key: bytes) -> None:
        """Evict a value if it is cached."""
        value = self._values.pop(key, None)
        if value is not None:
            self.size_bytes -= len(value) + _OVERHEAD_BYTES
