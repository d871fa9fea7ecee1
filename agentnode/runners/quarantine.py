"""Finds the task that crashes its process, among the many that were lost with it.

Suspects share a process, so isolating a thousand of them costs one interpreter. When a shared
process crashes, its tasks continue in groups a third of the size. A task is blamed only if it
crashes a process alone."""

from __future__ import annotations

import math
from collections import OrderedDict
from collections.abc import Callable
from typing import Final, Generic, Protocol, TypeVar

from agentnode.base.ports import ClaimedTask
from coord import clock

POOL_SIZE: Final = 4
# While long tasks occupy the pool, it grows by one process in each STALL_S. The maximum suffices to
# find one task among 1,000 that never finish.
MAX_POOL_SIZE: Final = 16
STALL_S: Final = 30.0
_SUSPICIOUS_LOSSES: Final = 2
_SPLIT: Final = 3
_MAX_REMEMBERED: Final = 10_000
_RETRY_S: Final = 0.5
_RETRY_SPACING_S: Final = 0.01


def is_suspect(claim: ClaimedTask) -> bool:
    """Return whether a task must run outside the worker's process. One lost worker is no evidence,
    unless the task cannot afford another, or an older node does not say whether it can."""
    lost = claim.lost_leases
    return lost >= _SUSPICIOUS_LOSSES or (lost > 0 and lost + 1 >= claim.max_lost_leases)


class Host(Protocol):
    """A process that runs suspects."""

    @property
    def load(self) -> int: ...
    @property
    def has_ended(self) -> bool: ...
    @property
    def is_waiting(self) -> bool: ...


_H = TypeVar("_H", bound=Host)


class Quarantine(Generic[_H]):
    """Assigns suspects to a bounded pool of processes, which `start` creates."""

    def __init__(self, start: Callable[[], _H]) -> None:
        self._start = start
        self._capacity: dict[_H, float] = {}
        self._group_sizes: OrderedDict[str, int] = OrderedDict()  # the largest, by task ID
        self._last_group_s = clock.now_s()
        self._next_retry_s = 0.0
        self._pool_size = POOL_SIZE

    def place(self, task_id: str) -> _H | None:
        """Return the process that a suspect runs in, or None if it has to wait."""
        pool = self._capacity = {one: n for one, n in self._capacity.items() if not one.has_ended}
        size = self._group_sizes.get(task_id, math.inf)
        busy = [one for one in pool if one.load]
        if fitting := [one for one in busy if one.load < pool[one] <= size]:
            return max(fitting, key=pool.__getitem__)
        if len(busy) < POOL_SIZE:
            self._pool_size = POOL_SIZE
        elif len(busy) >= self._pool_size and self._may_grow(busy):
            self._pool_size += 1
        return self._new_group(size) if len(busy) < self._pool_size else None

    def crashed(self, task_id: str, group_size: int) -> None:
        """Record that a task was one of `group_size` in a process that crashed."""
        size = min(group_size, self._group_sizes.pop(task_id, group_size))
        self._group_sizes[task_id] = math.ceil(size / _SPLIT)
        if len(self._group_sizes) > _MAX_REMEMBERED:
            self._group_sizes.popitem(last=False)

    def retry_delay_ms(self) -> int:
        """Return when a waiting suspect should be claimed again. The delays are spaced, so that
        the load on the cluster does not grow with the number of suspects."""
        now_s = clock.now_s()
        self._next_retry_s = max(self._next_retry_s + _RETRY_SPACING_S, now_s + _RETRY_S)
        return round((self._next_retry_s - now_s) * 1_000)

    def _may_grow(self, busy: list[_H]) -> bool:
        if clock.now_s() - self._last_group_s < STALL_S:
            return False
        # Parents that all wait for a suspect would otherwise deadlock.
        return len(busy) < MAX_POOL_SIZE or all(one.is_waiting for one in busy)

    def _new_group(self, size: float) -> _H:
        process = next((one for one in self._capacity if not one.load), None) or self._start()
        self._capacity[process], self._last_group_s = size, clock.now_s()
        return process
