"""The liveness of sessions: which are open, and what extends them."""

from __future__ import annotations

from coord.core.base.access import Thing, Verb
from coord.core.base.context import Context
from coord.core.base.table import SnapshotFormatError
from coord.core.sessions.kinds import SESSION_TIMER
from coord.core.sessions.records import Session
from coord.core.sessions.tables import SessionTables


def is_open(ctx: Context, tables: SessionTables, session_id: int) -> bool:
    """Return whether the session exists and has not expired."""
    session = tables.sessions.get(session_id)
    return session is not None and session.expires_at_ms > ctx.now_ms


def is_open_here(ctx: Context, tables: SessionTables, session_id: int) -> bool:
    """Return whether the session exists in the namespace of the request and has not expired."""
    return (
        is_open(ctx, tables, session_id) and tables.sessions[session_id].namespace == ctx.namespace
    )


def may_close(ctx: Context, session: Session) -> bool:
    """Return whether the caller may end a session: its own, or any that it may manage."""
    caller = ctx.caller
    return (
        caller is None
        or session.belongs_to(caller)
        or caller.may(Verb.MANAGE, Thing.SESSION, session.full_name)
    )


def touch(ctx: Context, session: Session) -> None:
    """Record a sign of life. `session` must be new or come from `edit`."""
    expires_at_ms = ctx.now_ms + session.ttl_ms
    if expires_at_ms != session.expires_at_ms:  # the first sign of life in this batch
        session.expires_at_ms = expires_at_ms
        ctx.timers.arm(SESSION_TIMER, session.session_id, expires_at_ms)


def known_session(tables: SessionTables, session_id: int) -> Session:
    """Return the session that a row of a snapshot names. Raises SnapshotFormatError if there is
    none."""
    session = tables.sessions.get(session_id)
    if session is None:
        raise SnapshotFormatError(f"a row refers to session {session_id}, which does not exist")
    return session
