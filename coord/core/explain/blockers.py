"""What blocks one ready task: each part of the admission predicate that has no room for it.

The result is empty, or names only the order, exactly if some worker of the queue could claim a task
of this kind now. The work is bounded, however many workers and tasks there are."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import islice
from typing import Final

from coord.core.auth.grants import Grants
from coord.core.base.access import Thing, Verb
from coord.core.base.names import Name, end_of
from coord.core.base.sentences import counted
from coord.core.scheduling.admission import limits_room, worker_room
from coord.core.scheduling.blockers import (
    BEHIND,
    LIMIT,
    ORDER,
    PAUSE,
    Blocker,
    Obstructed,
    behind_gang,
    behind_reserver,
    held_by_key,
    held_by_limit,
    held_exclusively,
    held_in_line,
    misplaced,
    obstructions,
    waits_for,
)
from coord.core.scheduling.gangs import gang_before, gang_blockers, is_held_back
from coord.core.scheduling.lanes import SchedulingClass
from coord.core.scheduling.limits.limits import Moment
from coord.core.scheduling.needs import Needs
from coord.core.scheduling.queries import moment
from coord.core.scheduling.state import SchedulingTables
from coord.core.sessions.holdings import TASK
from coord.core.sessions.liveness import is_open
from coord.core.sessions.state import held_by
from coord.core.state import State
from coord.core.tasks.attempts.reservations import gates_for, held_limits, key_for
from coord.core.tasks.holding import stopped_by
from coord.core.tasks.parking import parked_reason, return_cause
from coord.core.tasks.queues.exclusion import holders_ahead
from coord.core.tasks.queues.records import Queue
from coord.core.tasks.queues.reserving import Reservations, Reserved
from coord.core.tasks.queues.turns import line_of_task
from coord.core.tasks.records import Task, task_id_of
from coord.core.tasks.transitions import pinned_until_ms

ON_HOLD: Final[tuple[str, str]] = ("CLUSTER_ON_HOLD", "the cluster is on hold after a restore")
MAX_WORKERS_SEEN: Final = 2_000
_MAX_TASKS_SEEN: Final = 4_000
_MAX_CLASSES_COUNTED: Final = 64
_MAX_WORKERS_ASKED: Final = 4  # about reservations
_SHOWN: Final = 5


def workers_of(state: State, queue: Name) -> list[int]:
    """The open sessions that work for a queue, the first ones if there are very many."""
    ids = state.session_tables.workers_by_queue.get(queue, {})
    ctx, tables = state.ctx, state.session_tables
    return [one for one in islice(ids, MAX_WORKERS_SEEN) if is_open(ctx, tables, one)]


def sees(caller: Grants | None, queue: Name) -> bool:
    """Return whether a caller may know about the tasks of a queue. None may see all queues."""
    return caller is None or caller.may(Verb.READ, Thing.QUEUE, queue)


def blockers_of(
    state: State,
    queue: Queue,
    task: Task,
    workers: list[int],
    now_ms: int,
    ahead: int,
    caller: Grants | None = None,
) -> list[Blocker]:
    """Return what holds a ready task. `ahead` tasks of its kind come first. Only tasks that the
    `caller` may see are named."""
    found = paused(state, queue)
    found += _placement(state, queue, task, workers, now_ms)
    if task.needs is not None:
        found += _turn_blockers(state, queue, task) or _key(state, queue, task.needs)
        found += _limits(state, queue, task, moment(state, now_ms), caller)
    if not found:
        at = moment(state, now_ms)
        found = _gang(state, queue, task, at) or _reserved(state, task, workers, at, caller)
        found = found or _order(state, queue, task, workers, ahead)
    if not found and queue.ready.gangs:
        found = _behind_gang(state, queue, task, workers, moment(state, now_ms))
    return [one._replace(since_ms=task.since_ms) for one in found]


def blocked_count(state: State, queue: Queue, now_ms: int) -> int | None:
    """Return how many ready tasks their keys or limits hold now, each kind of tasks by itself.

    None if there are too many kinds to look at."""
    backlog = queue.ready
    if backlog.only is not None:
        return 0
    if len(backlog.special) > _MAX_CLASSES_COUNTED:
        return None
    tables: SchedulingTables = state.parts["scheduling"]
    at, blocked = moment(state, now_ms), 0
    for one in backlog.special.values():
        demands, takeable = one.key[1], backlog.takeable_in(one)
        blocked += backlog.blocked_in(one)
        if demands is not None:
            blocked += max(0, takeable - limits_room(tables, queue.name[0], demands, at))
    return blocked


def paused(state: State, queue: Queue) -> list[Blocker]:
    """Return what holds all tasks of a queue."""
    name = queue.name[1]
    if queue.deleting:
        why = f"queue {name!r} is being deleted"
        return [Blocker(PAUSE, name, "QUEUE_BEING_DELETED", why, "never")]
    found = []
    if state.ctx.on_hold:
        found.append(Blocker(PAUSE, "", *ON_HOLD, "an operator runs `coord cluster resume`"))
    if queue.paused:
        why = f"queue {name!r} is paused"
        found.append(Blocker(PAUSE, name, "QUEUE_PAUSED", why, "the queue is resumed"))
    return found


def _class_of(queue: Queue, task: Task) -> SchedulingClass:
    return queue.ready.classes[task.type, None if task.needs is None else task.needs.demands]


def _placement(
    state: State, queue: Queue, task: Task, workers: list[int], now_ms: int
) -> list[Blocker]:
    tables: SchedulingTables = state.parts["scheduling"]
    one = _class_of(queue, task)
    owner = 0 if one.pins is None else one.pins.owner(one.key)
    if owner and task.needs is not None:
        if worker_room(tables, owner, one) and has_free_slot(state, owner):
            return []
        left_ms = max(0, pinned_until_ms(task) - max(now_ms, state.now_ms))
        return [waits_for(state.sessions[owner].name, task.needs.affinity_key, left_ms)]
    for session_id in workers:
        if worker_room(tables, session_id, one):
            return []
    found = misplaced(tables, queue.name[1], one.key, workers, return_cause(task))
    if len(workers) == MAX_WORKERS_SEEN:
        found[-1] = found[-1]._replace(why=f"{found[-1].why} (further workers were not checked)")
    return found


def _turn_blockers(state: State, queue: Queue, task: Task) -> list[Blocker]:
    """Return what holds a task that waits for its turn at an ordered or exclusive key."""
    if task.needs is not None and (holders := holders_ahead(state.task_tables, task)):
        holder, key = state.tasks[holders[0]], task.needs.concurrency_key
        return [held_exclusively(key, holder.task_id, _state_of(state, holder))]
    if task.needs is None or not task.needs.waits_turn:
        return []
    line = line_of_task(queue, task.needs)
    holder, ahead = state.tasks[line.oldest_holder()], line.waiting.rank(task.serial)
    key, flows, workflow = task.needs.concurrency_key, state.task_tables.flows, ""
    if holder.finished and holder.flow is not None and flows.check_retry(holder) is not None:
        workflow = flows.place_of(holder).workflow_id
    return [held_in_line(key, holder.task_id, _state_of(state, holder), ahead, workflow)]


def _state_of(state: State, holder: Task) -> str:
    is_idle = holder.lease is None and not holder.finished
    if is_idle and stopped_by(state.task_tables, holder.serial):
        return "paused"
    return "parked" if parked_reason(holder) else holder.state.name.lower()


def _key(state: State, queue: Queue, needs: Needs) -> list[Blocker]:
    if queue.ready.key_has_room(needs):
        return []
    key = needs.concurrency_key
    running = _some_running(
        state, queue, lambda one: one.needs is not None and one.needs.concurrency_key == key
    )
    return [held_by_key(key, needs.concurrency_limit, running)]


def _limits(
    state: State, queue: Queue, task: Task, at: Moment, caller: Grants | None
) -> list[Blocker]:
    demands = None if task.needs is None else task.needs.demands
    if demands is None:
        return []
    tables: SchedulingTables = state.parts["scheduling"]
    keys = [gate.key.name for gate in gates_for(tables, task)]
    found = obstructions(tables, queue.name[0], demands, at, keys)
    return [held_by_limit(one, holders_of(state, queue, one, caller)) for one in found]


def holders_of(state: State, queue: Queue, one: Obstructed, caller: Grants | None) -> list[str]:
    """Some tasks that use a full limit, or a full key of it, as far as the caller may see them."""
    if one.obstacle.kind != LIMIT:
        return []
    tables: SchedulingTables = state.parts["scheduling"]
    limit = one.limit.name

    def uses(task: Task) -> bool:
        names = [name for name, _ in held_limits(task)]
        uses_it = limit in names and one.key in (None, key_for(tables, limit, task))
        return uses_it and sees(caller, task.queue)

    return _some_running(state, queue, uses, everywhere=True)


def _some_running(
    state: State, queue: Queue, matches: Callable[[Task], bool], *, everywhere: bool = False
) -> list[str]:
    """The ids of some running tasks that match, from this queue first. `everywhere`: also
    from the other queues of its namespace."""
    found: list[int] = []
    for serial in islice(_running(state, queue, everywhere), _MAX_TASKS_SEEN):
        if serial and matches(state.tasks[serial]):
            found.append(serial)
            if len(found) == _SHOWN:
                break
    return [task_id_of(serial) for serial in sorted(found)]


def _running(state: State, queue: Queue, everywhere: bool) -> Iterator[int]:
    """The serials of running tasks; a 0 for each further queue, since it takes work as well."""
    yield from queue.claimed
    if everywhere:
        namespace = queue.name[0]
        for name in state.queues.keys_between((namespace, ""), end_of(namespace)):
            yield 0
            if name != queue.name:
                yield from state.queues[name].claimed


def _gang(state: State, queue: Queue, task: Task, at: Moment) -> list[Blocker]:
    """Why a gang does not begin although each of its tasks could."""
    demands = None if task.needs is None else task.needs.demands
    if demands is None or not demands.gang:
        return []
    tables: SchedulingTables = state.parts["scheduling"]
    return gang_blockers(tables, queue.name, _class_of(queue, task), at)


def _reserved(
    state: State, task: Task, workers: list[int], at: Moment, caller: Grants | None
) -> list[Blocker]:
    """Why a task waits although its limits and a worker have room: that is kept for another."""
    tables, one = state.task_tables, _class_of(state.queues[task.queue], task)
    if one.key[1] is None:
        return []
    found = Reservations(state.ctx, tables, at).against(task)
    if found is None:
        able = (each for each in workers if worker_room(tables.scheduling, each, one))
        free = (each for each in able if has_free_slot(state, each))
        for session_id in islice(free, _MAX_WORKERS_ASKED):
            found = Reservations(state.ctx, tables, at, (session_id, task.queue)).against(task)
            if found is None:
                break
    return [] if found is None else [held_by_reservation(found, caller)]


def held_by_reservation(found: Reserved, caller: Grants | None) -> Blocker:
    """Return the blocker of a reservation, which names its task if the caller may see that."""
    task_id = found.task.task_id if sees(caller, found.task.queue) else ""
    return behind_reserver(found.name, task_id, is_resource=found.is_resource)


def _behind_gang(
    state: State, queue: Queue, task: Task, workers: list[int], at: Moment
) -> list[Blocker]:
    """Why a task waits although workers have free slots: all that could take it keep these."""
    tables: SchedulingTables = state.parts["scheduling"]
    one, ready = _class_of(queue, task), queue.ready
    gang = gang_before(tables, queue.name, ready, ready.next_in(one), at, state.level)
    if gang is None:
        return []
    able = [worker for worker in workers if worker_room(tables, worker, one)]
    if not all(is_held_back(tables, worker, gang) for worker in able):
        return []
    return [behind_gang(queue.name[1], ready.takeable_in(gang))]


def _order(state: State, queue: Queue, task: Task, workers: list[int], ahead: int) -> list[Blocker]:
    """Why it is not running although it may: its turn has not come."""
    name = queue.name[1]
    if ahead:
        when = "1 earlier task is assigned" if ahead == 1 else f"{ahead} earlier tasks are assigned"
        return [Blocker(ORDER, name, BEHIND, behind(ahead), when)]
    tables, one = state.parts["scheduling"], _class_of(queue, task)
    able = [worker for worker in workers if worker_room(tables, worker, one)]
    if any(has_free_slot(state, worker) for worker in able):
        return []
    why = f"no slot is free on the {counted(len(able), 'eligible worker')}"
    return [Blocker(ORDER, name, "NO_FREE_SLOT", why, "a slot becomes free")]


def behind(ahead: int) -> str:
    """Say that so many tasks come first."""
    tasks = "1 task is" if ahead == 1 else f"{ahead} tasks are"
    return f"{tasks} ahead of it in the queue"


def has_free_slot(state: State, session_id: int) -> bool:
    """Return whether a worker has fewer tasks than slots, or has not declared its slots."""
    session = state.sessions[session_id]
    busy = len(held_by(session, TASK)) - state.task_tables.live_waits.in_session(session_id)
    return not session.slots or busy < session.slots
