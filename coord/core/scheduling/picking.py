"""The ready tasks of one queue that a worker may take, the next one first."""

from __future__ import annotations

from collections.abc import Callable
from heapq import heapify, heappop, heapreplace
from typing import Final

from coord.core.base.context import Context
from coord.core.base.names import Name
from coord.core.base.sorted_keys import SortedKeys
from coord.core.scheduling.admission import (
    handles_all,
    named_classes,
    pinned_classes,
    room_for,
    worker_room,
)
from coord.core.scheduling.backlog import Backlog
from coord.core.scheduling.gangs import holding_gang, is_held_back, open_gangs
from coord.core.scheduling.lanes import MAJOR_SHIFT, NO_RANK, Place, SchedulingClass
from coord.core.scheduling.limits.limits import Moment
from coord.core.scheduling.state import SchedulingTables

# Classes that one claim looks at for the next tasks: more than any queue has, so it finds one.
_MAX_LOOKS: Final = 4_000


class Picker:
    """See the module. A task that was named must be gone from the backlog before the next one is
    asked for.

    `is_held`: the worker keeps its slots free for a gang, and takes nothing that comes after it.

    `unreserved` is like `Backlog.next_in`, but skips tasks for which reservations leave no room."""

    __slots__ = (
        "_at",
        "_backlog",
        "_gang",
        "_heap",
        "_looks_left",
        "_namespace",
        "_ranks",
        "_session_id",
        "_tables",
        "_takes_plain",
        "_unreserved",
    )

    def __init__(
        self,
        ctx: Context,
        tables: SchedulingTables,
        queue: Name,
        backlog: Backlog,
        session_id: int,
        unreserved: Callable[[Backlog, SchedulingClass], Place | None] | None = None,
    ) -> None:
        # Classes by the place of their next task. Ranks are unique, so no two places are equal.
        self._heap: list[tuple[Place, SchedulingClass]] | None = None
        self._ranks: SortedKeys[int] | None = None  # of the only lane
        self._takes_plain = False
        self._gang: SchedulingClass | None = None  # for which it keeps its slots free
        only = backlog.only
        if only is not None:
            if not len(tables.workers) or worker_room(tables, session_id, only.of):
                self._ranks = only.ranks
            return
        self._tables = tables
        self._namespace = queue[0]
        self._backlog = backlog
        self._unreserved = unreserved
        self._session_id = session_id
        self._at = Moment(ctx.now_ms, ctx.wall_ms)
        self._takes_plain = handles_all(tables, session_id)
        self._heap = heap = []
        classes = [*named_classes(tables, session_id, backlog), *backlog.special.values()]
        classes += pinned_classes(backlog, session_id) + pinned_classes(backlog, 0)
        for one in classes:
            place = backlog.next_in(one)
            if place is not None and self._may_take(one):
                heap.append((place, one))
        heapify(heap)
        self._looks_left = _MAX_LOOKS
        if backlog.gangs:
            gangs = open_gangs(tables, queue, backlog, self._at, ctx.level)
            gang = holding_gang(tables, queue, gangs)
            if gang is not None and is_held_back(tables, session_id, gang):
                self._gang = gang

    @property
    def is_held(self) -> bool:
        """See the class."""
        return self._gang is not None

    def next_rank(self) -> int:
        """Return the rank of the task that is next for this worker; NO_RANK if there is none."""
        ranks = self._ranks
        if ranks is not None:
            return ranks.first() if len(ranks) else NO_RANK
        place = self._next_in_heap()
        return NO_RANK if place is None else place[2]

    def next_place(self) -> Place | None:
        """Return the place of that task, which can be compared with those of other workers."""
        ranks = self._ranks
        if ranks is None:
            return self._next_in_heap()
        if not len(ranks):
            return None
        rank = ranks.first()
        return (rank >> MAJOR_SHIFT, 0, rank)

    def _next_in_heap(self) -> Place | None:
        place = self._first_place()
        if place is None or self._gang is None:
            return place
        gang_at = self._backlog.next_in(self._gang)
        return place if gang_at is None or place < gang_at else None

    def _first_place(self) -> Place | None:
        heap, plain = self._heap, self._backlog.next_plain() if self._takes_plain else None
        while heap and (plain is None or heap[0][0] < plain):
            if not self._looks_left:
                return None  # enough for one claim: the worker asks again
            self._looks_left -= 1
            noted, one = heap[0]
            place = self._backlog.next_in(one)
            if place is not None and one.key[1] is not None:
                if not self._may_take(one):
                    place = None
                elif self._unreserved is not None and place <= noted:
                    place = self._unreserved(self._backlog, one)
            if place is None:
                heappop(heap)
            elif place != noted:  # it stands further back than when it was noted
                heapreplace(heap, (place, one))
            else:
                return place
        return plain

    def _may_take(self, one: SchedulingClass) -> bool:
        tables, session_id = self._tables, self._session_id
        return room_for(tables, self._namespace, self._backlog, one, session_id, self._at) > 0
