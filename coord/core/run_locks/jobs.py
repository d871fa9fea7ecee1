"""What follows when the lock of a block or the state of its task has changed.

It is done right after the request that caused it, within the expiry budget of the entry, and later
entries do the rest. Each job looks at the present state, so its delay does not matter."""

from __future__ import annotations

from typing import Final

from coord.core.base.context import Context
from coord.core.base.journal_blocks import LOCK_SIGNAL
from coord.core.base.levels import STOPPING_LEVEL
from coord.core.children.jobs import signal_parent
from coord.core.locks.blocks import OVERDUE, BlockId, Stage
from coord.core.locks.of_runs import (
    end_block,
    held_by_block,
    predecessor,
    set_aside,
    take_over,
    waiter_of,
)
from coord.core.locks.transitions import admit
from coord.core.run_locks import outcomes
from coord.core.run_locks.children import expire_waits
from coord.core.run_locks.deadlocks import KeyWaiter, Search
from coord.core.run_locks.state import RunLockTables
from coord.core.tasks.attempts import stopping
from coord.core.tasks.attempts.leases import take_back
from coord.core.tasks.causes import Cause, note_cause
from coord.core.tasks.covering import waits_of
from coord.core.tasks.lifecycle.ending import end
from coord.core.tasks.parking import parked_reason
from coord.core.tasks.queues.exclusion import change_gate
from coord.core.tasks.sparing import is_spared
from coord.core.tasks.states import CANCELLED, COMPLETED, DEAD
from coord.core.tasks.tables import TaskTables

_RELEASED: Final = "one of its locks was released"  # stored, so it must not change
_SEARCHED_PER_STEP: Final = 20


def has_due(tables: RunLockTables) -> bool:
    return tables.blocks.due.size > 0


def follow(ctx: Context, tables: RunLockTables) -> None:
    """Do what the last request has caused, with at most half of what is left of the budget."""
    ctx.expiries_left -= do_due(ctx, tables, ctx.expiries_left // 2)


def do_due(ctx: Context, tables: RunLockTables, max_steps: int) -> int:
    """Do the next jobs, and return the number of steps. A job is never split."""
    done, postponed = 0, []
    while tables.blocks.due.size and done < max_steps:
        at = tables.blocks.due.pop_first()[0]
        done += 1
        if not at[1] and _is_cancelling_children(ctx, tables, at[0]):
            postponed.append(at)
        elif not at[1]:
            done += _review_task(ctx, tables, at[0])
            if len(tables.blocks.working) and waits_of(ctx, tables.tasks, at[0]):
                tables.tasks.family.controls.make_due(at[0])  # the work may be postponed
        elif at in tables.blocks.rows:
            _review_block(ctx, tables, at)
        if tables.locks.admitting:
            done += admit(ctx, tables.locks, max_steps - done)
    for at in postponed:
        tables.blocks.review(at)
    return min(done, max_steps)


def _is_cancelling_children(ctx: Context, tables: RunLockTables, serial: int) -> bool:
    """Return whether the cancellation of a task may have yet to reach a running descendant, for
    which its locks will then wait."""
    family, task = tables.tasks.family, tables.tasks.tasks.get(serial)
    if ctx.level < STOPPING_LEVEL or not family.jobs.size or serial not in family.children:
        return False
    return task is None or task.state is CANCELLED


def _review_block(ctx: Context, tables: RunLockTables, at: BlockId) -> None:
    if any(until_ms == OVERDUE for _, until_ms in tables.blocks.rows[at].waits):
        expire_waits(ctx, tables, at)
    block, task = tables.blocks.rows[at], tables.tasks.tasks.get(at[0])
    stopping.finish_if_unlocked(ctx, tables.tasks, at[0])
    if block.stage == Stage.ENDED:
        end_block(ctx, tables.locks, at)
    if task is None or not task.keeps_locks:
        return
    if block.stage == Stage.WAITING and block.token:
        tables.blocks.rows.edit(at).stage = int(Stage.ENTERED)
        _tell(ctx, tables, at, outcomes.granted(block.token))
    elif block.stage == Stage.WAITING and waiter_of(tables.locks, at, block) is None:
        _refuse(ctx, tables, at, outcomes.timed_out(ctx.level, tables.locks, block))
    is_lost = block.stage == Stage.ENTERED and held_by_block(tables.locks, at, block) is None
    if is_lost and task.lease is not None:  # its next claim decides whether it may continue
        stopping.begin(ctx, tables.tasks, task)
        take_back(ctx, tables.tasks, at[0], _RELEASED)


def _review_task(ctx: Context, tables: RunLockTables, serial: int) -> int:
    """Release the locks of a task that has ended, or look for a deadlock behind one that waits."""
    task = tables.tasks.tasks.get(serial)
    for at in tables.blocks.of(serial):
        if tables.blocks.rows[at].stage == Stage.ENDED:
            end_block(ctx, tables.locks, at)
        elif task is not None and tables.blocks.rows[at].is_provisional and parked_reason(task):
            set_aside(ctx, tables.locks, at)
    if task is None or not task.keeps_locks:
        blocks = tables.blocks.of(serial)
        for at in blocks:
            if task is None or task.state is COMPLETED:
                end_block(ctx, tables.locks, at)
            else:
                set_aside(ctx, tables.locks, at)
        return len(blocks)
    for at in tables.blocks.of(serial) if len(tables.blocks.working) else ():
        block = tables.blocks.rows.get(at)
        if block is None or waiter_of(tables.locks, at, block) is None:
            continue
        if old := predecessor(tables.locks, serial, block):
            take_over(ctx, tables.locks, old, at)
            _review_block(ctx, tables, at)
    return _break_deadlock(ctx, tables, serial)


def _break_deadlock(ctx: Context, tables: RunLockTables, serial: int) -> int:
    """Refuse one wait if a task is deadlocked. Return the number of steps."""
    search = Search(ctx, tables)
    if (found := search.victim(serial)) is not None:
        if isinstance(found, KeyWaiter):
            _refuse_key(ctx, tables.tasks, found)
        else:
            _refuse(ctx, tables, found[0], outcomes.deadlocked(ctx.level, found[1]))
        tables.blocks.review((serial, 0))  # it may be part of another cycle too
    return search.steps // _SEARCHED_PER_STEP


def _refuse_key(ctx: Context, tables: TaskTables, waiter: KeyWaiter) -> None:
    """Fail a task that would wait forever. A spared one starts, as it would have before."""
    if is_spared(ctx, tables, waiter.task):
        change_gate(ctx, tables, waiter.task, exclusive=False)
        return
    task = tables.tasks.edit(waiter.task)
    note_cause(ctx, task, Cause.KEY_DEADLOCK, waiter.holder)
    end(ctx, tables, tables.queues.edit(task.queue), task, DEAD)


def _refuse(ctx: Context, tables: RunLockTables, at: BlockId, outcome: bytes) -> None:
    end_block(ctx, tables.locks, at)
    _tell(ctx, tables, at, outcome)


def _tell(ctx: Context, tables: RunLockTables, at: BlockId, outcome: bytes) -> None:
    signal_parent(ctx, tables.journals, at[0], f"{LOCK_SIGNAL}{at[1]}", outcome)
