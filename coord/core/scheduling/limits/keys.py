"""What tasks take of the keys of limits, and when these let more of them through.

A key is brought up to date whenever something happens to it: a task begins or ends, it is paused,
or its time has come. Then its gates (`coord.core.scheduling.lanes`) are told what room it has, and
its timers are set for the next time that this changes by itself. In between, tasks see it as it was
then. So a hundred thousand keys that open at midnight do so over several entries, and a restored
node has the same ones open."""

from __future__ import annotations

from dataclasses import replace
from itertools import islice
from typing import Final

from coord.core.base.context import Context
from coord.core.base.levels import DEPTHS_LEVEL, EXACT_RESTORE_LEVEL, OVERRIDES_LEVEL
from coord.core.base.names import Name
from coord.core.base.request import Labels
from coord.core.scheduling.lanes import Gate, Key
from coord.core.scheduling.limits import budgets, limits, rates
from coord.core.scheduling.limits.breakers import Result, is_quiet_at_ms
from coord.core.scheduling.limits.depths import DEPTH_LABEL, at_depth, deeper_keys, top_key
from coord.core.scheduling.limits.limits import (
    KeyName,
    Limit,
    LimitKey,
    Moment,
    Obstacle,
    Rekeying,
    limit_with,
    parts_row,
)
from coord.core.scheduling.needs import Demands
from coord.core.scheduling.state import KEY_TIMER, SchedulingEvent, SchedulingTables

REKEYING: Final = "rekeying"
"""The obstacle of a limit whose tasks are being given other keys. Until all have theirs, nobody
knows what is in use of a key."""


_REFRESHED_FIRST: Final = 32
_RECHECK_MS: Final = 60_000  # a key is not notified when its waiting tasks are cancelled
_NEVER: Final = 1 << 62
_AS_NEW: Final = Moment(_NEVER, 0)  # nothing is owed by then, and nothing was spent
_FORGOTTEN_AT_ONCE_MS: Final = 1_000  # keys that have nothing to say go together


def _label_of(tables: SchedulingTables, limit: Name, serial: int) -> str:
    """The label of a task that decides which key of a limit it has; empty if it has none."""
    rest = tables.rekeyings.get(limit)
    if rest is not None:
        return rest.before if rest.first <= serial <= rest.last else rest.after
    known = tables.limits.get(limit)
    return "" if known is None else known.by


def key_of(tables: SchedulingTables, limit: Name, labels: Labels, serial: int) -> KeyName | None:
    """The key of a limit that a task has, or None if it has the limit itself. Tasks without the
    label share the value ""."""
    if limit not in tables.keyed:
        return None
    by = _label_of(tables, limit, serial)
    if not by:
        return None
    key, depth, depth_label = "", "", DEPTH_LABEL + limit[1]
    for label, value in labels:
        if label == by:
            key = value
        elif label == depth_label:
            depth = value
    return (limit, by, at_depth(key, depth) if depth else key)


def gates_of(
    tables: SchedulingTables, namespace: str, demands: Demands, labels: Labels, serial: int
) -> tuple[Gate, ...]:
    """The gates at which a ready task waits for keys of its limits."""
    found = []
    for limit, cost in demands.limits:
        name = key_of(tables, (namespace, limit), labels, serial)
        if name is not None:
            found.append(_gate(tables, name, cost))
    return tuple(found)


def _gate(tables: SchedulingTables, name: KeyName, cost: int) -> Gate:
    key = tables.keys.get(name)
    if key is None:
        key = tables.keys[name] = Key(tables.keys, name)
    gate = key.gates.get(cost)
    if gate is None:
        gate = key.gates[cost] = Gate(key, cost, room_of(tables, name, cost))
    return gate


def room_of(tables: SchedulingTables, name: KeyName, cost: int) -> int:
    """Return how many tasks of this cost a key lets through, as of the time when it was last
    brought up to date. A key without a row is open: see `_is_too_small`."""
    key = tables.limit_keys.get(name)
    if key is not None:
        return limits.room(key.limit, Moment(key.seen_ms, 0), key.in_use, cost)
    return max(1, limits.room(_wanted_for(tables, name), _AS_NEW, 0, cost))


