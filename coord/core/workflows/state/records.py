"""The records of workflows, with their states, timers, events and jobs.

A workflow:

    RUNNING <-> PAUSED -> CANCELLING -> COMPENSATING -> FAILED | CANCELLED | TIMED_OUT
    RUNNING, PAUSED -> COMPLETED
    FAILED, TIMED_OUT -> RUNNING, if an operator resumes it; so do the children that it cancelled

A workflow node:

    BLOCKED -> OPEN -> DONE | FAILED | CANCELLED; BLOCKED -> SKIPPED | FAILED
    DONE, FAILED, CANCELLED -> COMPENSATING -> COMPENSATED | COMPENSATION_FAILED
    FAILED, CANCELLED -> OPEN | BLOCKED, when its workflow is resumed"""

from __future__ import annotations

from collections import deque
from dataclasses import field
from enum import Enum, IntEnum
from typing import Any, Final

from coord.common.records import NamedTuple, dataclass
from coord.core.base.authors import Author
from coord.core.base.names import Name
from coord.core.base.values import Value
from coord.core.tasks.flows import CommittedItem
from coord.core.tasks.records import Task
from coord.core.workflows.definitions.graph import Graph
from coord.core.workflows.definitions.model import Definition, FactValue, Node

WORKFLOW_TIMER: Final = 11  # ident: serial
NODE_TIMER: Final = 12  # ident: (serial of the workflow, place of the node)


ON_FAILURE: Final = "on_failure"
ON_EXIT: Final = "on_exit"

HANDLER_NODE: Final = -1
"""The node in the `FlowPlace` of a handler's task. Handlers are not part of the graph."""


class WorkflowState(IntEnum):
    """Numbers are those of coord.v1.WorkflowState."""

    RUNNING = 1
    PAUSED = 2
    CANCELLING = 3
    COMPENSATING = 4
    COMPLETED = 5
    FAILED = 6
    CANCELLED = 7
    TIMED_OUT = 8


class NodeState(IntEnum):
    """Numbers are those of coord.v1.NodeState."""

    BLOCKED = 1
    OPEN = 2
    SKIPPED = 3
    DONE = 4
    FAILED = 5
    CANCELLED = 6
    COMPENSATING = 7
    COMPENSATED = 8
    COMPENSATION_FAILED = 9


GOES_ON: Final = frozenset({WorkflowState.RUNNING, WorkflowState.PAUSED})
"""The workflow may still complete."""

TERMINAL: Final = frozenset(
    {
        WorkflowState.COMPLETED,
        WorkflowState.FAILED,
        WorkflowState.CANCELLED,
        WorkflowState.TIMED_OUT,
    }
)
"""Nothing more happens to such a workflow by itself, but being forgotten."""

NOT_ENDED: Final = frozenset({NodeState.BLOCKED, NodeState.OPEN})
"""The node may still get another outcome."""
UNDONE: Final = frozenset(
    {NodeState.COMPENSATING, NodeState.COMPENSATED, NodeState.COMPENSATION_FAILED}
)
"""The compensation of the node has begun."""

Facts = tuple[tuple[str, FactValue], ...]
"""Pairs of a name and a value, sorted by name."""

NodeKey = tuple[int, int]
"""The serial of a workflow, and the place of a node in its graph."""

UnitKey = tuple[int, int, int]
"""A workflow, a node of it, and the number of a workflow in its map."""

WaitKey = tuple[int, int, int, int]
"""The workflow, the kind, the node and the cursor of a `Job` that waits for values."""

Items = tuple[CommittedItem, ...]
Results = tuple[Value | None, ...]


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
    INPUT_DELETED = 63  # the list or item with this name, in the input, was a deleted result
    RESULT_DELETED = 64  # it reads a result of the node with this name, which was deleted
    INPUT_INCOMPLETE = 65  # it reads the workflow's input, which lacks a deleted result
    COMPUTED_OPTION = 234  # "OPTION=TYPE": only the code of that task type can compute it
    MISSING_FACT = 80  # its condition uses this fact, NODE.NAME, which that node did not set
    MISTYPED_FACT = 81  # its condition compares this fact with a value of another type
    LARGE_OPTION = 235  # as NO_VALUE, but the source is behind a pointer
    LARGE_LIST = 236  # as NOT_A_LIST, but it is behind a pointer


Reason = tuple[int, str]
"""A `Why`, and what it names."""

NO_REASON: Final[Reason] = (0, "")

