"""Results that a workflow needs but does not have, although their node has succeeded."""

from __future__ import annotations

from typing import Final

from coord.core.workflows.data.results import source_of, without_result
from coord.core.workflows.definitions.model import ArgumentKind, Child
from coord.core.workflows.state.records import NodeState, Workflow
from coord.core.workflows.state.tables import FlowTables

LOST_RESULTS_LEVEL: Final = 9


def input_warnings(tables: FlowTables, workflow: Workflow, place: int, unit: int) -> list[str]:
    """Return what a task's worker should log about such results among its inputs."""
    graph = tables.graph(workflow)
    spec = graph.nodes[place]
    if unit < 0 and is_task_deleted(tables, workflow, place, ~unit):
        return [
            f"the result of node {spec.name!r} was deleted with its queue, so its compensation gets"
            " an empty input. Check that the work was undone"
        ]
    if unit != 0:
        return []
    names = [one.of for one in spec.input if one.kind == ArgumentKind.NODE]
    if not spec.input and spec.args is None:
        names = [edge.node for edge in spec.after]
    for name in names:
        if is_lost(tables, workflow, graph.places[name]):
            return [
                f"the results of node {name!r} were deleted with their queue, so this task reads"
                " them as missing. To compute them again, fork the workflow at that node"
            ]
        if _is_child_without_result(tables, workflow, graph.places[name]):
            return [
                f"child workflow {name!r} has no result, because its output node failed or was"
                " skipped, so this task gets an empty one. Give it an output node that always runs"
            ]
    return []


def is_task_deleted(tables: FlowTables, workflow: Workflow, place: int, unit: int) -> bool:
    """Return whether one task of a node was deleted with its queue."""
    node = tables.nodes[workflow.serial, place]
    if node.results is not None or isinstance(tables.graph(workflow).nodes[place].does, Child):
        return False
    serial = node.tasks[unit] if node.tasks else node.task
    return (serial > 0 or node.has_lost(unit)) and serial not in tables.tasks.tasks


def _is_child_without_result(tables: FlowTables, workflow: Workflow, place: int) -> bool:
    node = tables.nodes.get((workflow.serial, place))
    if (
        node is None
        or node.state is not NodeState.DONE
        or any(node.results[:1] if node.results else ())
    ):
        return False
    child = tables.workflows.get(node.workflow)
    return child is not None and without_result(tables, child) is not None


def is_lost(tables: FlowTables, workflow: Workflow, place: int) -> bool:
    """Return whether a node's results were deleted with their queue. A map's tasks share a queue,
    so its first and last ones stand for all."""
    place = source_of(tables, workflow, place)
    node = tables.nodes.get((workflow.serial, place))
    if node is None or node.state is not NodeState.DONE or node.results is not None:
        return False
    units = (0, len(node.tasks) - 1) if node.tasks else (0,)
    return any(is_task_deleted(tables, workflow, place, unit) for unit in units)
