"""Cleanup at the end of a workflow: compensation, and then the exit handlers.

A workflow that does not complete is compensated. Nodes are undone in the reverse order of their
commits, one task at a time, and the items of a map in reverse order. If such a task fails, its node
is COMPENSATION_FAILED, and the others still follow.

A task that did not complete is undone too, if its journal records an effect. If the outcome of an
effect is unknown, the node is COMPENSATION_FAILED and an operator has to check it.

A node without a compensation of its own is undone by undoing the child workflows that it has
completed, the latest first. Such a child stays COMPLETED; only the states of its nodes change.

The handlers `on_failure` and `on_exit` start once the outcome is final, so they can neither change
nor delay it. They run in that order, and `on_exit` runs however `on_failure` has ended.

Pauses, deadlines, cancellations and budgets affect neither compensations nor handlers."""

from __future__ import annotations

from typing import Final

from coord.core.base.context import Context
from coord.core.base.levels import LOST_RESULTS_LEVEL
from coord.core.base.refusal import Rejected
from coord.core.base.values import size_of
from coord.core.tasks.flows import TaskPlace
from coord.core.tasks.records import Task, cleanup_unit, number_of_unit, task_id_of
from coord.core.tasks.spec import TaskSpec
from coord.core.tasks.states import TaskState
from coord.core.workflows.data.computed import read_by_options, task_of_node
from coord.core.workflows.data.declared import (
    declared_task,
    read_by_declaration,
)
from coord.core.workflows.data.inputs import result_to_undo
from coord.core.workflows.data.lost_results import is_task_deleted
from coord.core.workflows.data.reading import wait_for_values
from coord.core.workflows.definitions.model import options_of
from coord.core.workflows.errors import node_not_open, reason_of
from coord.core.workflows.evaluation.node_tasks import make_task, refuse_task
from coord.core.workflows.evaluation.outcomes import Trace, trace_of
from coord.core.workflows.lifecycle.extending import end_extension
from coord.core.workflows.lifecycle.transitions import ITSELF, By, arm, finish, wake_schedule
from coord.core.workflows.state.history import note, user_of
from coord.core.workflows.state.records import (
    HANDLER_NODE,
    NOT_ENDED,
    ON_EXIT,
    ON_FAILURE,
    TERMINAL,
    EventKind,
    FlowNode,
    HandlerRun,
    Job,
    JobKind,
    NodeState,
    Reason,
    Undo,
    Why,
    Workflow,
    WorkflowState,
)
from coord.core.workflows.state.tables import FlowTables, parts_size

_UNDOING: Final = frozenset({WorkflowState.CANCELLING, WorkflowState.COMPENSATING})
_HANDLERS: Final = (ON_FAILURE, ON_EXIT)  # the unit of a task is the complement of its index here
_END_BYTES: Final = 16_384  # at most, of the payload without the workflow's input


def undo_next(ctx: Context, tables: FlowTables, workflow: Workflow) -> int:
    """Undo the next thing, or end the workflow if there is nothing more. Return the steps that it
    took."""
    is_child = workflow.undo_state == Undo.RUNNING
    if not (is_child or workflow.state in _UNDOING) or workflow.open:
        return 1
    order = order_of_undo(tables, workflow)
    while order:
        place = order[-1][1]
        node = tables.nodes.edit((workflow.serial, place))
        if node.live:
            return 1
        if workflow.state is WorkflowState.CANCELLING:
            tables.enter_state(workflow, WorkflowState.COMPENSATING)
            workflow.revoked_ms = 0
            note(ctx, tables, workflow, EventKind.COMPENSATING)
            arm(ctx, workflow)
        if _undo_node(ctx, tables, workflow, place, node):
            return 1
        workflow.undone = order.pop()[0]
    if is_child:
        _child_undone(ctx, tables, workflow)
    else:
        finish(ctx, tables, workflow, WorkflowState(workflow.goal))
    return 1


def order_of_undo(tables: FlowTables, workflow: Workflow) -> list[tuple[int, int]]:
    """Return (revision of the commit, place) of the nodes that are still to be undone, the next one
    last."""
    if workflow.undo is None:
        nodes, undone = tables.graph(workflow).nodes, workflow.undone
        children = workflow.undoable or {}
        keys = tables.nodes.keys_between((workflow.serial, 0), (workflow.serial + 1, 0))
        workflow.undo = sorted(
            [
                (tables.nodes[key].committed, key[1])
                for key in keys
                if (
                    nodes[key[1]].compensate is not None
                    or key[1] in children
                    or tables.nodes[key].state is NodeState.COMPENSATING  # its last child is done
                )
                and tables.nodes[key].committed
                and (not undone or tables.nodes[key].committed < undone)
            ]
        )
    return workflow.undo


