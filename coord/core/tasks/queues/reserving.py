"""Reserves capacity for the task that is next in line, so that smaller tasks cannot starve it.

In each queue, the first task that needs a limit, a key of a limit or a resource is its *reserver*,
if it lacks only capacity that returns by itself: slots of limits, rates and resources. A task does
not reserve if it can never fit, waits for a budget, a pause, a breaker or a concurrency key, or has
no suitable worker with a free slot. A later task may take only what the reserver leaves:

- of slots, the surplus. Likewise of resources, but only on the worker that is closest to having
  enough. Neither is reserved while the reserver has long to wait for a rate.
- of a rate, what does not postpone the reserver's start. Unused rate is lost, so a rate that has
  enough is not reserved while the reserver waits for slots or resources.

A task that needs at least as much of everything has no advantage, and is never held back. Among
queues, the higher priority is first, and then they take turns. The first waiting `ctx.limit` block
alternates with them. The turns are stored (`coord.core.scheduling.limits.turns`); the rest is
computed when a claim asks, and must not depend on the order of any dictionary.

A running task may be waiting for a task that a reservation holds back, without the cluster knowing.
To break such a deadlock, a reservation that has lasted long is lifted at growing intervals."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import replace
from heapq import heapify, heappop, heapreplace
from itertools import chain, islice
from typing import Final, Self

from coord.common.records import NamedTuple
from coord.core.base.context import Context
from coord.core.base.levels import RESERVING_LEVEL
from coord.core.base.names import Name
from coord.core.scheduling.admission import worker_room
from coord.core.scheduling.backlog import Backlog
from coord.core.scheduling.gangs import MAX_WORKERS_SEEN, size_if_startable
from coord.core.scheduling.lanes import Lane, Place, SchedulingClass
from coord.core.scheduling.limits import rates
from coord.core.scheduling.limits.keys import obstacles_of, state_of
from coord.core.scheduling.limits.limits import KeyName, Limit, Moment, never_fits
from coord.core.scheduling.limits.turns import scope_of, turn_at
from coord.core.scheduling.needs import Demands
from coord.core.scheduling.picking import Picker
from coord.core.scheduling.placement import could_take
from coord.core.scheduling.rivals import size_of
from coord.core.sessions.holdings import TASK
from coord.core.sessions.state import held_by
from coord.core.tasks.attempts.reservations import gates_for, held_limits, key_for
from coord.core.tasks.queues.ranks import rank_of
from coord.core.tasks.queues.records import Queue
from coord.core.tasks.records import Task, serial_of_rank
from coord.core.tasks.tables import TaskTables

_SOON_MS: Final = 1_000  # slots and resources stay idle for a rate that opens within this time
_FIRST_LIFT_MINUTES: Final = 14
# Bounds on the work of one claim. Beyond them, it reserves less.
_MAX_STEPS: Final = 12_000
_MAX_RIVALS: Final = 4_000
_MAX_QUEUES: Final = 100
_TASK_STEPS: Final = 4  # looking at a worker is one step
_NO_DEMANDS: Final = Demands()

_Rival = SchedulingClass | Lane
_Line = list[tuple[Place, _Rival]]  # a heap. Places are unique.


class Reserver(NamedTuple):
    """A task or a block for which capacity is reserved. `wait_ms` is the time until its rates admit
    it."""

    task: Task
    costs: dict[KeyName, int]  # by scope
    wait_ms: int
    keeps_slots: bool  # and resources
    keeps_rates: bool

    @property
    def is_block(self) -> bool:
        """Whether it is a block of a running task."""
        return self.task.lease is not None


class Reserved(NamedTuple):
    """Why a task must wait: the limit or the resource `name` is reserved for another task."""

    name: str
    is_resource: bool
    task: Task


def assigns_tasks(ctx: Context, tables: TaskTables, queue: Queue) -> bool:
    """Return whether workers can claim tasks from a queue."""
    return not (queue.paused or queue.deleting or ctx.on_hold or tables.declared.holds(queue.name))


def picker_for(
    ctx: Context, tables: TaskTables, queue: Name, backlog: Backlog, session_id: int
) -> Picker:
    """Return the tasks that a worker may take from a view of a queue."""
    at = Moment(ctx.now_ms, ctx.wall_ms)
    reservations = Reservations(ctx, tables, at, (session_id, queue))
    return Picker(ctx, tables.scheduling, queue, backlog, session_id, reservations.next_in)


class Reservations:
    """The reservations that one claim meets. Between its questions, tasks may only be handed out.

    `asking` is the session of the worker that asks, which therefore has a free slot, and the queue
    that it asks. Without it, only limits are considered."""

    __slots__ = (
        "_asked",
        "_at",
        "_ctx",
        "_found",
        "_is_closest",
        "_lines",
        "_revision",
        "_scheduling",
        "_session_id",
        "_steps_left",
        "_tables",
    )

    def __init__(
        self, ctx: Context, tables: TaskTables, at: Moment, asking: tuple[int, Name] | None = None
    ) -> None:
        self._ctx = ctx
        self._tables = tables
        self._scheduling = tables.scheduling
        self._at = at
        self._session_id = 0 if asking is None else asking[0]
        self._asked = None if asking is None else asking[1]
        self._steps_left = _MAX_STEPS
        self._lines: dict[KeyName | tuple[Name, str], list[_Line]] = {}  # one for each queue
        self._revision = ctx.revision  # for which the following holds
        self._found: dict[int, Reserver | None] = {}  # by serial
        self._is_closest: dict[int, bool] = {}

    def next_in(self, backlog: Backlog, one: SchedulingClass) -> Place | None:
        """Return the place of the first task of a class that neither its keys nor a reservation
        hold back. `backlog` is any view of the queue."""
        if one.key[1] is None or not (one.key[1].limits or one.key[1].resources):
            return backlog.next_in(one)
        queue = self._asked or backlog.queue
        if not self._is_contested(queue, one.key[1]):
            return backlog.next_in(one)
        for place in backlog.open_places(one, lambda rank: self._lane_of(backlog, rank)):
            task = self._task_at(place)
            reserved = self.against(task)
            if reserved is None:
                return place
            if reserved.is_resource or (queue[0], reserved.name) not in self._scheduling.keyed:
                break  # that holds back the other lanes too
        return None

    def against(self, task: Task) -> Reserved | None:
        """Return the reservation that holds back a ready task, if there is one."""
        demands = _demands_of(task)
        if demands.gang or self._ctx.level < RESERVING_LEVEL or not self._spend(_TASK_STEPS):
            return None
        costs = self._costs_of(task)
        for scope, cost in costs.items():
            for other in self._reservers_at(scope):
                if self._precedes(other, task, costs) and self._keeps(other, scope, cost):
                    return Reserved(scope[0][1], False, other.task)
        for name, amount in demands.resources if self._session_id else ():
            for queue in self._queues_up_to(task.queue):
                for other in self._firsts((queue, name)):
                    if self._precedes(other, task, costs) and self._keeps_resource(
                        other, name, amount
                    ):
                        return Reserved(name, True, other.task)
        return None

    def against_block(self, task: Task, scope: KeyName, cost: int) -> Reserved | None:
        """Return the reservation that holds back a block of a running task, if there is one. A task
        that holds capacity does not wait for reserved slots: the reserver may be waiting for it."""
        if not turn_at(self._scheduling, scope).after_block:
            return None
        is_holder = bool(held_limits(task) or _demands_of(task).resources)
        for other in self._firsts(scope):
            if self._keeps(other._replace(keeps_slots=False) if is_holder else other, scope, cost):
                return Reserved(scope[0][1], False, other.task)
        return None

    def allow(self, steps: int = _MAX_STEPS) -> Self:
        """Bound the work of the following questions. Beyond that, nothing counts as reserved."""
        self._steps_left = steps
        return self

    def _spend(self, steps: int) -> bool:
        self._steps_left -= steps
        return self._steps_left > 0

    # ---- who competes

    def _is_contested(self, queue: Name, demands: Demands) -> bool:
        """Return whether a reservation could hold back a task with these demands."""
        tables = self._scheduling
        if self._ctx.level < RESERVING_LEVEL:
            return False
        if demands.limits and len(tables.limit_turns):
            return True
        if any(tables.rivals.differ((queue[0], name)) for name, _ in demands.limits):
            return True
        return any(
            size != size_of(demands)
            for name, _ in (demands.resources if self._session_id else ())
            for other in self._queues_up_to(queue)
            if (rivals := tables.rivals.get((other, name))) is not None
            for size in rivals.sizes
        )

    def _queues_up_to(self, queue: Name) -> list[Name]:
        """Return a queue, and those that the worker prefers to it."""
        session = self._tables.sessions.sessions.get(self._session_id)
        if session is None or queue[1] not in session.queues:
            return [queue]
        return [(queue[0], name) for name in session.queues[: session.queues.index(queue[1]) + 1]]

    def _reservers_at(self, scope: KeyName) -> Iterator[Reserver]:
        turn = turn_at(self._scheduling, scope)
        block = turn.block
        if block is not None and not turn.after_block and block.until_ms > self._at.now_ms:
            task = self._tables.tasks.get(block.serial)
            if task is not None and task.lease is not None and task.token == block.token:
                yield from filter(None, [self._reserver(task, {scope: block.cost}, block.since_ms)])
        if self._scheduling.rivals.differ(scope[0]):
            yield from self._firsts(scope)

    def _firsts(self, wanted: KeyName | tuple[Name, str]) -> Iterator[Reserver]:
        """Return the reserver of each queue for a scope or a resource."""
        if self._revision != self._ctx.revision:
            self._revision = self._ctx.revision
            self._found.clear()
            self._is_closest.clear()
        if wanted not in self._lines:
            self._lines[wanted] = self._line_up(wanted)
        for line in self._lines[wanted]:
            while line and self._spend(1):
                noted, rival = line[0]
                place = _place_of(rival)
                if place is not None and place != noted:
                    heapreplace(line, (place, rival))
                elif place is None or (found := self._reserver_at(place, rival)) is None:
                    heappop(line)
                else:
                    yield found
                    break

    def _line_up(self, wanted: KeyName | tuple[Name, str]) -> list[_Line]:
        lines: list[_Line] = []
        for name, rivals in sorted(self._rivals_for(wanted).items()):
            if assigns_tasks(self._ctx, self._tables, self._tables.queues[name]):
                lines.append([(place, one) for one in rivals if (place := _place_of(one))])
                heapify(lines[-1])
        return lines

    def _rivals_for(self, wanted: KeyName | tuple[Name, str]) -> dict[Name, Iterable[_Rival]]:
        """Return who needs a scope or a resource, by queue; nothing if there are too many."""
        if len(wanted) == 3 and wanted[1]:
            key, by_queue = self._scheduling.keys.get(wanted), dict[Name, list[Lane]]()
            if key is not None and len(key.lanes) <= _MAX_RIVALS and self._spend(len(key.lanes)):
                for lane in key.lanes:
                    by_queue.setdefault(lane.of.home.queue, []).append(lane)
            return {**by_queue}
        rivals = self._scheduling.rivals.get(wanted[0] if len(wanted) == 3 else wanted)
        if rivals is None or len(rivals.queues) > _MAX_QUEUES:
            return {}
        count = sum(map(len, rivals.queues.values()))
        return {**rivals.queues} if count <= _MAX_RIVALS and self._spend(count) else {}

    # ---- who reserves

    def _reserver_at(self, place: Place, rival: _Rival) -> Reserver | None:
        task = self._task_at(place)
        if task.serial not in self._found:
            one = rival.of if isinstance(rival, Lane) else rival
            self._found[task.serial] = self._ready_reserver(task, one)
        return self._found[task.serial]

    def _ready_reserver(self, task: Task, one: SchedulingClass) -> Reserver | None:
        tables, costs = self._scheduling, self._costs_of(task)
        self._spend(_TASK_STEPS)
        if _demands_of(task).gang:
            size = size_if_startable(tables, task.queue, one)
            costs = {scope: cost * size for scope, cost in costs.items() if not scope[1]}
            if not size or not all(self._admits_together(*each, size) for each in costs.items()):
                return None
        found = self._reserver(task, costs, task.since_ms)
        if found is None or not any(self._workers_for(task.queue, one)):
            return None
        workers = self._workers_for(task.queue, one)
        if not found.wait_ms and not any(worker_room(tables, each, one) for each in workers):
            return found._replace(keeps_rates=False)
        return found

    def _admits_together(self, scope: KeyName, total: int, size: int) -> bool:
        rate = self._state_of(scope)[0].rate
        return rate is None or size == 1 or total <= rate.burst

    def _reserver(self, task: Task, costs: dict[KeyName, int], since_ms: int) -> Reserver | None:
        """Return None unless the limits lack only slots and rate."""
        tables, wait_ms, lacks_slots = self._scheduling, 0, False
        for scope, cost in costs.items():
            limit = tables.limits.get(scope[0])
            if limit is None:
                continue
            for one in obstacles_of(tables, limit, self._at, cost, scope if scope[1] else None):
                if one.kind == "rate":
                    wait_ms = max(wait_ms, one.opens_in_ms or 0)
                elif one.kind == "limit" and not never_fits(limit, cost):
                    lacks_slots = True
                else:
                    return None
        is_kept = not _is_lifted(self._at.now_ms - since_ms)
        keeps_rates = wait_ms > 0 or (is_kept and not lacks_slots)
        return Reserver(task, costs, wait_ms, is_kept and wait_ms <= _SOON_MS, keeps_rates)

    def _workers_for(self, queue: Name, one: SchedulingClass) -> Iterator[int]:
        """Yield the workers that suit a class and have a free slot, starting with the one that
        asks. Any other counts only if it has declared its queues and slots."""
        sessions, owner = self._tables.sessions, 0 if one.pins is None else one.pins.owner(one.key)
        asking = sessions.sessions.get(self._session_id)
        is_asking = asking is not None and (queue == self._asked or queue[1] in asking.queues)
        ids = chain([self._session_id] * is_asking, sessions.workers_by_queue.get(queue, ()))
        for session_id in [owner] if owner else islice(ids, MAX_WORKERS_SEEN):
            if not self._spend(1):
                return
            session = sessions.sessions[session_id]
            busy = len(held_by(session, TASK)) - self._tables.live_waits.in_session(session_id)
            is_free = busy + len(session.stuck) < session.slots
            if (is_free or session is asking) and could_take(self._scheduling, session_id, one.key):
                yield session_id

    # ---- what is reserved, and against whom

    def _precedes(self, other: Reserver, task: Task, costs: dict[KeyName, int]) -> bool:
        """Return whether a reserver is ahead of a ready task that could overtake it."""
        if other.is_block:
            return True
        offered = dict(_demands_of(task).resources)
        if all(costs.get(scope, 0) >= cost for scope, cost in other.costs.items()) and all(
            offered.get(name, 0) >= amount for name, amount in _demands_of(other.task).resources
        ):
            return False
        if other.task.queue == task.queue:
            return self._place(other.task) < self._place(task)
        # One scope decides for the pair, or each of the two could be ahead at another one.
        shared = min(costs.keys() & other.costs.keys(), default=None)
        if shared is None:
            return True  # the worker prefers its queue
        last = turn_at(self._scheduling, shared).queue
        return _across_queues(other.task, last) < _across_queues(task, last)

    def _keeps(self, other: Reserver, scope: KeyName, cost: int) -> bool:
        """Return whether taking this cost would delay a reserver."""
        needed, now_ms = other.costs.get(scope), self._at.now_ms
        if needed is None:
            return False
        limit, in_use = self._state_of(scope)
        if other.keeps_slots and limit.slots is not None and in_use + cost + needed > limit.slots:
            return True
        if not other.keeps_rates or limit.rate is None:
            return False
        rate = replace(limit.rate)
        rates.take(rate, now_ms, cost)
        return rates.opens_at_ms(rate, now_ms, needed) > now_ms + other.wait_ms

    def _keeps_resource(self, other: Reserver, name: str, amount: int) -> bool:
        """Return whether taking this amount on the asking worker would delay a reserver."""
        demands = _demands_of(other.task)
        worker = self._scheduling.workers.get(self._session_id)
        if demands.gang or not other.keeps_slots or worker is None:
            return False
        if worker.free.get(name, 0) - amount >= dict(demands.resources)[name]:
            return False
        if other.task.serial not in self._is_closest:
            self._is_closest[other.task.serial] = self._is_closest_for(other.task, demands)
        return self._is_closest[other.task.serial]

    def _is_closest_for(self, task: Task, demands: Demands) -> bool:
        """Return whether the asking worker suits a task, and lacks the least of its resources."""

        def shortage(session_id: int) -> tuple[int, int]:
            free = self._scheduling.workers[session_id].free
            parts = [max(0, n - free[name]) * 1_000_000 // n for name, n in demands.resources]
            return sum(parts), session_id

        one = self._tables.queues[task.queue].ready.classes[task.type, demands]
        workers = self._workers_for(task.queue, one)
        if next(workers, 0) != self._session_id:
            return False
        own = shortage(self._session_id)
        return all(own <= shortage(each) for each in workers)

    # ---- tasks and limits

    def _state_of(self, scope: KeyName) -> tuple[Limit, int]:
        tables = self._scheduling
        if scope[1]:
            return state_of(tables, scope, self._at.now_ms)
        return tables.limits.get(scope[0]) or Limit(scope[0]), tables.in_use.get(scope[0], 0)

    def _costs_of(self, task: Task) -> dict[KeyName, int]:
        limits = [((task.queue[0], name), cost) for name, cost in _demands_of(task).limits]
        return {scope_of(at, key_for(self._scheduling, at, task)): cost for at, cost in limits}

    def _task_at(self, place: Place) -> Task:
        return self._tables.tasks[serial_of_rank(place[2])]

    def _lane_of(self, backlog: Backlog, rank: int) -> Lane:
        task = self._tables.tasks[serial_of_rank(rank)]
        lane = backlog.find(task.type, task.needs, gates_for(self._scheduling, task))
        assert lane is not None
        return lane

    def _place(self, task: Task) -> Place:
        queue = self._tables.queues[task.queue]
        return queue.ready.place_of(
            task.needs.fairness_key if task.needs else "", rank_of(queue, task)
        )


def _demands_of(task: Task) -> Demands:
    return (task.needs and task.needs.demands) or _NO_DEMANDS


def _place_of(rival: _Rival) -> Place | None:
    """Return the place of the first task of a class or a lane. A class is asked for a limit that
    all keys share, so a task that waits for its own key does not count. In a lane it does."""
    if isinstance(rival, SchedulingClass):
        return rival.home.next_in(rival)
    if not len(rival.ranks) or any(not g.room and isinstance(g.key.name, str) for g in rival.gates):
        return None
    return rival.of.home.place_of(rival.key[0], rival.ranks.first())


def _across_queues(task: Task, last: str) -> tuple[int, int, str]:
    """Queues take turns in the order of their names, after the `last` one. Without one, the older
    task is first."""
    name = task.queue[1]
    return (-task.priority, name <= last, name) if last else (-task.priority, task.serial, "")


def _is_lifted(waited_ms: int) -> bool:
    """Return True in the minutes 14 to 16 of a wait, 28 to 32, 56 to 64, and so on."""
    minutes = waited_ms // 60_000
    return minutes >= _FIRST_LIFT_MINUTES and minutes >> (minutes.bit_length() - 3) == 0b111
