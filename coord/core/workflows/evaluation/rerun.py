"""Resuming one workflow that has ended: which of its nodes run again, and how they continue.

A node that had begun is OPEN again and keeps its tasks, its child workflows and the nodes that it
has added. Any other node is BLOCKED again. All edges are then decided from scratch.

The rows of one workflow change in one step. Jobs requeue the tasks and resume the children, once
the workflow has the turn at its concurrency key. `coord.core.workflows.operations.redrive` checks
beforehand that this is possible, and bounds the work."""

from __future__ import annotations

from typing import Final

from coord.core.base.context import Context
from coord.core.tasks.covering import note_start
from coord.core.tasks.lifecycle.readmitting import readmit
from coord.core.tasks.records import Task
from coord.core.tasks.states import COMPLETED
from coord.core.workflows import legacy
from coord.core.workflows.data.results import rows_between
from coord.core.workflows.definitions.graph import NO_NODE, SUCCESS
from coord.core.workflows.definitions.model import Child
from coord.core.workflows.evaluation.outcomes import count_unit, is_loop_done
from coord.core.workflows.lifecycle.extending import end_extension
from coord.core.workflows.lifecycle.keys import is_in_line, is_queued, join_line
from coord.core.workflows.lifecycle.origins import join_schedule
from coord.core.workflows.lifecycle.transitions import (
    FAILURES,
    ITSELF,
    By,
    arm,
    end_node,
    has_pending_handlers,
)
from coord.core.workflows.state.history import note
from coord.core.workflows.state.holding import remove_outcome, set_results
from coord.core.workflows.state.records import (
    GOES_ON,
    NO_REASON,
    NOT_ENDED,
    TERMINAL,
    EventKind,
    FlowNode,
    Job,
    JobKind,
    NodeState,
    Why,
    Workflow,
    WorkflowState,
)
from coord.core.workflows.state.tables import FlowTables, Rows, rows_of

LOOKS_A_STEP: Final = 16
"""Rows that can be read in the time of one step of `Context.steps_left`."""


def places_to_reopen(tables: FlowTables, workflow: Workflow, rows: Rows) -> list[int]:
    """Return the ended nodes that a resume runs again: those that stopped the workflow, those that
    the stop interrupted, and the failures behind a failed join. A failure that the workflow has
    handled stays."""
    if not workflow.goal:
        return []
    stopped = workflow.stopped or legacy.stopped_at(tables, workflow)
    left = [
        place for place, node in rows.items() if _is_unsettled(tables, workflow, place, stopped)
    ]
    found = set(left)
    while left:
        for place in _reopened_with(tables, workflow, rows, left.pop(), stopped):
            if place not in found:
                found.add(place)
                left.append(place)
    return sorted(found)


def _is_unsettled(tables: FlowTables, workflow: Workflow, place: int, stopped: int) -> bool:
    """Return whether a node has an outcome that the workflow has not accepted."""
    graph, node = tables.graph(workflow), tables.nodes[workflow.serial, place]
    is_late = node.mod_revision > stopped
    if node.state in FAILURES:
        return is_late or not graph.handles[place]
    if node.state is not NodeState.DONE or not is_late or node.why[0] == Why.OPERATOR:
        return False
    # A stop ends a loop after its current round, and a map may tolerate the items that it cancels.
    loop = graph.nodes[place].loop
    return node.failed > 0 or (loop is not None and not is_loop_done(tables, workflow, loop))


def _reopened_with(
    tables: FlowTables, workflow: Workflow, rows: Rows, place: int, stopped: int
) -> list[int]:
    """Return the nodes whose outcomes no longer hold once this one runs again."""
    graph, node = tables.graph(workflow), rows[place]
    found, adder = [], graph.parents[place]
    if adder != NO_NODE and rows[adder].mod_revision > stopped:
        found += [adder] if rows[adder].why[0] != Why.OPERATOR else []
    if node.why[0] == Why.JOIN:
        before = [graph.places[name] for name, on in graph.nodes[place].after if on == SUCCESS]
        found += [one for one in before if one in rows and rows[one].state in FAILURES]
    if node.mod_revision < stopped and (graph.handles[place] or node.state is NodeState.SKIPPED):
        after = [one for one, _ in graph.successors[place]]
        found += _skipped(rows, after, Why.NONE)
        found += _skipped(rows, graph.children.get(place, []), Why.ADDER)
    return [one for one in found if rows[one].state not in NOT_ENDED]


