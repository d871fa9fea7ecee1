"""How an erasure finds, stops and purges tasks and workflows."""

from __future__ import annotations

import json
from collections.abc import Iterable
from itertools import chain
from typing import Any, Final

from coord.core.base.context import Context
from coord.core.base.levels import EXACT_RESTORE_LEVEL
from coord.core.erasure.state import ErasureTables, Found, Wanted
from coord.core.tasks.attempts.leases import settle_task
from coord.core.tasks.causes import note_error
from coord.core.tasks.labels import EVENT_LABEL, FORK_LABEL
from coord.core.tasks.lifecycle.ending import abandon, cancel, forget, may_abandon
from coord.core.tasks.mail import served_mailbox
from coord.core.tasks.records import Task
from coord.core.tasks.retention import forget_completed
from coord.core.tasks.transitions import drop_outdated_arrivals
from coord.core.workflows.evaluation.engine import follow
from coord.core.workflows.lifecycle.instances import begin_purge, release_key
from coord.core.workflows.lifecycle.keys import blocks_key
from coord.core.workflows.lifecycle.transitions import arm, has_pending_handlers, revoke, stop
from coord.core.workflows.state.records import (
    GOES_ON,
    TERMINAL,
    NodeState,
    Undo,
    Why,
    Workflow,
    WorkflowState,
)

_REASON: Final = "its data is being erased"


def as_labels(attributes: Iterable[tuple[str, Any]]) -> list[tuple[str, str]]:
    """Return the attributes of a workflow as text."""
    return [(name, one if isinstance(one, str) else json.dumps(one)) for name, one in attributes]


def fork_source(labels: Iterable[tuple[str, str]]) -> str:
    """Return the ID of the task from which one with these labels was forked, or "". A task that an
    event has started counts as a fork of the event's run, so that it is erased with that."""
    found = dict(labels)
    if FORK_LABEL in found or EVENT_LABEL not in found:
        return found.get(FORK_LABEL, "").partition(":")[0]
    return "t" + found[EVENT_LABEL].partition("/")[0]


def describe_task(tables: ErasureTables, wanted: Wanted, serial: int) -> Found | None:
    """Return a task with its links."""
    task = tables.tasks.tasks[serial]
    if task.queue[0] != wanted.namespace:
        return None
    mailbox = served_mailbox(task)
    found = wanted.compare(task.task_id, task.labels)._replace(
        forked_from=fork_source(task.labels), mailbox="" if mailbox is None else mailbox[1]
    )
    return _linked(tables, found, serial, 0 if task.flow is None else task.flow.workflow)


def describe_workflow(tables: ErasureTables, wanted: Wanted, serial: int) -> Found | None:
    """Return a workflow with its links."""
    workflow = tables.flows.workflows[serial]
    if workflow.name[0] != wanted.namespace:
        return None
    found = wanted.compare(workflow.name[1], as_labels(workflow.attributes))
    found = found._replace(forked_from=workflow.forked_from, is_workflow=True)
    return _linked(tables, found, serial, workflow.parent[0])


def _linked(tables: ErasureTables, found: Found, serial: int, workflow: int) -> Found:
    link = tables.tasks.family.links.get(serial)
    parent = workflow if link is None else link.parent
    needed = (link is None or link.kept) and _is_running(tables, parent)
    running = _is_running(tables, serial)
    return found._replace(serial=serial, parent=parent, running=running, needed=needed)


def _is_running(tables: ErasureTables, serial: int) -> bool:
    task, workflow = tables.tasks.tasks.get(serial), tables.flows.workflows.get(serial)
    if workflow is None:
        return task is not None and not task.finished
    is_cleaning_up = workflow.undo_state == Undo.RUNNING or has_pending_handlers(workflow)
    return workflow.state not in TERMINAL or is_cleaning_up


def _run_here(ctx: Context, tables: ErasureTables, serial: int) -> Task | Workflow | None:
    task, workflow = tables.tasks.tasks.get(serial), tables.flows.workflows.get(serial)
    if task is not None and task.queue[0] == ctx.namespace:
        return task
    return workflow if workflow is not None and workflow.name[0] == ctx.namespace else None


