"""The filter of the runs page. It lives in the URL, and bulk actions use the same one."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from coord.client import TaskFilter, TaskState, WorkflowFilter, WorkflowState
from coord.client.workflow_types import FactValue
from coord.common.durations import parse_ms
from coord.web.dashboard import formats
from coord.web.dashboard.visit import BadInput, Visit

PERIODS: Final = {"15m": "15 minutes", "1h": "hour", "24h": "24 hours", "7d": "7 days"}
_FIELDS: Final = ("queue", "type", "state", "label", "error", "since")
_TASK_STATES: Final = {formats.state_name(one): one for one in TaskState if one}
_WORKFLOW_STATES: Final = {str(one): one for one in WorkflowState if one}


@dataclass(frozen=True, slots=True)
class RunFilter:
    """Conditions on tasks or workflows. `type` is also the name of a workflow's definition.
    `fields` has them as they appear in the URL."""

    kind: str
    queue: str
    type: str
    state: str
    labels: Mapping[str, str]
    error: str
    since_unix_ms: int
    fields: Mapping[str, str]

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
            attributes={name: _attribute(text) for name, text in self.labels.items()},
            error=self.error,
            since_unix_ms=self.since_unix_ms,
        )


def run_filter(visit: Visit, now_ms: int) -> RunFilter:
    """Return the filter of a request. A period in it ends at `now_ms`."""
    kind = visit.text("kind") or "tasks"
    if kind not in {"tasks", "workflows"}:
        raise BadInput("The kind of run must be “tasks” or “workflows”.")
    given = {name: visit.text(name) for name in _FIELDS}
    if given["state"] == "claimed":
        given["state"] = "running"
    if kind == "workflows" and given["queue"]:
        raise BadInput("Workflows cannot be filtered by queue.")
    found = RunFilter(
        kind,
        given["queue"],
        given["type"],
        given["state"],
        _labels(given["label"]),
        given["error"],
        _start_ms(given["since"], now_ms),
        {name: text for name, text in given.items() if text},
    )
    if found.state and found.state not in found.states:
        raise BadInput(f"The state must be one of {', '.join(found.states)}.")
    return found


def _labels(text: str) -> dict[str, str]:
    """Parse "a=1, b=2". A comma that no further name follows belongs to the value."""
    parts = re.split(r",\s*(?=[^,=]+=)", text.strip()) if text.strip() else []
    pairs = [part.partition("=") for part in parts]
    if not all(name and equals for name, equals, _ in pairs):
        raise BadInput("Write labels as name=value, and separate several with commas.")
    found = {name.strip(): value.strip() for name, _, value in pairs}
    if len(found) < len(pairs):
        raise BadInput("Each label may appear only once in a filter.")
    return found


def _attribute(text: str) -> FactValue:
    """Read integers and booleans as the CLI does. Text in double quotes stays text."""
    try:
        value = json.loads(text)
    except ValueError, RecursionError:
        return text
    return value if isinstance(value, int | str) else text


def _start_ms(period: str, now_ms: int) -> int:
    if not period:
        return 0
    if (length_ms := parse_ms(period)) is None:
        raise BadInput("The period must look like 15m, 2h or 7d.")
    return max(1, now_ms - length_ms)
