"""Listings of tasks and queues in steps: see `coord.core.base.paging`."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from heapq import merge
from itertools import islice
from typing import Any, Final

from coord.core.base.names import DEFAULT_NAMESPACE, Name, end_of
from coord.core.base.paging import STEP_ROWS, Step
from coord.core.base.sorted_keys import SortedKeys
from coord.core.state import State
from coord.core.tasks.commands import TaskState
from coord.core.tasks.records import Queue, Task, serial_of_rank

_MAX_MERGED_QUEUES: Final = 64


def queue_step(state: State, count: int, after: str, namespace: str = DEFAULT_NAMESPACE) -> Step:
    """Names of up to `count` queues behind `after`."""
    low = (namespace, after)
    keys = state.queues.keys_between(low, end_of(namespace), inclusive=(not after, False))
    found = tuple(name for _, name in islice(keys, count + 1))
    return Step(found[:count], found[:count][-1] if found else after, len(found) <= count)


def task_step(
    state: State,
    queue_name: str,
    states: Collection[TaskState],
    count: int,
    after: int,
    namespace: str = DEFAULT_NAMESPACE,
) -> Step:
    """Serials of up to `count` tasks behind `after`, in order of submission; an empty filter takes
    all."""
    queue = (namespace, queue_name)
    if not queue_name and not states and _queues_in(state, namespace) == len(state.queues):
        serials = state.tasks.keys_between(after, inclusive=(False, False))
    elif _indexes_will_do(state, queue, states):
        serials = _from_indexes(state, queue, states, after)
    else:
        return _walk_tasks(state, queue, states, count, after)
    found = tuple(islice(serials, count))
    return Step(found, found[-1] if found else after, len(found) < count)


def _walk_tasks(
    state: State, queue: Name, states: Collection[TaskState], count: int, after: int
) -> Step:
    found: list[Any] = []
    last = after
    serials = state.tasks.keys_between(after, inclusive=(False, False))
    for looked_at, serial in enumerate(serials):
        if len(found) == count or looked_at == STEP_ROWS:
            return Step(tuple(found), last, False)
        last = serial
        if _matches(state.tasks[serial], queue, states):
            found.append(serial)
    return Step(tuple(found), last, True)


def _matches(task: Task, queue: Name, states: Collection[TaskState]) -> bool:
    in_queue = task.queue == queue if queue[1] else task.queue[0] == queue[0]
    return in_queue and (not states or task.state in states)


def _queues_in(state: State, namespace: str) -> int:
    """The number of queues in a namespace."""
    return state.queues.rank(end_of(namespace)) - state.queues.rank((namespace, ""))


def _queues(state: State, queue: Name) -> Iterable[Queue]:
    """The queue of that name; without a name, all of the namespace."""
    if not queue[1]:
        return state.queues.records(state.queues.keys_between(queue, end_of(queue[0])))
    known = state.queues.get(queue)
    return [] if known is None else [known]


def _indexes_will_do(state: State, queue: Name, states: Collection[TaskState]) -> bool:
    """Return whether the indexes give the serials in order without sorting very many."""
    if not queue[1] and _queues_in(state, queue[0]) > _MAX_MERGED_QUEUES:
        return False
    to_sort = 0
    for one in _queues(state, queue):
        if not states or TaskState.CLAIMED in states:
            to_sort += len(one.claimed)
        if _in_order(one) is None and (not states or TaskState.READY in states):
            to_sort += len(one.ready)
    return to_sort <= STEP_ROWS


def _in_order(queue: Queue) -> SortedKeys[int] | None:
    """The serials of the ready tasks, if the backlog has them in order."""
    only = queue.ready.only
    return None if only is None or queue.ready_uneven else only.ranks


def _from_indexes(
    state: State, queue: Name, states: Collection[TaskState], after: int
) -> Iterator[int]:
    wanted = [of for of in TaskState if not states or of in states]
    queues = _queues(state, queue)
    return merge(*(_serials_in(one, of, after) for one in queues for of in wanted))


def _serials_in(queue: Queue, of: TaskState, after: int) -> Iterable[int]:
    """Serials behind `after`, ascending."""
    if of is TaskState.CLAIMED:
        return sorted(serial for serial in queue.claimed if serial > after)
    if of is TaskState.READY:
        in_order = _in_order(queue)
        if in_order is None:
            serials = map(serial_of_rank, queue.ready)
            return sorted(serial for serial in serials if serial > after)
        index = in_order
    elif of is TaskState.SCHEDULED:
        index = queue.scheduled
    elif of is TaskState.SUSPENDED:
        index = queue.suspended
    elif of is TaskState.COMPLETED:
        index = queue.completed
    elif of is TaskState.DEAD:
        index = queue.dead
    else:
        index = queue.cancelled
    return index.between(after, None, (False, False))