def stop_run(ctx: Context, tables: ErasureTables, serial: int, *, abort: bool) -> bool:
    """Cancel a run, and return whether it has finished. Without `abort`, the tasks of a workflow
    are left to that workflow, so its compensations and exit handlers run, and so do cleanups."""
    run, flows = _run_here(ctx, tables, serial), tables.flows
    if run is None:
        return True
    if isinstance(run, Task):
        if not abort and tables.tasks.family.is_cleanup(serial):
            _abandon_run_of(ctx, tables, serial)
        elif abort or run.flow is None:
            _cancel_task(ctx, tables, serial)
    elif run.state in GOES_ON:
        why = (int(Why.ASKED), _REASON)
        stop(ctx, flows, flows.workflows.edit(serial), WorkflowState.CANCELLED, why, 0)
    elif run.state is WorkflowState.CANCELLING and run.revoked_ms:
        revoke(ctx, flows, flows.workflows.edit(serial))
        arm(ctx, run)
    elif abort and (ctx.level < EXACT_RESTORE_LEVEL or _is_running(tables, serial)):
        _abort_cleanup(ctx, tables, run)
    follow(ctx, flows)
    return not _is_running(tables, serial)


def _abandon_run_of(ctx: Context, tables: ErasureTables, cleanup: int) -> None:
    tasks = tables.tasks
    run = tasks.tasks.get(tasks.family.links[cleanup].parent)
    if run is not None and may_abandon(tasks, run):
        abandon(ctx, tasks, tasks.queues.edit(run.queue), tasks.tasks.edit(run.serial))


def _abort_cleanup(ctx: Context, tables: ErasureTables, workflow: Workflow) -> None:
    """Cleanup runs one task at a time, and the end of each starts the next."""
    while ctx.steps_left > 0 and _is_running(tables, serial := _cleaner(ctx, tables, workflow)):
        ctx.steps_left -= 1
        _cancel_task(ctx, tables, serial)
        follow(ctx, tables.flows)


def _cleaner(ctx: Context, tables: ErasureTables, workflow: Workflow) -> int:
    """Return the task that may be cleaning up, or 0. A retried handler is not the newest task."""
    newest = reversed(workflow.made)
    if ctx.level < EXACT_RESTORE_LEVEL:
        return next(newest, 0)
    handlers = [run.task for run in workflow.handlers if run.state == NodeState.OPEN]
    return next(filter(tables.tasks.tasks.__contains__, chain(handlers, newest)), 0)


def _cancel_task(ctx: Context, tables: ErasureTables, serial: int) -> None:
    tasks = tables.tasks
    settle_task(ctx, tasks, serial)
    if _is_running(tables, serial):
        task = tasks.tasks.edit(serial)
        queue = tasks.queues.edit(task.queue)
        note_error(task, _REASON)
        cancel(ctx, tasks, queue, task)
        drop_outdated_arrivals(tasks, queue, 2)


def purge_run(ctx: Context, tables: ErasureTables, serial: int) -> bool:
    """Purge a finished run regardless of what keeps it, and return whether it is gone."""
    run, tasks = _run_here(ctx, tables, serial), tables.tasks
    if run is None:
        return True
    if _is_running(tables, serial):
        return False
    if isinstance(run, Workflow):
        if run.retention_ms and not _is_running(tables, run.parent[0]):
            _purge_workflow(ctx, tables, tables.flows.workflows.edit(serial))
    elif run.flow is not None:
        if not _is_running(tables, run.flow.workflow):
            forget(ctx, tasks, serial)
    elif run.kept or serial in tasks.finished:
        forget(ctx, tasks, serial)
    else:
        forget_completed(ctx, tasks, tasks.queues.edit(run.queue), run)
    return _run_here(ctx, tables, serial) is None


def _purge_workflow(ctx: Context, tables: ErasureTables, workflow: Workflow) -> None:
    flows = tables.flows
    if blocks_key(workflow):
        release_key(ctx, flows, workflow)
    if workflow.undo_state == Undo.POSSIBLE:
        parent, place, _ = workflow.parent
        undoable = flows.workflows.edit(parent).undoable
        assert undoable is not None
        undoable[place].remove(workflow.serial)
        if not undoable[place]:
            del undoable[place]
        workflow.undo_state = int(Undo.NONE)
    workflow.kept = False
    begin_purge(ctx, flows, workflow)
    arm(ctx, workflow)
    follow(ctx, flows)
