"""Virtual time: events in the order of their time, and in the order of their creation if the times
are equal."""

from __future__ import annotations

import heapq
from collections.abc import Callable

Action = Callable[[], None]


class SimClock:
    """The virtual clock, in seconds since the start of the simulation."""

    def __init__(self) -> None:
        self.now = 0.0
        self.steps = 0  # actions run so far
        self._events: list[tuple[float, int, Action]] = []
        self._made = 0

    def after(self, delay_s: float, action: Action) -> None:
        """Run `action` after a delay. With a delay of 0, it runs after the actions that are already
        due."""
        self.at(self.now + delay_s, action)

    def at(self, time_s: float, action: Action) -> None:
        """Run `action` at the given time. A time in the past counts as now."""
        self._made += 1
        heapq.heappush(self._events, (time_s, self._made, action))

    def run_until(self, end: float) -> None:
        """Run everything that is due up to `end`. An exception in an action stops the loop."""
        events = self._events
        while events and events[0][0] <= end:
            time_s, _, action = heapq.heappop(events)
            self.now = max(self.now, time_s)
            self.steps += 1
            action()
        self.now = end

    def step(self, end: float) -> None:
        """Run the next action if it is due by `end`. Otherwise advance to that time."""
        if self._events and self._events[0][0] <= end:
            time_s, _, action = heapq.heappop(self._events)
            self.now = max(self.now, time_s)
            self.steps += 1
            action()
        else:
            self.now = end


class NodeClock:
    """The clock of one node. It runs at its own rate, which can change, and never goes back."""

    def __init__(self, clock: SimClock, offset_s: float = 0.0, rate: float = 1.0) -> None:
        self._clock = clock
        self._base = offset_s
        self._since = clock.now
        self.rate = rate

    def now(self) -> float:
        return self._base + (self._clock.now - self._since) * self.rate

    def set_rate(self, rate: float) -> None:
        """Run at this rate from now on."""
        self._base, self._since = self.now(), self._clock.now
        self.rate = rate

    def real(self, delay_s: float) -> float:
        """Convert a delay on this clock to virtual time."""
        return delay_s / self.rate
