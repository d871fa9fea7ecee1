"""What callers see of schedules."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from typing import Final, Literal, TypeAlias

from coord.client.task_spec import TaskSpec
from coord.client.workflow_types import FactValue
from coord.common.records import dataclass

Overlap: TypeAlias = Literal["allow", "skip", "queue", "cancel"]

OVERLAPS: Final[tuple[Overlap, ...]] = ("allow", "skip", "queue", "cancel")  # by their numbers
SCHEDULE_LABEL: Final = "coord/schedule"
DUE_LABEL: Final = "coord/due_unix_ms"

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_MILLISECOND: Final = timedelta(milliseconds=1)


@dataclass(frozen=True, slots=True)
class Schedule:
    """A schedule's settings and status. See `Schedules.put` for the settings."""

    name: str
    cron: str
    tz: str
    every_ms: int
    overlap: Overlap
    catch_up_ms: int
    jitter_ms: int
    task: TaskSpec | None  # None if it starts a workflow
    workflow: str  # the name of the definition
    definition: str  # as it was given: a digest, or a name for the latest version
    input: bytes
    attributes: Mapping[str, FactValue]
    retention_ms: int  # of its workflows
    state: str  # "active", "paused", "waiting", "blocked" or "on_hold"
    explanation: str  # why runs do not start now; empty while it is active
    paused: bool
    author: str  # the user whose rights start the runs
    next_unix_ms: tuple[int, ...]  # the next due times; in the past while it is behind
    last_run_id: str
    last_run_is_workflow: bool
    last_due_unix_ms: int
    started: int  # runs, including those of triggers and backfills
    skipped: int  # due times that did not run because of the overlap policy
    missed: int  # due times that did not run within the catch-up window
    last_error: str  # why a start was last refused, until one succeeds
    backfill_unix_ms: tuple[int, int] | None  # the rest of a backfill's period
    retired_by: str = ""  # the version, or "unversioned", that paused it by not declaring it


def overlap_number(overlap: str) -> int:
    """Return the number of an overlap policy. Raises ValueError for an unknown one."""
    for number, known in enumerate(OVERLAPS):
        if overlap == known:
            return number
    raise ValueError(f"overlap must be 'allow', 'skip', 'queue' or 'cancel', not {overlap!r}")


def unix_ms_of(name: str, moment: datetime | int) -> int:
    """Return a time in Unix milliseconds. Raises ValueError for a datetime without a zone."""
    if not isinstance(moment, datetime):
        return moment
    if moment.utcoffset() is None:
        raise ValueError(f"{name} needs a time zone, such as tzinfo=UTC: {moment} is ambiguous")
    return -((_EPOCH - moment) // _MILLISECOND)


def due_time_in(labels: Mapping[str, str]) -> datetime | None:
    """Return the due time in the labels of a task, or None if no schedule started it."""
    try:
        return _EPOCH + int(labels[DUE_LABEL]) * _MILLISECOND
    except KeyError, ValueError, OverflowError:
        return None
