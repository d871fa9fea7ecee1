"""The tasks that the applied state could hand out now, for the claims that wait at the leader.

It asks the same predicate as claims do when they are applied (`coord.core.scheduling.admission`),
at the leader's present time: an entry that is proposed now is stamped no earlier.

A kind is the key of a scheduling class. Only if a queue has tasks of very many types, those that
demand nothing else are one kind together: then a worker may be let through for a task that another
one gets, and waits again."""

from __future__ import annotations

from collections.abc import Callable, Set
from typing import Any, Final, cast

from coord.core.base.names import Name
from coord.core.scheduling.admission import (
    handles_some,
    held_until,
    limits_room,
    offered_room,
    pinned_classes,
    room_for,
    worker_room,
)
from coord.core.scheduling.backlog import Backlog
from coord.core.scheduling.gangs import holding_gang, is_held_back, open_gangs
from coord.core.scheduling.lanes import ClassKey, Place, SchedulingClass
from coord.core.scheduling.limits.limits import Moment
from coord.core.scheduling.needs import Demands
from coord.core.scheduling.policies import FIRST_COME
from coord.core.scheduling.state import SchedulingTables
from coord.core.state import State
from coord.core.tasks.commands.match import largest_of
from coord.core.tasks.queues.records import Queue
from coord.core.tasks.queues.reserving import Reservations, assigns_tasks
from coord.node.runtime.claim_queue import Gang, Kind, Survey
from coord.node.runtime.cluster_clock import ClusterClock
from coord.node.runtime.state_machine import ReplicatedStateMachine

_NOTHING: Final = Survey(())
_NOBODY: Final[Set[int]] = frozenset()
_MANY_TYPES: Final = "many types"
_MAX_TYPES: Final = 100  # that are looked at one by one
# While a reserved rate refills, it passes the cost of one class after the other. With more classes
# than this, the reserved ones set no timer, because each would cause a survey of all.
_MAX_TIMED: Final = 32
_LOOK_AT_GANGS_S: Final = 0.5


class TaskSupply:
    """Implements `coord.node.runtime.claim_queue.Supply`."""

    def __init__(self, state_machine: ReplicatedStateMachine, clock: ClusterClock) -> None:
        self._state_machine = state_machine
        self._clock = clock
        self._gangs: dict[Name, SchedulingClass] = {}  # which hold slots back
        state_machine.on_restored(self._gangs.clear)
        self.withheld = 0
        # The reservations that were last met: by session, queue and revision, since the survey.
        self._met: dict[tuple[int, Name, int], Reservations] = {}
        state_machine.on_restored(self._met.clear)

    def survey(self, queue: Name) -> Survey:
        """See `Supply.survey`."""
        state = self._state_machine.state
        known = state.queues.get(queue)
        if self._gangs:
            self._gangs.pop(queue, None)
        if self._met:
            self._met.clear()
        if known is None or not len(known.ready):
            return _NOTHING
        if not assigns_tasks(state.ctx, state.task_tables, known):
            return _NOTHING
        only, chooses = known.ready.only, known.placement != FIRST_COME
        if only is not None:
            return Survey(((only.of.key, len(only.ranks)),), chooses=chooses)
        at = self._now(state)
        reservations = Reservations(state.ctx, state.task_tables, at)
        found = _survey(
            _tables(state),
            queue[0],
            known.ready,
            at,
            lambda one: self._unreserved(reservations, known.ready, one) is None,
        )
        if known.ready.gangs:
            gangs = self._find_gangs(state, known, at)
            found = found._replace(gangs=gangs)
            if len(gangs) < len(known.ready.gangs):
                found = _with_held_gangs(found, queue[0], known.ready)
        return found._replace(chooses=chooses)

    def _unreserved(
        self, reservations: Reservations, backlog: Backlog, one: SchedulingClass
    ) -> Place | None:
        place = reservations.next_in(backlog, one)
        self.withheld += place is None and backlog.next_in(one) is not None
        return place

    def _next_for(self, session_id: int, queue: Queue, one: SchedulingClass) -> Place | None:
        """Return the place of the first task of a class that reservations leave to a worker."""
        if one.key[1] is None:
            return queue.ready.next_in(one)
        state = self._state_machine.state
        asking = (session_id, queue.name)
        met = (*asking, state.revision)
        if met not in self._met:
            self._met.clear()
            self._met[met] = Reservations(state.ctx, state.task_tables, self._now(state), asking)
        return self._unreserved(self._met[met].allow(), queue.ready, one)

    def _find_gangs(self, state: State, queue: Queue, at: Moment) -> tuple[Gang, ...]:
        tables, found = _tables(state), []
        gangs = open_gangs(tables, queue.name, queue.ready, at, state.level)
        holding = holding_gang(tables, queue.name, gangs)
        if holding is not None:
            self._gangs[queue.name] = holding
        for one in gangs:
            ranks = queue.ready.ranks_in(one)
            fitting = state.limits.max_matched_bytes // largest_of(
                state.level, state.task_tables, ranks
            )
            found.append(Gang(one.key, len(ranks), max(1, fitting)))
        return tuple(found)

    def suits(self, session_id: int, queue: Name, kind: Kind) -> bool:
        """See `Supply.suits`."""
        state = self._state_machine.state
        tables, known = _tables(state), state.queues.get(queue)
        if known is None:
            return False
        if kind == _MANY_TYPES:
            place = known.ready.next_plain()
            suited = handles_some(tables, session_id, known.ready)
        else:
            one = known.ready.classes.get(cast(ClassKey, kind))
            if one is None or not worker_room(tables, session_id, one):
                return False
            place = self._next_for(session_id, known, one)
            suited = place is not None or one.key[1] is None
        return suited and self._comes_before_gang(session_id, queue, place)

    def could_take(self, session_id: int, kind: Kind) -> bool:
        """See `Supply.could_take`."""
        tables = _tables(self._state_machine.state)
        return offered_room(tables, session_id, cast(ClassKey, kind)) > 0

    def _comes_before_gang(self, session_id: int, queue: Name, place: Place | None) -> bool:
        """Return whether a worker may take a task although a gang has it wait."""
        if not self.holds(session_id, queue):
            return True
        ready = self._state_machine.state.queues[queue].ready
        gang_at = ready.next_in(self._gangs[queue])
        return gang_at is None or (place is not None and place < gang_at)

    def pinned(self, session_id: int, queue: Name) -> int:
        """See `Supply.pinned`."""
        state = self._state_machine.state
        known = state.queues.get(queue)
        if known is None or not known.ready.pins:
            return 0
        if not assigns_tasks(state.ctx, state.task_tables, known):
            return 0
        tables, at, ready = _tables(state), self._now(state), known.ready
        return sum(
            [
                room
                for one in pinned_classes(ready, session_id)
                if (room := room_for(tables, queue[0], ready, one, session_id, at))
                and (place := self._next_for(session_id, known, one))
                and self._comes_before_gang(session_id, queue, place)
            ]
        )

    def owners(self, queue: Name) -> Set[int]:
        """See `Supply.owners`."""
        known = self._state_machine.state.queues.get(queue)
        return _NOBODY if known is None or not known.ready.pins else known.ready.pins.owners()

    def room(self, session_id: int, queue: Name, kind: Kind) -> int:
        """See `Supply.room`."""
        state = self._state_machine.state
        known = state.queues.get(queue)
        one = None if known is None else known.ready.gangs.get(cast(ClassKey, kind))
        return 0 if one is None else worker_room(_tables(state), session_id, one)

    def holds(self, session_id: int, queue: Name) -> bool:
        """See `Supply.holds`."""
        gang = self._gangs.get(queue) if self._gangs else None
        if gang is None:
            return False
        state = self._state_machine.state
        known = state.queues.get(queue)
        still_waits = known is not None and known.ready.gangs.get(gang.key) is gang
        return still_waits and is_held_back(_tables(state), session_id, gang)

    def _now(self, state: State) -> Moment:
        now_ms = max(state.now_ms, self._clock.now_ms())
        return Moment(now_ms, state.wall_ms + now_ms - state.now_ms)


