"""Types for workflows."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import field
from enum import IntEnum
from typing import NamedTuple

from coord.common.causes import NO_LEAD, Lead
from coord.common.records import dataclass
from coord.pb import workflow_pb2 as pb

FactValue = str | int | float | bool  # attributes cannot be floats
"""The value of a fact or an attribute."""


class Between(NamedTuple):
    """A range of attribute values from `low` up to but excluding `high`. The bounds are both
    integers or both strings; None means unbounded."""

    low: int | str | None = None
    high: int | str | None = None


class WorkflowState(IntEnum):
    """The state of a workflow. The values match coord.v1.WorkflowState."""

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
        """True if the workflow has finished."""
        return self >= WorkflowState.COMPLETED

    @classmethod
    def _missing_(cls, value: object) -> WorkflowState:
        return cls.UNKNOWN  # a newer node may know more states than this client


class NodeState(IntEnum):
    """The state of a workflow node. The values match coord.v1.NodeState."""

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
        """True if the node has not finished."""
        return self in {NodeState.BLOCKED, NodeState.OPEN}

    @classmethod
    def _missing_(cls, value: object) -> NodeState:
        return cls.UNKNOWN


class WorkflowEdge(NamedTuple):
    """A dependency on an upstream node. `on` is the required outcome: success, failure, done or
    skipped."""

    node: str
    on: str = "success"


@dataclass(frozen=True, slots=True)
class WorkflowNode:
    """A node of a workflow. For a map, `total`, `done`, `failed`, `cancelled` and `live` count its
    items."""

    name: str
    state: NodeState
    task_ids: tuple[str, ...] = ()  # the most recent 100 at most
    attempts: int = 0
    facts: Mapping[str, FactValue] = field(default_factory=dict)
    error: str = ""
    total: int = 0
    done: int = 0
    failed: int = 0
    live: int = 0
    workflow_id: str = ""  # the child workflow that this node waits for
    iteration: int = 0  # the current iteration of a loop
    after: tuple[WorkflowEdge, ...] = ()
    join: int = 0  # how many dependencies must be satisfied; 0 means all
    kind: str = "task"  # or map, loop, approve, wait, workflow, handler
    added_by: str = ""  # the node whose task added this one
    asks: int = 0  # dead tasks that await a decision
    # For an approval: each person's decision, the number of approvals required, and the question.
    decisions: Mapping[str, bool] = field(default_factory=dict)
    quorum: int = 0
    question: str = ""
    request_id: int = 0  # of an approval's latest request (see `Workflows.decide`), or of `asks`
    cancelled: int = 0  # items that a map cancelled when it failed or was stopped


@dataclass(frozen=True, slots=True)
class Workflow:
    """A workflow and its current state. Listings omit `nodes` and `result`."""

    workflow_id: str
    name: str  # the name of its definition
    digest: str
    state: WorkflowState
    nodes: tuple[WorkflowNode, ...]
    result: bytes
    has_results: bool  # it yields a list of results instead of one; see `Workflows.results`
    output: str  # the node that provides the workflow's result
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
    handlers: tuple[WorkflowNode, ...] = ()  # on_failure and on_exit, once it has finished
    concurrency_key: str = ""
    fairness_key: str = ""
    queued: bool = False  # waiting for its concurrency key
    blocks_key: bool = False  # it failed, and blocks other workflows with its key
    version: str = ""  # the application version that it is pinned to, if any
    no_result: str = ""  # why a completed workflow has none: its output failed or was deleted
    input: bytes = b""  # its input; set only by `Workflows.get`
    forked_from: str = ""  # for a fork, the ID of the source workflow
    forked_at: str = ""  # for a fork, the node at which it was forked
    resumes: int = 0  # how many times it was resumed after ending
    stuck: str = ""  # describes the exhausted budget or parked task that blocks it
    trace_id: str = ""  # the trace that it was started in, if any

    @property
    def finished(self) -> bool:
        return self.state.finished

    @property
    def cleaned_up(self) -> bool:
        """True if the workflow and its handlers have finished, whether or not they succeeded."""
        return self.finished and not any(one.state.may_run for one in self.handlers)

    def node(self, name: str) -> WorkflowNode:
        """Return the node with this name. Raises KeyError if it does not exist."""
        for node in self.nodes:
            if node.name == name:
                return node
        raise KeyError(name)


@dataclass(frozen=True, slots=True)
class PendingDecision:
    """A node that needs a human decision. `kind` is "approval", answered with `Workflows.decide`,
    or "dead_task", resolved with `retry`, `skip` or `complete`."""

    workflow_id: str
    name: str  # the name of the definition
    node: str
    kind: str
    question: str  # for a dead task, its error
    since_unix_ms: int
    due_unix_ms: int  # when an approval times out; 0 means never
    roles: tuple[str, ...]
    quorum: int
    approved_by: tuple[str, ...]
    cannot_decide: str = ""  # why the caller cannot decide; empty if it can
    answer_schema: str = ""  # the JSON Schema of the answer, if the caller can decide
    request_id: int = 0  # of an approval's request, for `Workflows.decide`


class StartedWorkflow(NamedTuple):
    """A started workflow. `existed` is true if the same workflow was already started with this
    ID."""

    workflow_id: str
    existed: bool


class StoredDefinition(NamedTuple):
    """A stored definition. `version` numbers the definitions with this name, starting at 1."""

    digest: str
    version: int


@dataclass(frozen=True, slots=True)
class DefinitionInfo:
    """A stored definition and its usage. `running` counts the retained workflows that were started
    with it. Listings omit `definition`."""

    name: str
    version: int
    digest: str
    running: int
    create_revision: int
    definition: pb.WorkflowDefinition | None = None


@dataclass(frozen=True, slots=True)
class WorkflowEvent:
    """An event in a workflow's history. `actor` is the user or worker that caused it, and `token`
    is the fencing token of the worker's lease."""

    number: int
    revision: int
    unix_ms: int
    kind: str
    node: str
    actor: str
    token: int
    detail: str


class NodeReason(NamedTuple):
    """Why a node has not finished. `waits_for` lists the nodes that must finish first."""

    node: str
    state: NodeState
    reason: str
    waits_for: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class WorkflowExplanation:
    """What a workflow is waiting for: a one-sentence summary, and details for each waiting node."""

    state: WorkflowState
    summary: str
    nodes: tuple[NodeReason, ...]
    lead: Lead = NO_LEAD
    node_leads: Mapping[str, Lead] = field(default_factory=dict, compare=False)  # by node
