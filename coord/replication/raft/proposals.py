"""The proposals that a leader has accepted and not applied yet, bounded in number and bytes."""

from __future__ import annotations

from collections import deque

from coord.replication.port import BusyError
from coord.replication.settings import ReplicaSettings


class Proposals:
    """The sizes of the pending entries, by index."""

    def __init__(self, settings: ReplicaSettings) -> None:
        self._settings = settings
        self._sizes: deque[tuple[int, int]] = deque()
        self._total = 0

    def check_room(self, size: int) -> None:
        """Raise BusyError if there is no room for an entry, or ValueError if it is too large."""
        settings = self._settings
        if size > settings.max_entry_bytes:
            raise ValueError(
                f"an entry of {size} bytes exceeds the limit of {settings.max_entry_bytes}"
            )
        full = len(self._sizes) >= settings.max_pending_entries
        if full or self._total > settings.max_pending_bytes:
            raise BusyError(settings.busy_retry_after_ms)

    def taken(self, index: int, size: int) -> None:
        """Note that an entry was appended."""
        self._sizes.append((index, size))
        self._total += size

    def applied(self, index: int) -> None:
        """Note that everything up to `index` is applied."""
        while self._sizes and self._sizes[0][0] <= index:
            self._total -= self._sizes.popleft()[1]

    def clear(self) -> None:
        """Forget all entries: this node no longer leads."""
        self._sizes.clear()
        self._total = 0
