"""Invariants of limits and workers. Each check recomputes derived data and compares it."""

from __future__ import annotations

from coord.core.base.invariants import invariant
from coord.core.scheduling.rivals import RivalIndex
from coord.core.scheduling.state import LIMIT_TURN_TIMER, WORKER, SchedulingTables, worker_size
from coord.core.sessions.state import held_by
from coord.core.state import State


def check(state: State) -> None:
    """Invariants; raises InvariantViolation."""
    tables: SchedulingTables = state.parts["scheduling"]
    for name, limit in tables.limits.items():
        invariant(name == limit.name, "limit", limit)
        breaker = limit.breaker
        closed = breaker is None or breaker.opens_at_ms > 0 or not breaker.probe
        invariant(closed, "only a breaker that is not closed has a probe", limit)
    hard = {name for name, one in tables.limits.items() if one.budget and one.budget.is_hard}
    indexed = {(space, name) for space, names in tables.hard_budgets.items() for name in names}
    invariant(hard == indexed, "hard budgets", (hard, indexed))
    for session_id, worker in tables.workers.items():
        owner = state.sessions.get(session_id)
        held = owner is not None and session_id in held_by(owner, WORKER)
        invariant(held, "a worker is held by its session", worker)
    size = sum(worker_size(worker) for worker in tables.workers.values())
    invariant(size == tables.workers_size, "bytes of workers", (size, tables.workers_size))
    for scope, turn in tables.limit_turns.items():
        armed = state.ctx.timers.deadline_of(LIMIT_TURN_TIMER, scope)
        invariant(armed == turn.expires_ms, "the timer of a turn", (scope, armed))
    _check_rivals(state, tables)


def _check_rivals(state: State, tables: SchedulingTables) -> None:
    counted, lanes = RivalIndex(), set()
    for name, queue in state.queues.items():
        for (_, demands), one in queue.ready.classes.items():
            if demands is not None:
                counted.add(name, one, demands)
                lanes.update([(key, lane) for lane in one.lanes.values() for key in lane.key[3]])
    found, wanted = (
        {at: (one.queues, one.sizes) for at, one in index.items()}
        for index in (tables.rivals, counted)
    )
    invariant(found == wanted, "rivals for limits and resources", (found, wanted))
    listed = {(name, lane) for name, key in tables.keys.items() for lane in key.lanes}
    invariant(listed == lanes, "lanes at the keys of limits", len(listed ^ lanes))
