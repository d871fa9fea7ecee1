"""The filter of the pages that list runs. It lives in the URL, and bulk actions use it too."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Final

from coord.client import CoordError, TaskFilter, TaskState, WorkflowFilter, WorkflowState
from coord.client.workflow_types import FactValue
from coord.common.durations import parse_ms
from coord.web.dashboard import formats
from coord.web.dashboard.label_syntax import parse_labels
from coord.web.dashboard.links import sentence
from coord.web.dashboard.visit import BadInput, Visit

PERIODS: Final = {"15m": "15 minutes", "1h": "hour", "24h": "24 hours", "7d": "7 days"}
_FIELDS: Final = ("queue", "type", "state", "label", "error", "since")
_TASK_STATES: Final = {formats.state_name(one): one for one in TaskState if one}
_WORKFLOW_STATES: Final = {str(one): one for one in WorkflowState if one}


@dataclass(frozen=True, slots=True)
class RunFilter:
    """Conditions on tasks or workflows. `type` is also the name of a workflow's definition.
    `fields` has them as they appear in the URL. If they are invalid, `problem` says why, and the
    filter is good only for showing its form again."""

    kind: str
    queue: str
    type: str
    state: str
    error: str
    fields: Mapping[str, str]
    labels: Mapping[str, str] = field(default_factory=dict)
    attributes: Mapping[str, FactValue] = field(default_factory=dict)
    since_unix_ms: int = 0
    problem: str = ""

    @property
    def states(self) -> Mapping[str, TaskState | WorkflowState]:
        """The states of this kind of run, by their names in the URL."""
        return _TASK_STATES if self.kind == "tasks" else _WORKFLOW_STATES

    @property
    def of_tasks(self) -> TaskFilter:
        return TaskFilter(
            queue=self.queue,
            states=[_TASK_STATES[self.state]] if self.state else [],
            type=self.type,
            labels=self.labels,
            error=self.error,
            since_unix_ms=self.since_unix_ms,
        )

    @property
    def of_workflows(self) -> WorkflowFilter:
        return WorkflowFilter(
            name=self.type,
            states=[_WORKFLOW_STATES[self.state]] if self.state else [],
            attributes=self.attributes,
            error=self.error,
            since_unix_ms=self.since_unix_ms,
        )


def run_filter(visit: Visit, now_ms: int) -> RunFilter:
    """Return the filter of a request. A period in it ends at `now_ms`. Raises BadInput."""
    if (found := form_filter(visit, now_ms)).problem:
        raise BadInput(found.problem)
    return found


def form_filter(visit: Visit, now_ms: int) -> RunFilter:
    """Do the same as `run_filter` for a page that shows a mistake in its form."""
    kind = visit.text("kind") or "tasks"
    if kind not in {"tasks", "workflows"}:
        raise BadInput("The kind of run must be “tasks” or “workflows”.")
    given = {name: visit.text(name) for name in _FIELDS}
    if given["state"] == "claimed":
        given["state"] = "running"
    fields = {name: text for name, text in given.items() if text}
    found = RunFilter(kind, given["queue"], given["type"], given["state"], given["error"], fields)
    if kind == "workflows" and found.queue:
        return replace(found, problem="Workflows cannot be filtered by queue.")
    if found.state and found.state not in found.states:
        return replace(found, problem=f"The state must be one of {', '.join(found.states)}.")
    try:
        labels, attributes = parse_labels(given["label"])
        since_ms = _start_ms(given["since"], now_ms)
    except BadInput as error:
        return replace(found, problem=str(error))
    return replace(found, labels=labels, attributes=attributes, since_unix_ms=since_ms)


def refused(where: RunFilter, error: CoordError) -> RunFilter:
    """Return a filter with the cluster's objection as its problem."""
    return replace(where, problem=sentence(str(error)))


def _start_ms(period: str, now_ms: int) -> int:
    if not period:
        return 0
    if (length_ms := parse_ms(period)) is None:
        raise BadInput("The period must look like 15m, 2h or 7d.")
    return max(1, now_ms - length_ms)
