"""The detection of a lull after a burst of writes, which is the best time for a snapshot.

Under load, snapshots are far apart. Without one at the end, every restart would replay the last
part of the burst, however long the node has been idle since."""

from __future__ import annotations

from typing import Final

_PERIOD_S: Final = 10.0
_QUIET_BYTES: Final = 256 * 1024  # in one period
_BURST_BYTES: Final = 16 * 1024 * 1024


class Lull:
    """Watches the bytes that a node has written since its last snapshot."""

    def __init__(self) -> None:
        self._since = 0.0
        self._written_bytes = 0

    def has_begun(self, now: float, written_bytes: int, *, is_retry: bool = False) -> bool:
        """Return whether much was written, but little of it in the last period. A failed
        snapshot does not wait for another lull, because its alarm lasts until it succeeds."""
        if abs(written_bytes - self._written_bytes) >= _QUIET_BYTES:
            self._since, self._written_bytes = now, written_bytes
        return written_bytes >= _BURST_BYTES and (is_retry or now - self._since >= _PERIOD_S)
