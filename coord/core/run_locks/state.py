"""The tables that the locks of runs join, and their invariants."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from typing import Any

from coord.core.base.context import Context
from coord.core.base.invariants import invariant
from coord.core.base.limits import Limits
from coord.core.base.table import Table
from coord.core.journal.state import JournalTables
from coord.core.locks.blocks import Stage, block_in
from coord.core.locks.of_runs import held_by_block, waiter_of
from coord.core.locks.state import Lock, LockTables, Waiter
from coord.core.state import State
from coord.core.tasks.states import COMPLETED


class RunLockTables:
    """The rows are those of `coord.core.locks.blocks`."""

    __slots__ = ("blocks", "journals", "locks", "tasks")

    def __init__(self, locks: LockTables, journals: JournalTables) -> None:
        self.locks, self.blocks = locks, locks.blocks
        self.journals, self.tasks = journals, journals.tasks

    def tables(self) -> list[Table[Any, Any]]:
        """Return the tables with rows."""
        return [self.blocks.rows, self.blocks.latest, self.blocks.due]


def make_tables(limits: Limits, parts: Mapping[str, Any]) -> RunLockTables:
    return RunLockTables(parts["locks"], parts["journal"])


def tables_size(tables: RunLockTables) -> int:
    return tables.blocks.size


def rebuild(ctx: Context, tables: RunLockTables) -> None:
    """Rebuild the data that is derived from the rows of blocks."""
    for at, block in tables.blocks.rows.items():
        tables.blocks.index(at, block)


def check(state: State) -> None:
    """Check the invariants. Raises InvariantViolation."""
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
        if at in blocks.due or (at[0], 0) in blocks.due:
            continue
        task = state.tasks.get(at[0])
        invariant(task is not None and task.state is not COMPLETED, "a block has its task", at)
        assert task is not None
        if task.finished:
            invariant(lock is None and waiter is None, "a finished task has no locks", at)
        elif block.stage == Stage.WAITING:
            invariant(waiter is not None, "a waiting block is in its queue", at)
        elif task.lease is not None:
            invariant(lock is not None, "a task runs only while it has its locks", at)
