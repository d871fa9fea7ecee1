"""A fleet that works on orders, in virtual time: the real state machine places them.

Every worker has some cores and some memory. An order takes one core for `order_ms`, and a part of
the memory. As many orders come as keep a given share of all cores busy. Each log entry is one
millisecond: orders end, orders come, and workers with free cores claim."""

from __future__ import annotations

import time
from collections import deque
from dataclasses import dataclass
from typing import Any

from coord.core.base.levels import HIGHEST_LEVEL
from coord.core.base.limits import LIMITS
from coord.core.base.request import RequestId
from coord.core.batch import Batch, Command, Request
from coord.core.cluster.commands import RaiseLevel
from coord.core.machine import Machine
from coord.core.scheduling.commands import SetWorker
from coord.core.scheduling.needs import Demands, Needs
from coord.core.sessions.commands import OpenSession
from coord.core.tasks.commands.claim import ClaimTasks
from coord.core.tasks.commands.reports import CompleteItem, CompleteTasks
from coord.core.tasks.commands.submit import SubmitTasks
from coord.core.tasks.spec import TaskSpec

HOUR_MS = 3_600_000


@dataclass(frozen=True, slots=True)
class Fleet:
    """`busy_permille`: the share of the cores for which there are orders."""

    workers: int = 1_000
    cores: int = 10
    memory_mb: int = 32_768
    order_mb: int = 512
    order_ms: int = 5
    busy_permille: int = 800


@dataclass(frozen=True, slots=True)
class Placed:
    """The outcome. `us_each`: processor time for each order, from its submit to its end."""

    orders: int
    us_each: float
    busy_permille: int
    longest_wait_ms: int


def place_orders(fleet: Fleet, orders: int) -> Placed:
    """Let a fleet work on so many orders, and measure it from the moment at which it is busy."""
    return _Run(fleet).work(orders)


class _Run:
    def __init__(self, fleet: Fleet) -> None:
        self._fleet = fleet
        self._machine = Machine()
        self._now_ms = 1
        self._apply([(RaiseLevel(HIGHEST_LEVEL), 0)])
        nonces = range(fleet.workers)
        opened = self._apply([(OpenSession(24 * HOUR_MS, b"%d" % one), 0) for one in nonces])
        self._free = {one.session_id: fleet.cores for one in opened}
        offer = {"core": fleet.cores, "memory_mb": fleet.memory_mb}
        self._apply([(SetWorker(resources=dict(offer)), one) for one in self._free])
        # (when it ends, worker, task id, fencing token)
        self._running: deque[tuple[int, int, str, int]] = deque()
        self._waiting: deque[int] = deque()  # when each order came
        self._longest_wait_ms = 0
        self._busy = 0  # cores in use, added up over time

    def work(self, orders: int) -> Placed:
        """See `place_orders`."""
        fleet = self._fleet
        at_once = fleet.workers * fleet.cores * fleet.busy_permille // 1_000 // fleet.order_ms
        for _ in range(2 * fleet.order_ms):
            self._step(at_once)
        self._busy = self._longest_wait_ms = 0
        steps = max(1, orders // at_once)
        began = time.process_time()
        for _ in range(steps):
            self._step(at_once)
        took_s = time.process_time() - began
        cores = steps * fleet.workers * fleet.cores
        placed = steps * at_once
        return Placed(
            placed, took_s * 1e6 / placed, self._busy * 1_000 // cores, self._longest_wait_ms
        )

    def _step(self, arriving: int) -> None:
        """Let one millisecond pass."""
        self._now_ms += 1
        ended = self._ended()
        demands = Demands(resources=(("core", 1), ("memory_mb", self._fleet.order_mb)))
        spec = TaskSpec("orders", b"", needs=Needs(demands))
        submits = [
            (SubmitTasks([spec] * min(LIMITS.max_batch_items, arriving - at)), 0)
            for at in range(0, arriving, LIMITS.max_batch_items)
        ]
        self._waiting.extend([self._now_ms] * arriving)
        claims = [
            (ClaimTasks(("orders",), free, HOUR_MS), worker)
            for worker, free in self._free.items()
            if free
        ]
        replies = self._apply([*ended, *submits, *claims])[len(ended) + len(submits) :]
        for (_, worker), reply in zip(claims, replies, strict=True):
            self._begin(worker, reply.tasks)
        self._busy += len(self._running)

    def _ended(self) -> list[tuple[Command, int]]:
        """Return the commands that complete the orders whose time is over."""
        done: dict[int, list[CompleteItem]] = {}
        while self._running and self._running[0][0] <= self._now_ms:
            _, worker, task_id, token = self._running.popleft()
            done.setdefault(worker, []).append(CompleteItem(task_id, token, b""))
            self._free[worker] += 1
        return [(CompleteTasks(items), worker) for worker, items in done.items()]

    def _begin(self, worker: int, tasks: tuple[tuple[str, int, int, int], ...]) -> None:
        self._free[worker] -= len(tasks)
        for task_id, token, _, _ in tasks:
            waited_ms = self._now_ms - self._waiting.popleft()
            self._longest_wait_ms = max(self._longest_wait_ms, waited_ms)
            self._running.append((self._now_ms + self._fleet.order_ms, worker, task_id, token))

    def _apply(self, commands: list[tuple[Command, int]]) -> list[Any]:
        requests = [
            Request(command, RequestId(session_id, 0, 0) if session_id else None)
            for command, session_id in commands
        ]
        return self._machine.apply(Batch(self._now_ms, self._now_ms, requests)).replies
