"""Reads of locks. To read another kind, pass its `scope_of` as the namespace."""

from __future__ import annotations

from itertools import islice
from typing import Any

from coord.common.records import NamedTuple
from coord.core.base.names import DEFAULT_NAMESPACE, Name
from coord.core.base.paging import Step, page_limit
from coord.core.locks.blocks import block_in
from coord.core.locks.of_runs import is_held_back
from coord.core.locks.state import (
    BARRIER,
    Lock,
    LockTables,
    kind_of,
    limit_of,
    share_count,
    shares_of,
    waiter_count,
    waiters_of,
)
from coord.core.state import State


class LockInfo(NamedTuple):
    """A lock in the form of coord.v1.LockInfo. `remaining_ms` is 0 for a lock without its own TTL.

    `waiters` is a page of the `waiter_count` waiters: (session_id, holder, ticket, permits) in
    order of arrival. `shares` are the first ones, each with its remaining time."""

    name: str
    held: bool
    session_id: int
    holder: str
    fencing_token: int
    remaining_ms: int
    waiters: tuple[tuple[int, str, int, int], ...] = ()
    waiter_count: int = 0
    more_waiters: bool = False
    kind: str = ""
    shares: tuple[tuple[Lock, int], ...] = ()
    share_count: int = 0
    limit: int = 0
    permits_used: int = 0
    stopping: tuple[int, ...] = ()  # the tokens of grants that wait for a stopping attempt


def get_lock(
    state: State,
    name: str,
    now_ms: int = 0,
    max_waiters: int = 0,
    after_ticket: int = 0,
    namespace: str = DEFAULT_NAMESPACE,
) -> LockInfo:
    """Return the holders of a name and a page of its waiters: up to `max_waiters`, after
    `after_ticket`. A lock that nobody holds is simply free; locks need not be created."""
    tables, key = state.lock_tables, (namespace, name)
    count = min(max_waiters, state.limits.max_list_items)
    info = LockInfo(name, False, 0, "", 0, 0, waiter_count=waiter_count(tables, key))
    lock = state.locks.get(key)
    if lock is None:
        info = info._replace(kind=namespace.partition("/")[2], limit=limit_of(tables, key))
    if _is_shared(tables, key):
        shares = list(islice(shares_of(tables, key), max(1, count)))
        lock = shares[0]
        info = info._replace(
            shares=tuple([(one, _remaining_ms(state, one, now_ms)) for one in shares]),
            share_count=share_count(tables, key),
            permits_used=tables.permits_used[key],
        )
    if lock is not None:
        of_runs = [one for one, _ in info.shares or [(lock, 0)] if not one.session_id]
        stopping = [one.token for one in of_runs if is_held_back(tables, block_in(one.holder))]
        info = info._replace(
            held=True,
            session_id=lock.session_id,
            holder=lock.holder,
            fencing_token=lock.token,
            remaining_ms=_remaining_ms(state, lock, now_ms),
            stopping=tuple(stopping),
        )
    if not count:
        return info
    found = list(islice(waiters_of(tables, key, after_ticket), count + 1))
    shown = [(one.session_id, one.holder, one.ticket, one.permits) for one in found[:count]]
    return info._replace(waiters=tuple(shown), more_waiters=len(found) > count)


def _is_shared(tables: LockTables, name: Name) -> bool:
    """The shares of a barrier only tell participants that they have passed, and are not shown."""
    return name in tables.permits_used and kind_of(name) != BARRIER


def _remaining_ms(state: State, lock: Lock, now_ms: int) -> int:
    return max(0, lock.expires_at_ms - max(now_ms, state.now_ms) - state.ctx.held_ms)


def holders_version(shares: list[Lock]) -> str:
    """Return a text that differs whenever the shares of a name differ. A new or changed share has a
    higher revision than all others, so without one, only the count can change."""
    return f"{len(shares)}.{max([one.mod_revision for one in shares], default=0)}"


def list_locks(
    state: State,
    prefix: str = "",
    limit: int = 0,
    after_name: str = "",
    now_ms: int = 0,
    namespace: str = DEFAULT_NAMESPACE,
) -> tuple[LockInfo, ...]:
    """Return held locks by name. A `limit` of 0 means 100."""
    step = lock_step(state, prefix, page_limit(state.limits, limit), after_name, namespace)
    return tuple([get_lock(state, name, now_ms, namespace=namespace) for name in step.found])


def lock_step(
    state: State, prefix: str, count: int, after: str, namespace: str = DEFAULT_NAMESPACE
) -> Step:
    """Return up to `count` names with holders or waiters that begin with `prefix` and come after
    `after`."""
    found: list[Any] = []
    low = max(prefix, after + "\0" if after else "")
    while (name := _next_name(state.lock_tables, (namespace, low))) is not None:
        if name[0] != namespace or not name[1].startswith(prefix):
            break
        if len(found) == count:
            return Step(tuple(found), found[-1] if found else after, False)
        found.append(name[1])
        low = name[1] + "\0"
    return Step(tuple(found), found[-1] if found else after, True)


def _next_name(tables: LockTables, low: Name) -> Name | None:
    names = list(islice(tables.locks.keys_between(low), 1))
    names += [name for name, _ in islice(tables.waiters.keys_between((low, 0)), 1)]
    if kind_of(low) != BARRIER:
        names += [name for name, _ in islice(tables.shares.keys_between((low, 0)), 1)]
    return min(names) if names else None
