"""The tables of workflows, and what is derived from them."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from itertools import chain
from typing import Any

from coord.core.base.lines import Lines
from coord.core.base.names import Name
from coord.core.base.sharded import ShardedDict
from coord.core.base.table import Table
from coord.core.journal.state import JournalTables
from coord.core.locks.state import LockTables
from coord.core.tasks.tables import TaskTables
from coord.core.workflows.attributes import AttributeIndex
from coord.core.workflows.graph import Graph, compiled
from coord.core.workflows.records import (
    Added,
    Event,
    FlowNode,
    Items,
    Job,
    Lists,
    NodeKey,
    Signal,
    Stored,
    UnitKey,
    Workflow,
    decode_added,
    decode_event,
    decode_items,
    decode_jobs,
    decode_lists,
    decode_node,
    decode_outcome,
    decode_signal,
    decode_stored,
    decode_workflow,
    encode_added,
    encode_event,
    encode_items,
    encode_jobs,
    encode_lists,
    encode_node,
    encode_outcome,
    encode_signal,
    encode_stored,
    encode_workflow,
)
from coord.core.workflows.sizes import NODE_BYTES
from coord.core.workflows.states import TERMINAL, WorkflowState

DefinitionKey = tuple[str, str]
"""(namespace, digest)"""

LineName = tuple[str, str, str, int]
"""(namespace, name of the definition, concurrency key, `Turn.owner`)"""


class FlowTables:
    """Definitions, workflows, and what belongs to these. Workflows and their parts have the serial
    of the workflow as the first part of their keys."""

    __slots__ = (
        "added",
        "attributes",
        "by_name",
        "definitions",
        "events",
        "halted",
        "items",
        "jobs",
        "journals",
        "left",
        "lines",
        "lists",
        "locks",
        "nodes",
        "outcomes",
        "signals",
        "size",
        "tasks",
        "versions",
        "workflows",
    )

    def __init__(self, tasks: TaskTables, locks: LockTables, journals: JournalTables) -> None:
        self.tasks = tasks
        self.locks = locks
        self.journals = journals
        self.definitions: Table[DefinitionKey, Stored] = Table(
            "definitions", encode_stored, decode_stored, place=500
        )
        self.workflows: Table[int, Workflow] = Table(
            "workflows", encode_workflow, decode_workflow, place=510
        )
        # Nodes that have left BLOCKED, or some of whose edges are decided.
        self.nodes: Table[NodeKey, FlowNode] = Table(
            "workflow_nodes", encode_node, decode_node, place=520
        )
        self.added: Table[NodeKey, Added] = Table(
            "workflow_added", encode_added, decode_added, place=530
        )
        # What nodes have committed for maps.
        self.items: Table[NodeKey, Items] = Table(
            "workflow_items", encode_items, decode_items, place=540
        )
        # What maps have gathered, and what the tasks of maps have committed.
        self.lists: Table[UnitKey, Lists] = Table(
            "workflow_lists", encode_lists, decode_lists, place=545
        )
        self.signals: Table[tuple[int, int], Signal] = Table(
            "workflow_signals", encode_signal, decode_signal, place=550
        )
        # By revision, so that those of many workflows are quick to add.
        self.events: Table[int, Event] = Table(
            "workflow_events", encode_event, decode_event, place=560
        )
        # What earlier entries have left to do, the jobs of each in one row.
        self.left: Table[int, tuple[Job, ...]] = Table(
            "workflow_jobs", encode_jobs, decode_jobs, place=570
        )
        # Of the workflows of maps that have ended.
        self.outcomes: Table[UnitKey, bytes | None] = Table(
            "workflow_outcomes", encode_outcome, decode_outcome, place=580
        )
        # ---- derived
        self.by_name: ShardedDict[Name, int] = ShardedDict()  # the serials of workflows
        self.attributes = AttributeIndex()
        self.versions: dict[Name, list[str]] = {}  # digests by name of the definition, newest last
        self.halted: set[int] = set()  # workflows whose ready tasks nobody gets
        self.lines: Lines[LineName] = Lines()  # see `coord.core.workflows.turns`
        self.size = 0  # bytes of all rows
        # ---- of the request that is being applied
        self.jobs: deque[Job] = deque()

    def tables(self) -> list[Table[Any, Any]]:
        """Return the tables with rows."""
        return [
            self.definitions,
            self.workflows,
            self.nodes,
            self.added,
            self.items,
            self.lists,
            self.signals,
            self.events,
            self.left,
            self.outcomes,
        ]

    def left_jobs(self) -> Iterator[Job]:
        """Yield everything that earlier entries have left to do."""
        return chain.from_iterable(self.left.values())

    def stored(self, workflow: Workflow) -> Stored:
        """Return the definition of a workflow, for reading only."""
        return self.definitions[workflow.name[0], workflow.digest]

    def graph(self, workflow: Workflow) -> Graph:
        """Return the graph of a workflow."""
        graph = workflow.graph
        if graph is None:
            graph = workflow.graph = graph_of(self.stored(workflow), workflow.order)
        return graph

    def enter_state(self, workflow: Workflow, state: WorkflowState) -> None:
        """Change the state of a workflow, which comes from `edit`."""
        if workflow.version:
            change = (workflow.state in TERMINAL) - (state in TERMINAL)
            versions = self.tasks.scheduling.versions
            versions.count(workflow.name[0], workflow.version, workflows=change)
        self.attributes.enter_state(workflow, self.stored(workflow).definition.name, state)

    def node_for_edit(self, workflow: Workflow, place: int) -> FlowNode:
        """Return a node of a workflow; makes its row if it has none."""
        key = (workflow.serial, place)
        if self.nodes.get(key) is not None:  # quicker than `in`
            return self.nodes.edit(key)
        node = FlowNode()
        self.nodes.insert(key, node)
        self.size += NODE_BYTES
        return node

    def remove_node(self, key: NodeKey) -> None:
        """Remove the row of a node that has never opened."""
        self.nodes.remove(key)
        self.size -= NODE_BYTES


def graph_of(stored: Stored, order: tuple[int, ...] = ()) -> Graph:
    """Return the graph of a definition, which is compiled when it is first needed. `order`: see
    `compiled`; such a graph belongs to one workflow."""
    if order:
        return compiled(stored.definition, order)
    if stored.graph is None:
        stored.graph = compiled(stored.definition)
    return stored.graph