def _undo_node(
    ctx: Context, tables: FlowTables, workflow: Workflow, place: int, node: FlowNode
) -> bool:
    """Take the next step in undoing a node. Return False if nothing of it is left."""
    spec = tables.graph(workflow).nodes[place].compensate
    if spec is None:
        continues = _undo_next_child(ctx, tables, workflow, place, node)
    else:
        continues = _make_next_task(ctx, tables, workflow, place, node, spec)
    if not continues:
        _node_undone(ctx, tables, workflow, place, node)
    return continues


def _make_next_task(
    ctx: Context, tables: FlowTables, workflow: Workflow, place: int, node: FlowNode, spec: TaskSpec
) -> bool:
    """Make the next task that undoes a node. Return False if there is none."""
    is_given = not node.tasks and node.results is not None  # by an operator
    if node.state is not NodeState.COMPENSATING:
        node.state, node.goal = NodeState.COMPENSATING, 0
        node.undoing = 1 if is_given or node.tasks is None else len(node.tasks)
    while node.undoing:
        node.undoing -= 1
        serial = node.tasks[node.undoing] if node.tasks else node.task
        trace = trace_of(tables, serial)
        if tables.outcomes.get((workflow.serial, place, node.undoing)) is not None:
            trace = Trace.SOMETHING
        if trace is Trace.NOTHING and node.before:  # a loop, whose latest task has done nothing
            trace = trace_of(tables, node.before)
        if trace is Trace.NOTHING and not is_given:
            is_deleted = is_task_deleted(tables, workflow, place, node.undoing)
            if is_deleted and ctx.level >= LOST_RESULTS_LEVEL:
                _give_up(node, (int(Why.REFUSED), "the task to undo was deleted with its queue"))
            continue
        if trace is Trace.UNKNOWN:
            _give_up(node, (int(Why.UNKNOWN_EFFECT), task_id_of(serial)))
            continue
        undone = result_to_undo(tables, workflow, place, node, node.undoing)
        options = options_of(tables.graph(workflow).nodes[place].computed, undo=True)
        needed = read_by_options(tables, workflow, options, undone)
        unit = (place, node, cleanup_unit(node.undoing))
        needed += read_by_declaration(ctx.level, tables, workflow, spec, unit)
        if wait_for_values(ctx, tables, Job(JobKind.UNDO, workflow.serial), needed):
            node.undoing += 1
            return True
        task = task_of_node(ctx, tables, workflow, place, spec, undone)
        task = declared_task(ctx, tables, workflow, task, unit)
        if isinstance(task, Rejected):
            _give_up(node, reason_of(task))
            continue
        refused = refuse_task(ctx, tables, workflow, task, task.needs)
        if refused is None:
            make_task(
                ctx, tables, workflow, place, node, cleanup_unit(node.undoing), task, task.needs
            )
            return True
        _give_up(node, (int(Why.REFUSED), refused.reason.value))
    return False


def _node_undone(
    ctx: Context, tables: FlowTables, workflow: Workflow, place: int, node: FlowNode
) -> None:
    has_failed = node.goal == NodeState.COMPENSATION_FAILED
    node.state = NodeState.COMPENSATION_FAILED if has_failed else NodeState.COMPENSATED
    kind = EventKind.COMPENSATION_FAILED if has_failed else EventKind.COMPENSATED
    note(ctx, tables, workflow, kind, place, detail=node.why[1] if has_failed else "")
    node.mod_revision, node.since_ms = ctx.revision, ctx.now_ms
    if has_failed and workflow.undo_state == Undo.RUNNING:
        _give_up(tables.nodes.edit(workflow.parent[:2]), (int(Why.CHILD_UNDO), workflow.name[1]))


def _undo_next_child(
    ctx: Context, tables: FlowTables, workflow: Workflow, place: int, node: FlowNode
) -> bool:
    """Have the latest completed child of a node undone. Return False if none is left."""
    if node.state is not NodeState.COMPENSATING:
        node.state, node.goal = NodeState.COMPENSATING, 0
    serials = (workflow.undoable or {}).get(place)
    if not serials:
        return False
    child = tables.workflows.edit(serials[-1])
    if child.undo_state == Undo.POSSIBLE:
        child.undo_state = int(Undo.RUNNING)
        note(ctx, tables, child, EventKind.COMPENSATING, detail=workflow.name[1])
        tables.jobs.append(Job(JobKind.UNDO, child.serial))
    return True


