"""The upstream nodes whose results a task should get, but reads as missing."""

from __future__ import annotations

from coord.core.workflows.data.results import source_of
from coord.core.workflows.definitions.model import ArgumentKind, Child
from coord.core.workflows.state.records import NodeState, Workflow
from coord.core.workflows.state.tables import FlowTables


def lost_inputs(tables: FlowTables, workflow: Workflow, place: int) -> list[str]:
    """Return the nodes before this one whose results were deleted with their queue."""
    graph = tables.graph(workflow)
    spec = graph.nodes[place]
    names = [one.of for one in spec.input if one.kind == ArgumentKind.NODE]
    if not spec.input and spec.args is None:
        names = [edge.node for edge in spec.after]
    return [name for name in dict.fromkeys(names) if _is_lost(tables, workflow, graph.places[name])]


def _is_lost(tables: FlowTables, workflow: Workflow, place: int) -> bool:
    """A map's tasks share a queue, so its first and last ones stand for all."""
    place = source_of(tables, workflow, place)
    node = tables.nodes.get((workflow.serial, place))
    if node is None or node.state is not NodeState.DONE or node.results is not None:
        return False
    if isinstance(tables.graph(workflow).nodes[place].does, Child):
        return False
    for serial in (node.tasks[0], node.tasks[-1]) if node.tasks else (node.task,):
        if serial > 0 and serial not in tables.tasks.tasks:
            return True
    return False
