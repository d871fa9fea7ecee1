"""The state transitions of workflows and their nodes: steps that cannot fail.

They change only the rows of workflows and leave the rest to jobs, so they are safe in the middle of
a task's transition. Workflows come from `edit`.

A workflow that has ended may still owe cleanup: its handlers have to run, and its parent may ask
for its compensation. `finish` records that, `coord.core.workflows.evaluation.cleanup` does the
work, and the workflow is not purged before it is done."""

from __future__ import annotations

from bisect import insort
from typing import Final

from coord.core.base.context import Context
from coord.core.base.levels import RESUME_LEVEL
from coord.core.tasks.covering import keep_turns
from coord.core.tasks.family import WORKFLOW_SIGNAL
from coord.core.workflows.definitions.graph import NO_NODE, Graph
from coord.core.workflows.definitions.model import Child
from coord.core.workflows.lifecycle.keys import blocks_key, end_turn
from coord.core.workflows.state.history import note
from coord.core.workflows.state.records import (
    GOES_ON,
    NO_REASON,
    NODE_TIMER,
    NOT_ENDED,
    ON_EXIT,
    ON_FAILURE,
    TERMINAL,
    WORKFLOW_TIMER,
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
    WorkflowEvent,
    WorkflowState,
)
from coord.core.workflows.state.tables import FlowTables

DEFAULT_GRACE_MS: Final = 10_000
_BEFORE_COMPENSATION: Final = GOES_ON | {WorkflowState.CANCELLING}
_LOOKS_A_STEP: Final = 64  # of `Context.steps_left`: to look at so many nodes takes as long
_EVENTS: Final = {
    NodeState.DONE: EventKind.DONE,
    NodeState.FAILED: EventKind.FAILED,
    NodeState.SKIPPED: EventKind.SKIPPED,
    NodeState.CANCELLED: EventKind.CANCELLED,
}
FAILURES: Final = frozenset({NodeState.FAILED, NodeState.CANCELLED})


class By:
    """Who has caused an end: a user or a worker, and its fencing token."""

    __slots__ = ("actor", "token")

    def __init__(self, actor: str = "", token: int = 0) -> None:
        self.actor = actor
        self.token = token


ITSELF: Final = By()


def end_node(
    ctx: Context,
    tables: FlowTables,
    workflow: Workflow,
    place: int,
    state: NodeState,
    why: Reason = NO_REASON,
    by: By = ITSELF,
) -> None:
    """Give a node that has not ended its outcome: DONE, FAILED, SKIPPED or CANCELLED."""
    node, graph = tables.node_for_edit(workflow, place), tables.graph(workflow)
    if node.state is NodeState.OPEN:
        workflow.open -= 1
    if graph.nodes[place].map is not None and node.tasks is None:
        node.tasks = []  # as in a restored state
    node.state, node.why, node.asks = state, why, 0
    if workflow.serial in tables.questions.of_run:
        tables.index_question(workflow, place)
    if node.due_ms:
        wait_until(ctx, workflow, place, node, 0)
    if workflow.mailbox is not None:
        workflow.mailbox.waits.discard(place)
    workflow.ended += 1
    note(ctx, tables, workflow, _EVENTS[state], place, by.actor, by.token, why[1])
    node.mod_revision, node.since_ms = ctx.revision, ctx.now_ms
    if state is NodeState.DONE:
        node.committed = node.committed or ctx.revision
    if graph.parents[place] != NO_NODE:
        _tell_parent(tables, workflow, graph, place)
    _follow_end(ctx, tables, workflow, place, node)


def _follow_end(
    ctx: Context, tables: FlowTables, workflow: Workflow, place: int, node: FlowNode
) -> None:
    """Say what comes of the end of a node."""
    graph = tables.graph(workflow)
    if workflow.state not in GOES_ON:
        if not workflow.open:
            tables.jobs.append(Job(JobKind.UNDO, workflow.serial))
    elif node.state in FAILURES and not graph.handles[place]:
        reason = (int(Why.NODE), graph.nodes[place].name)
        _stop(ctx, tables, workflow, WorkflowState.FAILED, reason, 0, ITSELF)
    elif workflow.ended == graph.count:
        tables.jobs.append(Job(JobKind.COMPLETE, workflow.serial))
    else:
        if graph.successors[place]:
            tables.jobs.append(Job(JobKind.RESOLVE, workflow.serial, place))
        if node.children:
            tables.jobs.append(Job(JobKind.DROP, workflow.serial, place))


def _tell_parent(tables: FlowTables, workflow: Workflow, graph: Graph, place: int) -> None:
    """One of the nodes that a task has added has ended."""
    parent, unit = graph.parents[place], graph.units.get(place, 0)
    node = tables.node_for_edit(workflow, parent)
    node.children -= 1
    left = node.children
    if place in graph.units:
        left = workflow.groups[parent, unit] - 1
        workflow.groups[parent, unit] = left
        if not left:
            del workflow.groups[parent, unit]
    if not left:
        tables.jobs.append(Job(JobKind.CLOSE, workflow.serial, parent, unit))


