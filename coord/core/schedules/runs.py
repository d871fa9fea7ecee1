"""Starting and cancelling the runs of a schedule. A run is admitted exactly as if the schedule's
author had submitted it at that moment, with the same rights and quotas."""

from __future__ import annotations

from typing import Any, Final

from coord.core.base.access import Thing, Verb
from coord.core.base.authors import Author, current_rights
from coord.core.base.context import Caller, Context
from coord.core.base.levels import ISOLATION_LEVEL
from coord.core.base.refusal import Rejected, denied
from coord.core.base.sentences import stored_text
from coord.core.schedules.errors import author_is_gone, may_not_cancel
from coord.core.schedules.records import Run, Schedule, Target, task_of
from coord.core.schedules.state import STARTED, ScheduleTables
from coord.core.tasks.causes import note_error
from coord.core.tasks.commands.shared import limits_in
from coord.core.tasks.labels import DUE_LABEL, SCHEDULE_LABEL
from coord.core.tasks.lifecycle.admitting import Submitted, admit
from coord.core.tasks.lifecycle.ending import cancel
from coord.core.tasks.lifecycle.origins import Kind, Origin
from coord.core.tasks.records import task_id_of
from coord.core.workflows.evaluation.engine import follow
from coord.core.workflows.lifecycle.transitions import DEFAULT_GRACE_MS, stop
from coord.core.workflows.operations.start import START, StartWorkflow, WorkflowStarted
from coord.core.workflows.state.records import Why, WorkflowState
from coord.core.workflows.state.tables import find_definition

START_US: Final = 200  # to start one run, without its payload


def run_id_of(run: Run) -> str:
    """Return the ID of the task or workflow."""
    return run.workflow_id or task_id_of(run.serial)


def check_rights(
    tables: ScheduleTables, caller: Any, namespace: str, target: Target
) -> Rejected | None:
    """Return why a caller may not start a target itself, or None."""
    if target.definition:
        stored = find_definition(tables.flows, namespace, target.definition)
        # An unknown definition is refused as such, so that a client can store it and retry.
        needs = [] if stored is None else [(Verb.START, Thing.WORKFLOW, stored.definition.name)]
    else:
        needs = [(Verb.SUBMIT, Thing.QUEUE, dict(target.options)["queue"])]
        needs += [(Verb.USE, Thing.LIMIT, limit) for limit in limits_in(target.needs)]
    for verb, thing, name in needs:
        if not caller.may(verb, thing, (namespace, name)):
            return denied(caller.user, verb, thing, namespace)
    return None


def grants_of(
    ctx: Context, tables: ScheduleTables, author: Author | None, target: Target
) -> Caller | Rejected | None:
    """Return the author's current rights if they cover the target, and None if no rules hold."""
    if author is None or ctx.rules is None:
        return None
    grants = current_rights(ctx, author)
    if grants is None:
        return author_is_gone(author.user)
    return check_rights(tables, grants, ctx.namespace, target) or grants


def start_run(
    ctx: Context, tables: ScheduleTables, schedule: Schedule, due_ms: int, *, is_backfill: bool
) -> Rejected | Run:
    """Start a run for `ctx.caller`. `schedule` comes from `edit`."""
    target, name = schedule.target, schedule.name[1]
    if target.definition:
        attributes = {**dict(target.labels), SCHEDULE_LABEL: name, DUE_LABEL: due_ms}
        command = StartWorkflow("", target.definition, schedule.payload)
        command.attributes = tuple(sorted(attributes.items()))
        command.retention_ms = dict(target.options).get("retention_ms", 0)
        started: Any = START.handler(ctx, tables.flows, command)
        if not isinstance(started, WorkflowStarted):
            refused: Rejected = started
            return refused
        follow(ctx, tables.flows)
        run = Run(started.revision, started.id, due_ms, is_backfill)
    else:
        spec = task_of(schedule)
        spec.labels |= {SCHEDULE_LABEL: name, DUE_LABEL: str(due_ms)}
        submitted = admit(ctx, tables.tasks, [spec], Origin(Kind.SCHEDULE))
        if not isinstance(submitted, Submitted):
            return submitted
        run = Run(submitted.tasks[0][1], "", due_ms, is_backfill)
    schedule.started += 1
    tables.add_to_total(STARTED, 1)
    schedule.problem = None
    return run


def check_cancel(
    ctx: Context, tables: ScheduleTables, author: Caller | None, run: Run
) -> Rejected | None:
    """Return why an author may not cancel an open run. The workflows that were started under its
    own settings need no further right."""
    if author is None or ctx.level < ISOLATION_LEVEL:
        return None
    if run.workflow_id:
        name = tables.flows.stored(tables.flows.workflows[run.serial]).definition.name
        allowed = not run.is_inherited or author.may(Verb.MANAGE, Thing.WORKFLOW, ctx.name(name))
    else:
        allowed = author.may(Verb.SUBMIT, Thing.QUEUE, tables.tasks.tasks[run.serial].queue)
    return None if allowed else may_not_cancel(author.user, run_id_of(run))


def cancel_run(ctx: Context, tables: ScheduleTables, schedule: Schedule, run: Run) -> None:
    """Cancel an open run. A task ends immediately, and a workflow after its grace period."""
    reason = stored_text(ctx.level, f"superseded by the next run of schedule {schedule.name[1]!a}")
    if run.workflow_id:
        workflow, why = tables.flows.workflows.edit(run.serial), (int(Why.ASKED), reason)
        stop(ctx, tables.flows, workflow, WorkflowState.CANCELLED, why, DEFAULT_GRACE_MS)
        follow(ctx, tables.flows)
    else:
        task = tables.tasks.tasks.edit(run.serial)
        note_error(task, reason)
        cancel(ctx, tables.tasks, tables.tasks.queues.edit(task.queue), task)
