"""The records of workflows, and their rows."""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass, field
from enum import IntEnum
from typing import Any, Final, NamedTuple

from coord.core.base.names import Name, name_in_row, name_row
from coord.core.base.table import GivenRow, Row
from coord.core.tasks.flows import CommittedItem
from coord.core.workflows.definition_rows import (
    definition_in_row,
    definition_row,
    node_in_row,
    node_row,
)
from coord.core.workflows.definitions import Definition, FactValue, Node
from coord.core.workflows.graph import Graph
from coord.core.workflows.states import NodeState, WorkflowState

Facts = tuple[tuple[str, FactValue], ...]
"""Pairs of a name and a value, sorted by name."""

NodeKey = tuple[int, int]
"""The serial of a workflow, and the place of a node in its graph."""


class Why(IntEnum):
    """Why a node, or a workflow, did not succeed. The numbers are stored."""

    NONE = 0
    TASK = 1  # the task with this id has failed
    JOIN = 2  # so many of its edges can no longer hold, because nodes have failed
    REFUSED = 3  # its task could not be made, for this reason
    GUARD = 4  # this guard of the definition has stopped it
    TIMEOUT = 5
    REJECTED = 6  # by this user
    CHILD = 7  # the workflow with this id has failed
    ITEMS = 8  # more items have failed than are tolerated; how many
    NODE = 9  # the node with this name has failed, and nobody handles that
    ASKED = 10  # somebody has cancelled it, and said this
    STOPPED = 11  # its workflow was stopped
    LOOP = 12  # its condition did not hold after so many times
    PARENT = 13  # the workflow that started it was stopped
    OPERATOR = 14  # somebody has decided so, and said this
    UNKNOWN_EFFECT = 15  # of the task with this id: see `coord.core.journal`
    ADDER = 16  # the node with this name, whose task has added it, has ended without it
    CHILD_UNDO = 70  # the workflow with this id could not be compensated completely
    NO_VALUE = 50  # for this computed option: its name, "=", and its source
    BAD_KEY = 51  # the same, but the value cannot be a key or a label
    BAD_DELAY = 52
    KEY_IN_USE = 53  # its concurrency key, by the workflow with this id
    MADE_WAY = 54  # for the newer workflow with this id, which has the same concurrency key
    NOT_A_LIST = 60  # what a map is to work on, with this name
    UNEQUAL_LISTS = 61  # the lists of a map, with their lengths
    TOO_MANY_ITEMS = 62  # in the list with this name


Reason = tuple[int, str]
"""A `Why`, and what it names."""

NO_REASON: Final[Reason] = (0, "")


@dataclass(slots=True)
class Stored:
    """A definition that instances can be made of. `source` is what its digest is made of."""

    namespace: str
    digest: str
    version: int  # of its name, from 1
    source: bytes
    definition: Definition
    create_revision: int
    create_wall_ms: int = 0
    deleted: bool = False  # only what is known already still uses it
    # ---- derived
    instances: int = 0
    needed: int = 0  # definitions with a node that starts it
    graph: Graph | None = None
    nested: int | None = None  # see `coord.core.workflows.guarding.nested_tasks`
    declared: int | None = None  # the same, with its own tasks
    certain: dict[str, str] | None = None  # by node, the children that `nested` counts


class Part(NamedTuple):
    """A part of the input of a workflow: the parameter `name` ("": the next one), as JSON. With
    `field`, only that field of it is meant. Nobody puts the parts together before a worker needs
    them, since the state machine does not write JSON. `value` can have parts of its own, if it is
    the input of the workflow around this one."""

    name: str
    value: bytes | tuple[Any, ...]
    field: str = ""
    in_list: bool = False


Parts = tuple[Part, ...]


class Undo(IntEnum):
    """How far a completed child workflow is compensated with its parent. The numbers are stored."""

    NONE = 0
    POSSIBLE = 1  # it is not purged as long as its parent may ask for that
    RUNNING = 2
    DONE = 3


