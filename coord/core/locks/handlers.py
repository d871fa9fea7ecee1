"""Exclusive locks with leases, a fair wait queue and fencing tokens.

A lock record exists exactly while the lock is held, and only then can it have waiters. When the
hold ends (release, TTL, end of the session), the lock passes to the first waiter in the same step,
so nobody can overtake the queue. The token is the revision of the grant, so the tokens of a lock
strictly increase."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from coord.core.base.access import Thing, Verb
from coord.core.base.context import Context
from coord.core.base.holdings import SessionEnd
from coord.core.base.names import Name
from coord.core.base.refusal import (
    Reason,
    Rejected,
    limit_exceeded,
    refuse,
    session_required,
    stale_token,
)
from coord.core.base.request import Done, EventKind
from coord.core.locks.commands import (
    AcquireLock,
    CancelLockWait,
    LockReply,
    RefreshLock,
    ReleaseLock,
)
from coord.core.locks.holdings import check_new_lock, check_new_wait
from coord.core.locks.kinds import LOCK, LOCK_TIMER, LOCK_WAIT, WAIT_TIMER
from coord.core.locks.records import Lock, Waiter
from coord.core.locks.tables import LockTables
from coord.core.sessions.liveness import is_open, known_session

_LAST_TICKET: Final = 1 << 64


def acquire(
    ctx: Context, tables: LockTables, command: AcquireLock, session_id: int
) -> Rejected | LockReply:
    """Acquire a free lock, or enter its queue. If the caller already owns the lock, it gets the
    same token and its TTL starts again."""
    if not session_id:
        return session_required("acquiring a lock")
    name = ctx.name(command.name)
    lock = tables.locks.get(name)
    if lock is None:
        refused = check_new_lock(ctx, tables, session_id) if ctx.level else None
        if refused is not None:
            return refused
        token = _create(ctx, tables, name, command, session_id)
        return LockReply(True, token, False, 0, ctx.revision)
    if lock.session_id == session_id and lock.holder == command.holder:
        _renew(ctx, tables.locks.edit(name))
        return LockReply(True, lock.token, False, 0, ctx.revision)
    ticket = tables.waiting.get((name, session_id, command.holder))
    if ticket is not None:
        if command.wait_ms:
            waiter = tables.waiters.edit((name, ticket))
            _set_leaving(ctx, waiter, command.wait_ms)
        return _queued(ctx, tables, name, ticket)
    if not command.wait_ms:
        return LockReply(False, 0, False, 0, ctx.revision)
    limit = ctx.limits.max_waiters_per_lock
    if waiter_count(tables, name) >= limit:
        return limit_exceeded("waiters_of_one_lock", limit)
    refused = check_new_wait(ctx, tables, session_id) if ctx.level else None
    if refused is not None:
        return refused
    return _queued(ctx, tables, name, _enter_queue(ctx, tables, lock.name, command, session_id))


def release(ctx: Context, tables: LockTables, command: ReleaseLock) -> Rejected | Done:
    """Release a lock. The first waiter, if there is one, gets it in the same step."""
    name = ctx.name(command.name)
    refused = check_held(ctx, tables, name, command.fencing_token)
    if refused:
        return refused
    pass_on(ctx, tables, name)
    return Done(ctx.revision)


def refresh(ctx: Context, tables: LockTables, command: RefreshLock) -> Rejected | Done:
    """Extend a lock that has its own TTL. This takes no revision."""
    name = ctx.name(command.name)
    refused = check_held(ctx, tables, name, command.fencing_token)
    if refused:
        return refused
    _renew(ctx, tables.locks.edit(name))
    return Done(ctx.revision)


def cancel_wait(
    ctx: Context, tables: LockTables, command: CancelLockWait, session_id: int
) -> Rejected | Done:
    """Leave the queue of a lock. It is not an error if the caller is not in the queue."""
    if not session_id:
        return session_required("leaving the queue of a lock")
    name = ctx.name(command.name)
    ticket = tables.waiting.get((name, session_id, command.holder))
    if ticket is not None:
        leave_queue(ctx, tables, name, ticket)
    return Done(ctx.revision)


def pass_on(ctx: Context, tables: LockTables, name: Name) -> None:
    """Take the lock from its owner and give it to the first waiter; without waiters, free it."""
    tables.sessions.let_go(tables.locks[name].session_id, LOCK, name)
    ctx.next_revision()
    first = next(waiters_of(tables, name), None)
    if first is None:
        tables.locks.remove(name)
        ctx.timers.disarm(LOCK_TIMER, name)
        return
    lock = tables.locks.edit(name)
    _drop_waiter(ctx, tables, first)
    lock.session_id = first.session_id
    lock.holder = first.holder
    lock.ttl_ms = first.ttl_ms
    lock.token = ctx.next_revision()
    tables.sessions.hold(first.session_id, LOCK, name)
    _renew(ctx, lock)
    ctx.emit_to(EventKind.LOCK_GRANTED, name, lock.token, lock.session_id, lock.holder)


def leave_queue(ctx: Context, tables: LockTables, name: Name, ticket: int) -> None:
    """Remove a waiter that did not get the lock."""
    waiter = tables.waiters[name, ticket]
    _drop_waiter(ctx, tables, waiter)
    ctx.next_revision()
    ctx.emit_to(
        EventKind.LOCK_WAIT_ENDED, name, waiter.session_id, waiter.session_id, waiter.holder
    )


def waiters_of(tables: LockTables, name: Name, after_ticket: int = 0) -> Iterator[Waiter]:
    """Yield the waiters of a lock in order of arrival, starting after a ticket."""
    keys = tables.waiters.keys_between((name, after_ticket + 1), (name, _LAST_TICKET))
    return tables.waiters.records(keys)


def waiter_count(tables: LockTables, name: Name) -> int:
    return tables.waiters.rank((name, _LAST_TICKET)) - tables.waiters.rank((name, 0))


def _create(
    ctx: Context, tables: LockTables, name: Name, command: AcquireLock, session_id: int
) -> int:
    token = ctx.next_revision()
    lock = Lock(name, session_id, command.holder, token, command.ttl_ms, 0)
    tables.locks.insert(name, lock)
    tables.sessions.hold(session_id, LOCK, name)
    _renew(ctx, lock)
    return token


def _renew(ctx: Context, lock: Lock) -> None:
    """Set the expiry of a lock that has a TTL. `lock` must be new or come from `edit`."""
    if lock.ttl_ms:
        lock.expires_at_ms = ctx.now_ms + lock.ttl_ms
        ctx.timers.arm(LOCK_TIMER, lock.name, lock.expires_at_ms)
    else:
        lock.expires_at_ms = 0
        ctx.timers.disarm(LOCK_TIMER, lock.name)


def _enter_queue(
    ctx: Context, tables: LockTables, name: Name, command: AcquireLock, session_id: int
) -> int:
    ticket = ctx.next_revision()
    waiter = Waiter(name, ticket, session_id, command.holder, command.ttl_ms, 0)
    tables.waiters.insert((name, ticket), waiter)
    tables.waiting[name, session_id, command.holder] = ticket
    tables.sessions.hold(session_id, LOCK_WAIT, (name, ticket))
    _set_leaving(ctx, waiter, command.wait_ms)
    return ticket


def _set_leaving(ctx: Context, waiter: Waiter, wait_ms: int) -> None:
    waiter.leaves_at_ms = ctx.now_ms + wait_ms
    ident = (waiter.lock, waiter.ticket)
    ctx.timers.arm(WAIT_TIMER, ident, waiter.leaves_at_ms)


def _drop_waiter(ctx: Context, tables: LockTables, waiter: Waiter) -> None:
    ident = (waiter.lock, waiter.ticket)
    tables.waiters.remove(ident)
    del tables.waiting[waiter.lock, waiter.session_id, waiter.holder]
    tables.sessions.let_go(waiter.session_id, LOCK_WAIT, ident)
    ctx.timers.disarm(WAIT_TIMER, ident)


def _queued(ctx: Context, tables: LockTables, name: Name, ticket: int) -> LockReply:
    position = tables.waiters.rank((name, ticket)) - tables.waiters.rank((name, 0))
    return LockReply(False, 0, True, position, ctx.revision)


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


def pass_on_held(ctx: Context, tables: LockTables, name: Name, why: SessionEnd) -> None:
    """Pass on a lock because the session of its owner ends."""
    pass_on(ctx, tables, name)


def end_held_wait(
    ctx: Context, tables: LockTables, ident: tuple[Name, int], why: SessionEnd
) -> None:
    """End a wait because the session of the waiter ends."""
    leave_queue(ctx, tables, *ident)


def end_wait(ctx: Context, tables: LockTables, ident: tuple[Name, int]) -> None:
    """End a wait whose time is over. `ident` is (lock, ticket)."""
    leave_queue(ctx, tables, *ident)


def settle_held(
    ctx: Context, tables: LockTables, command: ReleaseLock | RefreshLock, session_id: int
) -> None:
    """Bring up to date the lock that a holder names."""
    _settle_lock(ctx, tables, ctx.name(command.name))


def settle_contender(
    ctx: Context, tables: LockTables, command: AcquireLock | CancelLockWait, session_id: int
) -> None:
    """Bring up to date the lock that a contender names, and the contender's own wait for it."""
    name = ctx.name(command.name)
    _settle_lock(ctx, tables, name)
    ticket = tables.waiting.get((name, session_id, command.holder))
    if ticket is not None:
        _settle_wait(ctx, tables, name, ticket)