def stop(
    ctx: Context,
    tables: FlowTables,
    workflow: Workflow,
    goal: WorkflowState,
    why: Reason,
    grace_ms: int,
    by: By = ITSELF,
) -> None:
    """Begin to end a workflow that goes on in the state `goal`. Nothing opens any more; what runs
    may end by itself within the grace."""
    complete(ctx, tables, workflow)
    if workflow.state in GOES_ON:
        _stop(ctx, tables, workflow, goal, why, grace_ms, by)


def complete(ctx: Context, tables: FlowTables, workflow: Workflow) -> None:
    """Complete a workflow if all of its nodes have ended."""
    if workflow.state in GOES_ON and workflow.ended == tables.graph(workflow).count:
        finish(ctx, tables, workflow, WorkflowState.COMPLETED)


def _stop(
    ctx: Context,
    tables: FlowTables,
    workflow: Workflow,
    goal: WorkflowState,
    why: Reason,
    grace_ms: int,
    by: By,
) -> None:
    tables.enter_state(workflow, WorkflowState.CANCELLING)
    workflow.goal, workflow.why = int(goal), why
    workflow.revoked_ms = ctx.now_ms + grace_ms if grace_ms else 0
    tables.halted.add(workflow.serial)
    tables.tasks.live_waits.announce_pause(ctx)
    note(ctx, tables, workflow, EventKind.STOPPING, -1, by.actor, by.token, why[1])
    if ctx.level >= RESUME_LEVEL:
        workflow.stopped = ctx.revision
    arm(ctx, workflow)
    tables.jobs.append(Job(JobKind.STOP, workflow.serial))


def revoke(ctx: Context, tables: FlowTables, workflow: Workflow) -> None:
    """The grace of a workflow that is being stopped is over: what still runs is cancelled."""
    workflow.revoked_ms = 0
    tables.jobs.append(Job(JobKind.STOP, workflow.serial))


def finish(ctx: Context, tables: FlowTables, workflow: Workflow, state: WorkflowState) -> None:
    """Into a terminal state. Its retention begins, and the workflow that waits for it goes on."""
    tables.enter_state(workflow, state)
    workflow.ended_ms, workflow.ended_wall_ms = ctx.now_ms, ctx.wall_ms
    workflow.undo = None
    tables.halted.discard(workflow.serial)
    note(ctx, tables, workflow, EventKind.ENDED, detail=state.name)
    plan_cleanup(ctx, tables, workflow)
    if state is WorkflowState.COMPLETED and not has_pending_handlers(workflow):
        tables.tasks.releases.drop_workflow(workflow.serial)
    if tables.tasks.family.controls.in_use:
        tables.tasks.family.controls.drop_orphan(workflow.serial)
        keep_turns(ctx, tables.tasks, workflow.serial, tables.tasks.flows.turns_of(workflow.serial))
    if workflow.turn is not None and not blocks_key(workflow):
        end_turn(ctx, tables, workflow)
    arm(ctx, workflow)
    ctx.emit(WorkflowEvent.ENDED, workflow.name)
    wake_schedule(tables, workflow)
    tables.tasks.family.child_ended(workflow.serial, WORKFLOW_SIGNAL + workflow.name[1])
    parent, place, _ = workflow.parent
    if parent and not workflow.abandoned:
        tables.jobs.append(Job(JobKind.CHILD_ENDED, parent, place, workflow.serial))


def wake_schedule(tables: FlowTables, workflow: Workflow) -> None:
    """Wake the schedule or cleanup that waits for a workflow and its handlers to finish."""
    tables.tasks.family.controls.review(workflow.serial)
    if workflow.serial in tables.tasks.schedules.awaited and not has_pending_handlers(workflow):
        tables.tasks.schedules.run_ended(workflow.serial)


def arm(ctx: Context, workflow: Workflow) -> None:
    """Set the timer of a workflow to the first thing that happens to it by itself. That depends on
    the workflow alone, so that a restored server has the same timers."""
    due_ms = due_of(workflow)
    if due_ms:
        ctx.timers.arm(WORKFLOW_TIMER, workflow.serial, due_ms)
    else:
        ctx.timers.disarm(WORKFLOW_TIMER, workflow.serial)


def due_of(workflow: Workflow) -> int:
    """Return when something happens to a workflow by itself; 0: never."""
    if workflow.state in TERMINAL:
        if workflow.kept or not workflow.retention_ms:  # without a retention, it is being purged
            return 0
        is_needed = _is_retained(workflow) or blocks_key(workflow)
        until_ms = workflow.extended_until_ms or workflow.ended_ms + workflow.retention_ms
        return 0 if is_needed else until_ms
    return workflow.deadline_ms if workflow.state in GOES_ON else workflow.revoked_ms


def wait_until(ctx: Context, workflow: Workflow, place: int, node: FlowNode, due_ms: int) -> None:
    """Set the time at which a node has waited too long; 0: never. `node` comes from `edit`."""
    if due_ms:
        ctx.timers.arm(NODE_TIMER, (workflow.serial, place), due_ms)
    elif node.due_ms:
        ctx.timers.disarm(NODE_TIMER, (workflow.serial, place))
    node.due_ms = due_ms


def has_pending_handlers(workflow: Workflow) -> bool:
    """Return whether a handler of a workflow waits or runs."""
    return any(run.state in NOT_ENDED for run in workflow.handlers)


def _is_retained(workflow: Workflow) -> bool:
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