class HandlerRun(NamedTuple):
    """One handler of a workflow that has ended. `name`: on_failure or on_exit. `state`: a
    `NodeState`; BLOCKED until it has a task."""

    name: str
    state: int = int(NodeState.BLOCKED)
    task: int = 0
    why: Reason = NO_REASON


class Turn(NamedTuple):
    """The place of a workflow at its concurrency key: see `coord.core.workflows.turns`. `owner`:
    the workflow around it that has the same key, or 0."""

    key: str
    limit: int
    strategy: int
    owner: int = 0
    waits: bool = False


@dataclass(slots=True)
class Workflow:
    """An instance of a definition. Its serial is the revision that created it."""

    serial: int
    name: Name
    digest: str
    state: WorkflowState
    input: bytes
    attributes: Facts
    started_by: str
    retention_ms: int  # 0: it is over
    started_wall_ms: int
    mod_revision: int
    deadline_ms: int = 0  # cluster time; 0: none
    parent: tuple[int, int, int] = (0, 0, 0)  # workflow, node, item; workflow 0: none
    depth: int = 1
    ended: int = 0  # nodes that have got an outcome
    open: int = 0  # nodes in the state OPEN
    added: int = 0  # nodes that tasks have added
    tasks: int = 0  # beyond those of the definition's own nodes: see the guard `max_tasks`
    events: int = 0  # the number of the last one
    goal: int = 0  # the `WorkflowState` in which it ends; 0: not decided
    why: Reason = NO_REASON
    revoked_ms: int = 0  # when the tasks that still run lose their tokens; 0: they have
    ended_ms: int = 0
    ended_wall_ms: int = 0
    signals: int = 0  # the number of the last one
    undone: int = 0  # the revision before which nodes are still to be compensated
    abandoned: bool = False  # it goes on without its parent
    parts: Parts = ()  # the input, if it has parts
    limits: tuple[tuple[str, int], ...] = ()  # that its tasks take because of those around it
    order: tuple[int, ...] = ()  # see `Graph`
    began_at_level_8: bool = False  # or later; a child has the value of its outermost parent
    undo_state: int = 0  # an `Undo`
    handlers: tuple[HandlerRun, ...] = ()  # of its latest ending, in the order in which they run
    turn: Turn | None = None
    fairness_key: str = ""  # of its tasks that have none of their own
    version: str = ""  # see `coord.core.workflows.versioning`
    stopped: int = 0  # the revision at which it began to stop; from level 8 on
    resumes: int = 0  # how often it was resumed after its end
    forked_from: str = ""  # the id of its source
    forked_at: str = ""  # the name of the node
    inputs: tuple[tuple[str, bytes], ...] = ()  # that forks have given to nodes, by their names
    requesters: tuple[str, ...] = ()  # see `coord.core.workflows.approvals.requesters_of`
    # ---- derived
    kept: bool = False  # for the task that started it: see `coord.core.tasks.family`
    graph: Graph | None = None  # that of its definition, until a task adds nodes
    mailbox: Mailbox | None = None
    made: list[int] = field(default_factory=list)  # serials of all its tasks, in order
    log: list[int] = field(default_factory=list)  # revisions of the events that are kept, in order
    undo: list[tuple[int, int]] | None = None  # what is left to compensate; None: not looked for
    undoable: dict[int, list[int]] | None = None  # by node: children still to undo, oldest first
    groups: dict[tuple[int, int], int] = field(default_factory=dict)
    """How many of the nodes have not ended that one task of a map has added."""


class Mailbox:
    """The signals of one workflow. Each is known by its id, also once it was taken. `waits` are the
    open nodes that wait for signals."""

    __slots__ = ("by_id", "unread", "waits")

    def __init__(self) -> None:
        self.by_id: dict[str, int] = {}  # numbers
        self.unread: dict[str, deque[int]] = {}  # numbers by name, the first one first
        self.waits: set[int] = set()  # sort before walking


