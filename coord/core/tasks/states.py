"""The states of a task and the transitions between them, as data.

    submit -> SCHEDULED <-> READY -> CLAIMED -> COMPLETED
                  ^           ^         |
                  +-- retry --+---------+-> DEAD, CANCELLED (also from SCHEDULED and READY)
    CLAIMED -> SUSPENDED -> READY, in the middle of an attempt; also to DEAD, CANCELLED
    DEAD, CANCELLED -> READY by Retry and Redrive; finished -> forgotten after retention

A task that becomes ready again waits as SCHEDULED while its time has not come. A suspended task
waits for a signal or a time of its own, and nobody holds it; so does a ready one whose workflow is
paused, and one that is held (`coord.core.tasks.controls`)."""

from __future__ import annotations

from collections.abc import Mapping
from enum import IntEnum
from typing import Final


class TaskState(IntEnum):
    """Numbers are those of coord.v1.TaskState."""

    SCHEDULED = 1
    READY = 2
    CLAIMED = 3
    COMPLETED = 4
    DEAD = 5
    CANCELLED = 6
    SUSPENDED = 7


SCHEDULED: Final = TaskState.SCHEDULED
READY: Final = TaskState.READY
CLAIMED: Final = TaskState.CLAIMED
COMPLETED: Final = TaskState.COMPLETED
DEAD: Final = TaskState.DEAD
CANCELLED: Final = TaskState.CANCELLED
SUSPENDED: Final = TaskState.SUSPENDED

FINISHED: Final = frozenset({COMPLETED, DEAD, CANCELLED})
"""Nothing more happens to such a task by itself, but being forgotten."""

TRANSITIONS: Final[Mapping[TaskState, frozenset[TaskState]]] = {
    SCHEDULED: frozenset({READY, DEAD, CANCELLED}),
    READY: frozenset({CLAIMED, DEAD, CANCELLED, SUSPENDED}),
    CLAIMED: frozenset({SCHEDULED, READY, COMPLETED, DEAD, CANCELLED, SUSPENDED}),
    SUSPENDED: frozenset({SCHEDULED, READY, DEAD, CANCELLED}),
    COMPLETED: frozenset(),
    DEAD: frozenset({SCHEDULED, READY}),
    CANCELLED: frozenset({SCHEDULED, READY}),
}


def _reachable(start: TaskState) -> frozenset[TaskState]:
    found: set[TaskState] = set()
    border = {start}
    while border:
        border = {after for state in border for after in TRANSITIONS[state]} - found
        found |= border
    return frozenset(found)


REACHABLE: Final = {state: _reachable(state) for state in TaskState}
"""Where a task can be after any number of transitions, at least one."""
