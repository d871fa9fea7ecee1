"""Faults of one part of a simulated node, such as a store, while the rest keeps working."""

from __future__ import annotations

from chaos.sim.clock import SimClock
from coord.replication.port import DiskFault
from coord.replication.raft.health import StoreState


class StoreFaults:
    """The active faults of a node, by kind. `hit_at` is when one first affected an operation."""

    def __init__(self, clock: SimClock) -> None:
        self._clock = clock
        self.until: dict[str, float] = {}
        self.hit_at: float | None = None

    def hits(self, kind: str) -> bool:
        """Return whether this fault affects an operation that is attempted now."""
        if self._clock.now >= self.until.get(kind, 0.0):
            return False
        if self.hit_at is None:
            self.hit_at = self._clock.now
        return True

    def history(self) -> StoreState:
        """Report in place of the run history, which simulated nodes do not have."""
        fault = DiskFault.FAILING if self.hits("history_fails") else None
        return StoreState(0 if self.hits("history_stalls") else None, fault)
