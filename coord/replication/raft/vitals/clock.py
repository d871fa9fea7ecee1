"""The wall-clock time of a majority, which replaces a node's own if that is far off.

A peer's clock is kept as an offset from this node's monotonic clock. A step of the local wall clock
is therefore noticed at the very next reading, and a peer that is down still counts."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from coord.replication.membership import Electorate

MAX_SKEW_MS: Final = 60_000
_JITTER_MS: Final = 1_000
_MAX_PAUSE_S: Final = 30.0  # a longer gap between ticks may be a jump of the monotonic clock
_CHECK_S: Final = 60.0


class MajorityClock:
    """The clocks of a node's peers. `real_now` counts seconds, also while the node is stopped."""

    def __init__(self, electorate: Electorate, real_now: Callable[[], float]) -> None:
        self._electorate = electorate
        self._real_now = real_now
        self._offsets_ms: dict[str, int] = {}
        self._began_at = self._ticked_at = real_now()

    def heard(self, peer_id: str, wall_ms: int) -> None:
        """Note a peer's uncorrected time. Network jitter must not make the time go back."""
        offset_ms = wall_ms - int(self._real_now() * 1000)
        known_ms = self._offsets_ms.get(peer_id)
        if known_ms is None or not 0 < known_ms - offset_ms < _JITTER_MS:
            self._offsets_ms[peer_id] = offset_ms

    def forget(self, peer_id: str) -> None:
        """Stop counting a peer that will not report its time again."""
        self._offsets_ms.pop(peer_id, None)

    def tick(self) -> None:
        """Start again after a long pause."""
        now = self._real_now()
        if now - self._ticked_at > _MAX_PAUSE_S:
            self._offsets_ms, self._began_at = {}, now
        self._ticked_at = now

    def correct(self, own_ms: int) -> int:
        """Return the time of a majority whose clocks agree with each other, if none of them agrees
        with this reading of the local clock. Otherwise return the reading."""
        far = sorted([one for one in self._peer_times() if abs(one - own_ms) > MAX_SKEW_MS])
        quorum = self._electorate.quorum
        for first in range(len(far) - quorum + 1):
            if far[first + quorum - 1] - far[first] <= MAX_SKEW_MS:
                return far[first + (quorum - 1) // 2]
        return own_ms

    def is_checked(self, own_ms: int) -> bool:
        """Return whether a majority has confirmed or corrected this reading, or has had time to."""
        near = sum(abs(one - own_ms) <= MAX_SKEW_MS for one in self._peer_times())
        return (
            near + self._electorate.votes >= self._electorate.quorum
            or self.correct(own_ms) != own_ms
            or self._began_at + _CHECK_S <= self._real_now() <= self._ticked_at + _MAX_PAUSE_S
        )

    def _peer_times(self) -> list[int]:
        now, offsets = self._real_now(), self._offsets_ms
        if now - self._ticked_at > _MAX_PAUSE_S:
            return []
        now_ms = int(now * 1000)
        return [now_ms + offsets[peer] for peer in self._electorate.voting_peers if peer in offsets]
