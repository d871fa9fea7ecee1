"""Sessions: the liveness of one client. Whatever a session holds is released when it ends.

Every request that names the session counts as a sign of life, not only KeepAlive. A session is over
as soon as cluster time reaches its expiry. From then on nothing that it holds is valid. A session
that holds very much releases it over several batches, and its record is removed only after that."""

from __future__ import annotations

from heapq import nsmallest
from itertools import islice
from typing import Final

from coord.core.base.context import Context
from coord.core.base.holdings import SessionEnd
from coord.core.base.refusal import Rejected, limit_exceeded, session_not_found
from coord.core.base.request import Done, EventKind, labels_of
from coord.core.sessions.commands import (
    CloseSession,
    KeepAlive,
    OpenSession,
    SessionKept,
    SessionOpened,
)
from coord.core.sessions.dedupe import drop_replies
from coord.core.sessions.holdings import check_new_session, index_session, unindex_session
from coord.core.sessions.kinds import SESSION_TIMER
from coord.core.sessions.liveness import (
    is_open,
    is_open_here,
    known_session,
    may_close,
    touch,
)
from coord.core.sessions.records import Session
from coord.core.sessions.sizes import session_size
from coord.core.sessions.tables import SessionTables, held_by

_MAX_STUCK: Final = 1_000
_MAX_TASK_ID: Final = 21  # "t" and a number of 64 bits
_REPLIES_PER_EXPIRY: Final = 16  # dropping this many costs as much as releasing a task


def open_session(
    ctx: Context, tables: SessionTables, command: OpenSession
) -> Rejected | SessionOpened:
    """Open a session. A repeated nonce returns the session that it opened before."""
    user = "" if ctx.caller is None else ctx.caller.user
    opened_with = 0 if ctx.caller is None else ctx.caller.confined_to
    nonce = (ctx.namespace, user, opened_with, command.nonce)
    known = tables.session_by_nonce.get(nonce)
    if (
        known is not None
        and is_open(ctx, tables, known)
        and tables.sessions[known].belongs_to(ctx.caller)
    ):
        session = tables.sessions.edit(known)
        touch(ctx, session)
        return SessionOpened(known, session.ttl_ms, known)
    limit = ctx.limits.max_sessions
    if len(tables.sessions) >= limit:
        return limit_exceeded("sessions", limit)
    if ctx.level:
        refused = check_new_session(ctx, tables, ctx.name(command.name), user)
        if refused is not None:
            return refused
    session_id = ctx.next_revision()
    session = Session(
        session_id,
        command.nonce,
        command.ttl_ms,
        command.kind,
        command.name,
        labels_of(command.labels),
        tuple(command.queues),
        command.slots,
        ctx.wall_ms,
        0,
        namespace=ctx.namespace,
        user=user,
        opened_with=opened_with,
    )
    tables.sessions.insert(session_id, session)
    tables.sessions_size += session_size(session)
    index_session(tables, session)
    tables.session_by_nonce[nonce] = session_id
    touch(ctx, session)
    return SessionOpened(session_id, command.ttl_ms, session_id)


def keep_alive(ctx: Context, tables: SessionTables, command: KeepAlive) -> Rejected | SessionKept:
    """Extend a session. This takes no revision."""
    session_id = command.session_id
    is_there = is_open_here(ctx, tables, session_id)
    if not is_there or not tables.sessions[session_id].belongs_to(ctx.caller):
        return session_not_found(session_id)
    session = tables.sessions.edit(session_id)
    if command.stuck is not None and ctx.level >= 1:
        session.stuck = tuple([one[:_MAX_TASK_ID] for one in command.stuck[:_MAX_STUCK]])
        tables.workers_version += 1
    touch(ctx, session)
    return SessionKept(session.ttl_ms)


def close_session(ctx: Context, tables: SessionTables, command: CloseSession) -> Rejected | Done:
    """End a session now."""
    session_id = command.session_id
    if not is_open_here(ctx, tables, session_id) or not may_close(ctx, tables.sessions[session_id]):
        return session_not_found(session_id)
    session = tables.sessions.edit(session_id)
    session.expires_at_ms = ctx.now_ms
    end_session(ctx, tables, session_id, SessionEnd.CLOSED)
    return Done(ctx.revision)


def end_session(ctx: Context, tables: SessionTables, session_id: int, why: SessionEnd) -> None:
    """Release everything that a session holds, and remove it.

    If that exceeds the remaining budget of this batch, only a part is released and the session
    stays overdue."""
    session = tables.sessions[session_id]
    holdings = sum([len(held) for held in session.held.values()])
    if ctx.level:
        holdings += len(session.replies) // _REPLIES_PER_EXPIRY
    if holdings > ctx.expiries_left:
        _give_back_some(ctx, tables, session, why)
        ctx.timers.arm(SESSION_TIMER, session_id, session.expires_at_ms)
        return
    ctx.expiries_left -= holdings
    ctx.next_revision()
    ctx.emit(EventKind.SESSION_ENDED, str(session_id), session_id)
    for kind, release in tables.releases.items():
        for key in sorted(held_by(session, kind)):
            release.let_go(ctx, release.tables, key, why)
    drop_replies(tables, session, len(session.replies))
    tables.sessions.remove(session_id)
    tables.sessions_size -= session_size(session)
    unindex_session(tables, session)
    if tables.session_by_nonce.get(session.nonce_key) == session_id:
        del tables.session_by_nonce[session.nonce_key]
    ctx.timers.disarm(SESSION_TIMER, session_id)


def _give_back_some(ctx: Context, tables: SessionTables, session: Session, why: SessionEnd) -> None:
    """Release as much of what the session holds as the budget of this batch allows."""
    for kind, release in tables.releases.items():
        held, left = held_by(session, kind), ctx.expiries_left
        for key in nsmallest(left, held) if release.by_key else list(islice(held, left)):
            release.let_go(ctx, release.tables, key, why)
            ctx.expiries_left -= 1
    if ctx.level:
        drop_replies(tables, session, ctx.expiries_left * _REPLIES_PER_EXPIRY)
        ctx.expiries_left = 0


def expire_session(ctx: Context, tables: SessionTables, session_id: int) -> None:
    """End a session whose client has shown no sign of life for too long."""
    end_session(ctx, tables, session_id, SessionEnd.EXPIRED)


def rebuild(ctx: Context, tables: SessionTables) -> None:
    """Rebuild the data that is derived from the rows of sessions and kept replies."""
    for session in tables.sessions.values():
        tables.sessions_size += session_size(session)
        index_session(tables, session)
        tables.session_by_nonce[session.nonce_key] = session.session_id
        ctx.timers.arm(SESSION_TIMER, session.session_id, session.expires_at_ms)
    for (session_id, sequence), (_, _, size) in tables.replies.items():
        owner = known_session(tables, session_id)
        owner.replies.append(sequence)
        owner.reply_bytes += size
        tables.reply_bytes += size