def obstacles_of(
    tables: SchedulingTables,
    limit: Limit,
    at: Moment,
    cost: int,
    name: KeyName | None = None,
    under_way: int = 0,
) -> list[Obstacle]:
    """Return what keeps tasks of this cost that name a limit from being handed out. `name`: the key
    that they have; without it, only what holds for all keys. `under_way`: so much counts as if it
    were in use."""
    if limit.name not in tables.keyed:
        in_use = tables.in_use.get(limit.name, 0) + under_way
        return limits.obstacles(limit, at, in_use, cost)
    if is_sorting(tables, limit):
        return [Obstacle(REKEYING, None)]
    found = limits.obstacles(limit, at, 0, cost)
    if found and limit.name in tables.overridden and limit.name not in tables.rekeyings:
        found = [one for one in found if one.kind != "budget"]  # each key decides
    if name is not None:
        own, in_use = state_of(tables, name, at.now_ms)
        kinds = [one.kind for one in found]
        of_key = limits.obstacles(own, at, in_use + under_way, cost)
        found += [one for one in of_key if one.kind not in kinds]
    return found


def is_sorting(tables: SchedulingTables, limit: Limit) -> bool:
    """Return whether tasks are being given other keys of a limit."""
    rest = tables.rekeyings.get(limit.name)
    return rest is not None and not rest.before == rest.after == limit.by


def state_of(tables: SchedulingTables, name: KeyName, now_ms: int) -> tuple[Limit, int]:
    """What one key has of its own, for reading only, and what is in use of it."""
    key, wanted = tables.limit_keys.get(name), _wanted_for(tables, name)
    if key is not None and key.version == wanted.version:
        return key.limit, key.in_use
    limit = _unused(tables, name) if key is None else limit_with(name[0], parts_row(key.limit))
    _adopt(limit, wanted, now_ms)
    return limit, 0 if key is None else key.in_use


def _adopt(own: Limit, wanted: Limit, now_ms: int) -> None:
    """Give a key the numbers of its limit. That may be long after the limit was set, so the level
    at that time decides, and not the present one."""
    limits.adopt(own, wanted, now_ms, exact=wanted.origin is not None)


def _unused(tables: SchedulingTables, name: KeyName) -> Limit:
    """Return the state of a key without a row."""
    return Limit(name[0], paused_until_ms=_pause_above(tables, name))


def _pause_above(tables: SchedulingTables, name: KeyName) -> int:
    """Return the end of the pause that a deeper key inherits from its tenant's own, or 0."""
    top = top_key(name)
    key = None if top is None else tables.limit_keys.get(top)
    return 0 if key is None else key.limit.paused_until_ms


def _wanted(tables: SchedulingTables, name: Name) -> Limit:
    """What the keys of a limit begin with. One that was deleted lets everything through."""
    return tables.limits.get(name) or Limit(name)


def _wanted_for(tables: SchedulingTables, name: KeyName) -> Limit:
    """Return the settings of one key: those of its limit, with its override."""
    limit, amount = _wanted(tables, name[0]), tables.overrides.get(name)
    if amount is None or limit.budget is None:
        return limit
    return replace(limit, budget=replace(budgets.adopted(None, limit.budget), amount=amount))


def is_beyond(tables: SchedulingTables, limit: Limit, name: KeyName | None, cost: int) -> bool:
    """Return whether a cost exceeds both a limit and the override of a key. A lower override
    makes a tenant's handlers wait, and does not fail them."""
    amount = None if name is None else tables.overrides.get(name)
    return bool(limits.never_fits(limit, cost)) and cost > (amount or 0)


def _is_too_small(ctx: Context, tables: SchedulingTables, waiting: Key) -> bool:
    """Return whether a ready task costs more than its key's whole budget. Such a key needs a row:
    only a row closes the same gates on a restored node while the limit is being changed."""
    budget = _wanted_for(tables, waiting.name).budget
    if budget is None or ctx.level < OVERRIDES_LEVEL:
        return False
    return max(waiting.gates, default=0) > budget.amount


# ---- what happens to keys


def take(ctx: Context, tables: SchedulingTables, name: KeyName, cost: int, user: int) -> None:
    """Note that a task begins, or a use of the limit by a running task."""
    key = _open(ctx, tables, name)
    hold(tables, key, cost)
    limits.take(key.limit, Moment(ctx.now_ms, ctx.wall_ms), user, cost)
    look(ctx, tables, name)


