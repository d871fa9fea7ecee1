"""Reads of locks."""

from __future__ import annotations

from itertools import islice
from typing import Any, NamedTuple

from coord.core.base.names import DEFAULT_NAMESPACE, end_of
from coord.core.base.paging import Step, page_limit
from coord.core.locks.state import Lock, waiter_count, waiters_of
from coord.core.state import State


class LockInfo(NamedTuple):
    """A lock in the form of coord.v1.LockInfo. `remaining_ms` is 0 for a lock without its own TTL.

    `waiters` is a page of the `waiter_count` waiters: (session_id, holder, ticket) in order of
    arrival."""

    name: str
    held: bool
    session_id: int
    holder: str
    fencing_token: int
    remaining_ms: int
    waiters: tuple[tuple[int, str, int], ...] = ()
    waiter_count: int = 0
    more_waiters: bool = False


def get_lock(
    state: State,
    name: str,
    now_ms: int = 0,
    max_waiters: int = 0,
    after_ticket: int = 0,
    namespace: str = DEFAULT_NAMESPACE,
) -> LockInfo:
    """Return the owner of a lock and a page of its waiters: up to `max_waiters`, after
    `after_ticket`. A lock that nobody holds is simply free; locks need not be created."""
    lock = state.locks.get((namespace, name))
    if lock is None:
        return LockInfo(name, False, 0, "", 0, 0)
    info = held_lock_info(state, lock, now_ms)
    count = min(max_waiters, state.limits.max_list_items)
    if not count:
        return info
    found = list(islice(waiters_of(state.lock_tables, lock.name, after_ticket), count + 1))
    shown = tuple((one.session_id, one.holder, one.ticket) for one in found[:count])
    return info._replace(waiters=shown, more_waiters=len(found) > count)


def is_waiting(
    state: State,
    name: str,
    session_id: int,
    holder: str,
    namespace: str = DEFAULT_NAMESPACE,
) -> bool:
    """Return whether this contender is in the queue of the lock."""
    return ((namespace, name), session_id, holder) in state.waiting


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
    locks = [state.locks[namespace, name] for name in step.found]
    return tuple(held_lock_info(state, lock, now_ms) for lock in locks)


def held_lock_info(state: State, lock: Lock, now_ms: int) -> LockInfo:
    """Return a held lock with the number of its waiters, but without the waiters themselves."""
    return LockInfo(
        name=lock.name[1],
        held=True,
        session_id=lock.session_id,
        holder=lock.holder,
        fencing_token=lock.token,
        remaining_ms=max(0, lock.expires_at_ms - max(now_ms, state.now_ms) - state.ctx.held_ms),
        waiter_count=waiter_count(state.lock_tables, lock.name),
    )


def lock_step(
    state: State, prefix: str, count: int, after: str, namespace: str = DEFAULT_NAMESPACE
) -> Step:
    """Return the names of up to `count` held locks that begin with `prefix` and come after
    `after`."""
    found: list[Any] = []
    low = (namespace, max(prefix, after))
    for _, name in state.locks.keys_between(low, end_of(namespace)):
        if not name.startswith(prefix):
            break
        if after and name <= after:
            continue
        if len(found) == count:
            return Step(tuple(found), found[-1] if found else after, False)
        found.append(name)
    return Step(tuple(found), found[-1] if found else after, True)
