"""The jobs that pause the orphans of a dead task, and later resume or cancel them.

`coord.core.tasks.orphans` defines the terms. An orphan's row names the run that it waits for: at
first the dead task. After a retry, the orphans resume oldest first, so owners precede what
they own. One whose owner has yet to get a lock or key back then waits for that owner instead."""

from __future__ import annotations

from itertools import islice
from typing import Final

from coord.core.base.context import Context
from coord.core.base.journal_blocks import LOCK_SIGNAL
from coord.core.base.request import EventKind
from coord.core.children.state import ChildTables
from coord.core.locks.of_runs import held_by_block
from coord.core.tasks.causes import Cause, note_cause
from coord.core.tasks.covering import key_of, set_covers
from coord.core.tasks.family import FamilyJob, JobKind, Link
from coord.core.tasks.holding import mark_active
from coord.core.tasks.lifecycle.ending import cancel
from coord.core.tasks.lifecycle.waking import Wakeup, wake
from coord.core.tasks.orphans import come_to_rest, must_rest, owner_of
from coord.core.tasks.queues.exclusion import key_lost_at
from coord.core.tasks.queues.turns import is_in_line, join_line
from coord.core.tasks.records import Task, task_id_of
from coord.core.tasks.states import CANCELLED, DEAD, READY, SUSPENDED
from coord.core.tasks.tables import TaskTables
from coord.core.tasks.transitions import enter_keyed, leave_keyed, requeue
from coord.core.workflows.definitions.model import Child
from coord.core.workflows.lifecycle import keys
from coord.core.workflows.lifecycle.transitions import DEFAULT_GRACE_MS, stop
from coord.core.workflows.state.records import GOES_ON, NodeState, Why, WorkflowState

PAUSING: Final = frozenset({JobKind.PAUSE_AWAITED, JobKind.PAUSE_CALLED, JobKind.PAUSE_NODES})
_LOOKS_A_STEP: Final = 16  # at the finished tasks of a map


def pause_some(ctx: Context, tables: ChildTables, job: FamilyJob, at_most: int) -> int:
    """Do a part of a job that is `PAUSING`, and return the number of steps."""
    family, parent = tables.family, tables.tasks.tasks.get(job.parent)
    if job.kind == JobKind.PAUSE_AWAITED:
        run = job.parent if parent is None or parent.state is DEAD else 0
    else:
        run = family.controls.orphans.rows.get(job.parent) or 0
    if run and job.kind == JobKind.PAUSE_NODES:
        return _pause_nodes(ctx, tables, job, run, at_most)
    if not run or (children := family.children.get(job.parent)) is None:
        return 1
    serials = list(islice(children.between(job.first, job.last, (True, True)), at_most))
    for serial in serials:
        link = family.links[serial]
        if link.awaited or (link.called and job.kind == JobKind.PAUSE_CALLED):
            _pause(ctx, tables, serial, run)
    if len(serials) == at_most and serials[-1] < job.last:
        family.push(job._replace(first=serials[-1] + 1))
    return max(1, len(serials))


