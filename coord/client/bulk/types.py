"""The filters, plans and results of bulk actions."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import field
from enum import StrEnum

from coord.client.types import TaskState
from coord.client.workflow_types import Between, FactValue, WorkflowState
from coord.common.records import dataclass


class BulkAction(StrEnum):
    """What a bulk action does to each task or workflow."""

    CANCEL = "cancel"  # unfinished tasks, and running or paused workflows
    RETRY = "retry"  # dead or cancelled tasks, and failed or timed-out workflows
    DELETE = "delete"  # finished tasks and workflows
    PRIORITIZE = "prioritize"  # unfinished tasks


@dataclass(frozen=True, slots=True, kw_only=True)
class TaskFilter:
    """Selects the tasks that meet all conditions. The defaults match every task."""

    queue: str = ""
    states: Sequence[TaskState] = ()
    type: str = ""
    labels: Mapping[str, str] = field(default_factory=dict)
    error: str = ""  # part of the last error, ignoring case
    since_unix_ms: int = 0  # submitted at or after this time
    until_unix_ms: int = 0  # submitted before this time
    ids: Sequence[str] | None = None  # at most 1,000; an empty list matches nothing


@dataclass(frozen=True, slots=True, kw_only=True)
class WorkflowFilter:
    """Selects the workflows that meet all conditions. The defaults match every workflow."""

    name: str = ""  # of the definition
    states: Sequence[WorkflowState] = ()
    attributes: Mapping[str, FactValue | Between] = field(default_factory=dict)
    error: str = ""  # part of the error, ignoring case
    since_unix_ms: int = 0  # started at or after this time
    until_unix_ms: int = 0  # started before this time
    ids: Sequence[str] | None = None  # at most 1,000; an empty list matches nothing


@dataclass(frozen=True, slots=True)
class BulkPlan:
    """A bulk action that has been counted. Its first four fields and `priority` are enough to run
    it, even in another process."""

    action: BulkAction
    filter: TaskFilter | WorkflowFilter
    revision: int  # nothing that was created later is affected
    count: int
    sample: tuple[str, ...] = ()  # the IDs of the ten oldest matches
    excluded: Mapping[str, int] = field(default_factory=dict)  # ineligible matches, by reason
    priority: int | None = None  # the new priority, for PRIORITIZE


@dataclass(frozen=True, slots=True)
class BulkFailure:
    """A workflow that could not be resumed."""

    id: str
    reason: str  # as in CoordError
    message: str


@dataclass(frozen=True, slots=True)
class BulkProgress:
    """The progress of a bulk action."""

    total: int  # the plan's count, or the number processed if that is higher
    changed: int = 0
    failed: int = 0
    skipped: int = 0  # counted, but changed or no longer matching at their turn
    finished: bool = False
    failures: tuple[BulkFailure, ...] = ()  # the first 100
