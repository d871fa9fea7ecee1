"""The domain of the locks of runs, and the commands that begin and end a block.

Both commands write their journal entry. A block that has to wait gets a signal when it has its
lock, or has left the queue."""

from __future__ import annotations

import json
from collections.abc import Iterable, Sized
from dataclasses import field
from typing import Final

from coord.common.records import dataclass
from coord.core.base.access import Access, Need, Span, Thing, Verb, only
from coord.core.base.bounds import MAX_TOKEN, check_duration, check_range, invalid, validate_name
from coord.core.base.context import Context
from coord.core.base.journal_blocks import LOCK_SIGNAL, exit_detail
from coord.core.base.levels import SURVIVING_LEVEL
from coord.core.base.refusal import Rejected, limit_exceeded
from coord.core.domain import Chore, CommandSpec, Domain, Follow, Trim, always, under_way
from coord.core.journal.calls import (
    JournalCall,
    Recorded,
    open_call,
    record_call,
    settle_call,
    validate_call,
)
from coord.core.journal.queries import unsealing_us
from coord.core.journal.state import ENTRY_US
from coord.core.locks.blocks import Block, Stage
from coord.core.locks.of_runs import contender_of, end_block, is_free, predecessor, take_over
from coord.core.locks.state import waiter_count
from coord.core.locks.transitions import enter_queue, grant, settle_lock
from coord.core.run_locks import outcomes
from coord.core.run_locks.children import make_way
from coord.core.run_locks.jobs import do_due, follow, has_due
from coord.core.run_locks.state import RunLockTables, check, make_tables, rebuild, tables_size
from coord.core.state import State
from coord.core.tasks.commands.shared import HOLDS
from coord.core.tasks.lifecycle.hedges import is_hedged
from coord.core.tasks.records import Task, serial_of

_HEDGED: Final = (
    "a hedged task cannot use ctx.lock, because its second copy would repeat the block, and the"
    " loser would be cancelled in the middle of it: remove hedge_after_ms, or take the lock in the"
    " parent"
)


@dataclass(slots=True)
class EnterLock:
    """Request a lock for a task: see coord.v1.EnterLockRequest."""

    name: str
    shared: bool
    wait_ms: int | None
    call: JournalCall
    survives_restore: bool = field(default=False, hash=False)


def _without_survival(command: EnterLock) -> None:
    command.survives_restore = False


def _name(command: EnterLock) -> str:
    return command.name


def _lock(state: State, namespace: str, command: EnterLock) -> Iterable[Span]:
    return (only(command.name),)


def _cost(state: State, namespace: str, command: EnterLock | ExitLock) -> int:
    return 3 * ENTRY_US + unsealing_us(state, (command.call.task_id,))


def _validate_enter(command: EnterLock, level: int) -> Rejected | None:
    return (
        validate_name("name", command.name)
        or check_duration("wait_ms", command.wait_ms or 0)
        or validate_call(command.call)
    )


def _settle_enter(ctx: Context, tables: RunLockTables, command: EnterLock) -> None:
    settle_call(ctx, tables.journals, command.call)
    settle_lock(ctx, tables.locks, ctx.name(command.name))


def _enter(ctx: Context, tables: RunLockTables, command: EnterLock) -> Rejected | Recorded:
    task = open_call(ctx, tables.journals, command.call)
    if not isinstance(task, Task):
        return task
    if is_hedged(tables.tasks, task):
        return invalid("hedged", _HEDGED)
    block = Block(ctx.name(command.name), command.shared, command.wait_ms)
    block.survives_restore = command.survives_restore
    if (refused := _check_limits(ctx, tables, task, block)) is not None:
        return refused
    for earlier in tables.blocks.of(task.serial):  # a new request shows that the task continues
        tables.blocks.rows.edit(earlier).is_provisional = False
    make_way(ctx, tables, task.serial, block.name)
    at = task.serial, ctx.next_revision()
    contender, outcome = contender_of(at, block), outcomes.QUEUED
    if is_free(ctx, tables.locks, contender):
        block.stage = int(Stage.ENTERED)
        tables.blocks.add(at, block)
        outcome = outcomes.granted(grant(ctx, tables.locks, contender).token)
    elif old := predecessor(tables.locks, task.serial, block):
        block.stage = int(Stage.ENTERED)
        tables.blocks.add(at, block)
        take_over(ctx, tables.locks, old, at)
        outcome = outcomes.granted(tables.blocks.rows[at].token)
    elif command.wait_ms == 0:
        outcome = outcomes.timed_out(ctx.level, tables.locks, block)
    else:
        tables.blocks.add(at, block)
        enter_queue(ctx, tables.locks, contender, command.wait_ms)
    detail = json.dumps({"lock": command.name, "block": at[1]})
    signal = f"{LOCK_SIGNAL}{at[1]}"
    return record_call(ctx, tables.journals, task, command.call, outcome, detail, signal=signal)


def _check_limits(ctx: Context, tables: RunLockTables, task: Task, block: Block) -> Rejected | None:
    locks, limits = tables.locks, ctx.limits
    for what, used, limit in (
        ("locks_of_one_task", tables.blocks.count(task.serial), limits.max_task_locks),
        ("waiters_of_one_lock", waiter_count(locks, block.name), limits.max_waiters_per_lock),
        ("locks", (locks.shares if block.shared else locks.locks).size, limits.max_locks),
        ("waits_for_locks", locks.waiters.size, limits.max_waiters),
    ):
        if used >= limit:
            return limit_exceeded(what, limit)
    return None


ENTER: Final = CommandSpec(
    EnterLock,
    _enter,
    access=Access("coord.v1.Locks/Enter", (*HOLDS, Need(Verb.WRITE, Thing.LOCK, _lock)), _name),
    validate=_validate_enter,
    settle=_settle_enter,
    cost=_cost,
    grows=always,
    continues=under_way,
    trims=(Trim(SURVIVING_LEVEL, _without_survival, optional=True),),
)


@dataclass(slots=True)
class ExitLock:
    """End a block: see coord.v1.ExitLockRequest."""

    block: int
    call: JournalCall


def _validate_exit(command: ExitLock, level: int) -> Rejected | None:
    return check_range("block", command.block, 1, MAX_TOKEN) or validate_call(command.call)


def _settle_exit(ctx: Context, tables: RunLockTables, command: ExitLock) -> None:
    settle_call(ctx, tables.journals, command.call)


def _exit(ctx: Context, tables: RunLockTables, command: ExitLock) -> Rejected | Recorded:
    """Even a full journal takes the entry that releases a lock."""
    at = serial_of(command.call.task_id), command.block
    task = open_call(ctx, tables.journals, command.call, must_fit=at not in tables.blocks.rows)
    if not isinstance(task, Task):
        return task
    end_block(ctx, tables.locks, at)
    return record_call(ctx, tables.journals, task, command.call, b"", exit_detail(command.block))


EXIT: Final = CommandSpec(
    ExitLock,
    _exit,
    access=Access("coord.v1.Locks/Exit", HOLDS),
    validate=_validate_exit,
    settle=_settle_exit,
    cost=_cost,
)


def _due(tables: RunLockTables) -> Sized:
    return tables.blocks.due


RUN_LOCKS: Final = Domain(
    "run_locks",
    tables=make_tables,
    commands=(ENTER, EXIT),
    rebuild=rebuild,
    check=check,
    size=tables_size,
    follow=Follow(_due, follow),
    chore=Chore(341, has_due, do_due),
)
