"""Events of scheduling, for claims and for handlers that wait."""

from __future__ import annotations

from enum import Enum


class SchedulingEvent(Enum):
    """Each says that somebody may be able to take what could not be taken before."""

    LIMIT_FREED = 1  # subject: the limit
    WORKER_CHANGED = 2  # subject: decimal session id; its offer, or what is free of it
    KEY_OPENED = 3  # subject: a limit; one of its keys has room for ready tasks
    KEY_FREED = 4  # subject: `subject_of` a key; for handlers that wait for it
    REJECTIONS_ENDED = 40  # subject: a queue; a worker that has rejected payloads in it has left
