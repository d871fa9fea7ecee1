"""Invariants of locks and of their waiters."""

from __future__ import annotations

from coord.core.base.invariants import invariant
from coord.core.base.names import Name
from coord.core.locks.state import LOCK, LOCK_TIMER, LOCK_WAIT, WAIT_TIMER
from coord.core.sessions.state import Session, held_by
from coord.core.state import State


def check(state: State) -> None:
    """Check the invariants. Raises InvariantViolation."""
    _check_locks(state)
    _check_waiters(state)
    for session_id, session in state.sessions.items():
        _check_holdings(state, session_id, session)


def _check_locks(state: State) -> None:
    for name, lock in state.locks.items():
        invariant(name == lock.name and 0 < lock.token <= state.revision, "lock", lock)
        owner = state.sessions.get(lock.session_id)
        invariant(
            owner is not None and name in held_by(owner, LOCK), "owner of a lock is open", lock
        )
        armed = state.ctx.session_timers.deadline_of(LOCK_TIMER, name)
        invariant((armed or 0) == lock.expires_at_ms, "lock timer", (lock, armed))
        live = not lock.ttl_ms or lock.expires_at_ms > state.ctx.session_ms or state.ctx.behind
        invariant(live, "held lock is not expired", lock)


def _check_waiters(state: State) -> None:
    for ident, waiter in state.waiters.items():
        invariant(ident == (waiter.lock, waiter.ticket), "waiter", waiter)
        invariant(waiter.ticket <= state.revision, "ticket is a past revision", waiter)
        lock = state.locks.get(waiter.lock)
        invariant(lock is not None, "only a held lock has waiters", waiter)
        who = (waiter.session_id, waiter.holder)
        owns = lock is not None and (lock.session_id, lock.holder) == who
        invariant(not owns, "the owner does not wait", waiter)
        session = state.sessions.get(waiter.session_id)
        known = session is not None and ident in held_by(session, LOCK_WAIT)
        invariant(known, "session of a waiter is open", waiter)
        ticket = state.waiting.get((waiter.lock, *who))
        invariant(ticket == waiter.ticket, "a contender waits once", waiter)
        armed = state.ctx.session_timers.deadline_of(WAIT_TIMER, ident)
        invariant(armed == waiter.leaves_at_ms, "waiter timer", (waiter, armed))
        waits = state.ctx.behind or waiter.leaves_at_ms > state.ctx.session_ms
        invariant(waits, "wait is not over", waiter)
    invariant(len(state.waiting) == len(state.waiters), "every contender waits", state.waiting)


def _check_holdings(state: State, session_id: int, session: Session) -> None:
    for name in held_by(session, LOCK):
        lock = state.locks.get(name)
        owned = lock is not None and lock.session_id == session_id
        invariant(owned, "session owns its locks", (session_id, name))
    for ident in held_by(session, LOCK_WAIT):
        invariant(ident in state.waiters, "session waits where it says", (session_id, ident))
    names = [*held_by(session, LOCK), *(lock for lock, _ in held_by(session, LOCK_WAIT))]
    within = all(name[0] == session.namespace for name in names)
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
