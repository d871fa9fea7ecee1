"""The rule for lost results: every reader of one fails.

The state machine applies it when it creates a task or starts a child workflow. A task's input is
assembled only when the task is claimed, so the leader applies it again then."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from coord.core.base.context import Context
from coord.core.base.levels import READERS_FAIL_LEVEL
from coord.core.base.refusal import Rejected
from coord.core.tasks.records import Task, is_cleanup_unit, number_of_unit
from coord.core.tasks.spec import PayloadForm, TaskSpec
from coord.core.workflows.data.inputs import ended_before, split_arguments
from coord.core.workflows.data.lost_results import is_known_lost, is_task_deleted
from coord.core.workflows.definitions.graph import NO_NODE, is_partial
from coord.core.workflows.definitions.model import Argument, ArgumentKind, ListKind
from coord.core.workflows.errors import input_incomplete, result_deleted
from coord.core.workflows.state.records import FlowNode, Workflow, is_handler
from coord.core.workflows.state.tables import FlowTables

IsLost = Callable[[FlowTables, Workflow, int], bool]


def refuse_lost_input(
    ctx: Context, tables: FlowTables, workflow: Workflow, place: int, node: FlowNode
) -> Rejected | None:
    """Return why the next task or child workflow of a node cannot have its input, or None. For the
    items of a map, see `lost_list`."""
    does = tables.graph(workflow).nodes[place].does
    if ctx.level < READERS_FAIL_LEVEL:
        return None
    if not isinstance(does, TaskSpec):
        return _check_node(tables, workflow, place, node, 0, is_known_lost)
    if does.payload_form == PayloadForm.NONE:
        return None
    return _check_node(tables, workflow, place, node, ctx.revision + 1, is_known_lost)


def check_task_input(
    tables: FlowTables, task: Task, is_lost: IsLost = is_known_lost
) -> Rejected | None:
    """Return why an existing task cannot have its input, or None."""
    assert task.flow is not None
    serial, place, unit = task.flow
    workflow = tables.workflows[serial]
    if task.options.payload_form == PayloadForm.NONE:
        return None
    if is_handler(task):
        return _check_workflow_input(workflow)
    node = tables.nodes[serial, place]
    if not is_cleanup_unit(unit):
        return _check_node(tables, workflow, place, node, task.serial, is_lost)
    number = number_of_unit(unit)
    is_deleted = is_task_deleted(tables, workflow, place, number) or node.has_lost_result(number)
    if is_deleted or (node.results is None and _has_lost_round(tables, workflow, place, node)):
        return result_deleted(tables.graph(workflow).nodes[place].name)
    return None


def check_arguments(
    tables: FlowTables,
    workflow: Workflow,
    arguments: Iterable[Argument],
    is_lost: IsLost = is_known_lost,
) -> Rejected | None:
    """Return a refusal for the first argument that refers to a lost result, or None."""
    places = tables.graph(workflow).places
    for one in arguments:
        if one.kind == ArgumentKind.NODE and is_lost(tables, workflow, places[one.of]):
            return result_deleted(one.of)
        if one.kind == ArgumentKind.INPUT and (refused := _check_workflow_input(workflow)):
            return refused
    return None


def _check_node(
    tables: FlowTables, workflow: Workflow, place: int, node: FlowNode, serial: int, is_lost: IsLost
) -> Rejected | None:
    """Check the sources of `input_of` and `input_of_unit`. `serial` is 0 for a child workflow."""
    graph = tables.graph(workflow)
    spec = graph.nodes[place]
    if spec.map is not None:
        maps_input = any(one.kind == ListKind.INPUT for one in spec.map.lists)
        refused = _check_workflow_input(workflow) if maps_input else None
        return refused or check_arguments(tables, workflow, spec.input, is_lost)
    if node.iteration > 1:
        if _lacks_last_round(tables, workflow, place, node, is_lost):
            return result_deleted(spec.name)
        _, arguments = split_arguments(spec)
    elif spec.args is not None or any(name == spec.name for name, _ in workflow.inputs):
        return None
    elif spec.input or spec.after:
        arguments = spec.input or tuple(
            [Argument(ArgumentKind.NODE, of=edge.node) for edge in spec.after]
        )
    else:
        return _check_root(tables, workflow, place)
    if serial and is_partial(spec):  # the task gets no results from nodes that ended after it began
        arguments = tuple(
            one
            for one in arguments
            if one.kind != ArgumentKind.NODE
            or ended_before(tables, workflow, graph.places[one.of], serial)
        )
    return check_arguments(tables, workflow, arguments, is_lost)


def _check_root(tables: FlowTables, workflow: Workflow, place: int) -> Rejected | None:
    """A node without predecessors reads the workflow's input, or the task that added it."""
    graph = tables.graph(workflow)
    parent = graph.parents[place]
    if parent == NO_NODE:
        return _check_workflow_input(workflow)
    adder, unit = tables.nodes[workflow.serial, parent], graph.units.get(place, NO_NODE)
    serial = adder.task if unit == NO_NODE or adder.tasks is None else adder.tasks[unit]
    return None if serial in tables.tasks.tasks else result_deleted(graph.nodes[parent].name)


def _check_workflow_input(workflow: Workflow) -> Rejected | None:
    """Below READERS_FAIL_LEVEL, child workflows could start with nulls for lost results."""
    return None if workflow.lost_inputs is None else input_incomplete()


def _lacks_last_round(
    tables: FlowTables, workflow: Workflow, place: int, node: FlowNode, is_lost: IsLost
) -> bool:
    if (workflow.serial, place, 0) in tables.outcomes:
        return node.lost_data
    if node.tail_before == NO_NODE:
        return node.before not in tables.tasks.tasks
    return is_lost(tables, workflow, node.tail_before)


def _has_lost_round(tables: FlowTables, workflow: Workflow, place: int, node: FlowNode) -> bool:
    """Return whether a loop over a workflow has kept a lost result as that of its last round."""
    return node.tasks is None and node.lost_data and (workflow.serial, place, 0) in tables.outcomes
