"""What a workflow still owes after it has ended: its handlers have to run, and its parent may ask
for its compensation. It is not purged before that.

This module only records these debts. `coord.core.workflows.exit_handlers` and
`coord.core.workflows.compensation` do the work."""

from __future__ import annotations

from bisect import insort
from typing import Final

from coord.core.base.context import Context
from coord.core.tasks.records import Task
from coord.core.workflows.definitions import Child, Node
from coord.core.workflows.jobs import JobKind
from coord.core.workflows.records import HandlerRun, Job, Undo, Workflow
from coord.core.workflows.states import GOES_ON, NOT_ENDED, WorkflowState
from coord.core.workflows.tables import FlowTables

CLEANUP_LEVEL: Final = 8
ON_FAILURE: Final = "on_failure"
ON_EXIT: Final = "on_exit"

HANDLER_NODE: Final = -1
"""The node in the `FlowPlace` of a handler's task. Handlers are not part of the graph."""

_BEFORE_COMPENSATION: Final = GOES_ON | {WorkflowState.CANCELLING}
_LOOKS_A_STEP: Final = 64  # of `Context.steps_left`: to look at so many nodes takes as long


def is_handler(task: Task) -> bool:
    """Return whether a task is the `on_failure` or `on_exit` handler of a workflow."""
    return task.flow is not None and task.flow.node == HANDLER_NODE


def has_pending_handlers(workflow: Workflow) -> bool:
    """Return whether a handler of a workflow waits or runs."""
    return any(run.state in NOT_ENDED for run in workflow.handlers)


def is_retained(workflow: Workflow) -> bool:
    """Return whether a workflow that has ended is needed for cleanup, whatever its retention."""
    return workflow.undo_state in {Undo.POSSIBLE, Undo.RUNNING} or has_pending_handlers(workflow)


def plan_cleanup(ctx: Context, tables: FlowTables, workflow: Workflow) -> None:
    """Record what follows from the ending that a workflow has just reached."""
    cleanup = tables.stored(workflow).definition.cleanup
    is_completed = workflow.state is WorkflowState.COMPLETED
    workflow.handlers = ()
    if cleanup.on_failure is not None and not is_completed:
        workflow.handlers += (HandlerRun(ON_FAILURE),)
    if cleanup.on_exit is not None:
        workflow.handlers += (HandlerRun(ON_EXIT),)
    if workflow.handlers:
        tables.jobs.append(Job(JobKind.HANDLERS, workflow.serial))
    if is_completed and _parent_may_undo(tables, workflow) and _has_undo(ctx, tables, workflow):
        workflow.undo_state = int(Undo.POSSIBLE)
        index_undoable(tables.workflows.edit(workflow.parent[0]), workflow)
        tables.nodes.edit(workflow.parent[:2]).committed = ctx.revision


def _parent_may_undo(tables: FlowTables, child: Workflow) -> bool:
    """Return whether a child is compensated if its parent is. A compensation on the child's node
    replaces those in the child, so that nothing is undone twice."""
    parent = tables.workflows.get(child.parent[0])
    if parent is None or not parent.began_at_level_8 or parent.state not in _BEFORE_COMPENSATION:
        return False
    spec = tables.graph(parent).nodes[child.parent[1]]
    if spec.compensate is not None or not isinstance(spec.does, Child) or spec.does.abandon:
        return False
    return not tables.stored(parent).definition.cleanup.keep_children


def _has_undo(ctx: Context, tables: FlowTables, workflow: Workflow) -> bool:
    """Return whether a completed workflow has anything to compensate."""
    if workflow.undoable:
        return True
    specs = tables.graph(workflow).nodes
    ctx.steps_left -= len(specs) // _LOOKS_A_STEP
    return any(
        spec.compensate is not None and tables.nodes[workflow.serial, place].committed
        for place, spec in enumerate(specs)
    )


def index_undoable(parent: Workflow, child: Workflow) -> None:
    """List a completed child among those that its parent may have to compensate."""
    if parent.undoable is None:
        parent.undoable = {}
    insort(parent.undoable.setdefault(child.parent[1], []), child.serial)


def without_cleanup(node: Node) -> Node:
    """Return a node without what needs `CLEANUP_LEVEL`."""
    if node.map is not None and node.map.finish_all:
        return node._replace(map=node.map._replace(finish_all=False))
    if node.loop is not None and isinstance(node.does, Child):
        return node._replace(loop=None)
    return node
