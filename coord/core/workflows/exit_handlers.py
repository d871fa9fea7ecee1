"""The handlers `on_failure` and `on_exit`: tasks that run after a workflow has ended.

The outcome is final before the first one starts, so a handler can neither change nor delay it. They
run one after the other, and `on_exit` runs however `on_failure` has ended. Like compensations, they
are not affected by pauses, deadlines, cancellations or budgets."""

from __future__ import annotations

from typing import Final

from coord.core.base.context import Context
from coord.core.base.refusal import Rejected
from coord.core.locks.transitions import check_held, pass_on
from coord.core.tasks.flows import Commit, TaskPlace
from coord.core.tasks.records import Task
from coord.core.tasks.spec import TaskSpec
from coord.core.tasks.states import TaskState
from coord.core.workflows.cleanup import HANDLER_NODE, ON_EXIT, ON_FAILURE
from coord.core.workflows.history import note, user_of
from coord.core.workflows.jobs import JobKind
from coord.core.workflows.making import make_task, refuse_task
from coord.core.workflows.records import EventKind, FlowNode, HandlerRun, Job, Why, Workflow
from coord.core.workflows.refusals import bad_commit, node_not_open, reason_of
from coord.core.workflows.sizes import parts_size
from coord.core.workflows.states import NOT_ENDED, TERMINAL, NodeState
from coord.core.workflows.tables import FlowTables
from coord.core.workflows.transitions import ITSELF, By, arm

_NAMES: Final = (ON_FAILURE, ON_EXIT)  # the unit of a task is the complement of its index here
_END_BYTES: Final = 16_384  # at most, of the payload without the workflow's input


def handler_spec(tables: FlowTables, workflow: Workflow, run: HandlerRun) -> TaskSpec:
    """Return the task that the definition has for a handler."""
    cleanup = tables.stored(workflow).definition.cleanup
    spec = cleanup.on_failure if run.name == ON_FAILURE else cleanup.on_exit
    assert spec is not None
    return spec


def start_next_handler(ctx: Context, tables: FlowTables, workflow: Workflow) -> None:
    """Create the task of the first handler that has not finished, unless it has one."""
    run = next((one for one in workflow.handlers if one.state in NOT_ENDED), None)
    if run is None or run.state != NodeState.BLOCKED:
        return
    spec = handler_spec(tables, workflow, run)
    refused = refuse_task(ctx, tables, workflow, spec, spec.needs)
    if refused is not None:
        failed = HandlerRun(run.name, int(NodeState.FAILED), 0, reason_of(refused))
        _finish(ctx, tables, workflow, failed, ITSELF)
        return
    note(ctx, tables, workflow, EventKind.HANDLER_STARTED, detail=run.name)
    _update(ctx, workflow, HandlerRun(run.name, int(NodeState.OPEN), ctx.revision + 1))
    unit = ~_NAMES.index(run.name)
    make_task(ctx, tables, workflow, HANDLER_NODE, FlowNode(), unit, spec, spec.needs)


def handler_ended(ctx: Context, tables: FlowTables, task: Task, by: By) -> None:
    """Record how the task of a handler has ended. `by`: who has committed its result."""
    run = HandlerRun(_name_of(task), int(NodeState.DONE), task.serial)
    if task.state is not TaskState.COMPLETED:
        state = NodeState.CANCELLED if task.state is TaskState.CANCELLED else NodeState.FAILED
        run = run._replace(state=int(state), why=(int(Why.TASK), task.task_id))
    _finish(ctx, tables, tables.workflows.edit(_serial_of(task)), run, by)


def _finish(ctx: Context, tables: FlowTables, workflow: Workflow, run: HandlerRun, by: By) -> None:
    """The retention restarts, so that there is time to look at a handler that has failed."""
    kind = EventKind.HANDLER_DONE if run.state == NodeState.DONE else EventKind.HANDLER_FAILED
    note(ctx, tables, workflow, kind, -1, by.actor, by.token, run.name)
    workflow.ended_ms = ctx.now_ms
    _update(ctx, workflow, run)
    tables.jobs.append(Job(JobKind.HANDLERS, workflow.serial))


def _update(ctx: Context, workflow: Workflow, run: HandlerRun) -> None:
    workflow.handlers = tuple([run if one.name == run.name else one for one in workflow.handlers])
    arm(ctx, workflow)


def check_retry(tables: FlowTables, task: Task) -> Rejected | None:
    """Return why the dead or cancelled task of a handler cannot run again, or None. It can as long
    as the ending that it handles is the current one."""
    workflow = tables.workflows[_serial_of(task)]
    is_latest = any(run.task == task.serial for run in workflow.handlers)
    if is_latest and workflow.state in TERMINAL and workflow.retention_ms:
        return None
    return node_not_open(workflow, _name_of(task), task.state.name, "ending")


def retried(ctx: Context, tables: FlowTables, task: Task) -> None:
    """The task of a handler returns to its queue."""
    workflow, name = tables.workflows.edit(_serial_of(task)), _name_of(task)
    note(ctx, tables, workflow, EventKind.HANDLER_STARTED, actor=user_of(ctx), detail=name)
    _update(ctx, workflow, HandlerRun(name, int(NodeState.OPEN), task.serial))


def check_commit(ctx: Context, tables: FlowTables, commit: Commit) -> Rejected | None:
    """Return why a handler cannot commit this with its result, or None. It can release locks."""
    for field in ("facts", "items", "children", "signals"):
        if getattr(commit, field):
            return bad_commit(field, "handler")
    for name, token in commit.releases:
        refused = check_held(ctx, tables.locks, ctx.name(name), token)
        if refused is not None:
            return refused
    return None


def carry_out(ctx: Context, tables: FlowTables, commit: Commit) -> None:
    """Carry out a commit that was checked."""
    for name, _ in commit.releases:
        pass_on(ctx, tables.locks, ctx.name(name))


def place_of(tables: FlowTables, task: Task) -> TaskPlace:
    """Return the place of a handler's task, for readers."""
    workflow_id = tables.workflows[_serial_of(task)].name[1]
    return TaskPlace(workflow_id, _name_of(task), None, 0, compensates=False, is_handler=True)


def input_size(tables: FlowTables, task: Task) -> int:
    """Return the most bytes that a handler's payload has. The input may be in base64."""
    workflow = tables.workflows[_serial_of(task)]
    return _END_BYTES + (len(workflow.input) + parts_size(workflow.parts)) * 4 // 3


def _serial_of(task: Task) -> int:
    assert task.flow is not None
    return task.flow.workflow


def _name_of(task: Task) -> str:
    assert task.flow is not None
    return _NAMES[~task.flow.unit]
