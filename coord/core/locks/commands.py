"""The lock domain and its commands."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import field
from typing import Final

from coord.common.records import NamedTuple, dataclass
from coord.core.base.access import Access, Need, Span, Thing, Verb, only
from coord.core.base.bounds import (
    MAX_TOKEN,
    beyond_share,
    check_bytes,
    check_duration,
    check_range,
    invalid,
    out_of_range,
    validate_name,
)
from coord.core.base.context import Context
from coord.core.base.levels import LOCK_AUDIT_LEVEL, QUOTAS_LEVEL
from coord.core.base.limits import LIMITS
from coord.core.base.names import Name
from coord.core.base.refusal import (
    Reason,
    Rejected,
    limit_exceeded,
    refuse,
    session_required,
    share_exceeded,
)
from coord.core.base.replies import ReplyKind
from coord.core.base.request import Done
from coord.core.base.sentences import Values
from coord.core.domain import Chore, CommandSpec, Domain, Follow, Holding, Steps, under_way
from coord.core.locks import legacy
from coord.core.locks.blocks import CHILDREN_TIMER
from coord.core.locks.invariants import check, check_step, mark
from coord.core.locks.of_runs import mark_overdue
from coord.core.locks.state import (
    BARRIER,
    KINDS,
    LOCK_TIMER,
    LOCK_WAIT,
    SEMAPHORE,
    SHARE_TIMER,
    WAIT_TIMER,
    Lock,
    LockEvent,
    LockTables,
    Waiter,
    grant_of,
    kind_of,
    limit_of,
    make_tables,
    scope_of,
    tables_size,
    waiter_count,
)
from coord.core.locks.transitions import (
    admit,
    check_held,
    edit,
    end_held_share,
    end_held_wait,
    end_share,
    end_wait,
    enter_queue,
    fits,
    grant,
    held,
    is_callers,
    is_live,
    leave_queue,
    pass_on,
    pass_on_held,
    rebuild,
    release,
    renew,
    set_leaving,
    settle_lock,
    settle_token,
)
from coord.core.sessions.holdings import LOCK, SHARE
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


def _validate_contender(command: ByHolder, level: int) -> Rejected | None:
    return validate_name("name", command.name) or validate_name(
        "holder", command.holder, empty_allowed=True
    )


def _validate_acquire(command: AcquireLock | JoinLock, level: int) -> Rejected | None:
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
    _settle(ctx, tables, ctx.name(command.name), command.holder)


def _settle(ctx: Context, tables: LockTables, name: Name, holder: str) -> None:
    """Bring up to date the lock that a contender names, and the contender's own share or wait."""
    settle_lock(ctx, tables, name)
    if not ctx.session_id:
        return
    own = grant_of(tables, name, ctx.session_id, holder)
    if own is not None and not is_live(ctx, tables, own):
        release(ctx, tables, own)
    ticket = tables.waiting.get((name, ctx.session_id, holder))
    if ticket is not None and tables.waiters[name, ticket].leaves_at_ms <= ctx.session_ms:
        leave_queue(ctx, tables, name, ticket)


def _acquire(ctx: Context, tables: LockTables, command: AcquireLock) -> Rejected | LockReply:
    if not ctx.session_id:
        return session_required("acquiring a lock")
    contender = Waiter(ctx.name(command.name), 0, ctx.session_id, command.holder, command.ttl_ms, 0)
    return _contend(ctx, tables, contender, command.wait_ms)


def _contend(
    ctx: Context, tables: LockTables, contender: Waiter, wait_ms: int
) -> Rejected | LockReply:
    """Grant what is free, or enter the queue. A contender that already has its grant gets the same
    token, its TTL starts again, and its value is replaced."""
    name, session_id, holder = contender.lock, contender.session_id, contender.holder
    own = grant_of(tables, name, session_id, holder)
    if own is not None:
        if own.permits != contender.permits:
            return _other_mode(name, holder)
        renew(ctx, edit(tables, own))
        if own.value != contender.value:
            _change_value(ctx, tables, own, contender.value)
        return _granted(ctx, own)
    ticket = tables.waiting.get((name, session_id, holder))
    if ticket is not None:
        waiter = tables.waiters.edit((name, ticket))
        if waiter.permits != contender.permits:
            return _other_mode(name, holder)
        tables.value_bytes += len(contender.value) - len(waiter.value)
        waiter.value = contender.value
        if wait_ms:
            set_leaving(ctx, waiter, wait_ms)
        return _queued(ctx, tables, name, ticket)
    if fits(ctx, tables, contender) and not waiter_count(tables, name):  # nobody is overtaken
        kind, total = (
            (SHARE, tables.shares.size) if contender.permits else (LOCK, tables.locks.size)
        )
        refused = _check_share(ctx, tables, kind, "locks", total, ctx.limits.max_locks)
        return refused or _granted(ctx, grant(ctx, tables, contender))
    if not wait_ms:
        return LockReply(False, 0, False, 0, ctx.revision)
    limit = ctx.limits.max_waiters_per_lock
    if waiter_count(tables, name) >= limit:
        return limit_exceeded("waiters_of_one_lock", limit)
    limit = ctx.limits.max_waiters
    refused = _check_share(ctx, tables, LOCK_WAIT, "waits_for_locks", len(tables.waiters), limit)
    if refused is not None:
        return refused
    return _queued(ctx, tables, name, enter_queue(ctx, tables, contender, wait_ms))


