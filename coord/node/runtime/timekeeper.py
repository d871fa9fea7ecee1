"""The timekeeper: it records cluster time in the log while something waits for that time.

A new leader continues from the stamp of the last entry, so a failover or restart loses the time
since then. While a deadline is pending, the leader therefore proposes an empty entry after each
second without one. Retention periods last for hours or days, so one entry a minute is enough for
them. With nothing pending, or under load, the timekeeper proposes nothing.

An entry only records time that has passed on the leader's clock, so no lease ends early.

While no majority confirms the time of day, the log's may lag. One entry then catches up as soon as
it is confirmed, because all timers for Unix times have been set by the earlier time.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from coord.core.state import State
from coord.node.runtime.cluster_clock import ClusterClock
from coord.node.runtime.pending import Pending, pending_in
from coord.node.runtime.scheduler import Timer, Timers

_GAP_MS: Final = 1_000
_RETENTION_GAP_MS: Final = 60_000
_MAX_LAG_MS: Final = 60_000  # clocks that agree may differ by as much


class Timekeeper:
    """The timekeeper of a node. Call `look` after every applied entry; it is cheap, because the
    state is only examined after a second without entries."""

    def __init__(
        self,
        clock: ClusterClock,
        state: Callable[[], State],
        propose_empty: Callable[[], None],
        timers: Timers,
    ) -> None:
        self._clock = clock
        self._state = state
        self._propose_empty = propose_empty
        self._timers = timers
        self._timer: Timer | None = None
        self._leading = False
        self._may_lag = False

    def lead(self) -> None:
        """Start recording the time, because this node leads."""
        self._leading = True
        self._may_lag |= not self._clock.is_confirmed()
        self.look()

    def rest(self) -> None:
        """Stop recording the time, because this node no longer leads."""
        self._leading = False
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def look(self) -> None:
        """Schedule a check, because the state may have a new timer."""
        if self._leading and self._timer is None:
            self._check_after(_GAP_MS)

    def _check_after(self, delay_ms: int) -> None:
        self._timer = self._timers.call_at(self._timers.time() + delay_ms / 1000, self._check)

    def _check(self) -> None:
        self._timer = None
        self._catch_up()
        state, is_running = self._state(), self._clock.running
        unrecorded_ms = self._clock.stamp_ms() - state.ctx.session_ms
        if is_running and unrecorded_ms < _GAP_MS:
            self._check_after(_GAP_MS - max(unrecorded_ms, 0))
            return
        pending = pending_in(state, _RETENTION_GAP_MS)
        if pending is not Pending.NOTHING or self._may_lag:
            self._check_after(_GAP_MS)
        if pending is Pending.NOTHING:
            return
        # The clock stops while writes are refused, and the first accepted entry starts it again.
        if pending is Pending.DEADLINE or unrecorded_ms >= _RETENTION_GAP_MS or not is_running:
            self._propose_empty()

    def _catch_up(self) -> None:
        clock, may_lag = self._clock, self._may_lag
        self._may_lag = not clock.is_confirmed()
        if may_lag and clock.wall_ms() - clock.extrapolated_wall_ms() > _MAX_LAG_MS:
            self._propose_empty()
