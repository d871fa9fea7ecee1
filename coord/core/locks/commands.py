"""The lock domain and its commands: exclusive locks with leases, fair queues and fencing tokens."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from coord.core.base.access import Access, Need, Span, Thing, Verb, only
from coord.core.base.bounds import (
    MAX_TOKEN,
    beyond_share,
    check_duration,
    check_range,
    out_of_range,
    validate_name,
)
from coord.core.base.context import Context
from coord.core.base.limits import LIMITS
from coord.core.base.names import Name
from coord.core.base.refusal import (
    Reason,
    Rejected,
    limit_exceeded,
    session_required,
    share_exceeded,
)
from coord.core.base.replies import ReplyKind
from coord.core.base.request import Done
from coord.core.base.sentences import Values
from coord.core.domain import CommandSpec, Domain, Holding, Steps, under_way
from coord.core.locks import legacy
from coord.core.locks.invariants import check, check_step, mark
from coord.core.locks.state import (
    LOCK,
    LOCK_TIMER,
    LOCK_WAIT,
    WAIT_TIMER,
    LockTables,
    make_tables,
    tables_size,
    waiter_count,
)
from coord.core.locks.transitions import (
    check_held,
    end_held_wait,
    end_wait,
    enter_queue,
    grant,
    leave_queue,
    pass_on,
    pass_on_held,
    rebuild,
    renew,
    set_leaving,
    settle_lock,
)
from coord.core.sessions.state import held_by
from coord.core.state import State


def _name(command: LockCommand) -> str:
    return command.name


def _lock(state: State, namespace: str, command: LockCommand) -> Iterable[Span]:
    return (only(command.name),)


_WRITES: Final = (Need(Verb.WRITE, Thing.LOCK, _lock),)


@dataclass(slots=True)
class AcquireLock:
    """Acquire a lock. With `wait_ms` 0 the caller does not enter the queue. A waiter leaves the
    queue after `wait_ms` of cluster time."""

    name: str
    holder: str
    ttl_ms: int
    wait_ms: int = field(hash=False)  # a retry waits only for the time that is left


class LockReply(NamedTuple):
    """The reply to `AcquireLock`: `acquired` with its token, `queued` at `position` (0 = next), or
    neither."""

    acquired: bool
    fencing_token: int
    queued: bool
    position: int
    revision: int


def _validate_contender(command: AcquireLock | CancelLockWait, level: int) -> Rejected | None:
    return validate_name("name", command.name) or validate_name(
        "holder", command.holder, empty_allowed=True
    )


def _validate_acquire(command: AcquireLock, level: int) -> Rejected | None:
    refused = _validate_contender(command, level)
    if refused:
        return refused
    ttl_ms = command.ttl_ms
    if ttl_ms and not LIMITS.min_ttl_ms <= ttl_ms <= LIMITS.max_ttl_ms:
        return out_of_range(
            "ttl_ms", ttl_ms, LIMITS.min_ttl_ms, LIMITS.max_ttl_ms, also="0 (the session's) or "
        )
    return check_duration("wait_ms", command.wait_ms)


def _settle_contender(
    ctx: Context, tables: LockTables, command: AcquireLock | CancelLockWait
) -> None:
    """Bring up to date the lock that a contender names, and the contender's own wait for it."""
    name = ctx.name(command.name)
    settle_lock(ctx, tables, name)
    ticket = tables.waiting.get((name, ctx.session_id, command.holder))
    if ticket is not None and tables.waiters[name, ticket].leaves_at_ms <= ctx.session_ms:
        leave_queue(ctx, tables, name, ticket)


def _acquire(ctx: Context, tables: LockTables, command: AcquireLock) -> Rejected | LockReply:
    """Acquire a free lock, or enter its queue. If the caller already owns the lock, it gets the
    same token and its TTL starts again."""
    session_id, holder = ctx.session_id, command.holder
    if not session_id:
        return session_required("acquiring a lock")
    name = ctx.name(command.name)
    lock = tables.locks.get(name)
    if lock is None:
        refused = _check_share(ctx, tables, LOCK, "locks", len(tables.locks), ctx.limits.max_locks)
        if refused is not None:
            return refused
        token = grant(ctx, tables, name, holder, command.ttl_ms)
        return LockReply(True, token, False, 0, ctx.revision)
    if lock.session_id == session_id and lock.holder == holder:
        renew(ctx, tables.locks.edit(name))
        return LockReply(True, lock.token, False, 0, ctx.revision)
    ticket = tables.waiting.get((name, session_id, holder))
    if ticket is not None:
        if command.wait_ms:
            set_leaving(ctx, tables.waiters.edit((name, ticket)), command.wait_ms)
        return _queued(ctx, tables, name, ticket)
    if not command.wait_ms:
        return LockReply(False, 0, False, 0, ctx.revision)
    limit = ctx.limits.max_waiters_per_lock
    if waiter_count(tables, name) >= limit:
        return limit_exceeded("waiters_of_one_lock", limit)
    limit = ctx.limits.max_waiters
    refused = _check_share(ctx, tables, LOCK_WAIT, "waits_for_locks", len(tables.waiters), limit)
    if refused is not None:
        return refused
    ticket = enter_queue(ctx, tables, lock.name, holder, command.ttl_ms, command.wait_ms)
    return _queued(ctx, tables, name, ticket)


