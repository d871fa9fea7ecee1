"""Invariants of limits and workers. Each check recomputes derived data and compares it."""

from __future__ import annotations

from collections import Counter

from coord.core.base.invariants import invariant
from coord.core.base.names import Name
from coord.core.scheduling.limits.keys import room_of
from coord.core.scheduling.limits.limits import KeyName, LimitKey
from coord.core.scheduling.state import KEY_TIMER, WORKER, SchedulingTables, worker_size
from coord.core.sessions.state import held_by
from coord.core.state import State
from coord.core.tasks.attempts.reservations import held_limits, key_for, reserved_limits


def check(state: State) -> None:
    """Invariants; raises InvariantViolation."""
    tables: SchedulingTables = state.parts["scheduling"]
    for name, limit in tables.limits.items():
        invariant(name == limit.name, "limit", limit)
        breaker = limit.breaker
        closed = breaker is None or breaker.opens_at_ms > 0 or not breaker.probe
        invariant(closed, "only a breaker that is not closed has a probe", limit)
    for session_id, worker in tables.workers.items():
        owner = state.sessions.get(session_id)
        held = owner is not None and session_id in held_by(owner, WORKER)
        invariant(held, "a worker is held by its session", worker)
    size = sum(worker_size(worker) for worker in tables.workers.values())
    invariant(size == tables.workers_size, "bytes of workers", (size, tables.workers_size))
    _check_use(state, tables)
    _check_keys(state, tables)


def _check_keys(state: State, tables: SchedulingTables) -> None:
    """Check that a key has a row exactly while it says something, and that its gates know of it."""
    in_use: Counter[KeyName] = Counter()
    for task in state.tasks.values():
        for limit, cost in held_limits(task) if task.lease is not None else ():
            name = key_for(tables, limit, task)
            if name is not None:
                in_use[name] += cost
    for name, key in tables.limit_keys.items():
        where = (name, key)
        invariant(key.in_use == in_use.pop(name, 0), "use of a key", where)
        says_something = key.in_use > 0 or key.look_ms > 0 or _is_spent(key)
        invariant(says_something, "a key says something", where)
        armed = state.ctx.timers.deadline_of(KEY_TIMER, name)
        invariant((armed or 0) == key.look_ms, "timer of a key", (where, armed))
    invariant(not in_use, "keys in use have rows", in_use)
    counted = Counter([name[0] for name, key in tables.limit_keys.items() if key.in_use])
    invariant(counted == tables.keys_in_use, "keys in use", (counted, tables.keys_in_use))
    for name, waiting in tables.keys.items():
        for cost, gate in waiting.gates.items():
            room = room_of(tables, name, cost)
            told = gate.room == room or (name[0] in tables.rekeyings and gate.room > 0 < room)
            invariant(
                told and gate.lanes > 0, "the gates of a key know its room", (name, gate.room)
            )


def _is_spent(key: LimitKey) -> bool:
    """Return whether only a new period, if anything, makes a key as new."""
    return key.limit.budget is not None and key.limit.budget.spent > 0


def _check_use(state: State, tables: SchedulingTables) -> None:
    """Check that what running tasks have of limits and workers is the sum over their leases."""
    in_use: Counter[Name] = Counter()
    taken: Counter[tuple[int, str]] = Counter()
    for task in state.tasks.values():
        demands = None if task.needs is None else task.needs.demands
        if task.lease is None:
            continue
        for (name, _), use in (task.lease.uses or {}).items():
            in_use[task.queue[0], name] += use.cost
        if demands is None:
            continue
        for name, cost in reserved_limits(task):
            in_use[task.queue[0], name] += cost
        for name, amount in demands.resources:
            taken[task.lease.session_id, name] += amount
    invariant(in_use == tables.in_use, "use of limits", (in_use, tables.in_use))
    for session_id, worker in tables.workers.items():
        offered = dict(worker.resources)
        for name, free in worker.free.items():
            wanted = offered.get(name, 0) - taken[session_id, name]
            invariant(free == wanted, "free resources of a worker", (session_id, name, free))
