"""Why a worker is idle: for each of its queues, what keeps the ready tasks from it."""

from __future__ import annotations

from itertools import islice
from typing import Final

from coord.common.causes import NOT_CAUSED_BY_CODE, ReturnCause
from coord.common.records import NamedTuple
from coord.core.base.names import DEFAULT_NAMESPACE
from coord.core.base.refusal import Rejected
from coord.core.base.sentences import counted
from coord.core.explain.blockers import has_free_slot, paused
from coord.core.scheduling.admission import room_for, worker_room
from coord.core.scheduling.blockers import (
    AFFINITY,
    MISPLACED,
    PARKED,
    PLACEMENT,
    Blocker,
    behind_gang,
    behind_reserver,
    has_rejected,
    held_by_key,
    held_by_limit,
    obstructions,
    obstructions_of_key,
)
from coord.core.scheduling.gangs import gang_before, gang_blockers, is_held_back
from coord.core.scheduling.lanes import SchedulingClass
from coord.core.scheduling.limits.limits import Moment
from coord.core.scheduling.placement import (
    has_it,
    is_draining,
    lacks_it,
    offer_of,
    unmet_conditions,
)
from coord.core.scheduling.queries import WorkerInfo, get_worker, moment
from coord.core.scheduling.state import SchedulingTables
from coord.core.sessions.holdings import TASK
from coord.core.sessions.state import held_by
from coord.core.state import State
from coord.core.tasks.parking import is_foreign, return_cause
from coord.core.tasks.queues.records import Queue
from coord.core.tasks.queues.reserving import Reservations
from coord.core.tasks.records import Task, serial_of_rank, task_id_of

_MAX_CLASSES_SEEN: Final = 4_096  # of all queues together
_MAX_BLOCKERS: Final = 20  # of each queue
_MAX_HELD: Final = 100


class QueueForWorker(NamedTuple):
    """As coord.v1.QueueForWorker shows it."""

    queue: str
    ready: int
    takeable: int
    blocked_by: tuple[Blocker, ...] = ()


class WorkerExplanation(NamedTuple):
    """As coord.v1.ExplainWorkerResponse shows it."""

    summary: str
    queues: tuple[QueueForWorker, ...]
    task_ids: tuple[str, ...] = ()


def explain_worker(
    state: State,
    session_id: int,
    now_ms: int = 0,
    namespace: str = DEFAULT_NAMESPACE,
    limited_by: str = "",
) -> WorkerExplanation | Rejected:
    """Why a worker has nothing to do, or SESSION_NOT_FOUND. `limited_by` is what the worker has
    reported as the limit of its capacity."""
    info = get_worker(state, session_id, namespace)
    if isinstance(info, Rejected):
        return info
    at, left = moment(state, now_ms), _MAX_CLASSES_SEEN
    queues = []
    for name in dict.fromkeys(info.queues):
        queue = state.queues.get((namespace, name))
        if queue is None:
            queues.append(QueueForWorker(name, 0, 0))
            continue
        queues.append(_look_at(state, queue, session_id, at, left))
        left = max(0, left - len(queue.ready.classes))
    who = info.name or f"session {session_id}"
    held = islice(held_by(state.sessions[session_id], TASK), _MAX_HELD)
    summary = f"Worker {who}: {_summary(state, info, queues, limited_by)}."
    return WorkerExplanation(summary, tuple(queues), tuple([task_id_of(one) for one in held]))


def _summary(state: State, info: WorkerInfo, queues: list[QueueForWorker], limited_by: str) -> str:
    ready = sum([one.ready for one in queues])
    takeable = sum([one.takeable for one in queues])
    if info.draining:
        return "it is draining, so it receives no new tasks"
    if not info.queues:
        return "it does not serve any queue"
    if not ready:
        return "its queues have no ready tasks"
    if not takeable:
        reasons = [blocker.why for one in queues for blocker in one.blocked_by]
        more = f" (and {len(reasons) - 1} more reasons)" if len(reasons) > 1 else ""
        return f"it can claim 0 of {ready} ready tasks: {reasons[0]}{more}"
    if limited_by:
        return (
            f"it is at capacity, limited by {limited_by}; otherwise it could claim "
            f"{counted(takeable, 'ready task')}"
        )
    if not has_free_slot(state, info.session_id):
        return (
            f"all of its {info.slots} slots are in use; otherwise it could claim "
            f"{counted(takeable, 'ready task')}"
        )
    return f"it can claim {takeable} of {ready} ready tasks now"