def _granted(ctx: Context, lock: Lock) -> LockReply:
    return LockReply(True, lock.token, False, 0, ctx.revision)


def _other_mode(name: Name, holder: str) -> Rejected:
    return refuse(Reason.INVALID_ARGUMENT, ("holder", holder), ("name", name[1]), ("of", "mode"))


def _check_share(
    ctx: Context, tables: LockTables, kind: int, what: str, total: int, limit: int
) -> Rejected | None:
    """Return why the calling session cannot have another lock or wait. Shares begin at
    QUOTAS_LEVEL."""
    own = len(held_by(tables.sessions.sessions[ctx.session_id], kind))
    if ctx.level >= QUOTAS_LEVEL and beyond_share(own + 1, total + 1, limit):
        pool = "locks" if kind == LOCK else "lock_shares" if kind == SHARE else "lock_waiters"
        return None if ctx.has_reserve(pool) else share_exceeded("session", own, what, limit)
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
class JoinLock:
    """Acquire a share, as `AcquireLock` acquires an exclusive lock."""

    kind: str
    name: str
    holder: str
    ttl_ms: int
    wait_ms: int = field(hash=False)
    permits: int = 1
    limit: int = 0
    value: bytes = b""


def validate_kind(kind: str) -> Rejected | None:
    if kind and kind not in KINDS:
        return invalid("kind", f"kind must be one of {', '.join(KINDS)}")
    return None


def _validate_join(command: JoinLock, level: int) -> Rejected | None:
    kind, limit = command.kind, command.limit
    most = LIMITS.max_parties if kind == BARRIER else LIMITS.max_holders if kind == SEMAPHORE else 0
    return (
        validate_kind(kind)
        or _validate_acquire(command, level)
        or check_range("parties" if kind == BARRIER else "limit", limit, min(1, most), most)
        or check_range("permits", command.permits, 1, limit if kind == SEMAPHORE else 1)
        or check_bytes("value", command.value, LIMITS.max_holder_value_bytes)
    )


def _scoped(ctx: Context, command: JoinLock | LeaveLock) -> Name:
    return (scope_of(ctx.namespace, command.kind), command.name)


def _settle_sharer(ctx: Context, tables: LockTables, command: JoinLock | LeaveLock) -> None:
    _settle(ctx, tables, _scoped(ctx, command), command.holder)


def _join(ctx: Context, tables: LockTables, command: JoinLock) -> Rejected | LockReply:
    if not ctx.session_id:
        return session_required("acquiring a lock")
    name = _scoped(ctx, command)
    agreed = limit_of(tables, name)
    if agreed and agreed != command.limit:
        return refuse(
            Reason.INVALID_ARGUMENT,
            ("agreed", str(agreed)),
            ("kind", kind_of(name)),
            ("name", command.name),
            ("of", "limit"),
            ("requested", str(command.limit)),
        )
    contender = Waiter(name, 0, ctx.session_id, command.holder, command.ttl_ms, 0)
    contender.permits, contender.limit = command.permits, command.limit
    contender.value = command.value
    return _contend(ctx, tables, contender, command.wait_ms)


JOIN: Final = CommandSpec(
    JoinLock,
    _join,
    access=Access("coord.v1.Locks/Join", _WRITES, _name),
    validate=_validate_join,
    settle=_settle_sharer,
    continues=under_way,
)


@dataclass(slots=True)
class LeaveLock:
    """Leave a queue and, with `release`, end the contender's grant. Neither has to exist."""

    kind: str
    name: str
    holder: str
    release: bool


def _validate_leave(command: LeaveLock, level: int) -> Rejected | None:
    return validate_kind(command.kind) or _validate_contender(command, level)


def _leave(ctx: Context, tables: LockTables, command: LeaveLock) -> Rejected | Done:
    if not ctx.session_id:
        return session_required("leaving the queue of a lock")
    name = _scoped(ctx, command)
    ticket = tables.waiting.get((name, ctx.session_id, command.holder))
    own = grant_of(tables, name, ctx.session_id, command.holder)
    if ticket is not None:
        leave_queue(ctx, tables, name, ticket)
    elif own is not None and command.release:
        release(ctx, tables, own)
    return Done(ctx.revision)


