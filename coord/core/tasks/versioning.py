"""The versions of tasks: see `coord.core.scheduling.versions`.

A new task takes the first version that applies: that of its run (its workflow or its parent), the
one that the operator's shares choose, or that of its submitter. If none applies, the first worker
with a version that claims the task pins it, and its workflow with it."""

from __future__ import annotations

from coord.core.base.access import Verb
from coord.core.base.context import Context
from coord.core.base.names import Name
from coord.core.base.refusal import Rejected
from coord.core.scheduling.needs import Needs
from coord.core.scheduling.versions import AppVersion, version_in, with_version
from coord.core.tasks.commands import Parent, SubmitTasks
from coord.core.tasks.keys import gates_for
from coord.core.tasks.quota import check_pins
from coord.core.tasks.ranks import change_needs
from coord.core.tasks.records import Lease, Task, serial_of
from coord.core.tasks.states import READY
from coord.core.tasks.tables import TaskTables
from coord.core.tasks.transitions import announce_ready


def admit_versions(ctx: Context, tables: TaskTables, command: SubmitTasks) -> Rejected | None:
    """Return why the tasks of a submit cannot get versions, or None. In that case, record that the
    submitter's version handles them."""
    queues = tuple(dict.fromkeys([spec.queue for spec in command.tasks]))
    for queue in queues:
        refused = check_pins(ctx, tables.queues.get(ctx.name(queue)))
        if refused is not None:
            return refused
    if not command.version:
        return None
    types = tuple(dict.fromkeys([spec.type for spec in command.tasks]))
    declared = AppVersion(command.version, queues, types)
    found = tables.scheduling.versions.declare(ctx, declared, Verb.SUBMIT)
    return found if isinstance(found, Rejected) else None


def version_of_parent(tables: TaskTables, parent: Parent | None) -> str:
    """Return the version of a parent that was checked; "" if there is none."""
    return "" if parent is None else version_in(tables.tasks[serial_of(parent.task_id)].needs)


def pinned_needs(
    tables: TaskTables, queue: Name, kind: str, needs: Needs | None, run: str, submitter: str = ""
) -> Needs | None:
    """Return the needs of a new task with its version. `run`: the version of its workflow or
    parent. A task that requires a version explicitly keeps it."""
    versions = tables.scheduling.versions
    if version_in(needs):
        return needs
    if run and versions.handles(run, queue, kind):
        return with_version(needs, run)
    version = versions.route_task(queue, kind) or submitter
    return with_version(needs, version) if version else needs


def late_version(tables: TaskTables, task: Task) -> str:
    """Return the version of a ready task's workflow, if that was pinned after the task was created
    and the task has yet to follow."""
    if task.flow is None or version_in(task.needs):
        return ""
    version = tables.flows.version_of(task)
    return version if tables.scheduling.versions.handles(version, task.queue, task.type) else ""


def pin_late(ctx: Context, tables: TaskTables, task: Task, version: str) -> bool:
    """Pin a task that a claim has come upon. Return False if this entry has done enough."""
    if not ctx.expiries_left:
        return False
    ctx.expiries_left -= 1
    repin(ctx, tables, tables.tasks.edit(task.serial), version)
    return True


def pin_to_holder(ctx: Context, tables: TaskTables, task: Task, lease: Lease) -> None:
    """Pin a task that has just been claimed to the version of its worker, unless it has one."""
    worker = tables.scheduling.workers.get(lease.session_id)
    if worker is None or not worker.version or version_in(task.needs):
        return
    repin(ctx, tables, task, worker.version)
    lease.pinned = 1 if task.flow is None else 1 + tables.flows.pin(task, worker.version)


def unpin_from_holder(ctx: Context, tables: TaskTables, task: Task, lease: Lease) -> None:
    """Undo `pin_to_holder`, because the worker has not started the task."""
    worker = tables.scheduling.workers.get(lease.session_id)
    if lease.pinned and worker is not None and worker.version == version_in(task.needs):
        if task.flow is not None:
            tables.flows.unpin(task, worker.version, lease.pinned - 1)
        repin(ctx, tables, task, "")


def repin(ctx: Context, tables: TaskTables, task: Task, version: str) -> None:
    """Pin a task in any state to another version or, with "", to none. It keeps its place in its
    queue. `task` comes from `edit`."""
    if not task.finished:
        tables.scheduling.versions.count(task.queue[0], version_in(task.needs), tasks=-1)
        tables.scheduling.versions.count(task.queue[0], version, tasks=1)
    replace_needs(ctx, tables, task, with_version(task.needs, version))


def replace_needs(ctx: Context, tables: TaskTables, task: Task, needs: Needs | None) -> None:
    """Give a task needs that differ only in which workers suit it. `task` comes from `edit`."""
    queue, needs = tables.queues.edit(task.queue), needs and tables.share_needs(needs)
    if not task.finished:
        queue.keyed.change_kind(task.type, task.needs, needs)
    if task.state is READY:
        change_needs(queue, task, needs, gates_for(tables.scheduling, task))
        announce_ready(ctx, queue)
    else:
        task.needs = needs
