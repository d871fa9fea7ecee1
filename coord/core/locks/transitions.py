"""How locks are granted, renewed and passed on.


A lock record exists exactly while the lock is held, and only then can it have waiters. When the
hold ends (release, TTL, end of the session), the lock passes to the first waiter in the same step,
so nobody can overtake the queue. The token is the revision of the grant, so the tokens of a lock
strictly increase."""

from __future__ import annotations

from coord.core.base.access import Thing, Verb
from coord.core.base.context import Context
from coord.core.base.names import Name
from coord.core.base.refusal import (
    Reason,
    Rejected,
    refuse,
    stale_token,
)
from coord.core.base.request import EventKind
from coord.core.locks.state import (
    LOCK,
    LOCK_TIMER,
    LOCK_WAIT,
    WAIT_TIMER,
    Lock,
    LockTables,
    Waiter,
    waiters_of,
)
from coord.core.sessions.liveness import is_open
from coord.core.sessions.state import SessionEnd, known_session


def grant(ctx: Context, tables: LockTables, name: Name, holder: str, ttl_ms: int) -> int:
    """Grant a free lock to the calling session, and return its token."""
    session_id, token = ctx.session_id, ctx.next_revision()
    lock = Lock(name, session_id, holder, token, ttl_ms, 0)
    tables.locks.insert(name, lock)
    tables.sessions.hold(session_id, LOCK, name)
    renew(ctx, lock)
    return token


def renew(ctx: Context, lock: Lock) -> None:
    """Set the expiry of a lock that has a TTL. `lock` must be new or come from `edit`."""
    if lock.ttl_ms:
        lock.expires_at_ms = ctx.session_ms + lock.ttl_ms
        ctx.session_timers.arm(LOCK_TIMER, lock.name, lock.expires_at_ms)
    else:
        lock.expires_at_ms = 0
        ctx.session_timers.disarm(LOCK_TIMER, lock.name)


def check_held(ctx: Context, tables: LockTables, name: Name, token: int) -> Rejected | None:
    """Return why the caller cannot use a token of a lock, or None. For those who neither hold the
    lock nor may manage it, nobody holds it."""
    lock = tables.locks.get(name)
    if lock is None or not _may_use(ctx, tables, lock):
        return refuse(Reason.LOCK_NOT_HELD, ("name", name[1]))
    if lock.token != token:
        return stale_token(("lock", name[1]), token, lock.token)
    return None


def _may_use(ctx: Context, tables: LockTables, lock: Lock) -> bool:
    caller = ctx.caller
    if caller is None:
        return True
    session = tables.sessions.sessions[lock.session_id]
    return session.belongs_to(caller) or caller.may(Verb.MANAGE, Thing.LOCK, lock.name)


def pass_on(ctx: Context, tables: LockTables, name: Name) -> None:
    """Take the lock from its owner and give it to the first waiter; without waiters, free it."""
    tables.sessions.let_go(tables.locks[name].session_id, LOCK, name)
    ctx.next_revision()
    first = next(waiters_of(tables, name), None)
    if first is None:
        tables.locks.remove(name)
        ctx.session_timers.disarm(LOCK_TIMER, name)
        return
    lock = tables.locks.edit(name)
    _drop_waiter(ctx, tables, first)
    lock.session_id = first.session_id
    lock.holder = first.holder
    lock.ttl_ms = first.ttl_ms
    lock.token = ctx.next_revision()
    tables.sessions.hold(first.session_id, LOCK, name)
    renew(ctx, lock)
    ctx.emit_to(EventKind.LOCK_GRANTED, name, lock.token, lock.session_id, lock.holder)


def pass_on_held(ctx: Context, tables: LockTables, name: Name, why: SessionEnd) -> None:
    """Pass on a lock because the session of its owner ends."""
    pass_on(ctx, tables, name)


def settle_lock(ctx: Context, tables: LockTables, name: Name) -> None:
    """Pass on the lock until it has a valid owner or is free. Each step takes a waiter from the
    queue, so this ends."""
    while (lock := tables.locks.get(name)) is not None:
        over = 0 < lock.expires_at_ms <= ctx.session_ms
        if not over and is_open(ctx, tables.sessions, lock.session_id):
            return
        pass_on(ctx, tables, name)


def enter_queue(
    ctx: Context, tables: LockTables, name: Name, holder: str, ttl_ms: int, wait_ms: int
) -> int:
    """Add the calling session to the queue of a lock, and return its ticket."""
    session_id, ticket = ctx.session_id, ctx.next_revision()
    waiter = Waiter(name, ticket, session_id, holder, ttl_ms, 0)
    tables.waiters.insert((name, ticket), waiter)
    tables.waiting[name, session_id, holder] = ticket
    tables.sessions.hold(session_id, LOCK_WAIT, (name, ticket))
    set_leaving(ctx, waiter, wait_ms)
    return ticket


def set_leaving(ctx: Context, waiter: Waiter, wait_ms: int) -> None:
    waiter.leaves_at_ms = ctx.session_ms + wait_ms
    ident = (waiter.lock, waiter.ticket)
    ctx.session_timers.arm(WAIT_TIMER, ident, waiter.leaves_at_ms)


def leave_queue(ctx: Context, tables: LockTables, name: Name, ticket: int) -> None:
    """Remove a waiter that did not get the lock."""
    waiter = tables.waiters[name, ticket]
    _drop_waiter(ctx, tables, waiter)
    ctx.next_revision()
    ctx.emit_to(
        EventKind.LOCK_WAIT_ENDED, name, waiter.session_id, waiter.session_id, waiter.holder
    )


def end_wait(ctx: Context, tables: LockTables, ident: tuple[Name, int]) -> None:
    """End a wait whose time is over. `ident` is (lock, ticket)."""
    leave_queue(ctx, tables, *ident)


def end_held_wait(
    ctx: Context, tables: LockTables, ident: tuple[Name, int], why: SessionEnd
) -> None:
    """End a wait because the session of the waiter ends."""
    leave_queue(ctx, tables, *ident)


def _drop_waiter(ctx: Context, tables: LockTables, waiter: Waiter) -> None:
    ident = (waiter.lock, waiter.ticket)
    tables.waiters.remove(ident)
    del tables.waiting[waiter.lock, waiter.session_id, waiter.holder]
    tables.sessions.let_go(waiter.session_id, LOCK_WAIT, ident)
    ctx.session_timers.disarm(WAIT_TIMER, ident)


def rebuild(ctx: Context, tables: LockTables) -> None:
    """Rebuild the data that is derived from the rows of locks and waiters."""
    for lock in tables.locks.values():
        known_session(tables.sessions, lock.session_id)
        tables.sessions.hold(lock.session_id, LOCK, lock.name)
        if lock.expires_at_ms:
            ctx.session_timers.arm(LOCK_TIMER, lock.name, lock.expires_at_ms)
    for ident, waiter in tables.waiters.items():
        known_session(tables.sessions, waiter.session_id)
        tables.sessions.hold(waiter.session_id, LOCK_WAIT, ident)
        tables.waiting[waiter.lock, waiter.session_id, waiter.holder] = waiter.ticket
        ctx.session_timers.arm(WAIT_TIMER, ident, waiter.leaves_at_ms)