def _skipped(rows: Rows, places: list[int], why: Why) -> list[int]:
    known = [one for one in places if one in rows]
    return [one for one in known if (rows[one].state, rows[one].why[0]) == (NodeState.SKIPPED, why)]


def has_begun(node: FlowNode) -> bool:
    """Return whether a node has tasks, items or a child workflow to continue with."""
    if node.results is not None and not node.workflow:  # a fork has inherited it
        return False
    if node.tasks is not None:
        return node.next > 0 or (node.total > 0 and node.why[0] != Why.GUARD)
    return node.task > 0 or node.workflow > 0 or (node.iteration > 0 and node.committed > 0)


def reopen(
    ctx: Context, tables: FlowTables, workflow: Workflow, by: By = ITSELF, reason: str = ""
) -> None:
    """Resume a workflow that has ended without completing. `workflow` comes from `edit`."""
    rows = rows_of(tables, workflow)
    places = places_to_reopen(tables, workflow, rows)
    rejoins = workflow.turn is not None and not is_in_line(workflow)
    _run_again(ctx, tables, workflow)
    join_schedule(ctx, tables, workflow)
    note(ctx, tables, workflow, EventKind.REDRIVEN, actor=by.actor, detail=reason)
    for place in places:
        _reset(ctx, tables, workflow, place)
    for place in places:
        node = tables.nodes.edit((workflow.serial, place))
        if node.tasks is not None:
            _recount_map(tables, workflow, place, node)
            ctx.steps_left -= len(node.tasks) // LOOKS_A_STEP
    if rejoins:
        join_line(ctx, tables, workflow)
    if not is_queued(workflow):
        _continue_nodes(tables, workflow)
    _decide_edges_again(tables, workflow, rows)
    ctx.steps_left -= len(places) + len(rows) // LOOKS_A_STEP


def _run_again(ctx: Context, tables: FlowTables, workflow: Workflow) -> None:
    """Undo the end of a workflow. Its deadline restarts, like the total timeout of a task, and
    its handlers run again after its next ending."""
    tables.enter_state(workflow, WorkflowState.RUNNING)
    end_extension(ctx, tables, workflow)
    note_start(ctx, tables.tasks, workflow.serial)
    workflow.resumes, workflow.handlers = workflow.resumes + 1, ()
    workflow.goal, workflow.why, workflow.stopped = 0, NO_REASON, 0
    workflow.revoked_ms = workflow.ended_ms = workflow.ended_wall_ms = 0
    deadline_ms = tables.stored(workflow).definition.deadline_ms
    workflow.deadline_ms = ctx.now_ms + deadline_ms if deadline_ms else 0
    arm(ctx, workflow)


def _reset(ctx: Context, tables: FlowTables, workflow: Workflow, place: int) -> None:
    """Take back the outcome of a node."""
    graph, node = tables.graph(workflow), tables.nodes.edit((workflow.serial, place))
    if has_begun(node):
        node.state = NodeState.OPEN
        tables.index_question(workflow, place)
        workflow.open += 1
        if _round_never_began(node):
            node.iteration, node.tail = node.iteration - 1, node.tail_before
    else:
        node.state, node.tasks, node.total, node.iteration = NodeState.BLOCKED, None, 0, 0
        node.next = node.done = node.failed = node.cancelled = 0
    set_results(ctx, tables, workflow, node, None)
    node.is_list = False
    if node.state is NodeState.BLOCKED or node.tasks is not None:
        node.facts = ()
    node.goal, node.why = 0, NO_REASON
    workflow.ended -= 1
    adder = graph.parents[place]
    if adder != NO_NODE:
        tables.nodes.edit((workflow.serial, adder)).children += 1
    if place in graph.units:
        group = (adder, graph.units[place])
        workflow.groups[group] = workflow.groups.get(group, 0) + 1
    note(ctx, tables, workflow, EventKind.REOPENED, place, detail=node.state.name)
    node.mod_revision, node.since_ms = ctx.revision, ctx.now_ms


