"""The search for runs that wait for each other, and have no branch that can proceed.

A task is *stuck* if it is suspended without a deadline, waits only for locks and children, and all
of these waits are stuck. A wait for a lock is stuck if a run that must release it first is. A wait
for a workflow is stuck if one of its tasks is. A ready task is stuck if the holder of its exclusive
or ordered key is. The last task of a deadlock to suspend, or to become ready, finds it.

A search that reaches its bounds finds nothing, so no waiter fails without a deadlock."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import islice, takewhile
from typing import Final

from coord.common.records import NamedTuple
from coord.core.base.context import Context
from coord.core.base.journal_blocks import LOCK_SIGNAL
from coord.core.base.levels import QUEUED_WRITERS_LEVEL
from coord.core.locks.blocks import BlockId, Stage, block_in
from coord.core.locks.of_runs import waiter_of
from coord.core.locks.state import Lock, Waiter, shares_of, waiters_of
from coord.core.run_locks.state import RunLockTables
from coord.core.tasks.family import TASK_SIGNAL, WORKFLOW_SIGNAL, child_in_signal
from coord.core.tasks.queues.exclusion import holders_ahead
from coord.core.tasks.queues.turns import line_of_task
from coord.core.tasks.records import Task, serial_of, task_id_of
from coord.core.tasks.states import READY, SUSPENDED

_MAX_STEPS: Final = 10_000
_MAX_DEPTH: Final = 100
_FIRST_WAITERS: Final = 8  # of a queue, among which a reader's writers are looked for
_WORKFLOW_TASKS: Final = 200  # the newest ones are looked at
_INTERNAL: Final = (LOCK_SIGNAL, TASK_SIGNAL, WORKFLOW_SIGNAL)
_NEVER: Final = 1 << 64


class _Wait(NamedTuple):
    """A wait that cannot end while any of the `blockers` is stuck. Without a `waiter` or a
    concurrency `key`, it is for a child."""

    blockers: list[int]
    waiter: Waiter | None = None
    key: str = ""


class KeyWaiter(NamedTuple):
    """A task that can never get its exclusive key from the `holder`."""

    task: int
    holder: int


class _Link(NamedTuple):
    task: int
    blocker: int
    waiter: Waiter | None
    key: str

    def __str__(self) -> str:
        task, blocker = task_id_of(self.task), task_id_of(self.blocker)
        if self.key:
            return f"task {task} waits for concurrency key {self.key!a}, which task {blocker} has"
        if self.waiter is None:
            return f"task {task} waits for its child {blocker}"
        other = "it holds itself" if task == blocker else f"task {blocker} has first"
        return f"task {task} waits for lock {self.waiter.lock[1]!a}, which {other}"


class Search:
    """One depth-first search, in which a task counts as stuck until the opposite is shown."""

    def __init__(self, ctx: Context, tables: RunLockTables) -> None:
        self._tables, self._max_names = tables, ctx.limits.max_waited_signals
        self._stuck: dict[int, _Link | None] = {}  # with the reason, once the task is examined
        self._free: set[int] = set()
        self._queue_length = _FIRST_WAITERS if ctx.level >= QUEUED_WRITERS_LEVEL else 1
        self.steps = 0

    def victim(self, serial: int) -> tuple[BlockId, list[str]] | KeyWaiter | None:
        """If a task is stuck, return the block to refuse, and the cycle that begins with it. That
        is the waiter which would give up first, or else the newest. In a cycle without locks,
        return the newest task that waits for an exclusive key."""
        if not self._is_stuck(serial, 0):
            return None
        path: dict[int, _Link] = {}
        while serial not in path:
            link = self._stuck[serial]
            assert link is not None
            path[serial], serial = link, link.blocker
        cycle = list(path.values())[list(path).index(serial) :]
        if all(one.waiter is None for one in cycle):
            # Tasks that only name each other's signals, or have ordered keys, keep waiting.
            tasks = self._tables.tasks
            keyed = [one for one in cycle if holders_ahead(tasks, tasks.tasks[one.task])]
            return max([KeyWaiter(one.task, one.blocker) for one in keyed], default=None)
        _, _, first, holder = min(
            (waiter.leaves_at_ms or _NEVER, -waiter.ticket, place, waiter.holder)
            for place, (_, _, waiter, _) in enumerate(cycle)
            if waiter is not None
        )
        return block_in(holder), [str(one) for one in cycle[first:] + cycle[:first]]

    def _is_stuck(self, serial: int, depth: int) -> bool:
        if serial in self._stuck or serial in self._free:
            return serial in self._stuck
        task, assumed = self._tables.tasks.tasks.get(serial), len(self._stuck)
        self._stuck[serial] = link = None
        if task is not None and depth < _MAX_DEPTH and (waits := self._waits_of(task)):
            link = self._stuck[serial] = self._reason(task, waits, depth)
        if link is None:
            self._free.add(serial)
            while len(self._stuck) > assumed:  # these may rest on the assumption
                self._stuck.popitem()
        return link is not None

    def _waits_of(self, task: Task) -> Iterable[_Wait] | None:
        """Return the waits of a task, unless something other than a run can end one of them."""
        if _waits_only_for_runs(task):
            return self._waits(task)
        tables, needs = self._tables.tasks, task.needs
        if needs is None or task.state is not READY or not tables.key_holders:
            return None
        holders = holders_ahead(tables, task)
        if needs.waits_turn and needs.concurrency_limit == 1:
            holders = [line_of_task(tables.queues[task.queue], needs).oldest_holder()]
        return [_Wait(holders, key=needs.concurrency_key)] if holders else None

    def _reason(self, task: Task, waits: Iterable[_Wait], depth: int) -> _Link | None:
        """Return the first wait of a task, if all of them are stuck."""
        first = None
        for wait in waits:
            self.steps += 1 + len(wait.blockers)
            stuck = (one for one in wait.blockers if self._is_stuck(one, depth + 1))
            if self.steps > _MAX_STEPS or not (blocker := next(stuck, 0)):
                return None
            first = first or _Link(task.serial, blocker, wait.waiter, wait.key)
        return first

    def _waits(self, task: Task) -> Iterator[_Wait]:
        """A full list of signals may have been truncated, so then every block and child counts."""
        assert task.wait is not None
        tables, names = self._tables, task.wait.names
        is_full = len(names) >= self._max_names
        for at in tables.blocks.of(task.serial):
            self.steps += 1
            block = tables.blocks.rows[at]
            if block.stage == Stage.WAITING and (is_full or f"{LOCK_SIGNAL}{at[1]}" in names):
                waiter = waiter_of(tables.locks, at, block)
                yield _Wait([] if waiter is None else self._ahead_of(waiter), waiter)
        if not is_full:
            for name in names:
                if name.startswith(TASK_SIGNAL):
                    yield _Wait([serial_of(child_in_signal(name))])
        if is_full or any(name.startswith(WORKFLOW_SIGNAL) for name in names):
            yield from self._children(task, with_tasks=is_full)

    def _children(self, task: Task, *, with_tasks: bool) -> Iterator[_Wait]:
        tasks = self._tables.tasks
        children = tasks.family.children.get(task.serial)
        for serial in () if children is None else children.between(reverse=True):
            self.steps += 1
            link = tasks.family.links[serial]
            if self.steps > _MAX_STEPS:
                yield _Wait([])
            elif link.called and link.is_workflow and tasks.flows.is_running(serial):
                yield _Wait(tasks.flows.newest_tasks(serial, _WORKFLOW_TASKS))
            elif link.called and not link.is_workflow and not tasks.tasks[serial].finished:
                yield from [_Wait([serial])] if with_tasks else ()

    def _ahead_of(self, waiter: Waiter) -> list[int]:
        """Return the runs that a waiter depends on. A reader that could join the present readers
        depends on the writers ahead of it in the queue."""
        locks = self._tables.locks
        ahead: list[Lock] | list[Waiter]
        if (lock := locks.locks.get(waiter.lock)) is not None:
            ahead = [lock]
        elif waiter.permits:
            queue = islice(waiters_of(locks, waiter.lock), self._queue_length)
            ahead = [
                one for one in takewhile(lambda one: one is not waiter, queue) if not one.permits
            ]
        else:
            ahead = list(shares_of(locks, waiter.lock))
        blocks = [block_in(one.holder) for one in ahead if not one.session_id]
        # A block that has ended waits for a worker, whatever its task does.
        return [at[0] for at in blocks if locks.blocks.rows[at].stage != Stage.ENDED]


def _waits_only_for_runs(task: Task) -> bool:
    wait = task.wait if task.state is SUSPENDED and not task.parked else None
    if wait is None or wait.ends_at_ms:
        return False
    return all(name.startswith(_INTERNAL) for name in wait.names)
