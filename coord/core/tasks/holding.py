"""How pauses and cleanups affect a task through its ancestors: see `coord.core.tasks.controls`."""

from __future__ import annotations

from typing import Final

from coord.core.base.context import Context
from coord.core.base.request import EventKind
from coord.core.tasks.records import Task, task_id_of
from coord.core.tasks.tables import TaskTables

_MAX_ANCESTORS: Final = 64  # a workflow between two tasks counts as one


def _owner_of(tables: TaskTables, serial: int, *, or_submitter: bool) -> int:
    """Return the outermost workflow around a task, or else the task that has called it, or 0."""
    task, link = tables.tasks.get(serial), tables.family.links.get(serial)
    if task is not None and task.flow is not None:
        return tables.flows.outermost(task)
    return link.parent if link is not None and (or_submitter or link.called or link.cleanup) else 0


def ancestry(tables: TaskTables, serial: int, *, or_submitter: bool = False) -> list[int]:
    """Return a task or workflow and its nearest callers, the last of which may have been purged."""
    found: list[int] = []
    while serial and len(found) <= _MAX_ANCESTORS:
        found.append(serial)
        serial = _owner_of(tables, serial, or_submitter=or_submitter)
    return found


def paused_by(tables: TaskTables, serial: int) -> int:
    """Return the task itself if it is paused, or else its nearest paused ancestor, or 0. That
    ancestor may have been purged. The pause of a run does not apply to its own cleanups."""
    pauses, is_exempt = tables.family.controls.pauses, False
    for _ in range(_MAX_ANCESTORS + 1 if pauses.size else 0):
        if not serial or (serial in pauses and not is_exempt):
            return serial
        is_exempt = tables.family.is_cleanup(serial)
        serial = _owner_of(tables, serial, or_submitter=True)
    return 0


def stopped_by(tables: TaskTables, serial: int) -> int:
    """Return the run because of which a task may start no step, or 0: one that is paused, or one
    that it waits for as an orphan (`coord.core.tasks.orphans`)."""
    orphans = tables.family.controls.orphans.rows
    return paused_by(tables, serial) or (orphans.size and orphans.get(serial)) or 0


def is_new_gang(task: Task) -> bool:
    """A gang must start as a whole, so its tasks are held only after their first claim."""
    demands = None if task.needs is None else task.needs.demands
    return demands is not None and demands.gang > 0 and not task.token


def holding_pause(tables: TaskTables, task: Task) -> int:
    """Return the paused run that keeps a task from workers, or 0."""
    return 0 if is_new_gang(task) else paused_by(tables, task.serial)


def set_paused(ctx: Context, tables: TaskTables, serial: int, *, paused: bool) -> None:
    """Begin or end the pause of a run, and have running attempts notified."""
    controls = tables.family.controls
    if paused == (serial in controls.pauses):
        return
    if paused:
        controls.pauses.insert(serial, True)
    else:
        controls.pauses.remove(serial)
        controls.review(serial)
    ctx.emit(EventKind.TASK_PAUSE_CHANGED, task_id_of(serial))


def mark_active(tables: TaskTables, serial: int) -> None:
    """Make the cleanups of its callers wait for a task or workflow, if they have any."""
    controls, path, awaited = tables.family.controls, [], 0
    for _ in range(_MAX_ANCESTORS if controls.pending.rows.size or controls.covered.size else 0):
        owner = _owner_of(tables, serial, or_submitter=False)
        if not owner or serial in controls.active.rows or serial in controls.pending.rows:
            break
        path.append((serial, owner))
        serial, awaited = owner, len(path) if controls.is_awaited(owner) else awaited
    for serial, owner in path[:awaited]:
        controls.active.add(serial, owner)


def is_cleaned_up(tables: TaskTables, serial: int) -> bool:
    """Return whether the cleanups of a task or of a caller may release what a retry would use."""
    controls = tables.family.controls
    for _ in range(_MAX_ANCESTORS + 1 if controls.exits.size else 0):
        if serial in controls.exits:
            return True
        if not serial or serial in controls.active.rows or tables.family.is_cleanup(serial):
            break
        serial = _owner_of(tables, serial, or_submitter=False)
    return False