def reserve(ctx: Context, tables: SchedulingTables, name: KeyName, cost: int) -> None:
    """See `coord.core.scheduling.admission.reserve`."""
    hold(tables, _open(ctx, tables, name), cost)
    look(ctx, tables, name)


def settle(
    ctx: Context,
    tables: SchedulingTables,
    name: KeyName,
    cost: int,
    user: int,
    charge: int,
    result: Result,
) -> None:
    """Note how that has ended, and what it did cost."""
    key = _open(ctx, tables, name)
    hold(tables, key, -cost)
    limits.settle(key.limit, Moment(ctx.now_ms, ctx.wall_ms), user, charge, result)
    look(ctx, tables, name)
    ctx.announce(SchedulingEvent.KEY_FREED, subject_of(name))


def spend(ctx: Context, tables: SchedulingTables, name: KeyName, amount: int, drawn: int) -> None:
    """See `coord.core.scheduling.admission.spend`."""
    key = _open(ctx, tables, name)
    hold(tables, key, -drawn)
    if key.limit.budget is not None:
        budgets.charge(key.limit.budget, ctx.wall_ms, amount)
    look(ctx, tables, name)
    if amount < 0:
        ctx.announce(SchedulingEvent.KEY_FREED, subject_of(name))


def pause_key(ctx: Context, tables: SchedulingTables, name: KeyName, for_ms: int) -> None:
    """Pause a key at all depths; 0 resumes it. An unused depth gets the pause with its row."""
    for one in [name, *(deeper_keys(name) if ctx.level >= DEPTHS_LEVEL else ())]:
        if one == name or one in tables.limit_keys or one in tables.keys:
            _open(ctx, tables, one).limit.paused_until_ms = ctx.now_ms + for_ms if for_ms else 0
            look(ctx, tables, one)
        ctx.announce(SchedulingEvent.KEY_FREED, subject_of(one))


def apply_override(ctx: Context, tables: SchedulingTables, name: KeyName) -> None:
    """Update a key whose override has changed. Its spending stays counted."""
    _adopt(_open(ctx, tables, name).limit, _wanted_for(tables, name), ctx.now_ms)
    look(ctx, tables, name)
    ctx.announce(SchedulingEvent.KEY_FREED, subject_of(name))


def hold(tables: SchedulingTables, key: LimitKey, cost: int) -> None:
    """Count what running tasks have of a key."""
    before, key.in_use = key.in_use, key.in_use + cost
    if bool(before) != bool(key.in_use):
        limit = key.name[0]
        count = tables.keys_in_use.get(limit, 0) + (1 if key.in_use else -1)
        if count:
            tables.keys_in_use[limit] = count
        else:
            del tables.keys_in_use[limit]


def subject_of(name: KeyName) -> Name:
    """The subject of the events of a key. No name has a zero byte."""
    (namespace, limit), _, value = name
    return (namespace, f"{limit}\0{value}")


def _open(ctx: Context, tables: SchedulingTables, name: KeyName) -> LimitKey:
    """The record of a key for edit, with the numbers that the limit has now."""
    wanted = _wanted_for(tables, name)
    if name in tables.limit_keys:
        key = tables.limit_keys.edit(name)
        if key.version == wanted.version:
            return key
    else:
        key = LimitKey(name, _unused(tables, name), wanted.version)
        tables.limit_keys.insert(name, key)
    ctx.wall_timers.disarm(KEY_TIMER, name)  # its budget may have other periods now
    _adopt(key.limit, wanted, ctx.now_ms)
    key.version = wanted.version
    return key


# ---- when the limit itself changes


def begin_rekeying(ctx: Context, tables: SchedulingTables, limit: Name, before: str) -> None:
    """Have the following entries carry out a change of a limit with keys, unless they are at it.
    `before`: the label that decided about its keys until now."""
    tables.keyed[limit] = None
    if limit not in tables.rekeyings:
        known = _wanted(tables, limit)
        rest = Rekeying(limit, before, known.by, known.version, 1, ctx.revision)
        tables.rekeyings.insert(limit, rest)


