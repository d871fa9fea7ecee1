"""Changing the priority of an unfinished task.

Only its rank changes. It keeps its waiting time, its timers and its turn in an ordered key."""

from __future__ import annotations

from dataclasses import field
from itertools import islice
from typing import Final

from coord.common.records import dataclass
from coord.core.base.access import Access
from coord.core.base.bounds import check_range, validate_name
from coord.core.base.context import Context
from coord.core.base.refusal import Rejected
from coord.core.domain import CommandSpec
from coord.core.tasks.attempts.reservations import gates_for
from coord.core.tasks.commands.shared import SUBMITS, settle_named
from coord.core.tasks.commands.submit import TaskChanged
from coord.core.tasks.errors import task_finished, task_not_found
from coord.core.tasks.queues import ranks
from coord.core.tasks.records import Task
from coord.core.tasks.states import READY
from coord.core.tasks.tables import TaskTables
from coord.core.tasks.transitions import announce_ready


@dataclass(slots=True)
class SetTaskPriority:
    """See coord.v1.Tasks/SetPriority."""

    task_id: str
    priority: int
    expected: int = field(default=0, hash=False)  # see `coord.core.preconditions`


def check_priority(priority: int) -> Rejected | None:
    """Refuse a priority that a task could not be submitted with."""
    return check_range("priority", priority, -(1 << 31), (1 << 31) - 1)


def set_priority(ctx: Context, tables: TaskTables, task: Task, priority: int) -> int:
    """Change the priority of a task, or of its whole gang. Return how many tasks have changed."""
    changed = 0
    for member in _with_gang(tables, task):
        if not member.finished and member.priority != priority:
            _change(ctx, tables, tables.tasks.edit(member.serial), priority)
            changed += 1
    return changed


def _with_gang(tables: TaskTables, task: Task) -> list[Task]:
    """A gang waits at the place of its first task, so lowering one task would have no effect."""
    first, size = _gang_of(task)
    if not first:
        return [task]
    serials = islice(tables.tasks.keys_between(first, inclusive=(True, False)), size)
    others = [tables.tasks[serial] for serial in serials if serial != task.serial]
    return [task, *[one for one in others if _gang_of(one)[0] == first]]


def _gang_of(task: Task) -> tuple[int, int]:
    demands = None if task.needs is None else task.needs.demands
    return (0, 0) if demands is None else (demands.gang, demands.gang_size)


def _change(ctx: Context, tables: TaskTables, task: Task, priority: int) -> None:
    task.mod_revision = ctx.next_revision()
    if task.state is READY:
        queue = tables.queues.edit(task.queue)
        ranks.change_priority(queue, task, priority, gates_for(tables.scheduling, task))
        announce_ready(ctx, queue)  # a task may now be ahead of a gang that reserves slots
    else:
        task.priority = priority


def _validate(command: SetTaskPriority, level: int) -> Rejected | None:
    return validate_name("task_id", command.task_id) or check_priority(command.priority)


def _set(ctx: Context, tables: TaskTables, command: SetTaskPriority) -> Rejected | TaskChanged:
    task = tables.task_here(ctx, command.task_id)
    if task is None:
        return task_not_found(command.task_id)
    if task.finished:
        return task_finished(task)
    set_priority(ctx, tables, task, command.priority)
    return TaskChanged(int(task.state), ctx.revision)


def _subject(command: SetTaskPriority) -> str:
    return f"{command.task_id} (priority {command.priority})"


def _is_audited(command: SetTaskPriority) -> bool:
    return True


SET_PRIORITY: Final[CommandSpec] = CommandSpec(
    SetTaskPriority,
    _set,
    access=Access("coord.v1.Tasks/SetPriority", SUBMITS, _subject, audited=_is_audited),
    validate=_validate,
    settle=settle_named,
)
