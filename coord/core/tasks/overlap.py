"""The interface through which retries and forks obey the overlap policy of a run's schedule.

`coord.core.schedules` registers its implementation."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Protocol

from coord.common.records import NamedTuple
from coord.core.base.names import Name
from coord.core.base.refusal import Rejected
from coord.core.tasks.controls import Turn
from coord.core.tasks.labels import DUE_LABEL, SCHEDULE_LABEL
from coord.core.tasks.records import Task


class ScheduledRun(NamedTuple):
    """A task or workflow whose labels name a schedule."""

    schedule: Name
    due_ms: int
    target: str  # its queue, or the name of its definition
    serial: int  # 0 before it is created
    workflow_id: str


class Schedules(Protocol):
    """What the domain of schedules does for tasks and workflows."""

    awaited: dict[int, Name]
    """The serials of the runs whose end a schedule waits for."""

    def run_ended(self, serial: int) -> None:
        """Wake the schedule of an awaited run. This changes only derived data."""
        ...

    def is_exclusive(self, run: ScheduledRun) -> bool:
        """Return whether a run belongs to a schedule that allows only one at a time."""
        ...

    def turn_of(self, run: ScheduledRun | None) -> Turn | None:
        """Return the turn of the latest run of such a schedule, and None for any other run."""
        ...

    def check(self, run: ScheduledRun) -> Rejected | None:
        """Refuse a start that would overlap another run."""
        ...

    def adopt(self, run: ScheduledRun) -> None:
        """Make later due times apply their policy to a run that has just started."""
        ...


def scheduled_run(
    target: Name, labels: Mapping[str, object], serial: int = 0, workflow_id: str = ""
) -> ScheduledRun | None:
    """Return the run that these labels or attributes describe, if any."""
    name, due = labels.get(SCHEDULE_LABEL), str(labels.get(DUE_LABEL))
    if not isinstance(name, str) or not (due.isascii() and due.isdigit() and len(due) < 15):
        return None
    return ScheduledRun((target[0], name), int(due), target[1], serial, workflow_id)


def run_of_task(task: Task) -> ScheduledRun | None:
    """Return the scheduled run that a task is. That of a node is its workflow."""
    if not task.labels or task.flow is not None:
        return None
    return scheduled_run(task.queue, dict(task.labels), task.serial)
