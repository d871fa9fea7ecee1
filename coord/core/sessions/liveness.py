"""The liveness of sessions: which are open, what extends them, and how they end.

Every request that names a session extends it, not only `KeepAlive`. A session expires as soon as
cluster time reaches its deadline, and nothing that it holds is valid from then on. A session that
holds many keys releases them over several batches, and its record is removed only after that."""

from __future__ import annotations

from heapq import nsmallest
from itertools import islice
from typing import Final

from coord.core.base.context import Context
from coord.core.base.levels import BOUNDS_LEVEL
from coord.core.base.request import EventKind
from coord.core.sessions.state import (
    SESSION_TIMER,
    WORKER_KIND,
    Session,
    SessionEnd,
    SessionTables,
    drop_replies,
    held_by,
    unindex_session,
)

_REPLIES_PER_EXPIRY: Final = 16  # dropping this many costs as much as releasing a task


def is_open(ctx: Context, tables: SessionTables, session_id: int) -> bool:
    """Return whether the session exists and has not expired."""
    session = tables.sessions.get(session_id)
    return session is not None and session.expires_at_ms > ctx.session_ms


def is_open_here(ctx: Context, tables: SessionTables, session_id: int) -> bool:
    """Return whether the session exists in the namespace of the request and has not expired."""
    return (
        is_open(ctx, tables, session_id) and tables.sessions[session_id].namespace == ctx.namespace
    )


def touch(ctx: Context, session: Session) -> None:
    """Record a sign of life. `session` must be new or come from `edit`."""
    expires_at_ms = ctx.now_ms + ctx.held_ms + session.ttl_ms  # `session_ms`, without a call
    if expires_at_ms != session.expires_at_ms:  # the first sign of life in this batch
        session.expires_at_ms = expires_at_ms
        ctx.session_timers.arm(SESSION_TIMER, session.session_id, expires_at_ms)


def end_session(ctx: Context, tables: SessionTables, session_id: int, why: SessionEnd) -> None:
    """Release everything that a session holds, and remove it.

    If that exceeds the remaining budget of this batch, only a part is released and the session
    stays overdue."""
    session = tables.sessions[session_id]
    holdings = sum([len(held) for held in session.held.values()])
    if ctx.level >= BOUNDS_LEVEL:
        holdings += len(session.replies) // _REPLIES_PER_EXPIRY
    if holdings > ctx.expiries_left:
        _release_some(ctx, tables, session, why)
        ctx.session_timers.arm(SESSION_TIMER, session_id, session.expires_at_ms)
        return
    ctx.expiries_left -= holdings
    ctx.next_revision()
    ctx.emit(EventKind.SESSION_ENDED, str(session_id), session_id)
    for kind, release in tables.releases.items():
        for key in sorted(held_by(session, kind)):
            release.let_go(ctx, release.tables, key, why)
    drop_replies(tables, session, len(session.replies))
    tables.sessions.remove(session_id)
    unindex_session(tables, session)
    if session.kind == WORKER_KIND:
        tables.worker_left(ctx, session)
    ctx.session_timers.disarm(SESSION_TIMER, session_id)


def _release_some(ctx: Context, tables: SessionTables, session: Session, why: SessionEnd) -> None:
    """Release as much of what the session holds as the budget of this batch allows."""
    for kind, release in tables.releases.items():
        held, left = held_by(session, kind), ctx.expiries_left
        for key in nsmallest(left, held) if release.by_key else list(islice(held, left)):
            release.let_go(ctx, release.tables, key, why)
            ctx.expiries_left -= 1
    if ctx.level >= BOUNDS_LEVEL:
        drop_replies(tables, session, ctx.expiries_left * _REPLIES_PER_EXPIRY)
        ctx.expiries_left = 0


def expire_session(ctx: Context, tables: SessionTables, session_id: int) -> None:
    """End a session whose client has shown no sign of life for too long."""
    end_session(ctx, tables, session_id, SessionEnd.EXPIRED)
