"""Types that all domains share: the id of a request, the plain reply, and events."""

from __future__ import annotations

from enum import Enum, IntEnum
from typing import Any

from coord.common.records import NamedTuple, dataclass
from coord.core.base.names import Name


@dataclass(slots=True)
class RequestId:
    """The id of one request of one session, for deduplication (Raft dissertation, section 6.3).

    A request with `sequence` 0 is not deduplicated. Replies below `acked_below` may be dropped."""

    session_id: int
    sequence: int
    acked_below: int


class Done(NamedTuple):
    """The reply to a command that was applied and has no other result."""

    revision: int


class EventKind(IntEnum):
    """The kinds of events. A domain may use an `Enum` of its own instead."""

    TASK_READY = 1  # subject: queue - something can be claimed that could not be before
    TASK_FINISHED = 2  # subject: task_id
    TASK_LEASE_LOST = 3  # subject: task_id
    LOCK_GRANTED = 4  # subject: lock (to a waiter)
    LOCK_WAIT_ENDED = 5  # subject: lock (a waiter left without the lock)
    SESSION_ENDED = 6  # subject: decimal session id
    KV_CHANGED = 7  # subject: key, latin-1
    LEVEL_RAISED = 8  # subject: decimal level
    TASK_PAUSE_CHANGED = 9  # subject: task_id; it concerns the descendants too
    TASK_WOKEN = 10  # subject: task_id; its live wait may be able to end


class Event(NamedTuple):
    """Something that happened while a batch was applied, for those who wait for it. Events are not
    replicated.

    `subject` is a `Name` for a queue or a lock, and text otherwise. `token` is a fencing token, a
    session id or 0. `session_id` and `holder` identify the contender if the event concerns one
    contender of a lock."""

    kind: Enum
    subject: str | Name
    revision: int
    token: int = 0
    session_id: int = 0
    holder: str = ""


Labels = tuple[tuple[str, str], ...]  # sorted


def labels_of(labels: dict[str, str]) -> Labels:
    """Return labels in the form in which they are stored."""
    return tuple(sorted(labels.items()) if len(labels) > 1 else labels.items())


def labels_in_row(pairs: Any) -> Labels:
    return tuple((key, value) for key, value in pairs) if pairs else ()