def _child_undone(ctx: Context, tables: FlowTables, child: Workflow) -> None:
    """Let the parent of a child that has been undone continue. The child's retention restarts."""
    serial, place, _ = child.parent
    child.undo_state, child.undo, child.ended_ms = int(Undo.DONE), None, ctx.now_ms
    arm(ctx, child)
    undoable = tables.workflows.edit(serial).undoable
    assert undoable is not None
    undoable[place].pop()
    tables.jobs.append(Job(JobKind.UNDO, serial))


def _give_up(node: FlowNode, why: Reason) -> None:
    """Remember that something of a node cannot be undone. The rest of it is undone all the same."""
    node.goal, node.why = int(NodeState.COMPENSATION_FAILED), why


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
    spec = declared_task(ctx, tables, workflow, handler_spec(tables, workflow, run), None)
    if isinstance(spec, TaskSpec):
        spec = refuse_task(ctx, tables, workflow, spec, spec.needs) or spec
    if isinstance(spec, Rejected):
        failed = HandlerRun(run.name, int(NodeState.FAILED), 0, reason_of(spec))
        _finish_handler(ctx, tables, workflow, failed, ITSELF)
        return
    note(ctx, tables, workflow, EventKind.HANDLER_STARTED, detail=run.name)
    _update_handler(ctx, workflow, HandlerRun(run.name, int(NodeState.OPEN), ctx.revision + 1))
    unit = cleanup_unit(_HANDLERS.index(run.name))
    make_task(ctx, tables, workflow, HANDLER_NODE, FlowNode(), unit, spec, spec.needs)


def handler_ended(ctx: Context, tables: FlowTables, task: Task, by: By) -> None:
    """Record how the task of a handler has ended. `by`: who has committed its result."""
    run = HandlerRun(_name_of(task), int(NodeState.DONE), task.serial)
    if task.state is not TaskState.COMPLETED:
        state = NodeState.CANCELLED if task.state is TaskState.CANCELLED else NodeState.FAILED
        run = run._replace(state=int(state), why=(int(Why.TASK), task.task_id))
    _finish_handler(ctx, tables, tables.workflows.edit(_serial_of(task)), run, by)


def _finish_handler(
    ctx: Context, tables: FlowTables, workflow: Workflow, run: HandlerRun, by: By
) -> None:
    """The retention restarts, so that there is time to look at a handler that has failed."""
    kind = EventKind.HANDLER_DONE if run.state == NodeState.DONE else EventKind.HANDLER_FAILED
    note(ctx, tables, workflow, kind, -1, by.actor, by.token, run.name)
    workflow.ended_ms = ctx.now_ms
    _update_handler(ctx, workflow, run)
    wake_schedule(tables, workflow)
    tables.jobs.append(Job(JobKind.HANDLERS, workflow.serial))


def _update_handler(ctx: Context, workflow: Workflow, run: HandlerRun) -> None:
    workflow.handlers = tuple([run if one.name == run.name else one for one in workflow.handlers])
    arm(ctx, workflow)


def check_handler_retry(tables: FlowTables, task: Task) -> Rejected | None:
    """Return why the dead or cancelled task of a handler cannot run again, or None. It can as long
    as the ending that it handles is the current one."""
    workflow = tables.workflows[_serial_of(task)]
    is_latest = any(run.task == task.serial for run in workflow.handlers)
    if is_latest and workflow.state in TERMINAL and workflow.retention_ms:
        return None
    return node_not_open(workflow, _name_of(task), task.state.name, "ending")


def handler_retried(ctx: Context, tables: FlowTables, task: Task) -> None:
    """The task of a handler returns to its queue."""
    workflow, name = tables.workflows.edit(_serial_of(task)), _name_of(task)
    note(ctx, tables, workflow, EventKind.HANDLER_STARTED, actor=user_of(ctx), detail=name)
    end_extension(ctx, tables, workflow)
    _update_handler(ctx, workflow, HandlerRun(name, int(NodeState.OPEN), task.serial))


def place_of_handler(tables: FlowTables, task: Task) -> TaskPlace:
    """Return the place of a handler's task, for readers."""
    workflow_id = tables.workflows[_serial_of(task)].name[1]
    return TaskPlace(workflow_id, _name_of(task), None, 0, compensates=False, is_handler=True)


def handler_input_size(tables: FlowTables, task: Task) -> int:
    """Return the most bytes that a handler's payload has. The input may be in base64."""
    workflow = tables.workflows[_serial_of(task)]
    return _END_BYTES + (size_of(workflow.input) + parts_size(workflow.parts)) * 4 // 3


def _serial_of(task: Task) -> int:
    assert task.flow is not None
    return task.flow.workflow


def _name_of(task: Task) -> str:
    assert task.flow is not None
    return _HANDLERS[number_of_unit(task.flow.unit)]
