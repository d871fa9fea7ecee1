"""Invariants of locks and of their waiters."""

from __future__ import annotations

from coord.core.base.invariants import invariant
from coord.core.base.names import Name
from coord.core.locks.state import (
    BARRIER,
    ELECTION,
    KINDS,
    LOCK_TIMER,
    LOCK_WAIT,
    SHARE_TIMER,
    WAIT_TIMER,
    grant_of,
    kind_of,
    limit_of,
    public_name,
    waiters_of,
)
from coord.core.locks.transitions import fits
from coord.core.sessions.holdings import LOCK, SHARE
from coord.core.sessions.state import Session, held_by
from coord.core.state import State


def check(state: State) -> None:
    """Check the invariants. Raises InvariantViolation."""
    _check_locks(state)
    _check_shares(state)
    _check_waiters(state)
    _check_admission(state)
    for session_id, session in state.sessions.items():
        _check_holdings(state, session_id, session)


def _check_locks(state: State) -> None:
    for name, lock in state.locks.items():
        invariant(name == lock.name and 0 < lock.token <= state.revision, "lock", lock)
        owner = state.sessions.get(lock.session_id)
        known = owner is not None and name in held_by(owner, LOCK)
        invariant(known or not lock.session_id, "owner of a lock is open", lock)
        armed = state.ctx.session_timers.deadline_of(LOCK_TIMER, name)
        invariant((armed or 0) == lock.expires_at_ms, "lock timer", (lock, armed))
        live = not lock.ttl_ms or lock.expires_at_ms > state.ctx.session_ms or state.ctx.behind
        invariant(live, "held lock is not expired", lock)


def _check_shares(state: State) -> None:
    tables, ctx = state.lock_tables, state.ctx
    used: dict[Name, int] = {}
    for ident, share in tables.shares.items():
        name, kind = share.name, kind_of(share.name)
        invariant(ident == (name, share.token) and share.permits > 0, "share", share)
        invariant(share.token <= share.mod_revision <= state.revision, "share revisions", share)
        invariant(name not in state.locks, "an exclusive lock has no shares", share)
        owner = state.sessions.get(share.session_id)
        known = owner is not None and ident in held_by(owner, SHARE)
        invariant(known or not share.session_id, "sharer is open", share)
        token = tables.sharing.get((name, share.session_id, share.holder))
        invariant(token == share.token, "a contender has one share", share)
        armed = ctx.session_timers.deadline_of(SHARE_TIMER, ident)
        invariant((armed or 0) == share.expires_at_ms, "share timer", (share, armed))
        used[name] = used.get(name, 0) + share.permits
        if kind != BARRIER:
            limit = 1 if kind == ELECTION else share.limit or state.limits.max_holders
            invariant(used[name] <= limit, "shares are within their limit", share)
            invariant(share.limit == limit_of(tables, name), "sharers agree on the limit", share)
    invariant(used == tables.permits_used, "permits in use", (used, tables.permits_used))
    invariant(len(tables.sharing) == len(tables.shares), "every sharer has a share", tables.sharing)
    for kind in KINDS:
        shares = sum([kind_of(name) == kind for name, _ in tables.shares])
        waiters = sum([kind_of(name) == kind for name, _ in tables.waiters])
        counted = (tables.shares_by_kind[kind], tables.waiters_by_kind[kind])
        invariant((shares, waiters) == counted, "counts by kind", (kind, counted))
    size = sum([len(one.value) for one in tables.shares.values()])
    size += sum([len(one.value) for one in tables.waiters.values()])
    invariant(size == tables.value_bytes, "bytes of values", (size, tables.value_bytes))


def _check_admission(state: State) -> None:
    tables = state.lock_tables
    queues = {name for name, _ in state.waiters}
    ready = {name for name in queues if fits(state.ctx, tables, next(waiters_of(tables, name)))}
    invariant(ready == tables.admitting, "no waiter is forgotten", (ready, tables.admitting))


def _check_waiters(state: State) -> None:
    for ident, waiter in state.waiters.items():
        invariant(ident == (waiter.lock, waiter.ticket), "waiter", waiter)
        invariant(waiter.ticket <= state.revision, "ticket is a past revision", waiter)
        tables, name = state.lock_tables, waiter.lock
        blocked = name in state.locks or name in tables.permits_used or kind_of(name) == BARRIER
        invariant(blocked or name in tables.admitting, "only a held lock has waiters", waiter)
        who = (waiter.session_id, waiter.holder)
        owns = grant_of(tables, name, waiter.session_id, waiter.holder) is not None
        invariant(not owns, "the owner does not wait", waiter)
        session = state.sessions.get(waiter.session_id)
        known = session is not None and ident in held_by(session, LOCK_WAIT)
        invariant(known or not waiter.session_id, "session of a waiter is open", waiter)
        ticket = state.waiting.get((waiter.lock, *who))
        invariant(ticket == waiter.ticket, "a contender waits once", waiter)
        armed = state.ctx.session_timers.deadline_of(WAIT_TIMER, ident)
        invariant((armed or 0) == waiter.leaves_at_ms, "waiter timer", (waiter, armed))
        waits = state.ctx.behind or not 0 < waiter.leaves_at_ms <= state.ctx.session_ms
        invariant(waits, "wait is not over", waiter)
    invariant(len(state.waiting) == len(state.waiters), "every contender waits", state.waiting)


def _check_holdings(state: State, session_id: int, session: Session) -> None:
    for name in held_by(session, LOCK):
        lock = state.locks.get(name)
        owned = lock is not None and lock.session_id == session_id
        invariant(owned, "session owns its locks", (session_id, name))
    for ident in held_by(session, LOCK_WAIT):
        invariant(ident in state.waiters, "session waits where it says", (session_id, ident))
    for ident in held_by(session, SHARE):
        invariant(ident in state.lock_tables.shares, "session has its shares", (session_id, ident))
    idents = [*held_by(session, LOCK_WAIT), *held_by(session, SHARE)]
    names = [*held_by(session, LOCK), *[name for name, _ in idents]]
    within = all(public_name(name)[0] == session.namespace for name in names)
    invariant(within, "locks of a session are in its namespace", (session_id, names))


Marks = dict[Name, tuple[int, str, int]]
"""The parts of an earlier state that `check_step` needs."""


def mark(state: State) -> Marks:
    """Return the marks of a state."""
    return {lock.name: (lock.session_id, lock.holder, lock.token) for lock in state.locks.values()}


def check_step(before: Marks, after: Marks) -> None:
    """Raise InvariantViolation for an impossible transition."""
    for name, (session_id, holder, token) in before.items():
        if name in after:
            *now_who, now_token = after[name]
            where_lock = (name, token, now_token)
            invariant(token <= now_token, "lock token does not go back", where_lock)
            same_owner = now_who == [session_id, holder]
            invariant(same_owner or token < now_token, "new owner, new token", where_lock)