def _survey(
    tables: SchedulingTables,
    namespace: str,
    backlog: Backlog,
    at: Moment,
    is_reserved: Callable[[SchedulingClass], bool],
) -> Survey:
    found: list[tuple[Kind, int]] = []
    held: list[Demands] = []
    behind: list[Demands] = []  # held by a limit, and then by a reservation
    held_by: dict[Name, None] = {}
    classes = backlog.classes
    if len(backlog.heads) > _MAX_TYPES:
        classes = backlog.special
        found.append((_MANY_TYPES, len(backlog.heads)))  # at least so many tasks
    for_many = [one for one in classes.values() if one.pins is None] + pinned_classes(backlog, 0)
    has_many = len(for_many) > _MAX_TIMED
    for one in for_many:
        takeable, demands = backlog.takeable_in(one), one.key[1]
        if not takeable:
            held_by.update(_with_keys(tables, namespace, demands))
            continue
        if demands is not None and demands.limits:
            takeable = min(takeable, limits_room(tables, namespace, demands, at))
            if takeable and is_reserved(one):
                held_by.update({(namespace, name): None for name, _ in demands.limits})
                continue
        if takeable:
            if demands is None or not demands.gang:
                found.append((one.key, takeable))
        elif demands is not None:
            (behind if has_many and is_reserved(one) else held).append(demands)
    for _, demands in backlog.pins.kinds if backlog.pins else ():
        held_by.update(_with_keys(tables, namespace, demands))
        if demands is not None and not limits_room(tables, namespace, demands, at):
            held.append(demands)
    held_by.update({(namespace, name): None for one in held + behind for name, _ in one.limits})
    waits_ms = [held_until(tables, namespace, one, at) for one in held]
    opens_ms = min([one for one in waits_ms if one is not None], default=None)
    opens_in_s = None if opens_ms is None else opens_ms / 1_000
    return Survey(tuple(found), tuple(held_by), opens_in_s)


def _with_held_gangs(found: Survey, namespace: str, backlog: Backlog) -> Survey:
    """Add that gangs wait until their limits and keys have room for all of their tasks.

    The state tells when a limit has room for one task more, but not when a rate or a key has room
    for so many. Therefore claims look again after a while."""
    demands = [one.key[1] for one in backlog.gangs.values()]
    names = [(namespace, name) for one in demands if one is not None for name, _ in one.limits]
    opens_in_s = _LOOK_AT_GANGS_S if found.opens_in_s is None else found.opens_in_s
    return found._replace(
        held_by=tuple(dict.fromkeys([*found.held_by, *names])),
        opens_in_s=min(opens_in_s, _LOOK_AT_GANGS_S),
    )


def _with_keys(
    tables: SchedulingTables, namespace: str, demands: Demands | None
) -> dict[Name, None]:
    """The limits of which these tasks need a key. The state tells when one of these opens."""
    if demands is None or not tables.keyed:
        return {}
    names = [(namespace, name) for name, _ in demands.limits]
    return {name: None for name in names if name in tables.keyed}


def _tables(state: State) -> SchedulingTables:
    tables: Any = state.parts["scheduling"]
    found: SchedulingTables = tables
    return found
