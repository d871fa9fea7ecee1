"""The commands that apply a bulk action to one batch of tasks or workflows. The domain has no rows
of its own."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Final

from coord.common.records import NamedTuple, dataclass
from coord.core.base.access import ALL_NAMES, Access, Need, Span, Thing, Verb, only
from coord.core.base.bounds import check_items, check_range, check_utf8_size, validate_name
from coord.core.base.context import Context
from coord.core.base.levels import PRIORITY_LEVEL
from coord.core.base.limits import LIMITS, Limits
from coord.core.base.refusal import Rejected
from coord.core.base.replies import ReplyKind
from coord.core.base.table import Table
from coord.core.bulk.rules import (
    LEVEL_8_TASK_STATES,
    TASK_STATES,
    WORKFLOW_STATES,
    Action,
    States,
    check_new_priority,
    check_states,
    is_covered,
    task_exclusion,
    wanted_states,
    workflow_exclusion,
)
from coord.core.domain import CommandSpec, Domain, Trim
from coord.core.state import State
from coord.core.tasks.attempts.leases import settle_task
from coord.core.tasks.causes import note_cancellation
from coord.core.tasks.commands.priority import set_priority
from coord.core.tasks.lifecycle.descendants import is_left_to_caller
from coord.core.tasks.lifecycle.ending import cancel, forget
from coord.core.tasks.lifecycle.readmitting import exclusive_run, readmit
from coord.core.tasks.records import Task, serial_of
from coord.core.tasks.retention import forget_completed
from coord.core.tasks.tables import TaskTables
from coord.core.tasks.transitions import drop_outdated_arrivals
from coord.core.workflows.evaluation.engine import follow
from coord.core.workflows.evaluation.rerun import reopen
from coord.core.workflows.lifecycle.instances import begin_purge
from coord.core.workflows.lifecycle.transitions import DEFAULT_GRACE_MS, By, arm, stop
from coord.core.workflows.operations.common import NODE_US, STEP_US, settle_workflow
from coord.core.workflows.operations.redrive import plan_resume
from coord.core.workflows.state.history import user_of
from coord.core.workflows.state.records import Why, Workflow, WorkflowState
from coord.core.workflows.state.tables import FlowTables, find_workflow

_TASK_US: Final = 25
_MAX_REVISION: Final = (1 << 64) - 1


class BulkTables:
    """The tables of other domains that bulk actions change."""

    __slots__ = ("flows", "tasks")

    def __init__(self, flows: FlowTables) -> None:
        self.flows = flows
        self.tasks: TaskTables = flows.tasks

    def tables(self) -> list[Table[Any, Any]]:
        return []


@dataclass(slots=True)
class BulkTasks:
    """See coord.v1.BulkTasksRequest."""

    action: int
    ids: tuple[str, ...]
    revision: int
    queue: str = ""
    states: tuple[int, ...] = ()
    reason: str = ""
    unchanged_since: int = 0
    priority: int | None = None


@dataclass(slots=True)
class BulkWorkflows:
    """See coord.v1.BulkWorkflowsRequest."""

    action: int
    ids: tuple[str, ...]
    revision: int
    name: str = ""
    states: tuple[int, ...] = ()
    reason: str = ""


class BulkApplied(NamedTuple):
    """See coord.v1.BulkApplyResponse."""

    processed: int
    changed: int
    failures: tuple[tuple[str, Rejected], ...]
    revision: int


class _Named(NamedTuple):
    id: str


def _check_id(one: str) -> Rejected | None:
    return validate_name("id", one)


def _validate(command: BulkTasks | BulkWorkflows, of: States) -> Rejected | None:
    return (
        check_states(command.action, command.states, of)
        or check_items("ids", command.ids, _check_id)
        or check_range("revision", command.revision, 1, _MAX_REVISION)
        or check_utf8_size("reason", command.reason, LIMITS.max_note_bytes)
    )


def _validate_tasks(command: BulkTasks, level: int) -> Rejected | None:
    return (
        _validate(command, TASK_STATES if level >= PRIORITY_LEVEL else LEVEL_8_TASK_STATES)
        or check_new_priority(command.action, command.priority)
        or validate_name("queue", command.queue, empty_allowed=True)
    )


def _without_priority(command: BulkTasks) -> None:
    command.priority = None


def _validate_workflows(command: BulkWorkflows, level: int) -> Rejected | None:
    return _validate(command, WORKFLOW_STATES) or validate_name(
        "name", command.name, empty_allowed=True
    )


def _scope(command: BulkTasks | BulkWorkflows) -> str:
    return command.queue if isinstance(command, BulkTasks) else command.name


def _spans(state: State, namespace: str, command: BulkTasks | BulkWorkflows) -> Iterable[Span]:
    name = _scope(command)
    return (only(name) if name else ALL_NAMES,)


def _subject(command: BulkTasks | BulkWorkflows) -> str:
    """A request may be denied before it is validated."""
    verb = Action(command.action).name.lower() if command.action in LEVEL_8_TASK_STATES else "?"
    if isinstance(command, BulkTasks) and command.priority is not None:
        verb = f"priority {command.priority} for"
    return f"{verb} {len(command.ids)} in {_scope(command) or '*'}"


def _tasks_cost(state: State, namespace: str, command: BulkTasks) -> int:
    return len(command.ids) * _TASK_US


def _workflows_cost(state: State, namespace: str, command: BulkWorkflows) -> int:
    return state.limits.max_workflow_steps * STEP_US


def _settle_tasks(ctx: Context, tables: BulkTables, command: BulkTasks) -> None:
    for task_id in command.ids:
        settle_task(ctx, tables.tasks, serial_of(task_id))


def _apply_to_tasks(ctx: Context, tables: BulkTables, command: BulkTasks) -> BulkApplied:
    tasks, action, changed = tables.tasks, command.action, 0
    states = wanted_states(action, command.states, TASK_STATES)
    processed = 0
    failures: list[tuple[str, Rejected]] = []
    for task_id in command.ids:
        if processed and (ctx.scans_left <= 0 or changed >= len(command.ids)):  # gangs add tasks
            break
        processed += 1
        task = tasks.task_here(ctx, task_id)
        if task is not None and action == Action.RETRY:
            tasks.mail.hooks.count_check(ctx, task)
        if (
            task is not None
            and task.state in states
            and is_covered(action, command.revision, task)
            and command.queue in {"", task.queue[1]}
            and not 0 < command.unchanged_since < task.mod_revision
            and not _is_left_to_caller(tasks, command, task.serial, task.mod_revision)
        ):
            if task_exclusion(tasks, action, task, ctx.level, command.priority):
                if action == Action.RETRY and (refused := _overlap(ctx, tasks, task)):
                    failures.append((task_id, refused))
            elif command.priority is None:
                _change_task(ctx, tasks, task, command)
                changed += 1
            else:
                changed += set_priority(ctx, tasks, task, command.priority)
    if changed and action == Action.DELETE:
        ctx.next_revision()
    return BulkApplied(processed, changed, tuple(failures), ctx.revision)


def _is_left_to_caller(
    tables: TaskTables, command: BulkTasks | BulkWorkflows, serial: int, ended: int
) -> bool:
    is_retry = command.action == Action.RETRY
    return is_retry and is_left_to_caller(tables, serial, ended, command.revision)


def _overlap(ctx: Context, tables: TaskTables, task: Task) -> Rejected | None:
    """Return the refusal of a run whose schedule is busy. The count cannot exclude such a run if
    the action itself makes the schedule busy. No run is exclusive below LIFECYCLE_LEVEL."""
    run = exclusive_run(tables, task, ctx.level)
    return None if run is None else tables.schedules.check(run)


def _change_task(ctx: Context, tables: TaskTables, found: Task, command: BulkTasks) -> None:
    queue, task = tables.queues.edit(found.queue), tables.tasks.edit(found.serial)
    if command.action == Action.CANCEL:
        note_cancellation(ctx, task, command.reason)
        cancel(ctx, tables, queue, task)
        drop_outdated_arrivals(tables, queue, 2)  # or the next reader has to drop them all
    elif command.action == Action.RETRY:
        readmit(ctx, tables, task)
    elif task.serial in tables.finished:
        forget(ctx, tables, task.serial)
    else:
        forget_completed(ctx, tables, queue, task)


def _apply_to_workflows(ctx: Context, tables: BulkTables, command: BulkWorkflows) -> BulkApplied:
    """Stop early when the entry has used up its evaluation steps. So a bulk action cannot pile up
    jobs that other workflows would have to wait for."""
    flows, action = tables.flows, command.action
    states = wanted_states(action, command.states, WORKFLOW_STATES)
    processed = changed = 0
    failures: list[tuple[str, Rejected]] = []
    for workflow_id in command.ids:
        if processed and ctx.steps_left <= 0:
            break
        processed += 1
        settle_workflow(ctx, flows, _Named(workflow_id))
        found = find_workflow(flows, ctx.namespace, workflow_id)
        if (
            found is not None
            and found.state in states
            and is_covered(action, command.revision, found)
            and command.name in {"", flows.stored(found).definition.name}
            and not workflow_exclusion(flows, action, found)
            and not _is_left_to_caller(tables.tasks, command, found.serial, found.stopped)
        ):
            refused = _change_workflow(ctx, flows, found, command)
            if refused is None:
                changed += 1
            else:
                failures.append((workflow_id, refused))
            follow(ctx, flows)
    return BulkApplied(processed, changed, tuple(failures), ctx.revision)


def _change_workflow(
    ctx: Context, tables: FlowTables, found: Workflow, command: BulkWorkflows
) -> Rejected | None:
    by = By(user_of(ctx))
    if command.action == Action.RETRY:
        ctx.steps_left -= 1 + (tables.graph(found).count + found.tasks) * NODE_US // STEP_US
        plan = plan_resume(tables, found, ctx.level)
        if isinstance(plan, Rejected):
            return plan
        reopen(ctx, tables, tables.workflows.edit(plan[0].serial), by, command.reason)
        return None
    workflow = tables.workflows.edit(found.serial)
    if command.action == Action.CANCEL:
        why = (int(Why.ASKED), command.reason)
        stop(ctx, tables, workflow, WorkflowState.CANCELLED, why, DEFAULT_GRACE_MS, by)
    else:
        ctx.next_revision()
        begin_purge(ctx, tables, workflow)
        arm(ctx, workflow)
    return None


def _make_tables(limits: Limits, parts: Mapping[str, Any]) -> BulkTables:
    return BulkTables(parts["workflows"])


def _check(state: State) -> None:
    """The invariants of tasks and workflows cover everything that this domain changes."""


def _size(tables: BulkTables) -> int:
    return 0


BULK: Final = Domain(
    "bulk",
    tables=_make_tables,
    check=_check,
    size=_size,
    commands=(
        CommandSpec(
            BulkTasks,
            _apply_to_tasks,
            access=Access(
                "coord.v1.Bulk/ApplyToTasks", (Need(Verb.MANAGE, Thing.QUEUE, _spans),), _subject
            ),
            validate=_validate_tasks,
            settle=_settle_tasks,
            cost=_tasks_cost,
            trims=(Trim(PRIORITY_LEVEL, _without_priority),),
        ),
        CommandSpec(
            BulkWorkflows,
            _apply_to_workflows,
            access=Access(
                "coord.v1.Bulk/ApplyToWorkflows",
                (Need(Verb.MANAGE, Thing.WORKFLOW, _spans),),
                _subject,
            ),
            validate=_validate_workflows,
            cost=_workflows_cost,
        ),
    ),
    replies={280: ReplyKind(BulkApplied)},
)