def _pause_nodes(ctx: Context, tables: ChildTables, job: FamilyJob, run: int, at_most: int) -> int:
    """Continue at the node with the place `job.first`, and at its task number `job.last`."""
    flows, workflow = tables.flows, tables.flows.workflows[job.parent]
    looks, limit = 0, at_most * _LOOKS_A_STEP
    for _, place in flows.nodes.keys_between((job.parent, job.first), (job.parent + 1, 0)):
        node, does = flows.nodes[job.parent, place], flows.graph(workflow).nodes[place].does
        serials = [node.task, node.workflow] if node.tasks is None else node.tasks
        if node.state is not NodeState.OPEN or (isinstance(does, Child) and does.abandon):
            serials = [0]
        for at in range(job.last if place == job.first else 0, max(1, len(serials))):
            if looks >= limit:
                tables.family.push(job._replace(first=place, last=at))
                return at_most
            is_paused = at < len(serials) and _pause(ctx, tables, serials[at], run, job.parent)
            looks += _LOOKS_A_STEP if is_paused else 1
    return min(at_most, 1 + looks // _LOOKS_A_STEP)


def _pause(ctx: Context, tables: ChildTables, serial: int, run: int, workflow: int = 0) -> bool:
    """Make a task or workflow an orphan, and then its descendants. Return False if it has ended."""
    tasks, family = tables.tasks, tables.family
    task, flow = tasks.tasks.get(serial), tables.flows.workflows.get(serial)
    if task is not None and not task.finished:
        family.visit_children(JobKind.PAUSE_CALLED, serial)
    elif flow is not None and flow.state in GOES_ON:
        family.push(FamilyJob(int(JobKind.PAUSE_NODES), serial))
    else:
        return False
    if serial in family.controls.orphans.rows:
        return True
    family.controls.add_orphan(serial, run, workflow=workflow)
    if task is not None and task.lease is not None:
        ctx.emit(EventKind.TASK_PAUSE_CHANGED, task.task_id)
    elif task is not None and must_rest(tasks, task):
        task, queue = tasks.tasks.edit(serial), tasks.queues.edit(task.queue)
        if task.state is READY or task.parked:
            requeue(ctx, tasks, queue, task, 0)
        else:
            leave_keyed(ctx, queue, task)
            come_to_rest(ctx, tasks, queue, task)
            if task.needs is not None:
                enter_keyed(queue, task, task.needs)
    return True


def review_orphans(ctx: Context, tables: ChildTables, serial: int) -> bool:
    """Do one step for a task or workflow that is due. Return whether it must be reviewed again."""
    controls, task = tables.family.controls, tables.tasks.tasks.get(serial)
    if tables.is_at_rest(serial):
        controls.note_rest(serial)
        if task is None:
            keys.suspend_turn(ctx, tables.flows, tables.flows.workflows.edit(serial))
    if not (orphan := controls.orphans.oldest(serial)):
        return False
    is_purged = task is None and serial not in tables.flows.workflows
    is_dead = task is not None and task.state is DEAD
    is_cancelled = task is not None and task.state is CANCELLED
    if is_purged or is_cancelled or (is_dead and serial in controls.exits):
        controls.drop_orphan(orphan)
        cancel_child(ctx, tables, orphan, serial)
        return True
    if is_dead or (run := _next_obstacle(tables, orphan)) == serial:
        return False
    if run:
        controls.orphans.discard(orphan)
        controls.orphans.add(orphan, run)
    else:
        _resume(ctx, tables, orphan)
    return True


def cancel_child(ctx: Context, tables: ChildTables, serial: int, parent: int) -> None:
    """Cancel a task or workflow together with its parent, unless it has ended or is stopping."""
    tasks, task = tables.tasks, tables.tasks.tasks.get(serial)
    if task is None and tables.flows.workflows[serial].state in GOES_ON:
        why = (int(Why.ASKED), f"its parent {task_id_of(parent)} was cancelled")
        workflow = tables.flows.workflows.edit(serial)
        stop(ctx, tables.flows, workflow, WorkflowState.CANCELLED, why, DEFAULT_GRACE_MS)
    elif task is not None and not task.finished:
        task = tasks.tasks.edit(serial)
        note_cause(ctx, task, Cause.PARENT_CANCELLED, parent)
        cancel(ctx, tasks, tasks.queues.edit(task.queue), task)


def _next_obstacle(tables: ChildTables, serial: int) -> int:
    """Return the run that an orphan must still wait for after a retry, or 0."""
    tasks, link = tables.tasks, tables.family.links.get(serial)
    if link is not None:
        owner = link.parent
    elif (task := tasks.tasks.get(serial)) is not None:
        owner = owner_of(tasks, task)
    else:
        owner = tables.flows.workflows[serial].parent[0]
    if run := tables.family.controls.orphans.rows.get(owner):
        return run
    if link is None:
        workflow = tables.flows.workflows.get(owner)
        return owner if workflow is not None and keys.is_queued(workflow) else 0
    caller = tasks.tasks.get(owner)
    if caller is None or caller.finished:
        return owner if caller is not None and caller.state is DEAD and link.awaited else 0
    return owner if _lacks_exclusion(tasks, caller, link) else 0


def _lacks_exclusion(tables: TaskTables, caller: Task, link: Link) -> bool:
    """Return whether a caller may have yet to regain its key, or a lock under which it has called a
    child. One that waits for anything but a lock has been claimed, and has replayed its handler."""
    wait = caller.wait if caller.state is SUSPENDED and not caller.parked else None
    if wait is not None and not any(name.startswith(LOCK_SIGNAL) for name in wait.names):
        return False
    if key_of(caller) is not None and (caller.lease is None or key_lost_at(tables, caller.serial)):
        return True
    rows, own = tables.locks.blocks.rows, [at for at in link.blocks if at[0] == caller.serial]
    return not all(at in rows and held_by_block(tables.locks, at, rows[at]) for at in own)


def _resume(ctx: Context, tables: ChildTables, serial: int) -> None:
    tasks, task = tables.tasks, tables.tasks.tasks.get(serial)
    tables.family.controls.drop_orphan(serial)
    if task is None:
        keys.resume_turn(ctx, tables.flows, tables.flows.workflows.edit(serial))
    elif task.is_at_rest:
        _end_rest(ctx, tasks, tasks.tasks.edit(serial))
    else:
        ctx.emit(EventKind.TASK_PAUSE_CHANGED, task.task_id)
    if (link := tables.family.links.get(serial)) is not None:
        set_covers(tasks, serial, link.blocks)
    mark_active(tasks, serial)


def _end_rest(ctx: Context, tables: TaskTables, task: Task) -> None:
    """A task regains its key and its locks as a retried one does, at its next claim. If it waits
    for a lock or has children, that claim cannot wait."""
    queue, was_in_line = tables.queues.edit(task.queue), is_in_line(task)
    leave_keyed(ctx, queue, task)
    task.is_at_rest = False
    if is_in_line(task) and not was_in_line:
        join_line(ctx, tables, queue, task)
    if task.needs is not None:
        enter_keyed(queue, task, task.needs)
    covers_children = key_of(task) is not None and task.serial in tables.family.children
    if task.parked:
        requeue(ctx, tables, queue, task, 0)
    elif task.state is SUSPENDED and (covers_children or tables.locks.blocks.count(task.serial)):
        wake(ctx, tables, task, Wakeup.MESSAGE)  # as by a message that is gone: the wait continues
