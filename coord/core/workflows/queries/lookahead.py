"""Predicting the tasks that a request will make ready, from the applied state.

A leader uses this to log waiting claims right after the request: a single task begins in the entry
that submits it, the first step of a workflow in the entry that starts it, and each further step in
the entry that ends the one before. If the prediction is wrong, a claim gets nothing and keeps
waiting."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import islice
from typing import Final

from coord.core.base.names import Name
from coord.core.batch import Command
from coord.core.scheduling.lanes import ClassKey
from coord.core.scheduling.needs import Demands
from coord.core.state import State
from coord.core.tasks.commands.reports import CompleteTasks
from coord.core.tasks.commands.submit import SubmitTasks
from coord.core.tasks.records import FlowPlace, is_cleanup_unit, serial_of
from coord.core.tasks.spec import TaskSpec
from coord.core.workflows.definitions.graph import DONE, SUCCESS, needed_of
from coord.core.workflows.operations.start import StartWorkflow
from coord.core.workflows.state.records import FlowNode, NodeState, Workflow, WorkflowState
from coord.core.workflows.state.tables import (
    FlowTables,
    find_definition,
    find_workflow,
    flow_tables,
    graph_of,
)

_LOOKED_AT: Final = 64  # results of one request, and edges of one node
_HOLD: Final = frozenset({SUCCESS, DONE})
_NEW: Final = FlowNode()

Opened = dict[tuple[Name, ClassKey], int]
"""How many tasks, by queue and scheduling class."""


def opened_by(state: State, namespace: str, command: Command) -> Opened:
    """Return the tasks that become ready when a command is applied. Tasks that need
    more than a free slot are left out: something else may hold them."""
    found: Opened = {}
    specs: Iterable[TaskSpec]
    demands = None
    if type(command) is StartWorkflow:
        specs = _first_tasks(flow_tables(state), namespace, command)
    elif type(command) is CompleteTasks and flow_tables(state).workflows.size:
        specs = _tasks_behind(state, flow_tables(state), command)
    elif type(command) is SubmitTasks and _starts_immediately(state, namespace, command):
        specs, demands = command.tasks, _inherited_demands(state, command)
    else:
        return found
    for spec in specs:
        if spec.needs is None:
            key: tuple[Name, ClassKey] = ((namespace, spec.queue), (spec.type, demands))
            found[key] = found.get(key, 0) + 1
    return found


def _starts_immediately(state: State, namespace: str, command: SubmitTasks) -> bool:
    """Return whether a command submits one new task that no other task is ahead of. Batches are
    left out: they come from callers that need throughput, and the prediction takes time."""
    if len(command.tasks) != 1 or command.gang:
        return False
    spec, is_new_child = command.tasks[0], _is_new_child(command)
    if spec.delay_ms or spec.not_before_unix_ms:
        return False
    if (spec.idempotency_key or command.version) and not is_new_child:
        return False
    queue = state.queues.get((namespace, spec.queue))
    return queue is not None and not (queue.paused or queue.deleting or len(queue.ready))


def _is_new_child(command: SubmitTasks) -> bool:
    """Return whether a task has a token that was just drawn."""
    parent = command.parent
    return parent is not None and not parent.cleanup and bool(parent.token_step)


def _inherited_demands(state: State, command: SubmitTasks) -> Demands | None:
    """Return what a child probably requires of its worker. The labels that its parent requires are
    usually those of a version or release, which the child inherits."""
    parent = command.parent and state.tasks.get(serial_of(command.parent.task_id))
    demands = parent and parent.needs and parent.needs.demands
    return Demands(terms=demands.terms) if demands and demands.terms else None


def _first_tasks(tables: FlowTables, namespace: str, command: StartWorkflow) -> Iterator[TaskSpec]:
    """Yield the tasks with which a workflow begins, unless its id is known."""
    stored = find_definition(tables, namespace, command.definition)
    if stored is None or find_workflow(tables, namespace, command.id) is not None:
        return
    if stored.definition.keys is not None:  # it may have to wait for its turn
        return
    graph = graph_of(stored)
    for place in islice(graph.roots, _LOOKED_AT):
        does = graph.nodes[place].does
        if isinstance(does, TaskSpec):
            yield does


def _tasks_behind(state: State, tables: FlowTables, command: CompleteTasks) -> Iterator[TaskSpec]:
    """Yield the tasks that results make ready."""
    for item in islice(command.items, _LOOKED_AT):
        task = state.tasks.get(serial_of(item.task_id))
        if task is None or task.flow is None or task.token != item.fencing_token:
            continue
        yield from _next_tasks(tables, task.flow)


def _next_tasks(tables: FlowTables, flow: FlowPlace) -> Iterator[TaskSpec]:
    """Yield what comes after a task: the next item of its map, its next time, or the next nodes."""
    if is_cleanup_unit(flow.unit):
        return
    workflow, node = tables.workflows[flow.workflow], tables.nodes[flow.workflow, flow.node]
    graph = tables.graph(workflow)
    spec = graph.nodes[flow.node]
    if workflow.state is not WorkflowState.RUNNING:
        return
    if isinstance(spec.does, TaskSpec) and (spec.loop is not None or node.next < node.total):
        yield spec.does
    elif node.live <= 1:
        for place, on in islice(graph.successors[flow.node], _LOOKED_AT):
            does = graph.nodes[place].does
            if on in _HOLD and isinstance(does, TaskSpec) and _opens(tables, workflow, place):
                yield does


def _opens(tables: FlowTables, workflow: Workflow, place: int) -> bool:
    """Return whether one more edge that holds opens a node, and makes a task at once."""
    node = tables.nodes.get((workflow.serial, place)) or _NEW
    spec = tables.graph(workflow).nodes[place]
    is_plain = spec.map is None and spec.when is None
    return is_plain and node.state is NodeState.BLOCKED and node.held + 1 == needed_of(spec)