def _look_at(
    state: State, queue: Queue, session_id: int, at: Moment, most_classes: int
) -> QueueForWorker:
    backlog, (namespace, name) = queue.ready, queue.name
    ready, held = len(backlog), paused(state, queue)
    if held or not ready:
        return QueueForWorker(name, ready, 0, tuple(held))
    tables: SchedulingTables = state.parts["scheduling"]
    takeable = 0
    reservations = Reservations(state.ctx, state.task_tables, at, (session_id, queue.name))
    found: dict[tuple[str, str], Blocker] = {}
    for one in islice(backlog.classes.values(), most_classes):
        room = room_for(tables, namespace, backlog, one, session_id, at)
        if room and backlog.gangs:
            gang = gang_before(tables, queue.name, backlog, backlog.next_in(one), at, state.level)
            if gang is not None and is_held_back(tables, session_id, gang):
                room, size = 0, backlog.takeable_in(gang)
                found["order", name] = behind_gang(name, size)
        place = backlog.next_in(one)
        if room and place and reservations.next_in(backlog, one) is None:
            room, first = 0, state.tasks[serial_of_rank(place[2])]
            if (reserved := reservations.against(first)) and len(found) < _MAX_BLOCKERS:
                shown = reserved.task.task_id if reserved.task.queue == queue.name else ""
                kept = behind_reserver(reserved.name, shown, is_resource=reserved.is_resource)
                found.setdefault((kept.kind, kept.name), kept._replace(since_ms=first.since_ms))
        takeable += room
        if not room and len(found) < _MAX_BLOCKERS:
            first = _first_task(state, one)
            for blocker in _blockers(tables, queue, one, session_id, at, first):
                timed = blocker._replace(since_ms=first.since_ms)
                found.setdefault((blocker.kind, blocker.name), timed)
    return QueueForWorker(name, ready, takeable, tuple(found.values()))


def _first_task(state: State, one: SchedulingClass) -> Task:
    """Return a ready task of a class, to stand for the others."""
    lane = next(iter(one.lanes.values()))
    return state.tasks[serial_of_rank(lane.ranks.first())]


def _blockers(
    tables: SchedulingTables,
    queue: Queue,
    one: SchedulingClass,
    session_id: int,
    at: Moment,
    first: Task,
) -> list[Blocker]:
    """Return what keeps all tasks of a class from a worker. `first` is one of them."""
    found: list[Blocker] = []
    if not worker_room(tables, session_id, one):
        found += _unsuited(tables, one, session_id, first)
    demands = one.key[1]
    if demands is not None:
        held = obstructions(tables, queue.name[0], demands, at)
        found += [held_by_limit(each, ()) for each in held]
    if not queue.ready.takeable_in(one):
        found += _full_keys(tables, one, at)
    if demands is not None and demands.gang and not found:
        found += gang_blockers(tables, queue.name, one, at)
    return found


def _unsuited(
    tables: SchedulingTables, one: SchedulingClass, session_id: int, first: Task
) -> list[Blocker]:
    if is_draining(tables, session_id):
        why = "the worker is draining"
        return [Blocker(PLACEMENT, "draining", MISPLACED, why, "it stops draining")]
    if one.pins is not None and one.pins.owner(one.key) not in {0, session_id}:
        why, when = "other workers own their affinity keys", "the tasks have waited long enough"
        return [Blocker(PLACEMENT, "affinity", AFFINITY, why, when)]
    rejections = one.key[1] and one.key[1].rejections
    if rejections and session_id in rejections.sessions:
        why, when = "its replay differs from their journals", "an operator resolves them"
        if return_cause(first) == ReturnCause.LOST_LOCK:
            why, when = "they have lost their locks", "an operator reruns or cancels them"
        elif return_cause(first) in NOT_CAUSED_BY_CODE:
            why = "they need a decision"
        elif is_foreign(first):
            why, when = "it cannot read their journals", "a worker of their dialect claims them"
        return [Blocker(PLACEMENT, "journal", PARKED, why, when)]
    if has_rejected(tables, session_id, one.key):
        why, when = (
            "its handler has rejected their payloads",
            "a worker with different code claims them",
        )
        return [Blocker(PLACEMENT, "payload", PARKED, why, when)]
    found = []
    for kind, name, wanted, _, _ in unmet_conditions(one.key, [offer_of(tables, session_id)]):
        why, when = lacks_it(kind, name, wanted), has_it(kind, name, wanted)
        found.append(Blocker(PLACEMENT, name, MISPLACED, f"it {why}", f"the worker {when}"))
    return found


def _full_keys(tables: SchedulingTables, one: SchedulingClass, at: Moment) -> list[Blocker]:
    """The blockers of keys without room: concurrency keys, and those of limits."""
    found = []
    for lane in islice(one.lanes.values(), _MAX_BLOCKERS):
        for gate in lane.gates:
            name = gate.key.name
            if isinstance(name, str):
                found += [] if gate.room else [held_by_key(name, gate.amount, ())]
            elif name[0] in tables.limits:
                limit = tables.limits[name[0]]
                held = obstructions_of_key(tables, limit, at, gate.amount, name)
                found += [held_by_limit(each, ()) for each in held]
    return found