def _check_share(
    ctx: Context, tables: LockTables, kind: int, what: str, total: int, limit: int
) -> Rejected | None:
    """Return why the calling session cannot have another lock or wait. Level 0 has no shares."""
    own = len(held_by(tables.sessions.sessions[ctx.session_id], kind))
    if ctx.level and beyond_share(own + 1, total + 1, limit):
        return share_exceeded("session", own, what, limit)
    return None


def _queued(ctx: Context, tables: LockTables, name: Name, ticket: int) -> LockReply:
    position = tables.waiters.rank((name, ticket)) - tables.waiters.rank((name, 0))
    return LockReply(False, 0, True, position, ctx.revision)


ACQUIRE: Final = CommandSpec(
    AcquireLock,
    _acquire,
    access=Access("coord.v1.Locks/Acquire", _WRITES, _name),
    validate=_validate_acquire,
    settle=_settle_contender,
    continues=under_way,
    legacy_digest=legacy.ACQUIRE_DIGEST,
)


@dataclass(slots=True)
class CancelLockWait:
    """Leave the queue of a lock. It is not an error if the caller is not in the queue."""

    name: str
    holder: str


def _cancel_wait(ctx: Context, tables: LockTables, command: CancelLockWait) -> Rejected | Done:
    if not ctx.session_id:
        return session_required("leaving the queue of a lock")
    name = ctx.name(command.name)
    ticket = tables.waiting.get((name, ctx.session_id, command.holder))
    if ticket is not None:
        leave_queue(ctx, tables, name, ticket)
    return Done(ctx.revision)


CANCEL_WAIT: Final = CommandSpec(
    CancelLockWait,
    _cancel_wait,
    access=Access("leave the queue of a lock", _WRITES, _name),
    validate=_validate_contender,
    settle=_settle_contender,
    legacy_digest=legacy.CANCEL_WAIT_DIGEST,
)


@dataclass(slots=True)
class ReleaseLock:
    """Release a lock. The first waiter, if there is one, gets it in the same step."""

    name: str
    fencing_token: int


def _validate_held(command: ReleaseLock | RefreshLock, level: int) -> Rejected | None:
    return validate_name("name", command.name) or check_range(
        "fencing_token", command.fencing_token, 0, MAX_TOKEN
    )


def _settle_held(ctx: Context, tables: LockTables, command: ReleaseLock | RefreshLock) -> None:
    settle_lock(ctx, tables, ctx.name(command.name))


def _release(ctx: Context, tables: LockTables, command: ReleaseLock) -> Rejected | Done:
    name = ctx.name(command.name)
    refused = check_held(ctx, tables, name, command.fencing_token)
    if refused:
        return refused
    pass_on(ctx, tables, name)
    return Done(ctx.revision)


RELEASE: Final = CommandSpec(
    ReleaseLock,
    _release,
    access=Access("coord.v1.Locks/Release", _WRITES, _name),
    validate=_validate_held,
    settle=_settle_held,
    legacy_digest=legacy.HELD_DIGEST,
)


@dataclass(slots=True)
class RefreshLock:
    """Extend a lock that has its own TTL. This takes no revision."""

    name: str
    fencing_token: int


def _refresh(ctx: Context, tables: LockTables, command: RefreshLock) -> Rejected | Done:
    name = ctx.name(command.name)
    refused = check_held(ctx, tables, name, command.fencing_token)
    if refused:
        return refused
    renew(ctx, tables.locks.edit(name))
    return Done(ctx.revision)


REFRESH: Final = CommandSpec(
    RefreshLock,
    _refresh,
    access=Access("coord.v1.Locks/Refresh", _WRITES, _name),
    validate=_validate_held,
    settle=_settle_held,
    legacy_digest=legacy.HELD_DIGEST,
)

LockCommand = AcquireLock | CancelLockWait | ReleaseLock | RefreshLock


def _lock_not_held(values: Values) -> str:
    return f"lock {values['name']!a} is not held"


LOCKS: Final = Domain(
    "locks",
    tables=make_tables,
    commands=(ACQUIRE, CANCEL_WAIT, RELEASE, REFRESH),
    rebuild=rebuild,
    sentences={Reason.LOCK_NOT_HELD: _lock_not_held},
    check=check,
    size=tables_size,
    replies={11: ReplyKind(LockReply)},
    steps=Steps(mark, check_step),
    due={LOCK_TIMER: pass_on, WAIT_TIMER: end_wait},
    holdings={
        LOCK_WAIT: Holding(end_held_wait, by_key=True),
        LOCK: Holding(pass_on_held, by_key=True),
    },
)
