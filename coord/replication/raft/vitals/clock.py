"""What a node concludes about the time of day from its own clock and those of the voters.

A time is *confirmed* if a majority of the voters agree on it. It replaces the node's own if that is
far off. The time is *disputed* if a majority has reported clocks that do not agree.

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
    """The clocks of a node's peers. `real_now` counts seconds, also while the node is stopped.
    In all methods, `own_ms` is a current reading of the local wall clock."""

    def __init__(self, electorate: Electorate, real_now: Callable[[], float]) -> None:
        self._electorate = electorate
        self._real_now = real_now
        self._offsets_ms: dict[str, int] = {}
        self._began_at = self._ticked_at = real_now()
        self._disputed_at: float | None = None

    def heard(self, peer_id: str, wall_ms: int, own_ms: int) -> None:
        """Note a peer's uncorrected time. Network jitter must not make the time go back."""
        now = self._real_now()
        offset_ms = wall_ms - int(now * 1000)
        known_ms = self._offsets_ms.get(peer_id)
        if known_ms is None or not 0 < known_ms - offset_ms < _JITTER_MS:
            self._offsets_ms[peer_id] = offset_ms
        times = self._peer_times()
        if self._confirmed(own_ms, times) is not None:
            self._disputed_at = None
        elif self._disputed_at is None and self._has_heard_majority(times):
            self._disputed_at = now

    def tick(self) -> None:
        """Start again after a long pause."""
        now = self._real_now()
        if now - self._ticked_at > _MAX_PAUSE_S:
            self._offsets_ms, self._began_at, self._disputed_at = {}, now, None
        self._ticked_at = now

    def correct(self, own_ms: int) -> int:
        """Return the confirmed time, or the reading if there is none."""
        confirmed_ms = self._confirmed(own_ms, self._peer_times())
        return own_ms if confirmed_ms is None else confirmed_ms

    def is_confirmed(self, own_ms: int) -> bool:
        """Return whether a majority has confirmed or corrected this reading."""
        return self._confirmed(own_ms, self._peer_times()) is not None

    def is_checked(self, own_ms: int) -> bool:
        """Return whether a majority has confirmed or corrected this reading, or has had time to."""
        return (
            self.is_confirmed(own_ms)
            or self._began_at + _CHECK_S <= self._real_now() <= self._ticked_at + _MAX_PAUSE_S
        )

    def reached_ms(self, own_ms: int, logged_ms: int) -> int:
        """Return the confirmed time or, without one, a time that has passed whichever clock is
        right. `logged_ms` is the time of the last log entry plus the cluster time since then, or 0.

        That is the earliest clock, once a majority has reported. A clock can also be far behind, so
        the time does not go back before `logged_ms`, unless every clock says so."""
        times = self._peer_times()
        confirmed_ms = self._confirmed(own_ms, times)
        if confirmed_ms is not None:
            return confirmed_ms
        clocks = [own_ms, *times]
        earliest_ms = min(clocks) if self._has_heard_majority(times) or not logged_ms else 0
        return max(earliest_ms, min(logged_ms, max(clocks)))

    def time_of(self, node_id: str | None, own_ms: int) -> int:
        """Return what `correct` returns on a voter, or 0 if that is unknown. It is also 0 on the
        only voter of a cluster, whose clock nothing can dispute."""
        if node_id == self._electorate.self_id:
            return self.correct(own_ms) if self._electorate.voting_peers else 0
        times = self._peer_times()
        if not times or node_id is None or node_id not in self._offsets_ms:
            return 0
        theirs_ms = int(self._real_now() * 1000) + self._offsets_ms[node_id]
        confirmed_ms = self._confirmed(own_ms, times)
        if confirmed_ms is None or abs(confirmed_ms - theirs_ms) <= MAX_SKEW_MS:
            return theirs_ms
        return confirmed_ms

    def disputed_for_ms(self) -> int | None:
        """Return for how long the time has been disputed, or None if it is not."""
        since = self._disputed_at
        return None if since is None else int((self._real_now() - since) * 1000)

    def _confirmed(self, own_ms: int, times: list[int]) -> int | None:
        electorate = self._electorate
        far, quorum = [one for one in times if abs(one - own_ms) > MAX_SKEW_MS], electorate.quorum
        if len(times) - len(far) + electorate.votes >= quorum:
            return own_ms
        far.sort()
        for first in range(len(far) - quorum + 1):
            if far[first + quorum - 1] - far[first] <= MAX_SKEW_MS:
                return far[first + (quorum - 1) // 2]
        return None

    def _has_heard_majority(self, times: list[int]) -> bool:
        return self._electorate.votes + len(times) >= self._electorate.quorum

    def _peer_times(self) -> list[int]:
        now, offsets = self._real_now(), self._offsets_ms
        if now - self._ticked_at > _MAX_PAUSE_S:
            return []
        now_ms = int(now * 1000)
        return [now_ms + offsets[peer] for peer in self._electorate.voting_peers if peer in offsets]
