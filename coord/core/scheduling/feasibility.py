"""Tasks that no connected worker could ever take, refused at their submit if that is asked for.

Such a task is accepted otherwise, and waits for a worker or a limit that is large enough. It is
refused only for certain: with more workers than one request may look at (some thousand, for a
simple task), it is accepted."""

from __future__ import annotations

from typing import Final

from coord.core.base.context import Context
from coord.core.base.names import Name
from coord.core.base.refusal import Rejected
from coord.core.scheduling.errors import infeasible
from coord.core.scheduling.gangs import total_room
from coord.core.scheduling.lanes import ClassKey
from coord.core.scheduling.limits.limits import never_fits
from coord.core.scheduling.needs import Demands, Needs
from coord.core.scheduling.placement import could_take, offer_of, unmet_conditions
from coord.core.scheduling.state import SchedulingTables
from coord.core.sessions.liveness import is_open

MAX_STEPS: Final = 6_000  # conditions that are compared with workers, of a whole request


class Feasibility:
    """The check of one request."""

    __slots__ = ("_ctx", "_feasible", "_steps_left", "_tables")

    def __init__(self, ctx: Context, tables: SchedulingTables) -> None:
        self._ctx = ctx
        self._tables = tables
        self._steps_left = MAX_STEPS
        self._feasible: set[tuple[str, ClassKey]] = set()  # with the name of the queue

    def refuse(self, position: int, queue: str, kind: str, needs: Needs | None) -> Rejected | None:
        """Why a task could never be taken, or None. `position`: of the task in the request."""
        demands = None if needs is None else needs.demands
        key: ClassKey = (kind, demands)
        if (queue, key) in self._feasible:
            return None
        where = (f"tasks[{position}]", queue)
        refused = _check_limits(self._ctx, self._tables, where, demands, 1)
        refused = refused or self._find_worker(where, self._ctx.name(queue), key)
        if refused is None:
            self._feasible.add((queue, key))
        return refused

    def _find_worker(self, where: tuple[str, str], queue: Name, key: ClassKey) -> Rejected | None:
        tables, sessions = self._tables, self._tables.sessions
        steps = 1 if key[1] is None else 1 + len(key[1].terms) + len(key[1].resources)
        seen = []
        for session_id in sessions.workers_by_queue.get(queue, ()):
            self._steps_left -= steps
            if self._steps_left < 0:
                return None
            if is_open(self._ctx, sessions, session_id):
                if could_take(tables, session_id, key):
                    return None
                seen.append(session_id)
        if not seen:
            return infeasible(where, "worker", queue[1], "", 0)
        offers = [offer_of(tables, one) for one in seen]
        unmet = unmet_conditions(key, offers, at_most=1, ever=True)
        if not unmet:
            return infeasible(where, "all", queue[1], "", len(seen))
        return infeasible(where, unmet[0].kind, unmet[0].name, unmet[0].wanted, len(seen))


def refuse_gang(
    ctx: Context,
    tables: SchedulingTables,
    queue: Name,
    task: tuple[str, Needs | None],
    size: int,
) -> Rejected | None:
    """Why a gang could never begin, or None. Each of its tasks could run by itself. `task`: their
    type and needs."""
    kind, needs = task
    demands = None if needs is None else needs.demands
    where = ("gang", queue[1])
    refused = _check_limits(ctx, tables, where, demands, size)
    if refused is not None:
        return refused
    room = total_room(tables, queue, (kind, demands), size)
    return infeasible(where, "gang", str(size), str(room), 0) if room < size else None


def _check_limits(
    ctx: Context, tables: SchedulingTables, where: tuple[str, str], of: Demands | None, count: int
) -> Rejected | None:
    """Return why a limit is too small for `count` tasks with these demands, or None."""
    for name, cost in () if of is None else of.limits:
        limit = tables.limits.get(ctx.name(name))
        too_small = "" if limit is None else never_fits(limit, cost * count)
        if too_small and ctx.name(name) not in tables.overridden:  # its key may have enough
            return infeasible(where, too_small, name, str(cost * count), 0)
    return None