Loss = tuple[bytes, bool]
"""The `lost_results` and `lost_data` of a `FlowNode`."""

NO_LOSS: Final[Loss] = (b"", False)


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
    author: Author | None = None
    # ---- derived
    instances: int = 0
    needed: int = 0  # definitions with a node that starts it
    graph: Graph | None = None
    nested: int | None = None  # see `coord.core.workflows.lifecycle.guards.nested_tasks`
    declared: int | None = None  # the same, with its own tasks
    certain: dict[str, str] | None = None  # by node, the children that `nested` counts
    queues: tuple[str, ...] | None = None  # see `coord.core.events.of_workflows`


class Part(NamedTuple):
    """A part of the input of a workflow: the parameter `name` ("": the next one), as JSON. With
    `field`, only that field of it is meant. Nobody puts the parts together before a worker needs
    them, since the state machine does not write JSON. `value` can have parts of its own, if it is
    the input of the workflow around this one."""

    name: str
    value: Value | tuple[Any, ...]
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
    """The place of a workflow at its concurrency key: see `coord.core.workflows.lifecycle.keys`.
    `owner`: the workflow around it that has the same key, or 0. It `is_away` from its line while
    it is an orphan at rest, and `has_begun` if it waits again for a turn that it has had."""

    key: str
    limit: int
    strategy: int
    owner: int = 0
    waits: bool = False
    is_away: bool = False
    has_begun: bool = False


@dataclass(slots=True)
class Workflow:
    """An instance of a definition. Its serial is the revision that created it."""

    serial: int
    name: Name
    digest: str
    state: WorkflowState
    input: Value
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
    version: str = ""  # see `coord.core.workflows.evaluation.node_tasks`
    stopped: int = 0  # the revision at which it began to stop
    resumes: int = 0  # how often it was resumed after its end
    forked_from: str = ""  # the id of its source
    forked_at: str = ""  # the name of the node
    inputs: tuple[tuple[str, Value], ...] = ()  # that forks have given to nodes, by their names
    requesters: tuple[str, ...] = ()  # of a fork: who counts as its starter in approvals
    trace: str = ""  # see `coord.core.base.traces`
    retention_given: bool = False  # by its starter
    lost_inputs: tuple[str, ...] | None = None
    """None unless it was started below READERS_FAIL_LEVEL although its input lacked a deleted
    result. Only those rules use the paths: see `coord.core.workflows.data.legacy`."""
    # ---- derived
    extended_until_ms: int = 0  # see `coord.core.workflows.lifecycle.extending`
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
    results: Results | None = None  # None: that of its task, or of its items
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
    call: int = 0  # a hash of what it does and its input, if a task has added it
    redo: int = 0  # of a resumed map: its last tasks, which have yet to be checked for a retry
    cut: bool = False  # its task committed nodes that were dropped, because the workflow stopped
    lost: bytes = b""  # of a map: a bitmap of the units whose tasks were deleted
    lost_results: bytes = b""  # a bitmap of the results that were deleted
    lost_data: bool = False
    """A result that the node copied from a child workflow or the source of a fork was deleted.
    Below READERS_FAIL_LEVEL, it is also set for the node's own tasks, but only for a result that
    was not empty."""
    request_id: int = 0  # of an approval: the revision at which it last opened
    is_repeated: bool = False  # of an approval: it has opened more than once
    cancelled: int = 0  # of a map: the part of `failed` that ended after its `goal` was decided
    # ---- derived
    tasks: list[int] | None = None  # of a map: serials, in the order of their items; 0: none

    @property
    def question_id(self) -> int:
        """The ID of an approval's latest request, or of the question about dead tasks, or 0. Each
        retry changes `mod_revision`, and the other items of a map do not."""
        return self.mod_revision if self.asks else self.request_id

    def is_to_redo(self, unit: int) -> bool:
        """Return whether a resumed map has yet to reach one of its tasks."""
        return self.tasks is not None and unit >= len(self.tasks) - self.redo

    def has_lost(self, unit: int) -> bool:
        """Return whether a map has recorded the deletion of one of its tasks."""
        return _has_bit(self.lost, unit)

    def has_lost_result(self, unit: int) -> bool:
        """Return whether a node has recorded the deletion of one of its results."""
        return _has_bit(self.lost_results, unit)

    def mark_lost(self, unit: int) -> None:
        self.lost = _with_bit(self.lost, unit)

    def mark_result_lost(self, unit: int) -> None:
        self.lost_results = _with_bit(self.lost_results, unit)


