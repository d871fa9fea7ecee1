"""The types of workflows that users of the client see."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import IntEnum
from typing import NamedTuple

from coord.pb import workflow_pb2 as pb

FactValue = str | int | float | bool  # attributes cannot be floats
"""The value of a fact or an attribute."""


class Between(NamedTuple):
    """The values of an attribute from `low` up to `high`, which is not one of them. Both are whole
    numbers, or texts, and None leaves a side open."""

    low: int | str | None = None
    high: int | str | None = None


class WorkflowState(IntEnum):
    """The state of a workflow. The numbers are those of coord.v1.WorkflowState."""

    UNKNOWN = 0
    RUNNING = 1
    PAUSED = 2
    CANCELLING = 3
    COMPENSATING = 4
    COMPLETED = 5
    FAILED = 6
    CANCELLED = 7
    TIMED_OUT = 8

    def __str__(self) -> str:
        return self.name.lower()

    def __format__(self, form: str) -> str:
        return format(str(self), form)

    @property
    def finished(self) -> bool:
        """True if the workflow has ended."""
        return self >= WorkflowState.COMPLETED

    @classmethod
    def _missing_(cls, value: object) -> WorkflowState:
        return cls.UNKNOWN  # a newer node may know more states than this client


class NodeState(IntEnum):
    """The state of a node. The numbers are those of coord.v1.NodeState."""

    UNKNOWN = 0
    BLOCKED = 1
    OPEN = 2
    SKIPPED = 3
    DONE = 4
    FAILED = 5
    CANCELLED = 6
    COMPENSATING = 7
    COMPENSATED = 8
    COMPENSATION_FAILED = 9

    def __str__(self) -> str:
        return self.name.lower()

    def __format__(self, form: str) -> str:
        return format(str(self), form)

    @property
    def may_run(self) -> bool:
        """True if the node has not ended."""
        return self in {NodeState.BLOCKED, NodeState.OPEN}

    @classmethod
    def _missing_(cls, value: object) -> NodeState:
        return cls.UNKNOWN


class WorkflowEdge(NamedTuple):
    """A node that another one comes after. `on` is the end that counts: success, failure, done or
    skipped."""

    node: str
    on: str = "success"


@dataclass(frozen=True, slots=True)
class WorkflowNode:
    """A node of a workflow. `total`, `done`, `failed` and `live` count the items of a map."""

    name: str
    state: NodeState
    task_ids: tuple[str, ...] = ()  # the latest ones, at most 100
    attempts: int = 0
    facts: Mapping[str, FactValue] = field(default_factory=dict)
    error: str = ""
    total: int = 0
    done: int = 0
    failed: int = 0
    live: int = 0
    workflow_id: str = ""  # of the workflow that this node waits for
    iteration: int = 0  # of a loop
    after: tuple[WorkflowEdge, ...] = ()
    join: int = 0  # how many of these must hold; 0: all
    kind: str = "task"  # or map, loop, approve, wait, workflow, handler
    added_by: str = ""  # the node whose task has added it
    asks: int = 0  # dead tasks about which somebody has to decide
    # Of an approval: who has decided, whether they approve, how many must do so, and what they are
    # asked.
    decisions: Mapping[str, bool] = field(default_factory=dict)
    quorum: int = 0
    question: str = ""


@dataclass(frozen=True, slots=True)
class Workflow:
    """A workflow as the cluster knows it. What is listed has no `nodes` and no `result`."""

    workflow_id: str
    name: str  # of its definition
    digest: str
    state: WorkflowState
    nodes: tuple[WorkflowNode, ...]
    result: bytes
    has_results: bool  # a list of them, however long, and no single one: see `Workflows.results`
    output: str  # the node whose result is that of the workflow
    error: str
    started_unix_ms: int
    ended_unix_ms: int
    deadline_unix_ms: int
    parent_id: str
    started_by: str
    attributes: Mapping[str, FactValue]
    create_revision: int
    mod_revision: int
    node_count: int
    nodes_ended: int
    handlers: tuple[WorkflowNode, ...] = ()  # on_failure and on_exit, once it has ended
    concurrency_key: str = ""
    fairness_key: str = ""
    queued: bool = False  # it waits for its turn at the concurrency key
    blocks_key: bool = False  # it has failed, and keeps the workflows with its key waiting
    version: str = ""  # of the application, if it is pinned to one
    no_result: str = ""  # why it has none although it is completed: its output did not succeed
    input: bytes = b""  # what it was started with; only `Workflows.get` fills this in
    forked_from: str = ""  # of a fork: the id of its source
    forked_at: str = ""  # and the node
    resumes: int = 0  # how often it was resumed after it had ended
    stuck: str = ""  # the exhausted budget or the parked task that it waits for, in words

    @property
    def finished(self) -> bool:
        return self.state.finished

    @property
    def cleaned_up(self) -> bool:
        """True if the workflow has ended and its handlers have finished, successfully or not."""
        return self.finished and not any(one.state.may_run for one in self.handlers)

    def node(self, name: str) -> WorkflowNode:
        """Return a node by its name. Raises KeyError if there is none."""
        for node in self.nodes:
            if node.name == name:
                return node
        raise KeyError(name)


@dataclass(frozen=True, slots=True)
class PendingDecision:
    """A node that waits for a person. `kind` is "approval", which `Workflows.decide` answers, or
    "dead_task", which takes `retry`, `skip` or `complete`."""

    workflow_id: str
    name: str  # of the definition
    node: str
    kind: str
    question: str  # of a dead task: its error
    since_unix_ms: int
    due_unix_ms: int  # when an approval times out; 0: never
    roles: tuple[str, ...]
    quorum: int
    approved_by: tuple[str, ...]


class StartedWorkflow(NamedTuple):
    """A workflow that was started. `existed`: the same one was started before under this id."""

    workflow_id: str
    existed: bool


class StoredDefinition(NamedTuple):
    """A definition that was stored. `version` counts the definitions of this name, from 1."""

    digest: str
    version: int


@dataclass(frozen=True, slots=True)
class DefinitionInfo:
    """A stored definition. `running` is the number of workflows that were started with it and are
    still kept. `definition` is missing in lists."""

    name: str
    version: int
    digest: str
    running: int
    create_revision: int
    definition: pb.WorkflowDefinition | None = None


@dataclass(frozen=True, slots=True)
class WorkflowEvent:
    """An event in the history of a workflow. `actor` is the user or the worker, and `token` the
    fencing token of the worker's lease."""

    number: int
    revision: int
    unix_ms: int
    kind: str
    node: str
    actor: str
    token: int
    detail: str


class NodeReason(NamedTuple):
    """Why a node is not done. `waits_for` are the nodes that have to end before."""

    node: str
    state: NodeState
    reason: str
    waits_for: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class WorkflowExplanation:
    """The explanation of a workflow: one sentence, and each node that waits for something."""

    state: WorkflowState
    summary: str
    nodes: tuple[NodeReason, ...]
