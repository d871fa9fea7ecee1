"""The rule behind `--slots auto`."""

from __future__ import annotations

import math
from collections import deque
from typing import Final

from agentnode.worker.load.meter import Usage

MAX_AUTO_SLOTS: Final = 1_000
_TARGET: Final = 0.8  # of a capacity: add no slots above it
_OVERLOAD: Final = 0.95  # remove slots above it
_LAG_CAPACITY_S: Final = 0.1
# The kernel gives a light process its turn even on a machine without idle time.
_ASSURED_CORES: Final = 0.2
_MAX_GROWTH: Final = 0.5
_SHRINKAGE: Final = 0.1
_FADING: Final = 0.95  # of a high load, per period
_REMEMBERED_PERIODS: Final = 20


class SlotTuner:
    """Keeps the slots slightly above the demand, as far as the measured load allows."""

    def __init__(self) -> None:
        self.slots = 1
        self.limited_by = ""
        self._demands: deque[int] = deque(maxlen=_REMEMBERED_PERIODS)
        self._strain = 0.0  # the recent peak of CPU and lag: one quiet period proves little
        self._base_bytes = math.inf  # the least memory seen, which no task accounts for

    def update(self, usage: Usage, lag_s: float, tasks: int) -> None:
        """Adjust the slots after a period in which this many tasks ran."""
        demand = min(tasks, self.slots)
        self._demands.append(demand)
        self._base_bytes = min(self._base_bytes, usage.memory_bytes)
        cores = usage.capacity_cores and usage.cores / max(usage.capacity_cores, _ASSURED_CORES)
        shares = {
            "memory": usage.capacity_bytes and usage.memory_bytes / usage.capacity_bytes,
            "cpu": max(usage.interpreter_cores, cores),
            "loop_lag": lag_s / _LAG_CAPACITY_S,
        }
        cause = max(shares, key=shares.__getitem__)
        self.limited_by = cause if demand and shares[cause] >= _TARGET else ""
        strain = max(shares["cpu"], shares["loop_lag"]) if demand else 0
        self._strain = max(strain, min(self._strain, _TARGET) * _FADING)
        if not self.limited_by:
            self._follow(demand, usage, self._strain)
        elif shares[cause] < _OVERLOAD:
            self.slots = demand
        else:
            # A few tasks that keep all cores busy are no overload, so CPU rounds down.
            rounded = math.floor if cause == "cpu" else math.ceil
            self.slots = max(1, min(self.slots, demand - rounded(demand * _SHRINKAGE)))

    def _follow(self, demand: int, usage: Usage, share: float) -> None:
        # Go half of the way to the target, because the load of a new task appears with a delay.
        more = math.ceil(demand * min(_MAX_GROWTH, (_TARGET / max(share, 0.01) - 1) / 2))
        if demand and usage.capacity_bytes:
            task_bytes = max(1, (usage.memory_bytes - self._base_bytes) / demand)
            fitting = int((usage.capacity_bytes * _TARGET - usage.memory_bytes) / task_bytes)
            if not fitting:
                self.slots, self.limited_by = demand, "memory"
            more = min(more, math.ceil(fitting / 2))
        self.slots = min(MAX_AUTO_SLOTS, max(self.slots, demand + more))
        # Unused slots would admit a burst of heavier tasks before any of them is measured.
        peak = max(self._demands)
        if self.slots > 3 * peak:
            self.slots = max(1, math.ceil(peak * (1 + _MAX_GROWTH)))