def _round_never_began(node: FlowNode) -> bool:
    """Return whether a loop has counted a round whose task or workflow could not be created."""
    if node.iteration <= 1 or node.workflow:
        return False
    return node.before == node.task if node.task else node.why[0] not in {Why.STOPPED, Why.ADDER}


def _decide_edges_again(tables: FlowTables, workflow: Workflow, rows: Rows) -> None:
    """Recount all edges, in the order in which their nodes ended. A stop leaves some undecided."""
    graph, serial = tables.graph(workflow), workflow.serial
    for place in sorted(rows, key=lambda one: rows[one].mod_revision):
        node = tables.nodes.edit((serial, place))
        node.held, node.missed, node.hurt = 0, 0, False
        if node.state not in NOT_ENDED and node.children:
            tables.jobs.append(Job(JobKind.DROP, serial, place))
        if node.state not in NOT_ENDED and graph.successors[place]:
            tables.jobs.append(Job(JobKind.RESOLVE, serial, place))
    tables.jobs.append(Job(JobKind.START, serial))
    for place, adder in enumerate(graph.parents):
        is_blocked = place not in rows or rows[place].state is NodeState.BLOCKED
        if adder != NO_NODE and is_blocked and not graph.nodes[place].after:
            tables.jobs.append(Job(JobKind.OPEN, serial, place))
    if workflow.ended == graph.count:
        tables.jobs.append(Job(JobKind.COMPLETE, serial))


def continue_nodes(ctx: Context, tables: FlowTables, workflow: Workflow, job: Job) -> int:
    """Continue a resumed workflow that has had to wait for its concurrency key."""
    if workflow.state in GOES_ON:
        _continue_nodes(tables, workflow)
    return 1 + tables.graph(workflow).count // LOOKS_A_STEP


def _continue_nodes(tables: FlowTables, workflow: Workflow) -> None:
    """Queue the next step of each node that is OPEN again."""
    for place, node in rows_of(tables, workflow).items():
        if node.state is not NodeState.OPEN:
            continue
        task = tables.tasks.tasks.get(node.task)
        if node.tasks is not None:
            kind = JobKind.FILL
        elif node.workflow:
            kind = JobKind.REOPEN_CHILD
        elif not node.task or node.live:  # a loop over a workflow may be between two rounds
            kind = JobKind.REPEAT
        elif task is None or task.state is not COMPLETED:
            tables.nodes.edit((workflow.serial, place)).asks = 1
            tables.index_question(workflow, place)
            kind = JobKind.REDRIVE_ITEMS
        else:
            kind = JobKind.CLOSE
        tables.jobs.append(Job(kind, workflow.serial, place))


def _recount_map(tables: FlowTables, workflow: Workflow, place: int, node: FlowNode) -> None:
    """Count what a map keeps. `redo_units` runs the rest again, as the window allows."""
    assert node.tasks is not None
    over = tables.graph(workflow).nodes[place].map
    assert over is not None
    batch = over.batch or 1
    node.task = node.done = node.failed = node.cancelled = node.grown = 0
    node.redo = len(node.tasks)
    for unit in range(len(node.tasks)):
        if (place, unit) in workflow.groups:
            node.grown += 1
        elif has_succeeded(tables, workflow, place, unit):
            node.done += min(batch, node.total - unit * batch)