@dataclass(slots=True)
class FlowNode:
    """A node of a workflow that has left BLOCKED, or some of whose edges are decided.

    `held` and `missed` count edges; `live`, `asks`, `children` and `grown` what the node waits for.
    `total`, `next`, `done` and `failed` count the items of a map. A task of a map has a batch of
    items. A map of workflows has these in the place of tasks."""

    state: NodeState = NodeState.BLOCKED
    held: int = 0
    missed: int = 0
    hurt: bool = False  # a missed edge comes from a node that has failed
    mod_revision: int = 0
    since_ms: int = 0
    task: int = 0  # the serial of the latest one; of a map: of the latest one that failed
    facts: Facts = ()
    why: Reason = NO_REASON
    results: tuple[bytes | None, ...] | None = None  # None: that of its task, or of its items
    committed: int = 0  # the revision at which it was done; 0: it was not
    due_ms: int = 0  # when it has waited too long; 0: never
    iteration: int = 0  # how often a loop has begun
    total: int = 0
    next: int = 0
    done: int = 0
    failed: int = 0
    live: int = 0  # tasks that have not ended
    children: int = 0  # added by its task, and not ended
    tail: int = -1  # the child whose result is that of the node
    workflow: int = 0  # the serial of the one that it waits for
    before: int = 0  # the task of a loop before the latest one
    decisions: tuple[tuple[str, bool], ...] = ()  # user, whether he approved
    asks: int = 0  # dead tasks about which an operator is to decide
    goal: int = 0  # the `NodeState` that it gets as soon as its tasks have ended; 0: undecided
    undoing: int = 0  # of a map: the items before this one are still to be compensated
    grown: int = 0  # of a map: tasks that have ended before the nodes that they have added
    tail_before: int = -1  # of a loop: `tail` as of the time before
    is_list: bool = False  # `results` is a list, however long
    call: int = 0  # a hash of what it does and its input, if a task has added it; from level 7 on
    redo: int = 0  # of a resumed map: its last tasks, which have yet to be checked for a retry
    cut: bool = False  # its task committed nodes that were dropped, because the workflow stopped
    # ---- derived
    tasks: list[int] | None = None  # of a map: serials, in the order of their items; 0: none

    def is_to_redo(self, unit: int) -> bool:
        """Return whether a resumed map has yet to reach one of its tasks."""
        return self.tasks is not None and unit >= len(self.tasks) - self.redo


@dataclass(slots=True)
class Signal:
    """A signal to a workflow. Once a node has taken it, its value is gone."""

    name: str
    id: str
    value: bytes
    wall_ms: int
    taken: bool = False


class EventKind(IntEnum):
    """What the history of a workflow tells. The numbers are stored."""

    STARTED = 1
    OPENED = 2
    DONE = 3
    FAILED = 4
    SKIPPED = 5
    CANCELLED = 6
    SIGNALLED = 7
    DECIDED = 8
    PAUSED = 9
    RESUMED = 10
    STOPPING = 11
    COMPENSATING = 12
    COMPENSATED = 13
    COMPENSATION_FAILED = 14
    RETRIED = 15
    UPGRADED = 16
    ENDED = 17
    ADDED = 18
    ITEM_FAILED = 19
    ASKS = 20
    REPEATED = 21
    CONTROLLED = 22
    HANDLER_STARTED = 70
    HANDLER_DONE = 71
    HANDLER_FAILED = 72
    QUEUED = 50
    ADMITTED = 51
    FACT_MISSING = 60  # a condition was decided without this fact
    FACT_MISTYPED = 61  # a condition has compared this fact with a value of another type
    REDRIVEN = 30  # the workflow was resumed after its end
    REOPENED = 31  # a node lost its outcome with that
    FORKED = 32
    INHERITED = 33  # a node of a fork took its outcome from the source
    RETRYING = 34  # an attempt of a task failed, and another one follows


class Event(NamedTuple):
    """Something that happened to the `workflow` with this serial. `node`: its place, or -1.
    `detail`: a name, a state or the words of a person."""

    workflow: int
    wall_ms: int
    kind: int
    node: int = -1
    actor: str = ""
    token: int = 0
    detail: str = ""