def _end_rekeying(ctx: Context, tables: SchedulingTables, rest: Rekeying) -> None:
    """All tasks have their keys. The limit may have been changed again meanwhile."""
    tables.rekeyings.remove(rest.limit)
    known = _wanted(tables, rest.limit)
    if (known.by, known.version) != (rest.after, rest.version):
        begin_rekeying(ctx, tables, rest.limit, rest.after)
    elif not known.by:
        del tables.keyed[rest.limit]
    if rest.limit in tables.limits:
        ctx.announce(SchedulingEvent.LIMIT_FREED, rest.limit)


def refresh(ctx: Context, tables: SchedulingTables, name: KeyName) -> None:
    """Bring a key up to date that may not know of a change of its limit."""
    waiting = tables.keys.get(name)
    if name in tables.limit_keys or (waiting is not None and _is_too_small(ctx, tables, waiting)):
        _open(ctx, tables, name)
        look(ctx, tables, name)
    elif waiting is not None:
        _tell(ctx, tables, waiting)


def refresh_first_keys(ctx: Context, tables: SchedulingTables, limit: Limit) -> None:
    """Apply a changed budget to a few keys immediately, so that the next claim already sees it.
    The following entries reach the other keys."""
    if limit.budget is not None and ctx.level >= OVERRIDES_LEVEL:
        low, high = (limit.name, limit.by, ""), (limit.name, limit.by + "\0", "")
        names = tables.limit_keys.keys_between(low, high, inclusive=(True, False))
        for name in list(islice(names, _REFRESHED_FIRST)):
            refresh(ctx, tables, name)


def move_use(
    ctx: Context, tables: SchedulingTables, before: KeyName | None, after: KeyName | None, cost: int
) -> None:
    """Count what a running task has of one key as that of another one."""
    for name, change in ((before, -cost), (after, cost)):
        if name is not None:
            hold(tables, _open(ctx, tables, name), change)
            look(ctx, tables, name)


def go_on_with_keys(ctx: Context, tables: SchedulingTables, rest: Rekeying, at_most: int) -> int:
    """Tell so many keys of the change of their limit, or forget them if no task has such keys any
    more. Return how many steps that were."""
    low, high = (rest.limit, rest.before, rest.key or ""), (rest.limit, rest.before + "\0", "")
    left = tables.limit_keys.keys_between(low, high, inclusive=(rest.key is None, False))
    names = list(islice(left, at_most))
    for name in names:
        if rest.before == rest.after:
            refresh(ctx, tables, name)
        else:
            _forget(ctx, tables, tables.limit_keys.edit(name))
        rest.key = name[2]
    if len(names) < at_most:
        _end_rekeying(ctx, tables, rest)
    return max(1, len(names))


# ---- what keys let through