def has_succeeded(tables: FlowTables, workflow: Workflow, place: int, unit: int) -> bool:
    """Return whether a task or workflow of a map has a result, or had no item to work on."""
    spec, node = tables.graph(workflow).nodes[place], tables.nodes[workflow.serial, place]
    assert spec.map is not None
    assert node.tasks is not None
    if (workflow.serial, place, unit) in tables.outcomes:
        return tables.outcomes[workflow.serial, place, unit] is not None
    task = tables.tasks.tasks.get(node.tasks[unit])
    if task is not None:
        return task.state is COMPLETED
    batch = spec.map.batch or 1
    rows = rows_between(tables, workflow, place, unit * batch, (unit + 1) * batch)
    return all(row is None for row in rows) and not node.has_lost(unit)


def redo_units(
    ctx: Context, tables: FlowTables, workflow: Workflow, place: int, node: FlowNode, window: int
) -> int:
    """Run the next items of a resumed map again that did not succeed. Return the steps taken."""
    assert node.tasks is not None
    looks = 0
    while node.redo and node.state is NodeState.OPEN and not node.goal:
        if node.live + node.asks + node.grown >= window or workflow.state not in GOES_ON:
            break
        if looks // LOOKS_A_STEP >= ctx.steps_left:
            tables.jobs.append(Job(JobKind.FILL, workflow.serial, place))
            break
        unit = len(node.tasks) - node.redo
        node.redo, looks = node.redo - 1, looks + 1
        if not has_succeeded(tables, workflow, place, unit):
            _redo_unit(ctx, tables, workflow, place, node, unit)
            looks += LOOKS_A_STEP
    return looks // LOOKS_A_STEP


def _redo_unit(
    ctx: Context, tables: FlowTables, workflow: Workflow, place: int, node: FlowNode, unit: int
) -> None:
    assert node.tasks is not None
    serial = node.tasks[unit]
    if isinstance(tables.graph(workflow).nodes[place].does, Child):
        child = kept_child(tables, serial)
        if child is not None:
            remove_outcome(ctx, tables, workflow, place, unit)
            node.live += 1
            _wait_for(ctx, tables, child)
            return
    elif (task := kept_task(tables, serial)) is not None:
        node.asks += 1
        tables.index_question(workflow, place)
        put_back(ctx, tables, task)
        return
    count_unit(ctx, tables, workflow, place, node, unit, "purged")


def kept_task(tables: FlowTables, serial: int) -> Task | None:
    """Return a task, unless it is deleted with its queue."""
    task = tables.tasks.tasks.get(serial)
    return None if task is None or tables.tasks.queues[task.queue].deleting else task


def kept_child(tables: FlowTables, serial: int) -> Workflow | None:
    """Return a child workflow, unless its retention has expired."""
    child = tables.workflows.get(serial)
    return child if child is not None and child.retention_ms else None


def put_back(ctx: Context, tables: FlowTables, task: Task) -> None:
    """Return a task that its node counts in `asks` to its queue, with its id and its journal."""
    tasks = tables.tasks
    if task.serial not in tasks.family.controls.exits:
        readmit(ctx, tasks, tasks.tasks.edit(task.serial))


def reopen_child(ctx: Context, tables: FlowTables, workflow: Workflow, job: Job) -> int:
    """Resume the workflow that a reopened node waits for."""
    node = tables.nodes[workflow.serial, job.node]
    child = kept_child(tables, node.workflow)
    if node.state is not NodeState.OPEN or not node.workflow:
        return 1
    if child is None:
        end_node(ctx, tables, workflow, job.node, NodeState.FAILED, (int(Why.CHILD), "(purged)"))
    elif workflow.state in GOES_ON:
        _wait_for(ctx, tables, child)
    return 1


def _wait_for(ctx: Context, tables: FlowTables, child: Workflow) -> None:
    """Have a parent wait for its child again. An abandoned child may have completed meanwhile."""
    child = tables.workflows.edit(child.serial)
    child.abandoned = False
    if child.state not in TERMINAL:
        tables.jobs.append(Job(JobKind.REDRIVE, child.serial))
    elif child.state is WorkflowState.COMPLETED or child.undone or has_pending_handlers(child):
        tables.jobs.append(Job(JobKind.CHILD_ENDED, *child.parent[:2], child.serial))
    else:
        reopen(ctx, tables, child)
