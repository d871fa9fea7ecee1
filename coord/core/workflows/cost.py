"""The time that it takes to apply the commands of workflows: see `coord.core.cost`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from coord.core.domain import Cost
from coord.core.state import State
from coord.core.tasks.flows import MAP_ITEM_US
from coord.core.workflows.commands import (
    ControlNode,
    ControlWorkflow,
    ForkWorkflow,
    NodeControl,
    PutDefinition,
    RedriveWorkflow,
    StartWorkflow,
)
from coord.core.workflows.lookup import find_definition, find_workflow
from coord.core.workflows.queries import flow_tables
from coord.core.workflows.resuming import MAX_SURVEYED
from coord.core.workflows.tables import graph_of

_NODE_US: Final = 12
_STEP_US: Final = 35
_USUAL_STEPS: Final = 4
_JSON_BYTES_A_US: Final = 40


def _put(state: State, namespace: str, command: PutDefinition) -> int:
    return len(command.definition.nodes) * _NODE_US


def _start(state: State, namespace: str, command: StartWorkflow) -> int:
    """All nodes that come after nothing open at once, as far as the entry has room for them."""
    stored = find_definition(flow_tables(state), namespace, command.definition)
    steps = 0 if stored is None else len(graph_of(stored).roots)
    has_keys = stored is not None and stored.definition.keys is not None
    reading_us = len(command.input) // _JSON_BYTES_A_US if has_keys else 0
    return min(max(_USUAL_STEPS, steps), state.limits.max_workflow_steps) * _STEP_US + reading_us


def _control(state: State, namespace: str, command: ControlWorkflow) -> int:
    return _USUAL_STEPS * _STEP_US


def _control_node(state: State, namespace: str, command: ControlNode) -> int:
    if command.control == NodeControl.RETRY:
        return _whole_graph(state, namespace, command)
    return _USUAL_STEPS * _STEP_US + len(command.items) * MAP_ITEM_US


def _whole_graph(
    state: State, namespace: str, command: RedriveWorkflow | ForkWorkflow | ControlNode
) -> int:
    """A resume and a fork read every node, and the results of all tasks."""
    tables = flow_tables(state)
    found = find_workflow(tables, namespace, command.id)
    rows = 0 if found is None else tables.graph(found).count + found.tasks
    return _USUAL_STEPS * _STEP_US + min(rows, MAX_SURVEYED) * _NODE_US


COSTS: Final[Mapping[type, Cost]] = {
    PutDefinition: _put,
    StartWorkflow: _start,
    ControlWorkflow: _control,
    ControlNode: _control_node,
    RedriveWorkflow: _whole_graph,
    ForkWorkflow: _whole_graph,
}