class Job(NamedTuple):
    """Work that the evaluation of graphs has still to do. `kind`: a
    `coord.core.workflows.jobs.JobKind`."""

    kind: int
    workflow: int
    node: int = 0
    at: int = 0


def _trimmed(row: Row, fewest: int, defaults: Row) -> Row:
    """Leave out defaults at the end of a row, so that small things have small rows."""
    length = len(row)
    while length > fewest and row[length - 1] == defaults[length - 1]:
        length -= 1
    return row[:length]


_WORKFLOW_FEWEST: Final = 10  # fields without a default
_EVENT_FEWEST: Final = 3


def _workflow_row(w: Workflow) -> Row:
    return (
        w.serial,
        name_row(w.name),
        w.digest,
        int(w.state),
        w.input,
        w.attributes,
        w.started_by,
        w.retention_ms,
        w.started_wall_ms,
        w.mod_revision,
        w.deadline_ms,
        w.parent,
        w.depth,
        w.ended,
        w.open,
        w.added,
        w.tasks,
        w.events,
        w.goal,
        w.why,
        w.revoked_ms,
        w.ended_ms,
        w.ended_wall_ms,
        w.signals,
        w.undone,
        w.abandoned,
        w.parts,
        w.limits,
        w.order,
        w.began_at_level_8,
        w.undo_state,
        tuple([tuple(run) for run in w.handlers]),
        w.turn and tuple(w.turn),
        w.fairness_key,
        w.version,
        w.stopped,
        w.resumes,
        w.forked_from,
        w.forked_at,
        w.inputs,
        w.requesters,
    )


def encode_workflow(_: int, w: Workflow) -> Row:
    return _trimmed(_workflow_row(w), _WORKFLOW_FEWEST, _NEW_WORKFLOW)


def decode_workflow(row: GivenRow) -> tuple[int, Workflow]:
    values: list[Any] = [*row, *_NEW_WORKFLOW[len(row) :]]
    values[1] = name_in_row(values[1])
    values[3] = WorkflowState(values[3])
    values[5] = tuple([(name, value) for name, value in values[5]])
    values[11] = tuple(values[11])
    values[19] = tuple(values[19])
    values[26] = _parts_in(values[26])
    values[27] = tuple([(name, cost) for name, cost in values[27]])
    values[28] = tuple(values[28])
    workflow = Workflow(*values)
    workflow.handlers = _handlers_in(workflow.handlers)
    workflow.turn = workflow.turn and Turn(*workflow.turn)
    workflow.inputs = tuple([(name, value) for name, value in workflow.inputs])
    workflow.requesters = tuple(workflow.requesters)
    return row[0], workflow


def _handlers_in(rows: GivenRow) -> tuple[HandlerRun, ...]:
    return tuple([HandlerRun(name, state, task, tuple(why)) for name, state, task, why in rows])


def _parts_in(rows: GivenRow) -> Parts:
    return tuple(
        [
            Part(name, value if isinstance(value, bytes) else _parts_in(value), *others)
            for name, value, *others in rows
        ]
    )


def _node_row(n: FlowNode) -> Row:
    return (
        int(n.state),
        n.held,
        n.missed,
        n.hurt,
        n.mod_revision,
        n.since_ms,
        n.task,
        n.facts,
        n.why,
        n.results,
        n.committed,
        n.due_ms,
        n.iteration,
        n.total,
        n.next,
        n.done,
        n.failed,
        n.live,
        n.children,
        n.tail,
        n.workflow,
        n.before,
        n.decisions,
        n.asks,
        n.goal,
        n.undoing,
        n.grown,
        n.tail_before,
        n.is_list,
        n.call,
        n.redo,
        n.cut,
    )


def encode_node(at: NodeKey, n: FlowNode) -> Row:
    return (*at, *_trimmed(_node_row(n), 1, _NEW_NODE))


def decode_node(row: GivenRow) -> tuple[NodeKey, FlowNode]:
    values: list[Any] = [*row[2:], *_NEW_NODE[len(row) - 2 :]]
    values[0] = NodeState(values[0])
    values[7] = tuple([(name, value) for name, value in values[7]])
    values[8] = tuple(values[8])
    values[9] = None if values[9] is None else tuple(values[9])
    values[22] = tuple([(user, approved) for user, approved in values[22]])
    return (row[0], row[1]), FlowNode(*values)


