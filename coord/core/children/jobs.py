"""What follows from the end of a parent or a child: signals, cancellations and releases.

Jobs run right after the request that caused them, within the expiry budget of the entry. Later
entries do the rest. A job with many children goes to the back after each part, so it does not hold
up the others."""

from __future__ import annotations

from itertools import islice
from typing import Final

from coord.core.base.context import Context
from coord.core.children.signals import signal_parent
from coord.core.children.tables import ChildTables
from coord.core.tasks.causes import Cause, note_cause
from coord.core.tasks.family import FamilyJob, JobKind, Link
from coord.core.tasks.records import task_id_of
from coord.core.tasks.retention import keep_completed
from coord.core.tasks.states import COMPLETED
from coord.core.tasks.transitions import arm, cancel
from coord.core.workflows import evaluation
from coord.core.workflows import transitions as workflows
from coord.core.workflows.handlers import DEFAULT_GRACE_MS
from coord.core.workflows.records import Why
from coord.core.workflows.states import GOES_ON, WorkflowState

_SIGNAL: Final = int(JobKind.SIGNAL)
_CANCEL: Final = int(JobKind.CANCEL)


def has_jobs(tables: ChildTables) -> bool:
    """Return whether anything is left to do."""
    return len(tables.family.jobs) > 0


def follow(ctx: Context, tables: ChildTables) -> None:
    """Do what the last request has caused, with at most half of what is left of the budget."""
    done = go_on(ctx, tables, ctx.expiries_left // 2)
    ctx.expiries_left -= done


def go_on(ctx: Context, tables: ChildTables, max_steps: int) -> int:
    """Do the oldest jobs, and return the number of steps: one for each signal or child."""
    jobs, done = tables.family.jobs, 0
    while len(jobs) and done < max_steps:
        job = jobs.pop_first()[1]
        if job.kind == _SIGNAL:
            signal_parent(ctx, tables.flows.journals, job.parent, job.signal)
            done += 1
        else:
            done += _visit(ctx, tables, job, max_steps - done)
        if tables.flows.jobs:
            evaluation.follow(ctx, tables.flows)
    return done


def _visit(ctx: Context, tables: ChildTables, job: FamilyJob, at_most: int) -> int:
    children = tables.family.children.get(job.parent)
    if children is None:
        return 1
    serials = list(islice(children.between(job.first, job.last, (True, True)), at_most))
    for serial in serials:
        link = tables.family.links[serial]
        if job.kind == _CANCEL:
            _cancel(ctx, tables, serial, link)
        elif link.kept:
            _release(ctx, tables, serial)
    if len(serials) == at_most and serials[-1] < job.last:
        tables.family.push(job._replace(first=serials[-1] + 1))
    return max(1, len(serials))


def _cancel(ctx: Context, tables: ChildTables, serial: int, link: Link) -> None:
    if not link.called:
        return
    if link.is_workflow:
        if tables.flows.workflows[serial].state in GOES_ON:
            workflow = tables.flows.workflows.edit(serial)
            why = (int(Why.ASKED), f"its parent {task_id_of(link.parent)} was cancelled")
            goal = WorkflowState.CANCELLED
            workflows.stop(ctx, tables.flows, workflow, goal, why, DEFAULT_GRACE_MS)
    elif not tables.tasks.tasks[serial].finished:
        task = tables.tasks.tasks.edit(serial)
        note_cause(ctx, task, Cause.PARENT_CANCELLED, link.parent)
        cancel(ctx, tables.tasks, tables.tasks.queues.edit(task.queue), task)


def _release(ctx: Context, tables: ChildTables, serial: int) -> None:
    """Leave a child to its own retention. That of a completed task starts now, because completed
    tasks are purged in the order in which they were queued for it."""
    link = tables.family.links.edit(serial)
    link.kept = False
    if link.is_workflow:
        workflow = tables.flows.workflows[serial]
        workflow.kept = False
        workflows.arm(ctx, workflow)
        return
    task = tables.tasks.tasks.edit(serial)
    task.kept = False
    if task.state is COMPLETED:
        queue = tables.tasks.queues.edit(task.queue)
        queue.kept_by_parents -= 1
        task.since_ms, task.mod_revision = ctx.now_ms, ctx.next_revision()
        keep_completed(ctx, tables.tasks, queue, task)
    elif task.finished:
        arm(ctx, task)
