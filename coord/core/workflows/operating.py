"""What an operator does with a node in the place of its worker, and the time-outs of nodes."""

from __future__ import annotations

from typing import Final

from coord.core.base.context import Context
from coord.core.base.refusal import Rejected
from coord.core.tasks.states import DEAD
from coord.core.tasks.transitions import revive
from coord.core.workflows.approvals import time_out_approval
from coord.core.workflows.commands import ControlNode, NodeChanged, NodeControl
from coord.core.workflows.commits import give_items
from coord.core.workflows.definitions import Approval, Wait
from coord.core.workflows.evaluation import follow
from coord.core.workflows.history import user_of
from coord.core.workflows.lookup import node_within, place_here, workflow_here
from coord.core.workflows.records import FlowNode, Why, Workflow
from coord.core.workflows.refusals import node_not_found, node_not_open, workflow_ended
from coord.core.workflows.resuming import retry_ended, retry_in_children
from coord.core.workflows.signals import time_out_wait
from coord.core.workflows.sizes import results_size
from coord.core.workflows.states import GOES_ON, RESUME_LEVEL, NodeState
from coord.core.workflows.stopping import end_early
from coord.core.workflows.tables import FlowTables
from coord.core.workflows.transitions import By

_REVIVED_AT_ONCE: Final = 200


def control_node(ctx: Context, tables: FlowTables, command: ControlNode) -> Rejected | NodeChanged:
    """Retry, skip or complete a node that has not ended. A retry needs a dead task that the node
    waits for, and a node with running tasks ends as soon as these are cancelled."""
    found = workflow_here(ctx, tables, command.id)
    if isinstance(found, Rejected):
        return found
    if command.control == NodeControl.RETRY and ctx.level >= RESUME_LEVEL:
        return _retry_anywhere(ctx, tables, found, command)
    place = place_here(tables, found, command.node)
    if isinstance(place, Rejected):
        return place
    if found.state not in GOES_ON:
        return workflow_ended(found)
    known = tables.nodes.get((found.serial, place)) or FlowNode()
    if command.control == NodeControl.RETRY:
        return _retry(ctx, tables, found, place, known, command.node)
    if known.state not in {NodeState.BLOCKED, NodeState.OPEN} or known.goal:
        return node_not_open(found, command.node, known.state.name, "open")
    if command.control == NodeControl.COMPLETE and command.items:
        refused = give_items(ctx, tables, found, place, command.items)
        if refused is not None:
            return refused
    workflow, node = tables.workflows.edit(found.serial), tables.node_for_edit(found, place)
    goal = NodeState.SKIPPED
    if command.control == NodeControl.COMPLETE:
        goal, node.facts, node.results = NodeState.DONE, command.facts, (command.result,)
        tables.size += results_size(node.results)
    why = (int(Why.OPERATOR), command.reason)
    end_early(ctx, tables, workflow, place, goal, why, By(user_of(ctx)))
    follow(ctx, tables)
    return NodeChanged(int(node.state), node.mod_revision)


def _retry_anywhere(
    ctx: Context, tables: FlowTables, outer: Workflow, command: ControlNode
) -> Rejected | NodeChanged:
    """Retry a node of a workflow or of one of its children, and resume what has failed."""
    found = node_within(tables, outer, command.node)
    if found is None:
        return node_not_found(outer, command.node)
    workflow, place = found
    graph = tables.graph(workflow)
    if workflow.state not in GOES_ON:
        return retry_ended(ctx, tables, workflow, place, command.reason)
    if graph.starts_workflows(place):
        return retry_in_children(ctx, tables, workflow, place)
    node = tables.nodes.get((workflow.serial, place)) or FlowNode()
    return _retry(ctx, tables, workflow, place, node, graph.nodes[place].name)


def _retry(
    ctx: Context, tables: FlowTables, workflow: Workflow, place: int, node: FlowNode, name: str
) -> Rejected | NodeChanged:
    """Put the dead tasks back that a node asks about, so many at once."""
    if not node.asks:
        return node_not_open(workflow, name, node.state.name, "asks")
    tasks, left = tables.tasks, _REVIVED_AT_ONCE
    for unit, serial in enumerate([node.task] if node.tasks is None else node.tasks):
        task = None if node.is_to_redo(unit) else tasks.tasks.get(serial)
        if task is not None and task.state is DEAD and node.asks and left:
            revive(ctx, tasks, tasks.queues.edit(task.queue), tasks.tasks.edit(serial))
            left -= 1
    if left == _REVIVED_AT_ONCE:
        return node_not_open(workflow, name, node.state.name, "tasks")
    return NodeChanged(int(node.state), node.mod_revision)


def node_due(ctx: Context, tables: FlowTables, key: tuple[int, int]) -> None:
    """An approval or a wait has waited long enough."""
    workflow, node = tables.workflows.edit(key[0]), tables.nodes.edit(key)
    does = tables.graph(workflow).nodes[key[1]].does
    if isinstance(does, Approval):
        time_out_approval(ctx, tables, workflow, key[1], node, does)
    elif isinstance(does, Wait):
        time_out_wait(ctx, tables, workflow, key[1], node, does)
