"""Finds the node of a workflow on whose behalf a task writes to its board."""

from __future__ import annotations

from typing import Final

from coord.core.boards.history import OUTSIDE
from coord.core.workflows.operations.redrive import declared_name
from coord.core.workflows.state.tables import FlowTables

_HANDLER: Final = "\0"  # not a node's name, so no fork inherits it
_MAX_ANCESTORS: Final = 100


def node_of(flows: FlowTables, workflow: int, serial: int) -> str:
    """Return the declared node of a workflow from which a task descends, or `OUTSIDE`."""
    for _ in range(_MAX_ANCESTORS):
        task, child = flows.tasks.tasks.get(serial), flows.workflows.get(serial)
        link, place = flows.tasks.family.links.get(serial), -1
        if task is not None and task.flow is not None:
            serial, place = task.flow.workflow, task.flow.node
        elif child is not None and child.parent[0]:
            serial, place = child.parent[0], child.parent[1]
        elif link is not None:
            serial = link.parent
        else:
            break
        if serial == workflow:
            run = flows.workflows[workflow]
            return _HANDLER if place < 0 else declared_name(flows, run, place)
    return OUTSIDE
