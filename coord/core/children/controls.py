"""The command that pauses and resumes a run, and the job that releases held tasks.

The job looks at the present state, so its delay does not matter. See `coord.core.tasks.controls`
for the rows."""

from __future__ import annotations

from typing import Final

from coord.common.records import dataclass
from coord.core.base.access import Access, Thing, Verb
from coord.core.base.bounds import validate_name
from coord.core.base.context import Context
from coord.core.base.levels import PURGED_PAUSE_LEVEL
from coord.core.base.refusal import Rejected
from coord.core.children.orphans import review_orphans
from coord.core.children.state import ChildTables
from coord.core.children.waiting import review_waits
from coord.core.domain import CommandSpec
from coord.core.tasks.commands.shared import SUBMITS, settle_named
from coord.core.tasks.commands.submit import TaskChanged
from coord.core.tasks.errors import task_finished, task_not_found
from coord.core.tasks.holding import holding_pause, paused_by, set_paused
from coord.core.tasks.labels import EXIT_LABEL
from coord.core.tasks.records import serial_of
from coord.core.tasks.states import READY, TaskState
from coord.core.tasks.tables import TaskTables
from coord.core.tasks.transitions import relabel, requeue


@dataclass(slots=True)
class PauseTask:
    """See coord.v1.PauseTaskRequest."""

    task_id: str
    resume: bool = False


def _pause(ctx: Context, tables: ChildTables, command: PauseTask) -> Rejected | TaskChanged:
    """Ready descendants leave their queues only when a claim reaches them. Once a paused run
    has been purged, resuming any of its descendants ends its pause."""
    tasks, task = tables.tasks, tables.tasks.task_here(ctx, command.task_id)
    serial = serial_of(command.task_id)
    resumes_agent = command.resume and tasks.mail.hooks.resume_agent(ctx, serial)
    if task is None:
        if resumes_agent or (command.resume and _resume_purged(ctx, tables, serial)):
            return TaskChanged(int(TaskState.COMPLETED), ctx.revision)
        return task_not_found(command.task_id)
    if task.finished and not command.resume:
        return task_finished(task)
    above = paused_by(tasks, task.serial) if command.resume else 0
    run = above if above and above not in tasks.tasks else task.serial
    if command.resume == (run in tables.family.controls.pauses):
        set_paused(ctx, tasks, run, paused=not command.resume)
        ctx.next_revision()
        if task.serial in tables.family.controls.held.rows:
            _release(ctx, tasks, task.serial)
        elif task.state is READY and holding_pause(tasks, task):
            requeue(ctx, tasks, tasks.queues.edit(task.queue), tasks.tasks.edit(task.serial), 0)
    return TaskChanged(int(task.state), ctx.revision)


def _resume_purged(ctx: Context, tables: ChildTables, serial: int) -> bool:
    """End the pause of a purged run, if the caller could have started its newest child."""
    children = tables.family.children.get(serial)
    if (
        ctx.level < PURGED_PAUSE_LEVEL
        or not children
        or serial not in tables.family.controls.pauses
    ):
        return False
    if (task := tables.tasks.tasks.get(children.last())) is not None:
        verb, thing, name = Verb.SUBMIT, Thing.QUEUE, task.queue
    else:
        workflow = tables.flows.workflows[children.last()]
        verb, thing = Verb.START, Thing.WORKFLOW
        name = workflow.name[0], tables.flows.stored(workflow).definition.name
    if name[0] != ctx.namespace or not (ctx.caller is None or ctx.caller.may(verb, thing, name)):
        return False
    set_paused(ctx, tables.tasks, serial, paused=False)
    ctx.next_revision()
    return True


PAUSE_TASK: Final = CommandSpec(
    PauseTask,
    _pause,
    access=Access(
        "coord.v1.Tasks/Pause",
        SUBMITS,
        lambda command: command.task_id + (" (resume)" if command.resume else ""),
        audited=lambda command: True,
    ),
    validate=lambda command, level: validate_name("task_id", command.task_id),
    settle=lambda ctx, tables, command: settle_named(ctx, tables.tasks, command),
)


def review(ctx: Context, tables: ChildTables, serial: int) -> None:
    """Do one step for a task or workflow that is due. It stays due if there may be more.
    A negated serial stands for the tasks that wait for that run's turns: see `Controls.held`."""
    tasks, controls = tables.tasks, tables.family.controls
    review_waits(ctx, tables, serial)
    if tables.family.jobs.size:  # a dead run has exited, and must cancel its children first
        return
    if controls.orphans.rows.size and review_orphans(ctx, tables, serial):
        controls.make_due(serial)
        return
    is_gone = serial not in tasks.tasks and serial not in tables.family.children
    if is_gone:
        set_paused(ctx, tasks, serial, paused=False)
    is_holding = serial in controls.pauses or -serial in controls.kept
    if not is_holding and (held := controls.held.newest(serial)):
        _release(ctx, tasks, held)
        controls.review(serial)
    elif tables.is_active(serial):
        return
    elif serial in controls.exits and (cleanup := controls.pending.newest(serial)):
        _start_cleanup(ctx, tasks, cleanup, serial)
        controls.review(serial)
    else:
        if is_gone and serial in controls.exits:
            controls.exits.remove(serial)
        if caller := controls.active.rows.get(serial):
            controls.active.discard(serial)
            controls.review(caller)


def _release(ctx: Context, tables: TaskTables, serial: int) -> None:
    """Return a held task to its queue, unless another pause holds it."""
    task = tables.tasks.edit(serial)
    requeue(ctx, tables, tables.queues.edit(task.queue), task, 0)


def _start_cleanup(ctx: Context, tables: TaskTables, serial: int, run: int) -> None:
    """A started cleanup is an active descendant of its run, so the next one waits for it."""
    controls = tables.family.controls
    controls.pending.discard(serial)
    if serial not in tables.tasks:
        return
    task, state = tables.tasks.edit(serial), TaskState(controls.exits[run])
    if not task.finished:
        relabel(ctx, tables, task, {**dict(task.labels), EXIT_LABEL: state.name.lower()})
        total_ms = task.options.total_timeout_ms
        task.dies_at_ms = ctx.now_ms + total_ms if total_ms else 0
        requeue(ctx, tables, tables.queues.edit(task.queue), task, task.options.delay_ms)
