"""The board domain, and the command that changes a board.

The write of a task carries its journal entry, so it happens once however often the handler
restarts, and only under the task's current lease."""

from __future__ import annotations

import json
from dataclasses import field
from typing import Final

from coord.common.pointers import POINTER_BYTES
from coord.common.records import NamedTuple, dataclass
from coord.core.base.access import Access
from coord.core.base.bounds import MAX_TOKEN, check_bytes, invalid, validate_name
from coord.core.base.context import Context
from coord.core.base.levels import BOARD_HISTORY_LEVEL
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Rejected, limit_exceeded
from coord.core.base.replies import ReplyKind
from coord.core.base.values import Value, size_of
from coord.core.blobs.attaching import NO_UPLOAD, OUTCOME, attach, find_upload, uploader, use_up
from coord.core.boards.scopes import WRITES, find_scope, scope_subject, validate_scope
from coord.core.boards.state import (
    BoardTables,
    board_tables,
    check,
    make_tables,
    rebuild,
    tables_size,
)
from coord.core.boards.store import ALL_KEYS, ENTRY_US, Author, Scope, entry_size
from coord.core.boards.watches import WATCH, remove_left_watches, wake
from coord.core.boards.writers import record_write
from coord.core.domain import Chore, CommandSpec, Domain
from coord.core.journal.calls import (
    JournalCall,
    Recorded,
    open_call,
    record_call,
    settle_call,
    validate_call,
)
from coord.core.state import State
from coord.core.tasks.lifecycle.hedges import is_hedged
from coord.core.tasks.queues.quota import check_room
from coord.core.tasks.records import Task

_WRITE_US: Final = 40
_ROWS_A_STEP: Final = 4
_HEDGED: Final = (
    "a hedged task cannot write to a board, because its second copy would repeat the write: remove"
    " hedge_after_ms, or move the write to the parent"
)


@dataclass(slots=True)
class WriteBoard:
    """Set or delete a key, or clear a board: see coord.v1.WriteBoardRequest."""

    board: str
    workflow_id: str
    key: str
    value: Value = b""
    delete: bool = False
    clear: bool = False
    expected_version: int | None = None
    call: JournalCall | None = None
    is_update: bool = False
    expected: int = field(default=0, hash=False)  # see `coord.core.preconditions`

    @property
    def task_id(self) -> str:
        """The task that writes, if any."""
        return "" if self.call is None else self.call.task_id


class BoardWritten(NamedTuple):
    """`version` is that of the key afterwards. `existed`: the key, or the cleared board, did."""

    applied: bool
    version: int
    existed: bool


def _validate(command: WriteBoard, level: int) -> Rejected | None:
    if command.clear and (command.key or command.delete or command.expected_version is not None):
        return invalid("clear", "clear cannot be combined with key, delete or expected_version")
    if not _sets(command) and size_of(command.value):
        return invalid("value", "value cannot be combined with delete or clear")
    return (
        validate_scope(command.board, command.workflow_id)
        or validate_name("key", command.key, empty_allowed=command.clear)
        or check_bytes("value", command.value, LIMITS.max_value_bytes)
        or validate_call(command.call)
    )


def _sets(command: WriteBoard) -> bool:
    return not command.delete and not command.clear


def _is_of_task(state: State, namespace: str, command: WriteBoard) -> bool:
    return command.call is not None


def _cost(state: State, namespace: str, command: WriteBoard) -> int:
    if not command.clear or not command.workflow_id or state.level < BOARD_HISTORY_LEVEL:
        return _WRITE_US
    tables = board_tables(state)
    scope = find_scope(tables, namespace, "", command.workflow_id)
    board = None if isinstance(scope, Rejected) else tables.store.boards.get(scope)
    return _WRITE_US + (0 if board is None else 3 * board.keys * ENTRY_US)


def _settle(ctx: Context, tables: BoardTables, command: WriteBoard) -> None:
    settle_call(ctx, tables.journals, command.call)


