"""Invariants of what running tasks have reserved of limits, their keys and workers."""

from __future__ import annotations

from collections import Counter

from coord.core.base.invariants import invariant
from coord.core.base.names import Name
from coord.core.scheduling.limits.keys import room_of, state_of
from coord.core.scheduling.limits.limits import KeyName, LimitKey
from coord.core.scheduling.state import KEY_TIMER, SchedulingTables
from coord.core.state import State
from coord.core.tasks.attempts.reservations import held_limits, key_for, reserved_limits


def check_reservations(state: State) -> None:
    """Recount the reservations from the leases. Raises InvariantViolation."""
    tables = state.task_tables.scheduling
    _check_use(state, tables)
    _check_keys(state, tables)
    _check_overrides(tables)


def _check_overrides(tables: SchedulingTables) -> None:
    counted = Counter([name[0] for name in tables.overrides])
    invariant(counted == tables.overridden, "number of overrides", (counted, tables.overridden))
    for name, amount in tables.overrides.items():
        limit, budget = tables.limits.get(name[0]), state_of(tables, name, 0)[0].budget
        invariant(limit is not None and limit.by == name[1], "an override has its limit", name)
        invariant(budget is not None and budget.amount == amount, "an override applies", name)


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
