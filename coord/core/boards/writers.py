"""Attributes each write to a workflow's board to a node, and records it in the history."""

from __future__ import annotations

from typing import Final

from coord.core.base.context import Context
from coord.core.boards.history import HISTORY_LEVEL, OUTSIDE
from coord.core.boards.state import BoardTables
from coord.core.boards.store import ALL_KEYS, Scope, entry_size
from coord.core.tasks.queues.quota import check_room
from coord.core.tasks.records import Task
from coord.core.workflows.operations.redrive import declared_name

_HANDLER: Final = "\0"  # not a node's name, so no fork inherits it
_MAX_ANCESTORS: Final = 100


def record_write(
    ctx: Context, tables: BoardTables, scope: Scope, key: str, task: Task | None, is_update: bool
) -> None:
    """Record the change of a key, or of `ALL_KEYS`, immediately before it is made."""
    if not scope[1] or ctx.level < HISTORY_LEVEL:
        return
    store, keys = tables.store, [key]
    if key == ALL_KEYS:
        board = store.boards[scope]
        keys = [at[1] for at in store.keys_of(board.serial, board.keys)]
    writer = OUTSIDE if task is None else _node_of(tables, scope[1], task.serial)
    for one in keys:
        old = store.entry(scope, one)
        size = 0 if old is None else entry_size(one, old.value, old.author)
        has_room = check_room(ctx, tables.tasks, 0, size) is None
        store.record(ctx, scope, one, writer, is_update, has_room)


def _node_of(tables: BoardTables, workflow: int, serial: int) -> str:
    """Return the declared node of a workflow from which a task descends, or `OUTSIDE`."""
    for _ in range(_MAX_ANCESTORS):
        task, child = tables.tasks.tasks.get(serial), tables.flows.workflows.get(serial)
        link, place = tables.tasks.family.links.get(serial), -1
        if task is not None and task.flow is not None:
            serial, place = task.flow.workflow, task.flow.node
        elif child is not None and child.parent[0]:
            serial, place = child.parent[0], child.parent[1]
        elif link is not None:
            serial = link.parent
        else:
            break
        if serial == workflow:
            run = tables.flows.workflows[workflow]
            return _HANDLER if place < 0 else declared_name(tables.flows, run, place)
    return OUTSIDE