def _write(
    ctx: Context, tables: BoardTables, command: WriteBoard
) -> Rejected | BoardWritten | Recorded:
    call = command.call
    if call is None:
        reply: Rejected | BoardWritten | Recorded = _apply(ctx, tables, command, None)
    else:
        reply = _apply_once(ctx, tables, command, call)
    if isinstance(reply, Rejected):
        return reply
    if size_of(command.value) == POINTER_BYTES:
        use_up(ctx, tables.tasks.blobs, command.value)
    if tables.store.wakeups.size:
        ctx.expiries_left -= wake(ctx, tables, ctx.expiries_left // 2)
    return reply


def _apply_once(
    ctx: Context, tables: BoardTables, command: WriteBoard, call: JournalCall
) -> Rejected | BoardWritten | Recorded:
    outcome = command.value if command.is_update else b""
    longest = _detail(BoardWritten(False, MAX_TOKEN, False))
    task = open_call(ctx, tables.journals, call, outcome, longest)
    if not isinstance(task, Task):
        return task
    if is_hedged(tables.tasks, task):
        return invalid("hedged", _HEDGED)
    written = _apply(ctx, tables, command, task)
    if isinstance(written, Rejected) or (command.is_update and not written.applied):
        return written
    upload = find_upload(ctx, tables.tasks.blobs, outcome)
    if isinstance(upload, int) and upload != NO_UPLOAD:
        attach(ctx, tables.tasks.blobs, upload, task.serial, OUTCOME)
    return record_call(ctx, tables.journals, task, call, outcome, _detail(written))


def _detail(written: BoardWritten) -> str:
    fields = {"applied": written.applied, "version": written.version, "existed": written.existed}
    return json.dumps(fields, separators=(",", ":"))


def _apply(
    ctx: Context, tables: BoardTables, command: WriteBoard, task: Task | None
) -> Rejected | BoardWritten:
    scope = find_scope(tables, ctx.namespace, command.board, command.workflow_id)
    if isinstance(scope, Rejected):
        return scope
    store = tables.store
    if command.clear:
        existed = scope in store.boards
        if existed:
            record_write(ctx, tables, scope, ALL_KEYS, task, False)
            store.drop(ctx, scope)
        return BoardWritten(True, 0, existed)
    version = store.version(scope, command.key)
    if command.expected_version is not None and command.expected_version != version:
        return BoardWritten(False, version, version > 0)
    if command.delete:
        if version:
            record_write(ctx, tables, scope, command.key, task, False)
            store.delete(ctx, scope, command.key)
        return BoardWritten(True, 0, version > 0)
    upload = find_upload(ctx, tables.tasks.blobs, command.value)
    if isinstance(upload, Rejected):
        return upload
    value, author = command.value if upload == NO_UPLOAD else b"", _author(ctx, tables, task)
    size = entry_size(command.key, value, author)
    refused = _check_room(ctx, tables, scope, command.key, size, upload != NO_UPLOAD)
    if refused is not None:
        return refused
    record_write(ctx, tables, scope, command.key, task, command.expected_version is not None)
    return BoardWritten(
        True, store.put(ctx, scope, command.key, value, upload, author), version > 0
    )


def _author(ctx: Context, tables: BoardTables, task: Task | None) -> Author:
    if task is None:
        session = tables.tasks.sessions.sessions.get(ctx.session_id)
        return Author("", "", "" if session is None else session.name, uploader(ctx))
    assert task.lease is not None
    node = "" if task.flow is None else tables.tasks.flows.place_of(task).node
    return Author(task.task_id, node, task.lease.worker, uploader(ctx))


def _check_room(
    ctx: Context, tables: BoardTables, scope: Scope, key: str, size: int, is_large: bool
) -> Rejected | None:
    """A namespace that is full still takes a small value in place of one that is no smaller."""
    board, old = tables.store.boards.get(scope), tables.store.entry(scope, key)
    if old is None and board is not None and board.keys >= ctx.limits.max_board_keys:
        return limit_exceeded("keys_of_one_board", ctx.limits.max_board_keys)
    growth = size if old is None else size - entry_size(key, old.value, old.author)
    return check_room(ctx, tables.tasks, 0, max(0, growth)) if growth > 0 or is_large else None


WRITE: Final = CommandSpec(
    WriteBoard,
    _write,
    access=Access("coord.v1.Boards/Write", WRITES, scope_subject),
    validate=_validate,
    settle=_settle,
    cost=_cost,
    grows=_sets,
    continues=_is_of_task,
)


def _has_work(tables: BoardTables) -> bool:
    store = tables.store
    if store.wakeups.size or store.dropped.size or store.purged.size:
        return True
    return store.watches.size > 0 and len(store.left_watchers) > 0


def _work(ctx: Context, tables: BoardTables, max_steps: int) -> int:
    done = wake(ctx, tables, max_steps)
    done += remove_left_watches(tables.store, max_steps - done)
    return done + tables.store.collect(ctx, (max_steps - done) * _ROWS_A_STEP) // _ROWS_A_STEP


BOARDS: Final = Domain(
    "boards",
    tables=make_tables,
    commands=(WRITE, WATCH),
    rebuild=rebuild,
    check=check,
    size=tables_size,
    replies={400: ReplyKind(BoardWritten)},
    chore=Chore(40, _has_work, _work),
)
