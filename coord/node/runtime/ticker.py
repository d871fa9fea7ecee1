"""The ticker: it advances time when nobody writes. On the leader, it proposes an empty entry when
something is due.

Under load every entry advances time anyway, so the ticker adds none. Deadlines that are close
together share one entry. Until something is due, `coord.node.runtime.timekeeper` records the time.
"""

from __future__ import annotations

from collections.abc import Callable

from coord.node.runtime.cluster_clock import ClusterClock
from coord.node.runtime.scheduler import Timer, Timers

_MIN_GAP_S = 0.02
_MAX_SLEEP_S = 3_600.0


class Ticker:
    """The ticker of a node. `next_deadline_ms` returns the cluster time at which something is due,
    if that is not after the given time, and otherwise the time at which to ask again.
    `propose_empty` proposes an entry.

    Call `look` after every applied entry and every change of role; it is cheap."""

    def __init__(
        self,
        clock: ClusterClock,
        next_deadline_ms: Callable[[int], int | None],
        propose_empty: Callable[[], None],
        timers: Timers,
    ) -> None:
        self._clock = clock
        self._next_deadline_ms = next_deadline_ms
        self._propose_empty = propose_empty
        self._timers = timers
        self._timer: Timer | None = None
        self._timer_due = 0.0
        self._last_tick = -1.0
        self._leading = False

    def lead(self) -> None:
        """Start ticking, because this node leads."""
        self._leading = True
        self.look()

    def rest(self) -> None:
        """Stop ticking, because another node leads, or none."""
        self._leading = False
        self._cancel()

    def look(self) -> None:
        """Check when something is due next, which may have changed."""
        if not self._leading:
            return
        now_ms = self._clock.stamp_ms()
        deadline_ms = self._next_deadline_ms(now_ms)
        if deadline_ms is None:
            self._cancel()
            return
        sleep_s = min((deadline_ms - now_ms) / 1000, _MAX_SLEEP_S)
        due = max(self._timers.time() + sleep_s, self._last_tick + _MIN_GAP_S)
        if self._timer is not None:
            # A timer that fires early only checks again, which is cheaper than moving it every
            # time.
            if self._timer_due <= due:
                return
            self._timer.cancel()
        # The time is kept here because the timer that uvloop returns for a time in the past has no
        # `when`.
        self._timer_due = due
        self._timer = self._timers.call_at(due, self._fire)

    def _fire(self) -> None:
        self._timer = None
        now_ms = self._clock.stamp_ms()
        deadline_ms = self._next_deadline_ms(now_ms)
        # The clock stands still while writes are refused. The first accepted entry starts it again.
        due = deadline_ms is not None and deadline_ms <= now_ms
        if due or not self._clock.running:
            self._last_tick = self._timers.time()  # a timer that fires early delays no tick
            self._propose_empty()
        self.look()

    def _cancel(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