_NEW_WORKFLOW: Final = _workflow_row(
    Workflow(0, ("", ""), "", WorkflowState.RUNNING, b"", (), "", 0, 0, 0)
)
_NEW_NODE: Final = _node_row(FlowNode())


def encode_stored(_: tuple[str, str], one: Stored) -> Row:
    return (
        one.namespace,
        one.digest,
        one.version,
        one.source,
        definition_row(one.definition),
        one.create_revision,
        one.create_wall_ms,
        one.deleted,
    )


def decode_stored(row: GivenRow) -> tuple[tuple[str, str], Stored]:
    namespace, digest, version, source, definition, *others = row
    one = Stored(namespace, digest, version, source, definition_in_row(definition), *others)
    return (namespace, digest), one


Items = tuple[CommittedItem, ...]


def encode_items(at: NodeKey, items: Items) -> Row:
    """One row holds the items of a node: they never change."""
    return (*at, tuple([tuple(item) for item in items]))


def decode_items(row: GivenRow) -> tuple[NodeKey, Items]:
    return (row[0], row[1]), _items_in(row[2])


def _items_in(rows: GivenRow) -> Items:
    items = [
        CommittedItem(payload, key, tuple([(name, cost) for name, cost in limits]))
        for payload, key, limits in rows
    ]
    return tuple(items)


class Lists(NamedTuple):
    """The lists that a map has gathered up to the cursor `at`, or the one list that a task of a map
    has committed. None stands for a list that is read from its node."""

    at: int = 0
    items: tuple[Items | None, ...] = ()


def encode_lists(key: UnitKey, lists: Lists) -> Row:
    rows = [None if one is None else tuple([tuple(item) for item in one]) for one in lists.items]
    return (*key, lists.at, tuple(rows))


def decode_lists(row: GivenRow) -> tuple[UnitKey, Lists]:
    found = tuple([None if items is None else _items_in(items) for items in row[4]])
    return (row[0], row[1], row[2]), Lists(row[3], found)


def encode_signal(at: tuple[int, int], one: Signal) -> Row:
    return (*at, one.name, one.id, one.value, one.wall_ms, one.taken)


def decode_signal(row: GivenRow) -> tuple[tuple[int, int], Signal]:
    return (row[0], row[1]), Signal(*row[2:])


def encode_event(revision: int, one: Event) -> Row:
    return (revision, *_trimmed(tuple(one), _EVENT_FEWEST, _NEW_EVENT))


def decode_event(row: GivenRow) -> tuple[int, Event]:
    return row[0], Event(*row[1:])


_NEW_EVENT: Final = tuple(Event(0, 0, 0))


def encode_jobs(number: int, jobs: tuple[Job, ...]) -> Row:
    return (number, tuple([tuple(job) for job in jobs]))


def decode_jobs(row: GivenRow) -> tuple[int, tuple[Job, ...]]:
    return row[0], tuple([Job(*job) for job in row[1]])


class Added(NamedTuple):
    """A node that the task of another one, the `parent`, has added. `unit`: the number of that task
    in its map; -1: it is none of a map."""

    parent: int
    node: Node
    unit: int = -1


def encode_added(at: NodeKey, one: Added) -> Row:
    return (*at, one.parent, node_row(one.node), one.unit)


def decode_added(row: GivenRow) -> tuple[NodeKey, Added]:
    return (row[0], row[1]), Added(row[2], node_in_row(row[3]), row[4])


UnitKey = tuple[int, int, int]
"""A workflow, a node of it, and the number of a workflow in its map."""


def encode_outcome(at: UnitKey, result: bytes | None) -> Row:
    """What came of one workflow of a map: None if it did not complete."""
    return (*at, result)


def decode_outcome(row: GivenRow) -> tuple[UnitKey, bytes | None]:
    return (row[0], row[1], row[2]), row[3]