def _has_bit(bitmap: bytes, index: int) -> bool:
    byte, bit = divmod(index, 8)
    return byte < len(bitmap) and bool(bitmap[byte] >> bit & 1)


def _with_bit(bitmap: bytes, index: int) -> bytes:
    byte, bit = divmod(index, 8)
    changed = bytearray(bitmap.ljust(byte + 1, b"\0"))
    changed[byte] |= 1 << bit
    return bytes(changed)


class Added(NamedTuple):
    """A node that the task of another one, the `parent`, has added. `unit`: the number of that task
    in its map; -1: it is none of a map."""

    parent: int
    node: Node
    unit: int = -1


class Lists(NamedTuple):
    """The lists that a map has gathered up to the cursor `at`, or the one list that a task of a map
    has committed. None stands for a list that is read from its node."""

    at: int = 0
    items: tuple[Items | None, ...] = ()


@dataclass(slots=True)
class Signal:
    """A signal to a workflow. Once a node has taken it, its value is gone."""

    name: str
    id: str
    value: Value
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
    BOARD_COPIED = 35  # a fork's board may hold later writes; the detail is one such key, if known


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


class WorkflowEvent(Enum):
    """Something happened to a workflow. The subject is its name, or the id of a task."""

    CHANGED = "changed"
    ENDED = "ended"
    TASK_ENDING = "task-ending"  # subject: task_id - it is held, but not for longer than the grace

    __hash__ = object.__hash__  # that of Enum is written in Python, and slow


class JobKind(IntEnum):
    """What a `Job` does. The numbers are stored."""

    START = 1  # open the nodes that come after nothing, from the root number `at` on
    OPEN = 2  # open one node
    RESOLVE = 3  # decide the edges that begin at a node, from number `at` on
    FILL = 4  # make further tasks of a map
    REPEAT = 5  # do a loop once more
    CLOSE = 6  # all nodes that a task has added have ended; `at`: its number, in a map
    STOP = 7  # cancel what is open, from `node` on
    STOP_ITEMS = 8  # cancel the tasks of a map, from number `at` on
    STOP_CHILD = 9  # cancel the workflow that a node waits for
    CHILD_ENDED = 10  # the workflow that a node waits for, whose serial is `at`, has ended
    UNDO = 11  # begin or go on with the compensation
    PAUSE = 12  # take ready tasks out of their queues, from `node` on
    PAUSE_ITEMS = 13
    RESUME = 14  # put them back, and open what has waited, from `node` on
    RESUME_ITEMS = 15
    SET_ASIDE = 16  # a task, whose serial is `at`, waits again though its workflow is halted
    FORGET = 17  # remove a workflow whose retention is over
    DROP = 18  # skip the nodes that the task of an ended node has added, from number `at` on
    COMPLETE = 19  # all nodes of a workflow have ended
    HANDLERS = 70  # start the next handler of a workflow that has ended
    GATHER = 60  # gather the lists of a map from the cursor `at` on, and then open it
    REOPEN_CHILD = 30  # resume the workflow that a node of a resumed workflow waits for
    REDRIVE = 31  # retry dead tasks that wait for a decision, also in children, from `node` on
    REDRIVE_ITEMS = 32
    OFFER = 33  # offer unread signals to the waits of child workflows, from `node` on
    OFFER_ITEMS = 34
    CONTINUE = 35  # a resumed workflow has got the turn at its concurrency key


class Job(NamedTuple):
    """Work that the evaluation of graphs has still to do. `kind`: a `JobKind`."""

    kind: int
    workflow: int
    node: int = 0
    at: int = 0


def has_ended(node: FlowNode | None) -> bool:
    """Return whether a node has got its outcome."""
    return node is not None and node.state not in NOT_ENDED


def is_handler(task: Task) -> bool:
    """Return whether a task is the `on_failure` or `on_exit` handler of a workflow."""
    return task.flow is not None and task.flow.node == HANDLER_NODE


def mailbox_of(workflow: Workflow) -> Mailbox:
    """Return the mailbox of a workflow; makes it if there is none."""
    if workflow.mailbox is None:
        workflow.mailbox = Mailbox()
    return workflow.mailbox


def index_signal(box: Mailbox, number: int, signal: Signal) -> None:
    """Derive the mailbox from the row of a signal."""
    box.by_id[signal.id] = number
    if not signal.taken:
        box.unread.setdefault(signal.name, deque()).append(number)
