"""The tables that the locks of runs join, and their invariants."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from typing import Any

from coord.core.base.context import Context
from coord.core.base.invariants import invariant
from coord.core.base.levels import STOPPING_LEVEL
from coord.core.base.limits import Limits
from coord.core.base.table import Table
from coord.core.journal.state import JournalTables
from coord.core.locks.blocks import Stage, block_in
from coord.core.locks.of_runs import arm_block, held_by_block, is_held_back, waiter_of
from coord.core.locks.state import Lock, LockTables, Waiter
from coord.core.sessions.state import held_by
from coord.core.state import State
from coord.core.tasks.attempts import stopping
from coord.core.tasks.states import COMPLETED, SCHEDULED


class RunLockTables:
    """The rows are those of `coord.core.locks.blocks`."""

    __slots__ = ("blocks", "journals", "locks", "tasks")

    def __init__(self, locks: LockTables, journals: JournalTables) -> None:
        self.locks, self.blocks = locks, locks.blocks
        self.journals, self.tasks = journals, journals.tasks

    def tables(self) -> list[Table[Any, Any]]:
        """Return the tables with rows."""
        return [self.blocks.rows, self.blocks.latest, self.blocks.due, self.blocks.stopping]


def make_tables(limits: Limits, parts: Mapping[str, Any]) -> RunLockTables:
    return RunLockTables(parts["locks"], parts["journal"])


def tables_size(tables: RunLockTables) -> int:
    return tables.blocks.size


def rebuild(ctx: Context, tables: RunLockTables) -> None:
    """Rebuild the data that is derived from the rows of blocks."""
    for at, block in tables.blocks.rows.items():
        tables.blocks.index(at, block)
        arm_block(ctx, at, block)
    for serial, row in tables.blocks.stopping.items():
        stopping.index(ctx, tables.tasks, serial, row)


def check(state: State) -> None:
    """Check the invariants. Raises InvariantViolation."""
    _check_stopping(state)
    locks = state.lock_tables
    blocks = locks.blocks
    contenders: list[Lock | Waiter] = [*locks.locks.values(), *locks.shares.values()]
    for one in [*contenders, *locks.waiters.values()]:
        invariant(one.session_id > 0 or block_in(one.holder) in blocks.rows, "block of a run", one)
    counts = Counter(block.name for block in blocks.rows.values())
    invariant(counts == blocks.counts and {*counts} == {*blocks.latest}, "blocks by lock", counts)
    tokens = sorted((block.token, at) for at, block in blocks.rows.items() if block.token)
    invariant(tokens == list(blocks.by_token), "blocks by token", tokens)
    for at, block in blocks.rows.items():
        lock, waiter = held_by_block(locks, at, block), waiter_of(locks, at, block)
        invariant(lock is None or lock.token == block.token, "a block knows its token", at)
        invariant(lock is None or blocks.is_intact(block), "a block excludes others", at)
        if at in blocks.due or (at[0], 0) in blocks.due or is_held_back(locks, at):
            continue
        invariant(block.stage != Stage.ENDED, "a block that has ended is held back", at)
        task = state.tasks.get(at[0])
        invariant(task is not None and task.state is not COMPLETED, "a block has its task", at)
        assert task is not None
        if not task.keeps_locks:
            invariant(lock is None and waiter is None, "a finished task has no locks", at)
        elif block.stage == Stage.WAITING:
            invariant(waiter is not None, "a waiting block is in its queue", at)
        elif task.lease is not None:
            invariant(lock is not None, "a task runs only while it has its locks", at)


def _check_stopping(state: State) -> None:
    blocks, kind = state.lock_tables.blocks, stopping.STOPPING_TIMER
    rows = list(blocks.stopping.items())
    invariant(not rows or state.level >= STOPPING_LEVEL, "stopping needs its level", rows)
    awaited = sorted((owner, serial) for serial, row in rows for owner in row.owners)
    invariant(awaited == list(blocks.awaited), "stopping attempts by owner", awaited)
    held = {(at, serial) for at, one in state.sessions.items() for serial in held_by(one, kind)}
    invariant(held == {(row.session_id, at) for at, row in rows}, "stopping by session", held)
    for serial, row in rows:
        invariant(state.ctx.timers.deadline_of(kind, serial) == row.until_ms, "stop timer", row)
        task = state.tasks.get(serial)
        invariant(task is None or task.finished or task.state is SCHEDULED, "a retry waits", row)
