"""Finds the task that crashes its process, among the many that were lost with it.

Suspects share a process, so isolating a thousand of them costs one interpreter. When a shared
process crashes, its tasks continue in groups a third of the size. A task is blamed only if it
crashes a process alone.

Tasks that never finish must not starve the rest. The shared process is therefore always available,
and a group that finds the pool full for too long joins tasks that have run without a crash."""

from __future__ import annotations

import math
from collections import OrderedDict
from collections.abc import Callable
from typing import Final, Generic, Protocol, TypeVar

from agentnode.base.ports import ClaimedTask
from coord.common import clock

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
    unless the task cannot afford another."""
    lost = claim.lost_leases
    return lost >= _SUSPICIOUS_LOSSES or (lost > 0 and lost + 1 >= claim.max_lost_leases)


class Host(Protocol):
    """A process that runs suspects."""

    @property
    def load(self) -> int: ...
    @property
    def has_ended(self) -> bool: ...
    @property
    def task_ids(self) -> list[str]: ...


_H = TypeVar("_H", bound=Host)


class Quarantine(Generic[_H]):
    """Assigns suspects to a bounded pool of processes, which `start` creates."""

    def __init__(self, start: Callable[[], _H]) -> None:
        self._start = start
        self._capacity: dict[_H, float] = {}
        self._group_sizes: OrderedDict[str, int] = OrderedDict()  # the largest, by task ID
        self._veterans: set[str] = set()  # they were running well when a group joined them
        self._last_group_s = clock.now_s()
        self._next_retry_s = 0.0
        self._pool_size = POOL_SIZE

    def place(self, task_id: str) -> _H | None:
        """Return the process that a suspect runs in, or None if it has to wait."""
        pool = self._capacity = {one: n for one, n in self._capacity.items() if not one.has_ended}
        self._veterans.discard(task_id)
        size = self._group_sizes.get(task_id, math.inf)
        busy = [one for one in pool if one.load]
        if size == math.inf:
            return next((one for one in busy if pool[one] == size), None) or self._new_group(size)
        if fitting := [one for one in busy if self._newcomers(one) < pool[one] <= size]:
            return max(fitting, key=pool.__getitem__)
        if len(busy) < POOL_SIZE:
            self._pool_size = POOL_SIZE
        if len(busy) >= self._pool_size:
            if clock.now_s() - self._last_group_s < STALL_S:
                return None
            self._pool_size = min(len(busy) + 1, MAX_POOL_SIZE)
        self._last_group_s = clock.now_s()
        return self._new_group(size) if len(busy) < self._pool_size else self._join(busy, size)

    def survived(self, task_id: str) -> None:
        """Let a task run in the shared process again, because it has caused no crash."""
        self._group_sizes.pop(task_id, None)
        self._veterans.discard(task_id)

    def crashed(self, task_id: str, group_size: int) -> None:
        """Record that a task was one of `group_size` in a process that crashed."""
        if task_id in self._veterans and group_size > 1:
            self.survived(task_id)
            return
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

    def _newcomers(self, process: _H) -> int:
        return len(set(process.task_ids) - self._veterans) if self._veterans else process.load

    def _join(self, busy: list[_H], size: float) -> _H:
        """Add a group to the smallest one. If that crashes the process, its earlier tasks move to
        the shared process, which frees a place in the pool."""
        groups = [one for one in busy if self._capacity[one] < math.inf]
        process = min(groups, key=lambda one: one.load)
        self._veterans &= {task_id for one in groups for task_id in one.task_ids}
        self._veterans.update(process.task_ids)
        self._capacity[process] = size
        return process

    def _new_group(self, size: float) -> _H:
        process = next((one for one in self._capacity if not one.load), None) or self._start()
        self._capacity[process] = size
        return process
