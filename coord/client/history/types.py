"""Types for the run history."""

from __future__ import annotations

from collections.abc import Mapping

from coord.client.journal_types import JournalEntry
from coord.client.workflow_types import Workflow, WorkflowEvent
from coord.common.records import dataclass


@dataclass(frozen=True, slots=True)
class Run:
    """A finished task or workflow. `kind` is "task" or "workflow". A task's `state` is completed,
    dead or cancelled; a workflow's is completed, failed, cancelled or timed_out."""

    id: str
    kind: str
    queue: str  # empty for a workflow
    type: str  # the type of a task, or the name of a workflow's definition
    state: str
    labels: Mapping[str, str]  # for a workflow, its attributes as text
    error: str  # the last one; listings have only the start of its first line
    submitted_unix_ms: int
    finished_unix_ms: int
    attempt: int  # the number of a task's last attempt
    workflow_id: str  # the workflow that the run belongs to, if any
    node: str
    parent_task_id: str  # the task whose handler submitted the run, if any
    revision: int  # at which it was recorded

    @property
    def duration_ms(self) -> int:
        """The time from submission to the end, including all waiting."""
        return max(0, self.finished_unix_ms - self.submitted_unix_ms)


@dataclass(frozen=True, slots=True)
class RunAttempt:
    """The time for which one worker held a task. `outcome` is completed, failed, lost, cancelled,
    suspended, released or running. After a suspension or a release, the next one has the same
    `number`."""

    number: int
    worker: str
    fencing_token: int
    started_unix_ms: int
    ended_unix_ms: int
    outcome: str
    error: str  # or the reason for a release
    charges: Mapping[str, int]


@dataclass(frozen=True, slots=True)
class RunDetails:
    """Everything that the history has of a run. A task has `attempts`, `steps` and `charges`. A
    workflow has `workflow`, with its nodes, and `events`."""

    run: Run
    input: bytes
    result: bytes
    attempts: tuple[RunAttempt, ...]
    steps: tuple[JournalEntry, ...]
    charges: Mapping[str, int]
    idempotency_key: str
    workflow: Workflow | None
    events: tuple[WorkflowEvent, ...]


@dataclass(frozen=True, slots=True)
class HistoryGap:
    """A period from which runs may be missing on the node that answered. `reason` is snapshot,
    disabled, evicted, overload, damaged, write_failed or erasure. A `CostReport` can also have
    expired, upgrade, overflow and rounded."""

    from_unix_ms: int
    to_unix_ms: int
    reason: str


@dataclass(frozen=True, slots=True)
class RunPage:
    """The runs that a search found, newest first. Pass `next_before` as `before` to get the next
    page; it is 0 after the last one. `enabled` is false if such runs are not being recorded."""

    runs: tuple[Run, ...]
    next_before: int
    gaps: tuple[HistoryGap, ...]
    enabled: bool


@dataclass(frozen=True, slots=True)
class HistoryStatus:
    """The cluster's history settings, and the state of the history on the node `node_id`."""

    enabled: bool
    retention_ms: int
    budget_bytes: int  # for each node
    excluded_queues: tuple[str, ...]
    node_id: str
    database_bytes: int
    value_bytes: int  # of the large values that only the history holds
    gaps: tuple[HistoryGap, ...]
    problem: str  # why the node cannot record runs; empty if it can
    cost_labels: tuple[str, ...] = ()  # by which the namespace's cost totals are kept

    @property
    def used_bytes(self) -> int:
        """The bytes that count against the budget."""
        return self.database_bytes + self.value_bytes