def _settle_lock(ctx: Context, tables: LockTables, name: Name) -> None:
    """Pass on the lock until it has a valid owner or is free. Each step takes a waiter from the
    queue, so this ends."""
    while (lock := tables.locks.get(name)) is not None:
        over = 0 < lock.expires_at_ms <= ctx.now_ms
        if not over and is_open(ctx, tables.sessions, lock.session_id):
            return
        pass_on(ctx, tables, name)


def _settle_wait(ctx: Context, tables: LockTables, name: Name, ticket: int) -> None:
    if tables.waiters[name, ticket].leaves_at_ms <= ctx.now_ms:
        leave_queue(ctx, tables, name, ticket)


def rebuild(ctx: Context, tables: LockTables) -> None:
    """Rebuild the data that is derived from the rows of locks and waiters."""
    for lock in tables.locks.values():
        known_session(tables.sessions, lock.session_id)
        tables.sessions.hold(lock.session_id, LOCK, lock.name)
        if lock.expires_at_ms:
            ctx.timers.arm(LOCK_TIMER, lock.name, lock.expires_at_ms)
    for ident, waiter in tables.waiters.items():
        known_session(tables.sessions, waiter.session_id)
        tables.sessions.hold(waiter.session_id, LOCK_WAIT, ident)
        tables.waiting[waiter.lock, waiter.session_id, waiter.holder] = waiter.ticket
        ctx.timers.arm(WAIT_TIMER, ident, waiter.leaves_at_ms)
