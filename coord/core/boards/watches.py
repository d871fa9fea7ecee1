"""The watches of tasks: the command that sets one, and the work that follows from a change.

A change signals the watches that are older than it, right after its request and within the expiry
budget of the entry. Later entries do the rest."""

from __future__ import annotations

from typing import Final

from coord.common.records import dataclass
from coord.core.base.access import Access
from coord.core.base.bounds import invalid, validate_name
from coord.core.base.context import Context
from coord.core.base.refusal import Rejected, limit_exceeded
from coord.core.base.request import Done
from coord.core.boards.scopes import READS, find_scope, scope_subject, validate_scope
from coord.core.boards.state import BoardTables
from coord.core.boards.store import BoardStore, Watch
from coord.core.children.jobs import signal_parent
from coord.core.domain import CommandSpec
from coord.core.journal.state import check_room
from coord.core.tasks.attempts.leases import ItemOutcome, held_under, settle_task
from coord.core.tasks.boards import BOARD_SIGNAL
from coord.core.tasks.commands.shared import validate_lease
from coord.core.tasks.records import serial_of


@dataclass(slots=True)
class WatchBoard:
    """Have a task signalled when a key changes: see coord.v1.WatchBoardRequest."""

    board: str
    workflow_id: str
    key: str
    version: int
    task_id: str
    fencing_token: int
    signal: str
    cancel: bool = False


def _validate(command: WatchBoard, level: int) -> Rejected | None:
    if not command.signal.startswith(BOARD_SIGNAL):
        return invalid("signal", f"signal must start with {BOARD_SIGNAL!r}")
    return (
        validate_scope(command.board, command.workflow_id)
        or validate_name("key", command.key)
        or validate_name("signal", command.signal)
        or validate_lease(command.task_id, command.fencing_token)
    )


def _settle(ctx: Context, tables: BoardTables, command: WatchBoard) -> None:
    settle_task(ctx, tables.tasks, serial_of(command.task_id))


def _watch(ctx: Context, tables: BoardTables, command: WatchBoard) -> Rejected | Done:
    held = held_under(ctx, tables.tasks, command.task_id, command.fencing_token)
    if isinstance(held, ItemOutcome):
        assert held.rejected is not None
        return held.rejected
    task, store = held[0], tables.store
    own = store.watching.get(task.serial, {})
    old = own.get(command.signal)
    if command.cancel:
        if old is not None:
            store.remove_watch(old)
            ctx.next_revision()
        return Done(ctx.revision)
    if old is None and len(own) >= ctx.limits.max_board_watches:
        return limit_exceeded("board_watches_of_one_task", ctx.limits.max_board_watches)
    refused = check_room(ctx, tables.journals, task, command.signal, b"", command.signal)
    if refused is not None:
        return refused
    if old is not None:
        store.remove_watch(old)
    revision = ctx.next_revision()
    scope = find_scope(tables, ctx.namespace, command.board, command.workflow_id)
    if isinstance(scope, Rejected) or store.version(scope, command.key) != command.version:
        signal_parent(ctx, tables.journals, task.serial, command.signal)
    else:
        at = (scope[0], scope[1], scope[2], command.key, revision)
        store.add_watch(at, Watch(task.serial, command.signal))
    return Done(revision)


WATCH: Final = CommandSpec(
    WatchBoard,
    _watch,
    access=Access("coord.v1.Boards/Watch", READS, scope_subject),
    validate=_validate,
    settle=_settle,
)


def wake(ctx: Context, tables: BoardTables, max_steps: int) -> int:
    """Signal the watches of the oldest changes, and return the number of steps."""
    store, done = tables.store, 0
    while store.wakeups.size and done < max_steps:
        revision = next(iter(store.wakeups))
        wakeup = store.wakeups[revision]
        at = store.first_watch(wakeup)
        if at is not None and at[4] < revision:
            watch = store.remove_watch(at)
            signal_parent(ctx, tables.journals, watch.task, watch.signal)
        elif at is not None and wakeup.all_keys:
            store.wakeups.replace(revision, wakeup._replace(key=at[3] + "\0"))
        else:
            store.wakeups.remove(revision)
        done += 1
    return done


def remove_left_watches(store: BoardStore, max_steps: int) -> int:
    """Remove the next watches of tasks that have ended, and return their number."""
    done = 0
    while store.left_watchers and done < max_steps:
        for at in sorted(store.watching[store.left_watchers.first()].values())[: max_steps - done]:
            store.remove_watch(at)
            done += 1
    return done
