"""The tables of workflows, lookups in them, and the sizes of their rows.

Sizes are bytes (`coord.core.base.sizes`), in which a value counts in full, also if it is on disk.
Tasks count towards their queues instead."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator
from itertools import chain, groupby
from typing import Any, Final

from coord.core.base.lines import Lines
from coord.core.base.names import Name
from coord.core.base.sharded import ShardedDict
from coord.core.base.sizes import ITEM_BYTES
from coord.core.base.table import Table
from coord.core.base.traces import trace_size
from coord.core.base.values import Ref, Value, size_of
from coord.core.journal.state import JournalTables
from coord.core.locks.state import LockTables
from coord.core.state import State
from coord.core.tasks.questions import Question, Questions
from coord.core.tasks.tables import TaskTables
from coord.core.workflows.definitions.graph import NO_NODE, Graph, compiled
from coord.core.workflows.definitions.model import Approval, values_in_node
from coord.core.workflows.state.budget_sweep import BudgetSweepTables
from coord.core.workflows.state.records import (
    GOES_ON,
    TERMINAL,
    Added,
    Event,
    FlowNode,
    Items,
    Job,
    Lists,
    NodeKey,
    NodeState,
    Parts,
    Results,
    Signal,
    Stored,
    UnitKey,
    WaitKey,
    Workflow,
    WorkflowState,
    has_ended,
)
from coord.core.workflows.state.rows import (
    decode_added,
    decode_event,
    decode_items,
    decode_jobs,
    decode_lists,
    decode_node,
    decode_outcome,
    decode_signal,
    decode_stored,
    decode_waiting,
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
    encode_waiting,
    encode_workflow,
)
from coord.core.workflows.state.search_index import AttributeIndex
from coord.core.workflows.state.tally import Tally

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
        "budget_sweep",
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
        "live_definitions",
        "locks",
        "nodes",
        "outcomes",
        "questions",
        "signals",
        "size",
        "tally",
        "tasks",
        "versions",
        "waiting",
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
        self.outcomes: Table[UnitKey, Value | None] = Table(
            "workflow_outcomes", encode_outcome, decode_outcome, place=580
        )
        # Jobs that wait for the bytes of references: see `coord.core.workflows.data.reading`.
        self.waiting: Table[WaitKey, tuple[Ref, ...]] = Table(
            "workflow_waiting", encode_waiting, decode_waiting, place=590
        )
        self.budget_sweep = BudgetSweepTables()
        # ---- derived
        self.by_name: ShardedDict[Name, int] = ShardedDict()  # the serials of workflows
        self.attributes = AttributeIndex()
        self.tally = Tally()
        self.questions = Questions()  # see `index_question`
        self.live_definitions = 0  # that are not deleted
        self.versions: dict[Name, list[str]] = {}  # digests by name of the definition, newest last
        self.halted: set[int] = set()  # workflows whose ready tasks nobody gets
        self.lines: Lines[LineName] = Lines()  # see `coord.core.workflows.lifecycle.keys`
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
            self.waiting,
            *self.budget_sweep.tables(),
        ]

    def left_jobs(self) -> Iterator[Job]:
        """Yield everything that earlier entries have left to do."""
        return chain(
            chain.from_iterable(self.left.values()), map(_job_of, self.waiting.keys_between())
        )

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
        definition = self.stored(workflow).definition.name
        if state in TERMINAL and workflow.state not in TERMINAL:
            self.tally.count_ending((workflow.name[0], definition), int(state))
        self.attributes.enter_state(workflow, definition, state)
        if workflow.serial in self.questions.of_run:
            for place in list(self.questions.of_run[workflow.serial]):
                self.index_question(workflow, place)

    def is_asking(self, workflow: Workflow, place: int) -> bool:
        """Return whether a node is an open approval, or asks what to do about a dead task."""
        node = self.nodes[workflow.serial, place]
        return node.state is NodeState.OPEN and (
            node.asks > 0 or isinstance(self.graph(workflow).nodes[place].does, Approval)
        )

    def index_question(self, workflow: Workflow, place: int) -> None:
        """Update `questions` after a change that may have affected `is_asking`."""
        if self.is_asking(workflow, place):
            question = Question((workflow.name[0], self.stored(workflow).definition.name))
            is_pending = workflow.state in GOES_ON
            self.questions.put(workflow.serial, place, question, is_pending=is_pending)
        else:
            self.questions.discard(workflow.serial, place)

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


def _job_of(key: WaitKey) -> Job:
    return Job(key[1], key[0], key[2], key[3])


def graph_of(stored: Stored, order: tuple[int, ...] = ()) -> Graph:
    """Return the graph of a definition, which is compiled when it is first needed. `order`: see
    `compiled`; such a graph belongs to one workflow."""
    if order:
        return compiled(stored.definition, order)
    if stored.graph is None:
        stored.graph = compiled(stored.definition)
    return stored.graph


def graphs_in(tables: FlowTables, namespace: str) -> Callable[[str], Graph]:
    """Return a function that gives the graph of a definition which is known to exist, by digest."""
    return lambda digest: graph_of(tables.definitions[namespace, digest])


def flow_tables(state: State) -> FlowTables:
    """Return the tables of workflows in a state."""
    tables: FlowTables = state.parts["workflows"]
    return tables


def grow_graph(tables: FlowTables, workflow: Workflow) -> None:
    """Add the nodes to the graph of a workflow that its tasks have committed. What comes from one
    task has one parent and one number, and stands together."""
    keys = list(tables.added.keys_between((workflow.serial, 0), (workflow.serial + 1, 0)))
    if keys and tables.graph(workflow) is graph_of(tables.stored(workflow)):
        workflow.graph = tables.graph(workflow).copy()
    graph = tables.graph(workflow)
    for (parent, unit), rows in groupby(keys, lambda key: tables.added[key][::2]):
        added = [(key[1], tables.added[key].node) for key in rows]
        graph.grow(parent, unit, added)
        left = [not has_ended(tables.nodes.get((workflow.serial, place))) for place, _ in added]
        if unit != NO_NODE and any(left):
            workflow.groups[parent, unit] = sum(left)


def find_definition(tables: FlowTables, namespace: str, name: str) -> Stored | None:
    """Return a definition by its digest, or the one in effect for a name, or None."""
    stored = tables.definitions.get((namespace, name))
    if stored is not None and not stored.deleted:
        return stored
    digests = tables.versions.get((namespace, name))
    if not digests:
        return None
    digest = tables.tasks.scheduling.versions.definition_in_effect((namespace, name), digests)
    return tables.definitions[namespace, digest]


def find_workflow(tables: FlowTables, namespace: str, name: str) -> Workflow | None:
    """Return a workflow by its id, for reading only; None if there is none."""
    return tables.workflows.get(tables.by_name.get((namespace, name)) or 0)


def node_within(tables: FlowTables, workflow: Workflow, path: str) -> tuple[Workflow, int] | None:
    """Return the workflow and the place of a node. A path such as "part/build" or "parts/3/build"
    leads into a child workflow."""
    while path not in (places := tables.graph(workflow).places):
        names = path.split("/")
        count = next((at for at in range(len(names), 0, -1) if "/".join(names[:at]) in places), 0)
        node = tables.nodes.get((workflow.serial, places.get("/".join(names[:count]), -1)))
        if node is None:
            return None
        serial, rest = node.workflow, names[count:]
        if (
            node.tasks
            and rest[0].isascii()
            and rest[0].isdigit()
            and int(rest[0]) < len(node.tasks)
        ):
            serial, rest = node.tasks[int(rest[0])], rest[1:]
        child = tables.workflows.get(serial)
        if child is None or not child.retention_ms:
            return None
        workflow, path = child, "/".join(rest)
    return workflow, places[path]


def around(tables: FlowTables, workflow: Workflow) -> Iterator[Workflow]:
    """Yield a workflow and those that wait for it, one around the other, for reading only."""
    one: Workflow | None = workflow
    while one is not None:
        yield one
        one = None if one.abandoned else tables.workflows.get(one.parent[0])


Rows = dict[int, FlowNode]


def rows_of(tables: FlowTables, workflow: Workflow) -> Rows:
    """Return the nodes of a workflow that have a row, by place, for reading only."""
    keys = tables.nodes.keys_between((workflow.serial, 0), (workflow.serial + 1, 0))
    return {key[1]: tables.nodes[key] for key in keys}


def unended_needs(tables: FlowTables, workflow: Workflow, place: int) -> list[int]:
    """Return the nodes that have to end before this one opens, whatever its join says."""
    serial, needs = workflow.serial, tables.graph(workflow).needs.get(place, ())
    return [one for one in needs if not has_ended(tables.nodes.get((serial, one)))]


def version_of(tables: FlowTables, workflow: Workflow) -> str:
    """Return the version of a workflow, or else of the nearest one around it; "" if none has
    one."""
    return workflow.version or next(
        (one.version for one in around(tables, workflow) if one.version), ""
    )


def set_version(tables: FlowTables, workflow: Workflow, version: str) -> None:
    """Give one workflow another version. Its existing tasks keep theirs."""
    if workflow.state not in TERMINAL:
        versions = tables.tasks.scheduling.versions
        versions.count(workflow.name[0], workflow.version, workflows=-1)
        versions.count(workflow.name[0], version, workflows=1)
    tables.workflows.edit(workflow.serial).version = version


_WORKFLOW_BYTES: Final = 1_000
NODE_BYTES: Final = 600
_SIGNAL_BYTES: Final = 500
_EVENT_BYTES: Final = 300
_TURN_BYTES: Final = 1_000  # with a line of its own
_DEFINITION_BYTES: Final = 1_000
_DEFINITION_PARTS: Final = 8  # of its source, as objects


def workflow_size(one: Workflow) -> int:
    """Return the size of a workflow without its nodes."""
    size = _WORKFLOW_BYTES + size_of(one.input) + len(one.name[1]) + parts_size(one.parts)
    size += len(one.fairness_key) + (0 if one.turn is None else _TURN_BYTES + len(one.turn.key))
    size += trace_size(one.trace)
    for _, given in one.inputs:
        size += size_of(given)
    for user in one.requesters:
        size += len(user)
    for name, value in one.attributes:
        size += ITEM_BYTES + len(name) + (len(value) if isinstance(value, str) else 0)
    return size


def parts_size(parts: Parts) -> int:
    """Return the bytes in the parts of an input."""
    sizes = [
        parts_size(one.value) if isinstance(one.value, tuple) else size_of(one.value)
        for one in parts
    ]
    return ITEM_BYTES * len(sizes) + sum(sizes)


def outcome_size(result: Value | None) -> int:
    """Return the size of what came of one workflow of a map."""
    return ITEM_BYTES + size_of(result or b"")


def results_size(results: Results | None) -> int:
    """Return the size of the results that a node holds itself."""
    return 0 if results is None else sum([ITEM_BYTES + size_of(one or b"") for one in results])


def items_size(items: Items) -> int:
    """Return the size of what a node has committed for maps."""
    size = len(items) * ITEM_BYTES
    for payload, key, _ in items:
        size += size_of(payload)
        if key:
            size += len(key)
    return size


def lists_size(lists: Lists) -> int:
    """Return the size of the lists that a map has gathered, or that one of its tasks committed."""
    return ITEM_BYTES + sum([items_size(items or ()) for items in lists.items])


def signal_size(one: Signal) -> int:
    """Return the size of a signal."""
    return _SIGNAL_BYTES + size_of(one.value) + len(one.id)


def added_size(one: Added) -> int:
    """Return the size of a node that a task has added."""
    return NODE_BYTES + sum([size_of(value) for value in values_in_node(one.node)])


def waiting_size(refs: tuple[Ref, ...]) -> int:
    """Return the size of a job that waits for these values."""
    return ITEM_BYTES + sum([ref.size for ref in refs])


def event_size(one: Event) -> int:
    """Return the size of an event."""
    return _EVENT_BYTES + len(one.detail)


def stored_size(one: Stored) -> int:
    """Return the size of a definition."""
    return _DEFINITION_BYTES + _DEFINITION_PARTS * len(one.source)


def counted_size(tables: FlowTables) -> int:
    """Return the bytes that all rows take, counted anew."""
    size = sum([stored_size(one) for one in tables.definitions.values()])
    size += sum([workflow_size(one) for one in tables.workflows.values()])
    size += sum([NODE_BYTES + results_size(one.results) for one in tables.nodes.values()])
    size += sum([items_size(one) for one in tables.items.values()])
    size += sum([lists_size(one) for one in tables.lists.values()])
    size += sum([outcome_size(one) for one in tables.outcomes.values()])
    size += sum([signal_size(one) for one in tables.signals.values()])
    size += sum([event_size(one) for one in tables.events.values()])
    size += sum([waiting_size(one) for one in tables.waiting.values()])
    return size + sum([added_size(one) for one in tables.added.values()])
