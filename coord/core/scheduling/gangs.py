"""Gangs: tasks of which all begin at the same moment, or none.

A gang is a scheduling class of its own. Single claims never take a task of it: the leader proposes
a match (`coord.core.tasks.commands.match`) once enough claims wait, and that hands out all ready
tasks of the gang.

Slots become free one by one, so a gang would never begin in a busy queue. Therefore one gang of a
queue holds slots back: the first one in order for which there are enough workers. A worker that
suits it takes what comes before the gang, and then waits."""

from __future__ import annotations

from heapq import nsmallest
from itertools import islice
from typing import Final

from coord.core.base.levels import EXACT_RESTORE_LEVEL
from coord.core.base.names import Name
from coord.core.scheduling.admission import limits_room
from coord.core.scheduling.backlog import Backlog
from coord.core.scheduling.blockers import (
    CONCURRENCY,
    LIMIT,
    Blocker,
    held_by_gang,
    too_narrow_for_gang,
)
from coord.core.scheduling.lanes import ClassKey, Gate, Place, SchedulingClass
from coord.core.scheduling.limits.keys import room_of
from coord.core.scheduling.limits.limits import Moment
from coord.core.scheduling.needs import Demands, Needs
from coord.core.scheduling.placement import could_take
from coord.core.scheduling.state import SchedulingTables

MAX_WORKERS_SEEN: Final = 2_000
_MAX_TRIED: Final = 8  # gangs of a queue, by one claim or match


def open_gangs(
    tables: SchedulingTables, queue: Name, backlog: Backlog, at: Moment, level: int
) -> list[SchedulingClass]:
    """Return gangs that lack nothing but free slots, as far as their keys and limits go: the first
    ones in order."""
    places = []
    for one in backlog.gangs.values():
        place = backlog.next_in(one)
        if place is not None and _may_begin(tables, queue, one, at, level):
            places.append((place, one))
    return [one for _, one in nsmallest(_MAX_TRIED, places)]


def holding_gang(
    tables: SchedulingTables, queue: Name, gangs: list[SchedulingClass]
) -> SchedulingClass | None:
    """Return the gang that holds slots back, of the open ones: the first for which the workers that
    there are have enough slots. None without any."""
    for one in gangs:
        if _fits(tables, queue, one, _size(one)):
            return one
    return None


def gang_before(
    tables: SchedulingTables,
    queue: Name,
    backlog: Backlog,
    place: Place | None,
    at: Moment,
    level: int,
) -> SchedulingClass | None:
    """Return the gang that holds slots back from a task at this place, if any."""
    gang = holding_gang(tables, queue, open_gangs(tables, queue, backlog, at, level))
    gang_at = None if gang is None else backlog.next_in(gang)
    return gang if gang_at is not None and place is not None and gang_at < place else None


def _may_begin(
    tables: SchedulingTables, queue: Name, one: SchedulingClass, at: Moment, level: int
) -> bool:
    demands = one.key[1]
    if demands is None or _narrow_gate(tables, one, asks_limits=level >= EXACT_RESTORE_LEVEL):
        return False
    return limits_room(tables, queue[0], demands, at, together=True) >= _size(one)


def size_if_startable(tables: SchedulingTables, queue: Name, one: SchedulingClass) -> int:
    """Return the size of a gang if its keys have room for it and its workers are enough, else 0."""
    size = _size(one)
    return size if _narrow_gate(tables, one) is None and _fits(tables, queue, one, size) else 0


def _size(one: SchedulingClass) -> int:
    return sum([len(lane.ranks) for lane in one.lanes.values()])


def _narrow_gate(
    tables: SchedulingTables, one: SchedulingClass, *, asks_limits: bool = True
) -> Gate | None:
    """Return a gate that has no room for all tasks of a gang at once, if there is one. Until the
    change of a limit has reached a gate, it has the old room, except on a restored node."""
    wanted: dict[Gate, int] = {}
    for lane in one.lanes.values():
        for gate in lane.gates:
            wanted[gate] = wanted.get(gate, 0) + len(lane.ranks)
    for gate, count in wanted.items():
        name, room = gate.key.name, gate.room
        if asks_limits and not isinstance(name, str):
            room = room_of(tables, name, gate.amount)
        if count > room:
            return gate
    return None


def gang_blockers(
    tables: SchedulingTables, queue: Name, one: SchedulingClass, at: Moment
) -> list[Blocker]:
    """Return why a gang does not begin although a single task like its own could."""
    size = _size(one)
    room = total_room(tables, queue, one.key, size)
    narrow = _narrow(tables, queue, one, size, at)
    found = [] if narrow is None else [too_narrow_for_gang(*narrow, size)]
    if room < size or not found:
        found.append(held_by_gang(queue[1], size, room))
    return found


def _narrow(
    tables: SchedulingTables, queue: Name, one: SchedulingClass, size: int, at: Moment
) -> tuple[str, str] | None:
    """The kind and name of a limit or concurrency key that has no room for all tasks of a gang."""
    demands = one.key[1]
    for limit in () if demands is None else demands.limits:
        alone = Demands(limits=(limit,))
        if limits_room(tables, queue[0], alone, at, together=True) < size:
            return LIMIT, limit[0]
    gate = _narrow_gate(tables, one)
    if gate is None:
        return None
    name = gate.key.name
    return (CONCURRENCY, name) if isinstance(name, str) else (LIMIT, name[0][1])


def _fits(tables: SchedulingTables, queue: Name, one: SchedulingClass, count: int) -> bool:
    version = (tables.sessions.workers_version, count)
    if one.fits is None or one.fits[0] != version:
        one.fits = (version, total_room(tables, queue, one.key, count) >= count)
    return one.fits[1]


def total_room(tables: SchedulingTables, queue: Name, key: ClassKey, enough: int) -> int:
    """Return how many tasks of a class the workers of its queue could run at a time if they had
    nothing else to do. It stops counting at `enough`, and after very many workers."""
    room = 0
    ids = tables.sessions.workers_by_queue.get(queue, {})
    for session_id in islice(ids, MAX_WORKERS_SEEN):
        if could_take(tables, session_id, key):
            room += _slots_for(tables, session_id, key[1])
            if room >= enough:
                break
    return room


def _slots_for(tables: SchedulingTables, session_id: int, demands: Demands | None) -> int:
    session, worker = tables.sessions.sessions[session_id], tables.workers.get(session_id)
    most = max(0, (session.slots or 1) - len(session.stuck))
    if worker is not None and demands is not None:
        offered = dict(worker.resources)
        for name, amount in demands.resources:
            most = min(most, offered.get(name, 0) // amount)
    return most


def in_gang(needs: Needs | None, first: int, size: int) -> Needs:
    """Return the needs of a task of a gang. `first`: the serial of its first task."""
    needs = needs or Needs()
    demands = needs.demands or Demands()
    return needs._replace(demands=demands._replace(gang=first, gang_size=size))


def is_held_back(tables: SchedulingTables, session_id: int, gang: SchedulingClass) -> bool:
    """Return whether a worker keeps its slots free for a gang: it could take a task of it."""
    return could_take(tables, session_id, gang.key)
