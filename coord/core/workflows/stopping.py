"""The end of workflows that do not complete: what is open is cancelled, a part at a time."""

from __future__ import annotations

from typing import Final

from coord.core.base.context import Context
from coord.core.tasks.attempts.suspension import stop_task
from coord.core.tasks.states import CLAIMED
from coord.core.workflows.definitions import Child
from coord.core.workflows.events import WorkflowEvent
from coord.core.workflows.history import note
from coord.core.workflows.jobs import JobKind
from coord.core.workflows.nested import stop_child
from coord.core.workflows.outcomes import decide, settle_map, sum_up_map
from coord.core.workflows.records import EventKind, FlowNode, Job, Reason, Why, Workflow
from coord.core.workflows.states import GOES_ON, NodeState, WorkflowState
from coord.core.workflows.tables import FlowTables
from coord.core.workflows.transitions import ITSELF, By, end_node, has_ended

_STOPPED: Final[Reason] = (int(Why.STOPPED), "")
_SUMMING_LEVEL: Final = 7  # from which on a map is summed up even if none of its tasks runs
_LOOKS_A_STEP: Final = 16  # at nodes or tasks for which nothing is to be done


def stop_nodes(ctx: Context, tables: FlowTables, workflow: Workflow, first: int) -> int:
    """Cancel the open nodes of a workflow from place `first` on. Return the steps that it took."""
    looks, steps, place = 0, 0, first
    if workflow.state is not WorkflowState.CANCELLING:
        return 1
    while steps + looks // _LOOKS_A_STEP < ctx.steps_left:
        key = next(
            tables.nodes.keys_between((workflow.serial, place), (workflow.serial + 1, 0)), None
        )
        if key is None:
            if not workflow.open:
                tables.jobs.append(Job(JobKind.UNDO, workflow.serial))
            return max(1, steps)
        if tables.nodes[key].state is NodeState.OPEN:
            _stop_node(ctx, tables, workflow, key[1], tables.nodes.edit(key))
            steps += 1
        looks, place = looks + 1, key[1] + 1
    tables.jobs.append(Job(JobKind.STOP, workflow.serial, place))
    return max(1, steps)


def _stop_node(
    ctx: Context, tables: FlowTables, workflow: Workflow, place: int, node: FlowNode
) -> None:
    """Cancel an open node. It ends as soon as its tasks have ended, or the workflow that it waits
    for."""
    does = tables.graph(workflow).nodes[place].does
    if node.workflow:
        tables.jobs.append(Job(JobKind.STOP_CHILD, workflow.serial, place))
        if isinstance(does, Child) and not does.abandon:
            return
    if not node.goal:
        node.goal, node.why = int(NodeState.CANCELLED), _STOPPED
    node.asks = 0
    if node.live:
        tables.jobs.append(Job(JobKind.STOP_ITEMS, workflow.serial, place))
    elif node.tasks is not None:
        settle_map(ctx, tables, workflow, place, node)
    else:
        end_node(ctx, tables, workflow, place, NodeState(node.goal), node.why)


def stop_tasks(ctx: Context, tables: FlowTables, workflow: Workflow, place: int, first: int) -> int:
    """Cancel the tasks of a node from number `first` on, or the workflows of a map. Within the
    grace of its workflow, those that run may go on. Return the steps that it took."""
    node, looks, steps, at = tables.nodes[workflow.serial, place], 0, 0, first
    serials = [node.task] if node.tasks is None else node.tasks
    while at < len(serials) and node.live:
        if steps + looks // _LOOKS_A_STEP >= ctx.steps_left:
            tables.jobs.append(Job(JobKind.STOP_ITEMS, workflow.serial, place, at))
            break
        steps += _stop_one(ctx, tables, workflow, place, serials[at])
        looks, at = looks + 1, at + 1
    return max(1, steps)


def _stop_one(
    ctx: Context, tables: FlowTables, workflow: Workflow, place: int, serial: int
) -> bool:
    """Cancel one task, or one workflow of a map. Return whether there was something to do."""
    task, child = tables.tasks.tasks.get(serial), tables.workflows.get(serial)
    if child is not None and child.state in GOES_ON and not child.abandoned:
        stop_child(ctx, tables, workflow, place, child)
        return True
    spares = workflow.state is WorkflowState.CANCELLING and workflow.revoked_ms > 0
    if task is None or task.finished:
        return False
    if spares and task.state is CLAIMED:
        ctx.emit(WorkflowEvent.TASK_ENDING, task.task_id)
        return False
    stop_task(ctx, tables.tasks, task)
    return True


def end_early(
    ctx: Context,
    tables: FlowTables,
    workflow: Workflow,
    place: int,
    goal: NodeState,
    why: Reason,
    by: By = ITSELF,
) -> None:
    """End a node that has not ended, and whatever it waits for. If tasks of it run, it ends as soon
    as these are cancelled."""
    node = tables.node_for_edit(workflow, place)
    if node.workflow:
        tables.jobs.append(Job(JobKind.STOP_CHILD, workflow.serial, place))
    is_open_map = node.tasks is not None and node.state is NodeState.OPEN
    if is_open_map and not node.live and ctx.level >= _SUMMING_LEVEL:
        ctx.next_revision()  # its own place in the order of compensation
        sum_up_map(ctx, node)
    if node.live:
        note(ctx, tables, workflow, EventKind.CONTROLLED, place, by.actor, detail=goal.name)
        decide(tables, workflow, place, node, goal, why)
    else:
        end_node(ctx, tables, workflow, place, goal, why, by)


def drop_added(ctx: Context, tables: FlowTables, workflow: Workflow, place: int, first: int) -> int:
    """Skip the nodes that a task has added, from number `first` on: the node of that task has ended
    without them. Return the steps that it took."""
    graph = tables.graph(workflow)
    added, steps, at = graph.children.get(place, []), 0, first
    why = (int(Why.ADDER), graph.nodes[place].name)
    while at < len(added) and workflow.state in GOES_ON:
        if steps >= ctx.steps_left:
            tables.jobs.append(Job(JobKind.DROP, workflow.serial, place, at))
            break
        node = tables.nodes.get((workflow.serial, added[at]))
        if not has_ended(node) and not (node is not None and node.goal):
            end_early(ctx, tables, workflow, added[at], NodeState.SKIPPED, why)
        steps, at = steps + 1, at + 1
    return max(1, steps)
