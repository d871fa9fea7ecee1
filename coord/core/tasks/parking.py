"""Whether a task is parked, and why. `coord.core.tasks.versioning` parks tasks."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import chain, islice
from typing import Final

from coord.common.causes import OF_REPLAY, ReturnCause
from coord.core.base import legacy_messages
from coord.core.base.context import Context
from coord.core.base.levels import CAUSES_LEVEL
from coord.core.scheduling.lanes import SchedulingClass
from coord.core.scheduling.needs import Rejections
from coord.core.tasks.queues.exclusion import is_holder
from coord.core.tasks.queues.records import Queue
from coord.core.tasks.queues.turns import is_ordered
from coord.core.tasks.records import GivenBack, Task, serial_of_rank
from coord.core.tasks.tables import TaskTables

_CAUSES: Final = {str(one): str(one) for one in ReturnCause}  # so that tasks share the strings
_MAX_LANES_SEEN: Final = 256


def rejections_of(task: Task) -> Rejections | None:
    """Return which workers have rejected a task, if any."""
    return task.needs and task.needs.demands and task.needs.demands.rejections


def note_return(ctx: Context, task: Task, reason: str, cause: str, *, parks: bool = False) -> None:
    """Record why the holder of a task returns it. `task` comes from `edit`. A worker may send
    only the reason."""
    assert task.lease is not None
    if ctx.level < CAUSES_LEVEL:
        cause = ""
    else:
        cause = cause if cause in _CAUSES else legacy_messages.return_cause(reason)
        cause = _CAUSES[ReturnCause.OTHER if cause in OF_REPLAY and not parks else cause]
    task.given_back = GivenBack(task.lease.worker, reason, ctx.wall_ms, cause)


def return_cause(task: Task) -> str:
    """Return the `ReturnCause` of a task that was returned and not claimed since, or ""."""
    if task.given_back is None or task.finished:
        return ""
    cause = task.given_back.cause or legacy_messages.return_cause(task.given_back.reason)
    return ReturnCause.PAYLOAD if cause == ReturnCause.OTHER and rejections_of(task) else cause


def parked_reason(task: Task) -> str:
    """Return the reason with which a worker has parked a task, or "" if it is not parked."""
    if task.given_back is None or task.finished:
        return ""
    return task.given_back.reason if rejections_of(task) or has_changed(task) else ""


def index_parked(tables: TaskTables, task: Task) -> None:
    """Update `TaskTables.parked_tasks` for a task that a worker has returned, now or earlier."""
    key, is_parked = (task.queue[0], task.serial), bool(parked_reason(task))
    if is_parked != (key in tables.parked_tasks):
        (tables.parked_tasks.add if is_parked else tables.parked_tasks.remove)(key)


def clear_return(tables: TaskTables, task: Task) -> None:
    """Drop the record of why a task was returned, which ends its parking."""
    task.given_back = None
    index_parked(tables, task)


def parked_in(tables: TaskTables, namespace: str) -> int:
    """Return the number of parked tasks in a namespace."""
    rank = tables.parked_tasks.rank
    return rank((namespace + "\0", 0)) - rank((namespace, 0))


def has_changed(task: Task) -> bool:
    """Return whether a task is parked because its replay cannot continue."""
    return return_cause(task) in OF_REPLAY


def is_foreign(task: Task) -> bool:
    """Return whether a task was last taken from a worker that cannot read its journal."""
    return return_cause(task) == ReturnCause.FOREIGN_JOURNAL


def is_kept_from_workers(task: Task) -> bool:
    """Return whether individual workers are on record as unable to replay a task."""
    found = rejections_of(task)
    return found is not None and bool(found.sessions)


def parked_count(queue: Queue) -> int:
    """Return how many ready tasks of a queue some worker has rejected."""
    ready, classes = queue.ready, rejected_classes(queue)
    return sum([ready.takeable_in(one) + ready.blocked_in(one) for one in classes])


def parked_keys(tables: TaskTables, queue: Queue) -> int:
    """Return how many ordered or exclusive keys those tasks hold, in the first lanes."""
    lanes = chain.from_iterable([one.lanes.values() for one in rejected_classes(queue)])
    first = [serial_of_rank(lane.ranks.first()) for lane in islice(lanes, _MAX_LANES_SEEN)]
    return sum([is_ordered(one) or is_holder(one) for one in map(tables.tasks.__getitem__, first)])


def rejected_classes(queue: Queue) -> Iterator[SchedulingClass]:
    """Yield the classes of a queue's ready tasks that some worker has rejected."""
    for one in queue.ready.special.values():
        demands = one.key[1]
        if demands is not None and demands.rejections is not None:
            yield one
