"""Opening a node once its join holds, and starting its task, map, loop, wait or child workflow."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from coord.core.base.context import Context
from coord.core.base.refusal import Rejected
from coord.core.base.values import Value
from coord.core.tasks.spec import TaskSpec
from coord.core.tasks.states import COMPLETED
from coord.core.workflows.data.computed import read_by_options, task_of_node, values_of_node
from coord.core.workflows.data.conditions import (
    check_condition,
    condition_holds,
    map_facts,
    undecided_source,
)
from coord.core.workflows.data.declared import (
    declaration_of,
    declared_task,
    read_by_declaration,
)
from coord.core.workflows.data.lost_inputs import refuse_lost_input
from coord.core.workflows.data.lost_results import lost_list
from coord.core.workflows.data.reading import are_at_hand, wait_for_values
from coord.core.workflows.data.results import ItemRow, item_counts, rows_between
from coord.core.workflows.definitions.graph import NO_NODE, is_partial, needed_of
from coord.core.workflows.definitions.model import (
    SLEEP,
    Approval,
    Child,
    EdgeKind,
    Node,
    Wait,
    options_of,
)
from coord.core.workflows.errors import reason_of
from coord.core.workflows.evaluation.children import read_by_start, start_child
from coord.core.workflows.evaluation.commits import drop_items
from coord.core.workflows.evaluation.map_lists import deletion_of, must_gather
from coord.core.workflows.evaluation.node_tasks import (
    make_task,
    needs_of_item,
    refuse_task,
    with_limits,
)
from coord.core.workflows.evaluation.outcomes import decide, is_loop_done, settle_map
from coord.core.workflows.evaluation.rerun import redo_units
from coord.core.workflows.evaluation.waits import begin_approval, begin_wait
from coord.core.workflows.lifecycle.guards import (
    is_promised,
    promise_tasks,
    refuse_call,
    refuse_tasks,
    tasks_of_node,
    tasks_of_unit,
    tasks_to_promise,
    units_of,
)
from coord.core.workflows.lifecycle.keys import is_queued
from coord.core.workflows.lifecycle.transitions import end_node
from coord.core.workflows.state.history import note
from coord.core.workflows.state.records import (
    GOES_ON,
    EventKind,
    FlowNode,
    Job,
    JobKind,
    NodeState,
    Why,
    Workflow,
    WorkflowState,
)
from coord.core.workflows.state.tables import FlowTables, unended_needs

DEFAULT_WINDOW: Final = 100
_READ_AHEAD: Final = 32  # tasks of a map whose values are supplied together


def resolve_edge(
    ctx: Context, tables: FlowTables, workflow: Workflow, place: int, *, held: bool, hurt: bool
) -> None:
    """Decide one edge that ends at a node. `hurt`: it does not hold because a node has failed."""
    node, spec = tables.node_for_edit(workflow, place), tables.graph(workflow).nodes[place]
    if held:
        node.held += 1
    else:
        node.missed += 1
        node.hurt = node.hurt or hurt
    if node.state is not NodeState.BLOCKED:
        return
    needed = needed_of(spec)
    if node.held >= needed:
        open_node(ctx, tables, workflow, place)
    elif len(spec.after) - node.missed < needed:
        if node.hurt and is_partial(spec):
            why = (int(Why.JOIN), str(node.missed))
            end_node(ctx, tables, workflow, place, NodeState.FAILED, why)
        else:
            end_node(ctx, tables, workflow, place, NodeState.SKIPPED)


def look_again(ctx: Context, tables: FlowTables, workflow: Workflow, place: int) -> None:
    """Open a node if its join holds: something that it needs has ended."""
    node = tables.nodes.get((workflow.serial, place))
    held = 0 if node is None else node.held
    if held >= needed_of(tables.graph(workflow).nodes[place]):
        open_node(ctx, tables, workflow, place)


def open_node(
    ctx: Context, tables: FlowTables, workflow: Workflow, place: int, *, gathered: bool = False
) -> None:
    """Open a node whose join holds, unless its condition does not. In a paused workflow, it waits
    for that, and it always waits for the nodes that it needs. `gathered`: it is a map whose lists
    have been gathered since its condition was found to hold."""
    node, spec = tables.node_for_edit(workflow, place), tables.graph(workflow).nodes[place]
    if node.state is not NodeState.BLOCKED or workflow.state is not WorkflowState.RUNNING:
        return
    if unended_needs(tables, workflow, place) or (workflow.turn and is_queued(workflow)):
        return
    if spec.map is None and _waits_to_begin(ctx, tables, workflow, place, node, JobKind.OPEN):
        return
    handled = [edge for edge in spec.after if edge.on != EdgeKind.SUCCESS]
    if handled and (failure := undecided_source(tables, workflow, handled)):
        end_node(ctx, tables, workflow, place, NodeState.FAILED, failure)
        return
    if spec.when is not None and not gathered:
        if failure := check_condition(ctx, tables, workflow, place, spec.when):
            end_node(ctx, tables, workflow, place, NodeState.FAILED, failure)
            return
        if not condition_holds(tables, workflow, spec.when):
            end_node(ctx, tables, workflow, place, NodeState.SKIPPED)
            return
    if (
        spec.map is not None
        and not gathered
        and must_gather(ctx, tables, workflow, place, spec.map)
    ):
        tables.jobs.append(Job(JobKind.GATHER, workflow.serial, place))
        return
    _begin(ctx, tables, workflow, place, node)


def _begin(
    ctx: Context, tables: FlowTables, workflow: Workflow, place: int, node: FlowNode
) -> None:
    spec = tables.graph(workflow).nodes[place]
    node.state = NodeState.OPEN
    workflow.open += 1
    note(ctx, tables, workflow, EventKind.OPENED, place)
    node.mod_revision, node.since_ms = ctx.revision, ctx.now_ms
    does, refused = spec.does, refuse_call(ctx, tables, workflow, place, node)
    if refused is not None:
        end_node(ctx, tables, workflow, place, NodeState.FAILED, reason_of(refused))
    elif spec.map is not None:
        _begin_map(ctx, tables, workflow, place, node)
    elif isinstance(does, TaskSpec):
        node.iteration = 1 if spec.loop is not None else 0
        _make_single(ctx, tables, workflow, place, node, does)
    elif isinstance(does, Wait):
        _begin_wait(ctx, tables, workflow, place, node, does)
    elif isinstance(does, Approval):
        begin_approval(ctx, tables, workflow, place, node, does)
    else:
        node.iteration = 1 if spec.loop is not None else 0
        _start_child(ctx, tables, workflow, place, node)


def _reads_values(tables: FlowTables, workflow: Workflow, spec: Node) -> bool:
    if spec.computed or isinstance(spec.does, Child):
        return True
    return declaration_of(tables, workflow, spec.does) is not None


def _waits_to_begin(
    ctx: Context, tables: FlowTables, workflow: Workflow, place: int, node: FlowNode, kind: JobKind
) -> bool:
    """Return whether a node that is not a map has to wait for values before it opens, or before the
    next round of its loop."""
    spec = tables.graph(workflow).nodes[place]
    if not ctx.refs.count or not _reads_values(tables, workflow, spec):
        return False
    if kind is JobKind.REPEAT:
        node = replace(node, iteration=node.iteration + 1)
    elif spec.when is not None and not condition_holds(tables, workflow, spec.when):
        return False
    if isinstance(spec.does, Child):
        needed = read_by_start(ctx, tables, workflow, place, node)
    else:
        needed = read_by_options(tables, workflow, options_of(spec.computed, undo=False))
        needed += read_by_declaration(ctx.level, tables, workflow, spec.does, (place, node, 0))
    return wait_for_values(ctx, tables, Job(kind, workflow.serial, place), needed)


def _waits_to_fill(
    ctx: Context, tables: FlowTables, workflow: Workflow, place: int, node: FlowNode, room: int
) -> bool:
    """Return whether a map has to wait for values before its next task. It has `room` for so many
    tasks."""
    spec = tables.graph(workflow).nodes[place]
    if not ctx.refs.count or not _reads_values(tables, workflow, spec):
        return False
    first = len(node.tasks or ())
    needed = _read_by_unit(ctx, tables, workflow, place, node, first)
    if are_at_hand(ctx, needed):
        return False
    units = range(first + 1, first + min(room, _READ_AHEAD))
    later = [one for at in units for one in _read_by_unit(ctx, tables, workflow, place, node, at)]
    return wait_for_values(ctx, tables, Job(JobKind.FILL, workflow.serial, place), needed, later)


def _read_by_unit(
    ctx: Context, tables: FlowTables, workflow: Workflow, place: int, node: FlowNode, unit: int
) -> list[Value]:
    """Return the values that `_begin_unit` looks inside."""
    spec = tables.graph(workflow).nodes[place]
    assert spec.map is not None
    batch = spec.map.batch or 1
    rows = rows_between(tables, workflow, place, unit * batch, (unit + 1) * batch)
    found = [one for one in rows if one is not None]
    if not found:
        return []
    if isinstance(spec.does, Child):
        return read_by_start(ctx, tables, workflow, place, node, unit)
    first, *others = [one.payload for one in found[0]]
    own = read_by_options(tables, workflow, options_of(spec.computed, undo=False), first, others)
    return own + read_by_declaration(ctx.level, tables, workflow, spec.does, (place, node, unit))


def _begin_wait(
    ctx: Context, tables: FlowTables, workflow: Workflow, place: int, node: FlowNode, wait: Wait
) -> None:
    options = options_of(tables.graph(workflow).nodes[place].computed, undo=False)
    if options:
        values = values_of_node(ctx, tables, workflow, options)
        if isinstance(values, Rejected):
            end_node(ctx, tables, workflow, place, NodeState.FAILED, reason_of(values))
            return
        wait = wait._replace(timeout_ms=max(1, values[SLEEP]))
    begin_wait(ctx, tables, workflow, place, node, wait)


def _make_single(
    ctx: Context,
    tables: FlowTables,
    workflow: Workflow,
    place: int,
    node: FlowNode,
    declared: TaskSpec,
) -> None:
    lost = refuse_lost_input(ctx, tables, workflow, place, node)
    spec = lost or task_of_node(ctx, tables, workflow, place, declared)
    spec = declared_task(ctx, tables, workflow, spec, (place, node, 0))
    if isinstance(spec, Rejected):
        end_node(ctx, tables, workflow, place, NodeState.FAILED, reason_of(spec))
        return
    needs = with_limits(spec.needs, workflow.limits)
    refused = refuse_task(ctx, tables, workflow, spec, needs)
    if refused is None:
        make_task(ctx, tables, workflow, place, node, 0, spec, needs)
    else:
        end_node(ctx, tables, workflow, place, NodeState.FAILED, reason_of(refused))


def _start_child(
    ctx: Context, tables: FlowTables, workflow: Workflow, place: int, node: FlowNode
) -> None:
    graph = tables.graph(workflow)
    tasks = tasks_to_promise(tables, workflow, place)
    if node.iteration > 1:
        tasks = max(1, tasks_of_node(tables, workflow, graph.nodes[place]))
    started = refuse_tasks(tables, workflow, tasks) or start_child(
        ctx, tables, workflow, place, node
    )
    if isinstance(started, Rejected):
        end_node(ctx, tables, workflow, place, NodeState.FAILED, reason_of(started))
        return
    promise_tasks(tables, workflow, tasks)
    node.workflow = started.serial


def repeat(ctx: Context, tables: FlowTables, workflow: Workflow, place: int) -> None:
    """Do a loop once more, if nothing has come in between."""
    node, spec = tables.nodes.edit((workflow.serial, place)), tables.graph(workflow).nodes[place]
    is_idle = not (node.live or node.asks or node.children or node.workflow)
    if workflow.state is not WorkflowState.RUNNING or node.state is not NodeState.OPEN:
        return
    if spec.loop is None or not is_idle or is_queued(workflow):
        return
    last = tables.tasks.tasks.get(node.task)
    if last is not None and last.state is not COMPLETED:
        return  # the workflow was resumed, and this round is about to run again
    if node.iteration >= spec.loop.max_iterations or is_loop_done(tables, workflow, spec.loop):
        return  # its end is already under way
    if _waits_to_begin(ctx, tables, workflow, place, node, JobKind.REPEAT):
        return
    if not isinstance(spec.does, TaskSpec):
        node.iteration += 1
        _start_child(ctx, tables, workflow, place, node)
        return
    refused = refuse_tasks(tables, workflow, 1)
    if refused is not None:
        end_node(ctx, tables, workflow, place, NodeState.FAILED, reason_of(refused))
        return
    promise_tasks(tables, workflow, 1)
    drop_items(ctx, tables, workflow, place)
    node.iteration += 1
    node.before, node.tail_before, node.tail = node.task, node.tail, NO_NODE
    _make_single(ctx, tables, workflow, place, node, spec.does)


def _begin_map(
    ctx: Context, tables: FlowTables, workflow: Workflow, place: int, node: FlowNode
) -> None:
    spec = tables.graph(workflow).nodes[place]
    assert spec.map is not None
    node.total, node.tasks = item_counts(tables, workflow, place)[0], []
    node.lost, node.lost_results, node.lost_data = b"", b"", False
    if not node.total:
        node.facts = map_facts(node)
        end_node(ctx, tables, workflow, place, NodeState.DONE)
        return
    if not is_promised(tables, workflow, place):
        tasks = units_of(spec, node.total) * tasks_of_unit(tables, workflow, spec)
        refused = refuse_tasks(tables, workflow, tasks)
        if refused is not None:
            end_node(ctx, tables, workflow, place, NodeState.FAILED, reason_of(refused))
            return
        promise_tasks(tables, workflow, tasks)
    tables.jobs.append(Job(JobKind.FILL, workflow.serial, place))


def fill_map(ctx: Context, tables: FlowTables, workflow: Workflow, place: int) -> int:
    """Begin with the next items of a map, as many as its window and this entry have room for.
    Return how many steps that took."""
    node, spec = tables.nodes.edit((workflow.serial, place)), tables.graph(workflow).nodes[place]
    over, steps = spec.map, 0
    if workflow.state is not WorkflowState.RUNNING or over is None or node.tasks is None:
        return 1
    if is_queued(workflow):
        return 1
    window, batch = over.window or DEFAULT_WINDOW, over.batch or 1
    if node.redo:
        steps = redo_units(ctx, tables, workflow, place, node, window)
    while not node.redo and _has_room(workflow, node, window):
        if steps >= ctx.steps_left:
            tables.jobs.append(Job(JobKind.FILL, workflow.serial, place))
            return steps
        if _waits_to_fill(ctx, tables, workflow, place, node, window - node.live):
            return steps + 1
        unit, end = len(node.tasks), min(node.next + batch, node.total)
        items = rows_between(tables, workflow, place, node.next, end)
        steps += 1
        if source := lost_list(tables, workflow, place, unit):
            decide(tables, workflow, place, node, NodeState.FAILED, deletion_of(source))
            break
        refused = _begin_unit(ctx, tables, workflow, place, node, unit, items)
        if refused is not None:
            decide(tables, workflow, place, node, NodeState.FAILED, reason_of(refused))
    if node.state is NodeState.OPEN and (node.goal or (node.next == node.total and not node.redo)):
        settle_map(ctx, tables, workflow, place, node)
    return max(1, steps)


def _begin_unit(
    ctx: Context,
    tables: FlowTables,
    workflow: Workflow,
    place: int,
    node: FlowNode,
    unit: int,
    items: list[ItemRow | None],
) -> Rejected | None:
    """Make the task, or start the workflow, for the next items of a map. Where these are missing,
    nothing is to be done, and the result is missing, too."""
    does = tables.graph(workflow).nodes[place].does
    found = [one for one in items if one is not None]
    assert node.tasks is not None
    if not found:
        node.tasks.append(0)
        node.next, node.done = node.next + len(items), node.done + len(items)
        return None
    if isinstance(does, TaskSpec):
        first, *others = [one.payload for one in found[0]]
        lost = refuse_lost_input(ctx, tables, workflow, place, node)
        spec = lost or task_of_node(ctx, tables, workflow, place, does, first, others)
        spec = declared_task(ctx, tables, workflow, spec, (place, node, unit))
        if isinstance(spec, Rejected):
            return spec
        every = [one for row in found for one in row]
        needs = with_limits(needs_of_item(spec, every), workflow.limits)
        refused = refuse_task(ctx, tables, workflow, spec, needs)
        if refused is None:
            node.next += len(items)
            make_task(ctx, tables, workflow, place, node, unit, spec, needs)
        return refused
    started = start_child(ctx, tables, workflow, place, node, unit)
    if isinstance(started, Rejected):
        return started
    node.next, node.live = node.next + 1, node.live + 1
    node.tasks.append(started.serial)
    return None


def _has_room(workflow: Workflow, node: FlowNode, window: int) -> bool:
    if node.state is not NodeState.OPEN or node.goal or workflow.state not in GOES_ON:
        return False
    return node.next < node.total and node.live + node.asks + node.grown < window
