"""Compensation: what a workflow has done is undone, if it does not complete.

Nodes are undone in the reverse order of their commits, one task after the other, and the items of a
map in reverse order. The tasks are ordinary ones, but neither a pause nor a deadline holds for
them. If one of them fails, its node is COMPENSATION_FAILED, and the others follow all the same.

A task that did not complete is undone, too, if its journal says that an effect has happened. If
nobody knows whether one has, nothing is done by itself: the node is COMPENSATION_FAILED, and a
person has to look at it.

A node without a compensation of its own is undone by undoing the child workflows that it has
completed, the latest first. Such a child stays COMPLETED; only the states of its nodes change."""

from __future__ import annotations

from coord.core.base.context import Context
from coord.core.base.refusal import Rejected
from coord.core.tasks.records import task_id_of
from coord.core.tasks.spec import TaskSpec
from coord.core.workflows.computed import task_of_node
from coord.core.workflows.effects import Trace, trace_of
from coord.core.workflows.history import note
from coord.core.workflows.inputs import result_to_undo
from coord.core.workflows.jobs import JobKind
from coord.core.workflows.making import make_task, refuse_task
from coord.core.workflows.records import EventKind, FlowNode, Job, Reason, Undo, Why, Workflow
from coord.core.workflows.refusals import reason_of
from coord.core.workflows.states import NodeState, WorkflowState
from coord.core.workflows.tables import FlowTables
from coord.core.workflows.transitions import arm, finish

_UNDOING = frozenset({WorkflowState.CANCELLING, WorkflowState.COMPENSATING})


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
    ctx: Context,
    tables: FlowTables,
    workflow: Workflow,
    place: int,
    node: FlowNode,
    spec: TaskSpec,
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
            continue
        if trace is Trace.UNKNOWN:
            _give_up(node, (int(Why.UNKNOWN_EFFECT), task_id_of(serial)))
            continue
        undone = result_to_undo(tables, workflow, place, node, node.undoing)
        task = task_of_node(ctx, tables, workflow, place, spec, undone)
        if isinstance(task, Rejected):
            _give_up(node, reason_of(task))
            continue
        refused = refuse_task(ctx, tables, workflow, task, task.needs)
        if refused is None:
            make_task(ctx, tables, workflow, place, node, ~node.undoing, task, task.needs)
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


def release_children(ctx: Context, tables: FlowTables, workflow: Workflow, at_most: int) -> int:
    """Leave up to so many children that a purged workflow has kept to their own retention. Return
    their number."""
    released = 0
    for serials in (workflow.undoable or {}).values():
        while serials and released < at_most:
            child = tables.workflows.edit(serials.pop())
            child.undo_state = int(Undo.NONE)
            arm(ctx, child)
            released += 1
    return released


def _give_up(node: FlowNode, why: Reason) -> None:
    """Remember that something of a node cannot be undone. The rest of it is undone all the same."""
    node.goal, node.why = int(NodeState.COMPENSATION_FAILED), why
