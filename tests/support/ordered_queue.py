"""A machine at level 3 with one queue "q", which is restored from its snapshot now and then, and
the order that the queue should have, told in the plainest way."""

from __future__ import annotations

from dataclasses import replace
from fractions import Fraction
from typing import Any

from coord.core.base.levels import HIGHEST_LEVEL
from coord.core.base.limits import LIMITS, Limits
from coord.core.base.names import in_default
from coord.core.base.request import RequestId
from coord.core.batch import Batch, Command, Request
from coord.core.cluster.commands import RaiseLevel
from coord.core.invariants import check_delta, check_state, mark
from coord.core.machine import Machine
from coord.core.scheduling.commands import SetWorker
from coord.core.scheduling.needs import Needs
from coord.core.scheduling.policies import OrderPolicy
from coord.core.sessions.commands import OpenSession
from coord.core.tasks.commands.claim import ClaimTasks
from coord.core.tasks.commands.queues import SetQueue
from coord.core.tasks.commands.reports import CompleteItem, CompleteTasks
from coord.core.tasks.commands.submit import SubmitTasks
from coord.core.tasks.records import Task, serial_of
from coord.core.tasks.spec import TaskSpec
from coord.core.tasks.states import TaskState
from tests.support.core_rows import read_rows

FEW = replace(LIMITS, max_expiries_per_batch=10, max_redriven_at_once=4)
NEVER = 1 << 60


class OrderedQueue:
    """`careful`: check the whole state after each entry, which takes long if it is large."""

    def __init__(
        self, limits: Limits = LIMITS, *, careful: bool = True, level: int = HIGHEST_LEVEL
    ) -> None:
        self.limits = limits
        self.careful = careful
        self.machine = Machine(limits=limits)
        self.now_ms = 1_000
        self.do(RaiseLevel(level))

    @property
    def state(self) -> Any:
        return self.machine.state

    @property
    def queue(self) -> Any:
        return self.state.queues[in_default("q")]

    def do(self, *commands: Command, session_id: int = 0) -> Any:
        """Carry out commands in one entry; give the first reply."""
        before = mark(self.state) if self.careful else None
        identity = RequestId(session_id, 0, 0) if session_id else None
        requests = [Request(command, identity) for command in commands]
        applied = self.machine.apply(Batch(self.now_ms, 1, requests))
        if before is not None:
            check_state(self.state)
            check_delta(before, self.state)
        return applied.replies[0] if applied.replies else None

    def reload(self) -> None:
        """Go on from a snapshot."""
        digest = self.machine.digest()
        self.machine = Machine.from_rows(read_rows(self.machine), self.limits)
        check_state(self.state)
        assert self.machine.digest() == digest

    def worker(self, speed: int = 0) -> int:
        """A session that offers this speed; 0: it says nothing of it."""
        nonce = b"%d" % (self.machine.revision + 1)
        session_id: int = self.do(OpenSession(86_400_000, nonce)).session_id
        if speed:
            self.do(SetWorker(labels={"speed": str(speed)}), session_id=session_id)
        return session_id

    def set(self, **settings: Any) -> None:
        self.do(SetQueue("q", **settings))

    def submit(
        self, *, count: int = 1, tenant: str = "", key: str = "", **options: Any
    ) -> list[str]:
        """`key`: two tasks with it run at a time."""
        needs = Needs(None, key, 2 if key else 0, tenant) if tenant or key else None
        specs = [TaskSpec("q", b"", needs=needs, **options) for _ in range(count)]
        return [task_id for task_id, _, _ in self.do(SubmitTasks(specs)).tasks]

    def claim(self, session_id: int, count: int = 1) -> list[tuple[str, int]]:
        reply = self.do(ClaimTasks(("q",), count, 3_600_000), session_id=session_id)
        return [(task_id, token) for task_id, token, _, _ in reply.tasks]

    def complete(self, tasks: list[tuple[str, int]], tokens: int | None = None) -> None:
        charges = None if tokens is None else {"tokens": tokens}
        items = [CompleteItem(task_id, token, b"", charges) for task_id, token in tasks]
        self.do(CompleteTasks(items))

    def idle(self, *, reload: bool = False) -> int:
        """Empty entries for as long as one is asked for; how many."""
        entries = 0
        while self.machine.has_chores:
            self.do()
            entries += 1
            assert entries < 10_000
            if reload:
                self.reload()
        return entries

    def ready(self) -> list[Task]:
        return [task for task in self.state.tasks.values() if task.state is TaskState.READY]

    def expected(self, speed: int = 1) -> list[str]:
        """The ready tasks as a worker of this speed should get them."""
        order = self.queue.order
        speeds = [one for one in order.speeds if one <= speed] or [min(order.speeds, default=1)]
        return [
            task.task_id
            for task in sorted(self.ready(), key=lambda task: _key(order, task, speeds[-1]))
        ]


def _key(order: Any, task: Task, speed: int) -> tuple[Any, ...]:
    """The place of a task, from the definitions: no bits and no whole numbers."""
    hints = task.hints
    waits_since = task.since_ms if order.ageing_ms else 0
    value: Any = waits_since
    if order.policy == OrderPolicy.DEADLINE:
        ends = [task.dies_at_ms] if task.dies_at_ms else []
        if hints is not None and hints.deadline_ms:
            ends.append(task.submitted_ms + hints.deadline_ms)
        value = min(ends) if ends else NEVER + waits_since
    elif order.policy == OrderPolicy.COST and hints is not None:
        value = waits_since + hints.weight + Fraction(hints.size, speed)
    if order.ageing_ms:
        return (value - task.priority * order.ageing_ms, serial_of(task.task_id))
    return (-task.priority, value, serial_of(task.task_id))