LEAVE: Final = CommandSpec(
    LeaveLock,
    _leave,
    access=Access("coord.v1.Locks/Leave", _WRITES, _name),
    validate=_validate_leave,
    settle=_settle_sharer,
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


def _validate_held(command: ByToken, level: int) -> Rejected | None:
    return validate_name("name", command.name) or check_range(
        "fencing_token", command.fencing_token, 0, MAX_TOKEN
    )


def _settle_held(ctx: Context, tables: LockTables, command: ByToken) -> None:
    settle_token(ctx, tables, ctx.name(command.name), command.fencing_token)


def _release(ctx: Context, tables: LockTables, command: ReleaseLock) -> Rejected | Done:
    name = ctx.name(command.name)
    refused = check_held(ctx, tables, name, command.fencing_token)
    if refused:
        return refused
    lock = held(tables, name, command.fencing_token)
    if (
        ctx.rules is not None
        and ctx.level >= LOCK_AUDIT_LEVEL
        and not is_callers(ctx, tables, lock)
    ):
        ctx.rules.record_managing(command)
    release(ctx, tables, lock)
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
    renew(ctx, edit(tables, held(tables, name, command.fencing_token)))
    return Done(ctx.revision)


REFRESH: Final = CommandSpec(
    RefreshLock,
    _refresh,
    access=Access("coord.v1.Locks/Refresh", _WRITES, _name),
    validate=_validate_held,
    settle=_settle_held,
    legacy_digest=legacy.HELD_DIGEST,
)


@dataclass(slots=True)
class SetLockValue:
    """Change the value of a share."""

    name: str
    fencing_token: int
    value: bytes


def _validate_value(command: SetLockValue, level: int) -> Rejected | None:
    return _validate_held(command, level) or check_bytes(
        "value", command.value, LIMITS.max_holder_value_bytes
    )


def _set_value(ctx: Context, tables: LockTables, command: SetLockValue) -> Rejected | Done:
    name = ctx.name(command.name)
    refused = check_held(ctx, tables, name, command.fencing_token)
    if refused:
        return refused
    share = edit(tables, held(tables, name, command.fencing_token))
    if not share.permits:
        return refuse(Reason.INVALID_ARGUMENT, ("name", command.name), ("of", "exclusive"))
    _change_value(ctx, tables, share, command.value)
    return Done(ctx.revision)


def _change_value(ctx: Context, tables: LockTables, share: Lock, value: bytes) -> None:
    """`share` must come from `edit`."""
    tables.value_bytes += len(value) - len(share.value)
    share.value, share.mod_revision = value, ctx.next_revision()
    ctx.announce(LockEvent.HOLDERS_CHANGED, share.name)


SET_VALUE: Final = CommandSpec(
    SetLockValue,
    _set_value,
    access=Access("coord.v1.Locks/SetValue", _WRITES, _name),
    validate=_validate_value,
    settle=_settle_held,
    continues=under_way,
)

ByToken = ReleaseLock | RefreshLock | SetLockValue
ByHolder = AcquireLock | JoinLock | LeaveLock | CancelLockWait
LockCommand = ByToken | ByHolder


def _lock_not_held(values: Values) -> str:
    return f"lock {values['name']!r} is not held"


def _mode_conflict(values: Values) -> str:
    return (
        f"holder {values['holder']!r} already holds or awaits {values['name']!r} in another mode "
        "or with other permits, and would wait for itself: release it first"
    )


def _limit_conflict(values: Values) -> str:
    unit = "parties" if values["kind"] == BARRIER else "permits"
    return (
        f"{values['kind']} {values['name']!r} is in use with {values['agreed']} {unit}, not "
        f"{values['requested']}: use the same number, or another name"
    )


def _no_value(values: Values) -> str:
    return f"lock {values['name']!r} is exclusive and has no value: use an election"


def _admitting(tables: LockTables) -> set[Name]:
    return tables.admitting


def _has_admissions(tables: LockTables) -> bool:
    return bool(tables.admitting)


def _admit_now(ctx: Context, tables: LockTables) -> None:
    ctx.expiries_left -= admit(ctx, tables, ctx.expiries_left)


LOCKS: Final = Domain(
    "locks",
    tables=make_tables,
    commands=(ACQUIRE, CANCEL_WAIT, RELEASE, REFRESH, JOIN, LEAVE, SET_VALUE),
    rebuild=rebuild,
    sentences={
        Reason.LOCK_NOT_HELD: _lock_not_held,
        (Reason.INVALID_ARGUMENT, "mode"): _mode_conflict,
        (Reason.INVALID_ARGUMENT, "limit"): _limit_conflict,
        (Reason.INVALID_ARGUMENT, "exclusive"): _no_value,
    },
    check=check,
    size=tables_size,
    replies={11: ReplyKind(LockReply)},
    steps=Steps(mark, check_step),
    due={
        CHILDREN_TIMER: mark_overdue,
        LOCK_TIMER: pass_on,
        WAIT_TIMER: end_wait,
        SHARE_TIMER: end_share,
    },
    holdings={
        LOCK_WAIT: Holding(end_held_wait, by_key=True),
        LOCK: Holding(pass_on_held, by_key=True),
        SHARE: Holding(end_held_share, by_key=True),
    },
    follow=Follow(_admitting, _admit_now),
    chore=Chore(340, _has_admissions, admit),
)