def look(ctx: Context, tables: SchedulingTables, name: KeyName) -> None:
    """Bring a key up to date. Its record goes if it says nothing any more."""
    key, waiting = tables.limit_keys.edit(name), tables.keys.get(name)
    budget = key.limit.budget
    if budget is not None:
        budgets.turn_over(budget, ctx.wall_ms)
    look_ms = _quiet_at_ms(ctx, key, waited_for=waiting is not None)
    if look_ms <= ctx.now_ms and waiting is not None and _is_too_small(ctx, tables, waiting):
        look_ms = ctx.now_ms + _RECHECK_MS
    if look_ms <= ctx.now_ms:
        _forget(ctx, tables, key)
    else:
        key.seen_ms = ctx.now_ms
        look_ms = -(-look_ms // _FORGOTTEN_AT_ONCE_MS) * _FORGOTTEN_AT_ONCE_MS
        if waiting is not None:
            look_ms = min(look_ms, _opens_at_ms(key, waiting))
        _arm(ctx, key, look_ms)
    if waiting is not None:
        _tell(ctx, tables, waiting)


def look_for(ctx: Context, tables: SchedulingTables, gates: tuple[Gate, ...]) -> None:
    """Bring the keys up to date that hold a task which has just become ready, and have their timers
    know of it."""
    for gate in gates:
        key = tables.limit_keys.get(gate.key.name)
        if key is None:
            name = gate.key.name
            if _is_too_small(ctx, tables, gate.key) or _pause_above(tables, name) > ctx.now_ms:
                _open(ctx, tables, name)
                look(ctx, tables, name)
            elif name[0] in tables.rekeyings and ctx.level >= EXACT_RESTORE_LEVEL:
                _tell(ctx, tables, gate.key)  # the older task that the change would visit may leave
        elif not gate.room and (key.seen_ms < ctx.now_ms or not gate.lanes):
            look(ctx, tables, key.name)


def _tell(ctx: Context, tables: SchedulingTables, waiting: Key) -> None:
    """Tell the gates of a key what room it has."""
    key, gates = tables.limit_keys.get(waiting.name), waiting.gates
    if key is None:
        rooms = [room_of(tables, waiting.name, cost) for cost in gates]
    else:
        rooms = limits.rooms(key.limit, Moment(key.seen_ms, 0), key.in_use, gates)
    opened = False
    for gate, room in zip(gates.values(), rooms, strict=True):
        if room != gate.room and gate.set_room(room):
            opened = True
    if opened:
        ctx.announce(SchedulingEvent.KEY_OPENED, waiting.name[0])


def _quiet_at_ms(ctx: Context, key: LimitKey, *, waited_for: bool) -> int:
    """The time from which a key is as new if nothing happens to it."""
    limit = key.limit
    if key.in_use or (limit.budget is not None and limit.budget.spent):
        return _NEVER
    at_ms = limit.paused_until_ms
    if limit.rate is not None:
        at_ms = max(at_ms, rates.recovers_at_ms(limit.rate))
    if limit.breaker is not None:
        at_ms = max(at_ms, is_quiet_at_ms(limit.breaker))
        if limit.breaker.opens_at_ms and waited_for:  # one of these tasks is to try it
            at_ms = max(at_ms, ctx.now_ms + limit.breaker.window_ms)
    return at_ms


def _opens_at_ms(key: LimitKey, waiting: Key) -> int:
    """The first time at which one of the obstacles to waiting tasks goes by itself."""
    at, rate = Moment(key.seen_ms, 0), key.limit.rate
    first_ms = _NEVER
    if waiting.gates:
        # Only a rate's time depends on the cost, and the cheapest task that it blocks is first.
        free = 0 if rate is None else rates.room(rate, key.seen_ms, 1)
        cost = min([one for one in waiting.gates if one > free] or waiting.gates)
        for one in limits.obstacles(key.limit, at, key.in_use, cost):
            if one.opens_in_ms is not None and one.kind != "budget":  # which has its own timer
                first_ms = min(first_ms, key.seen_ms + one.opens_in_ms)
    return first_ms


def _forget(ctx: Context, tables: SchedulingTables, key: LimitKey) -> None:
    _arm(ctx, key, _NEVER)
    ctx.wall_timers.disarm(KEY_TIMER, key.name)
    tables.limit_keys.remove(key.name)


def _arm(ctx: Context, key: LimitKey, look_ms: int) -> None:
    look_ms = 0 if look_ms >= _NEVER else look_ms
    if look_ms != key.look_ms:
        key.look_ms = look_ms
        if look_ms:
            ctx.timers.arm(KEY_TIMER, key.name, look_ms)
        else:
            ctx.timers.disarm(KEY_TIMER, key.name)
    budget = key.limit.budget
    if budget is not None and (ends_ms := budgets.end_of_period(budget)) is not None:
        ctx.wall_timers.arm(KEY_TIMER, key.name, ends_ms)


# ---- restored states


def hold_restored(tables: SchedulingTables, name: KeyName, cost: int) -> None:
    """Count what a running task of a restored state has of a key."""
    hold(tables, tables.limit_keys[name], cost)
    waiting = tables.keys.get(name)
    if waiting is not None:
        for amount, gate in waiting.gates.items():
            gate.set_room(room_of(tables, name, amount))


def rebuild_keys(ctx: Context, tables: SchedulingTables) -> None:
    """Set the timers of keys, and note which limits have some."""
    for name, limit in tables.limits.items():
        if limit.by:
            tables.keyed[name] = None
    for name in tables.rekeyings:
        tables.keyed[name] = None
    for name, _, _ in tables.overrides:
        tables.overridden[name] = tables.overridden.get(name, 0) + 1
    for key in tables.limit_keys.values():
        look_ms, key.look_ms = key.look_ms, 0
        _arm(ctx, key, look_ms)
