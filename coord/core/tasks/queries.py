"""Queries about tasks and queues. Long listings are read in steps (`coord.core.base.paging`)."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from heapq import merge
from itertools import islice
from typing import Any, Final

from coord.common.records import NamedTuple
from coord.core.base.context import Caller
from coord.core.base.names import DEFAULT_NAMESPACE, Name, end_of
from coord.core.base.paging import STEP_ROWS, Step, page_limit
from coord.core.base.refusal import Reason, Rejected
from coord.core.base.sorted_keys import SortedKeys
from coord.core.base.traces import trace_id_of
from coord.core.base.values import Value
from coord.core.state import State
from coord.core.tasks.accounting import is_compact
from coord.core.tasks.attempts.leases import check_holder, not_held
from coord.core.tasks.cache.sharing import (
    why_not_cached,
)
from coord.core.tasks.causes import error_cause, error_text
from coord.core.tasks.errors import queue_not_found, task_forgotten, task_not_found
from coord.core.tasks.flows import TaskPlace
from coord.core.tasks.holding import paused_by, stopped_by
from coord.core.tasks.lifecycle.debouncing import merged_into
from coord.core.tasks.lifecycle.inheriting import trace_of
from coord.core.tasks.mail import shown_signals
from coord.core.tasks.parking import parked_reason, return_cause
from coord.core.tasks.queues.quota import Taken, counted_for
from coord.core.tasks.queues.records import NamespaceQuota, Queue, RetentionPolicy
from coord.core.tasks.records import NO_HINTS, Task, serial_of, serial_of_rank, task_id_of
from coord.core.tasks.retention import kept_ms
from coord.core.tasks.spec import TaskSpec, copy_options
from coord.core.tasks.states import TaskState
from coord.core.tasks.transitions import sorted_index

_MAX_MERGED_QUEUES: Final = 64


class TaskInfo(NamedTuple):
    """A task as coord.v1.TaskInfo shows it. `spec` has the defaults filled in."""

    task_id: str
    spec: TaskSpec
    state: TaskState
    attempt: int
    create_revision: int
    mod_revision: int
    fencing_token: int
    session_id: int
    worker: str
    lease_ttl_ms: int
    lease_remaining_ms: int
    checkpoint: Value
    progress_permille: int
    result: Value
    last_error: str
    ready_in_ms: int
    submitted_unix_ms: int
    finished_unix_ms: int
    lost_leases: int
    payload_dropped: bool
    overloads: int
    waits_for: tuple[str, ...] = ()
    place: TaskPlace | None = None
    trace_id: str = ""
    cached_from: str = ""
    parked: str = ""
    not_cached: str = ""
    merged_into: str = ""
    release: str = ""
    stop_error: str = ""
    paused_by: str = ""
    return_cause: str = ""
    error_cause: str = ""


class TaskPage(NamedTuple):
    """One page of tasks. With `more`, further tasks follow."""

    tasks: tuple[TaskInfo, ...]
    more: bool


def get_task(
    state: State, task_id: str, now_ms: int = 0, namespace: str = DEFAULT_NAMESPACE
) -> TaskInfo | Rejected:
    """Return one task, or TASK_NOT_FOUND."""
    serial = serial_of(task_id)
    task = state.tasks.get(serial)
    if task is not None and task.queue[0] == namespace:
        return task_info(state, task, now_ms)
    stone = state.tombstones.get(serial)
    if stone is not None and stone.queue[0] == namespace:
        return task_forgotten(stone)
    return task_not_found(task_id)


def is_finished(state: State, task_id: str, namespace: str = DEFAULT_NAMESPACE) -> bool | None:
    """Return whether a task has ended; None if it is not (or no longer) known."""
    task = state.tasks.get(serial_of(task_id))
    return None if task is None or task.queue[0] != namespace else task.finished


def may_be_purged_within(state: State, task_id: str, period_ms: int) -> bool:
    """Return whether an existing task may be purged this soon after it finishes."""
    task = state.tasks[serial_of(task_id)]
    if 0 < task.options.retention_ms < period_ms:
        return True
    return state.task_tables.queues[task.queue].policy is RetentionPolicy.DROP_RESULTS_OLDEST


def check_held(
    state: State,
    task_id: str,
    token: int,
    namespace: str = DEFAULT_NAMESPACE,
    caller: Caller | None = None,
) -> Rejected | None:
    """Return why a task is not held under this token, or None if it is. Without a `caller`, the
    token is enough."""
    task = state.tasks.get(serial_of(task_id))
    if task is None or task.queue[0] != namespace:
        return task_not_found(task_id)
    refused = None if caller is None else check_holder(caller, state.task_tables, task, token)
    if refused is not None:
        return refused
    return None if task.lease is not None and task.token == token else not_held(task, token)


def task_info(state: State, task: Task, now_ms: int) -> TaskInfo:
    """Return a task as readers see it."""
    now_ms = max(now_ms, state.now_ms)
    lease, spec, is_dropped = task.lease, spec_of(task), is_compact(state.task_tables, task)
    pause = stopped_by(state.task_tables, task.serial)
    if is_dropped:  # only a fork may still use it
        spec.payload = b""
    return TaskInfo(
        task_id=task.task_id,
        spec=spec,
        state=task.state,
        attempt=task.attempt,
        create_revision=task.serial,
        mod_revision=task.mod_revision,
        fencing_token=task.token if lease else 0,
        session_id=lease.session_id if lease else 0,
        worker=lease.worker if lease else "",
        lease_ttl_ms=lease.ttl_ms if lease else 0,
        lease_remaining_ms=max(0, lease.expires_at_ms - now_ms) if lease else 0,
        checkpoint=task.checkpoint,
        progress_permille=task.progress_permille,
        result=task.result,
        last_error=error_text(task),
        ready_in_ms=_ready_in_ms(state, task, now_ms),
        submitted_unix_ms=task.submitted_wall_ms,
        finished_unix_ms=task.finished_wall_ms,
        lost_leases=task.lost_leases,
        payload_dropped=is_dropped,
        overloads=task.overloads,
        waits_for=shown_signals(task.wait.names)
        if task.wait and task.state is TaskState.SUSPENDED and not (pause and task.parked)
        else (),
        place=None if task.flow is None else state.task_tables.flows.place_of(task),
        trace_id=trace_id_of(trace_of(state.task_tables, task)),
        cached_from=task_id_of(task.cached_from) if task.cached_from else "",
        parked=parked_reason(task) if task.given_back else "",
        return_cause=return_cause(task) if task.given_back else "",
        error_cause=error_cause(task) if task.cause or task.last_error else "",
        not_cached=why_not_cached(task),
        merged_into=merged_into(state.task_tables, task),
        release=task.release,
        stop_error=task.stop_error,
        paused_by=_shown_pause(state, task, pause) if pause else "",
    )


def _shown_pause(state: State, task: Task, run: int) -> str:
    """The pause of a purged run is resumed through its descendants, so these name themselves."""
    if run != task.serial and task.finished:
        return ""
    if run in state.tasks:
        return task_id_of(run)
    return task.task_id if paused_by(state.task_tables, task.serial) else ""


def spec_of(task: Task) -> TaskSpec:
    """Return what a task was submitted with, with the defaults filled in."""
    spec = TaskSpec(
        queue=task.queue[1],
        payload=task.payload,
        priority=task.priority,
        idempotency_key=task.idempotency_key,
        type=task.type,
        labels=dict(task.labels),
        needs=task.needs,
    )
    spec.deadline_ms, spec.weight, spec.size = task.hints or NO_HINTS
    copy_options(task.options, spec)
    if spec.debounce_ms:  # it was not submitted with this delay
        spec.delay_ms = 0
    spec.retention_ms = spec.retention_ms or kept_ms(task)
    return spec


def _ready_in_ms(state: State, task: Task, now_ms: int) -> int:
    if task.state is TaskState.SUSPENDED:
        awaits_turn = state.task_tables.family.controls.awaits_turn(task.serial)
        return 0 if awaits_turn else max(0, task.ready_at_ms - now_ms)
    if task.state is not TaskState.SCHEDULED:
        return 0
    calendar_ms = task.options.not_before_unix_ms - state.wall_ms - (now_ms - state.now_ms)
    return max(0, task.ready_at_ms - now_ms, calendar_ms)


def list_tasks(
    state: State,
    queue: str = "",
    states: Collection[TaskState] = (),
    limit: int = 0,
    after_task_id: str = "",
    now_ms: int = 0,
    namespace: str = DEFAULT_NAMESPACE,
) -> TaskPage | Rejected:
    """Return tasks in submission order. An empty filter matches all, and a `limit` of 0 means
    100."""
    after = task_page_start(state, queue, after_task_id, namespace)
    if isinstance(after, Rejected):
        return after
    count = page_limit(state.limits, limit)
    serials: list[int] = []
    step = Step((), after, False)
    while not step.done and len(serials) <= count:
        step = task_step(state, queue, states, count + 1 - len(serials), step.after, namespace)
        serials += step.found
    infos = [task_info(state, state.tasks[serial], now_ms) for serial in serials[:count]]
    return TaskPage(tuple(infos), len(serials) > count)


def task_page_start(
    state: State, queue: str, after_task_id: str, namespace: str = DEFAULT_NAMESPACE
) -> int | Rejected:
    """Return the serial after which a page starts, or the refusal of a malformed id or an unknown
    queue."""
    after = serial_of(after_task_id)
    if after_task_id and not after:
        return Rejected(
            Reason.INVALID_ARGUMENT,
            f"after_task_id is {after_task_id!a}; it must be a task id or empty",
            (("field", "after_task_id"),),
        )
    if queue and (namespace, queue) not in state.queues:
        return queue_not_found(queue)
    return after


def task_step(
    state: State,
    queue_name: str,
    states: Collection[TaskState],
    count: int,
    after: int,
    namespace: str = DEFAULT_NAMESPACE,
    reverse: bool = False,
) -> Step:
    """Return the serials of up to `count` tasks after `after`, in submission order or its reverse.
    An empty filter matches all."""
    queue = (namespace, queue_name)
    if not queue_name and not states and _queues_in(state, namespace) == len(state.queues):
        serials = all_serials(state, after, reverse)
    elif _indexes_will_do(state, queue, states):
        serials = _from_indexes(state, queue, states, after, reverse)
    else:
        return _walk_tasks(state, queue, states, count, after, reverse)
    found = tuple(islice(serials, count))
    return Step(found, found[-1] if found else after, len(found) < count)


def all_serials(state: State, after: int, reverse: bool) -> Iterator[int]:
    low, high = (None, after) if reverse else (after, None)
    return state.tasks.keys_between(low, high, inclusive=(False, False), reverse=reverse)


def _walk_tasks(
    state: State, queue: Name, states: Collection[TaskState], count: int, after: int, reverse: bool
) -> Step:
    found: list[Any] = []
    last = after
    for looked_at, serial in enumerate(all_serials(state, after, reverse)):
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
    state: State, queue: Name, states: Collection[TaskState], after: int, reverse: bool
) -> Iterator[int]:
    wanted = [of for of in TaskState if not states or of in states]
    queues = _queues(state, queue)
    return merge(
        *[_serials_in(one, of, after, reverse) for one in queues for of in wanted], reverse=reverse
    )


def _serials_in(queue: Queue, of: TaskState, after: int, reverse: bool) -> Iterable[int]:
    """Return the serials that follow `after`, in ascending or descending order."""
    if of is TaskState.CLAIMED:
        return _sorted_after(queue.claimed, after, reverse)
    if of is TaskState.READY:
        in_order = _in_order(queue)
        if in_order is None:
            return _sorted_after(map(serial_of_rank, queue.ready), after, reverse)
        index = in_order
    else:
        index = sorted_index(queue, of)
    low, high = (None, after) if reverse else (after, None)
    return index.between(low, high, (False, False), reverse)


def _sorted_after(serials: Iterable[int], after: int, reverse: bool) -> list[int]:
    following = [one for one in serials if (one < after if reverse else one > after)]
    return sorted(following, reverse=reverse)


def claimable(state: State, queues: Sequence[str], namespace: str = DEFAULT_NAMESPACE) -> bool:
    """Return whether a claim on these queues would get a task now."""
    if state.ctx.on_hold:
        return False
    for name in queues:
        queue = state.queues.get((namespace, name))
        if queue is not None and queue.ready and not (queue.paused or queue.deleting):
            return True
    return False


def queue_step(state: State, count: int, after: str, namespace: str = DEFAULT_NAMESPACE) -> Step:
    """Return the names of up to `count` queues after `after`."""
    low = (namespace, after)
    keys = state.queues.keys_between(low, end_of(namespace), inclusive=(not after, False))
    found = tuple(name for _, name in islice(keys, count + 1))
    return Step(found[:count], found[:count][-1] if found else after, len(found) <= count)


def namespace_use(state: State, namespace: str) -> tuple[Taken, NamespaceQuota]:
    """Return the usage and the quota of a namespace."""
    tables = state.task_tables
    return counted_for(tables, namespace), tables.namespace_quotas.get(namespace) or (0, 0)
