"""The records that only the erasure of a whole namespace removes, because no label selects them."""

from __future__ import annotations

from coord.core.base.context import Context
from coord.core.base.names import Name
from coord.core.erasure.state import ErasureTables, Found, Wanted
from coord.core.sessions.liveness import end_session
from coord.core.sessions.state import SessionEnd


def describe_session(tables: ErasureTables, wanted: Wanted, session_id: int) -> Found | None:
    """Return a session of the namespace."""
    session = tables.tasks.sessions.sessions[session_id]
    return Found(session.name) if session.namespace == wanted.namespace else None


def close_session(ctx: Context, tables: ErasureTables, session_id: int) -> None:
    """End a session with its locks, its worker and its cached replies. The session that makes the
    request stays, because it has to keep the reply."""
    sessions = tables.tasks.sessions
    if session_id != ctx.session_id and ctx.expiries_left > 0:
        ctx.expiries_left -= 1
        session = sessions.sessions.edit(session_id)
        session.expires_at_ms = min(session.expires_at_ms, ctx.session_ms)
        end_session(ctx, sessions, session_id, SessionEnd.CLOSED)


def describe_version(tables: ErasureTables, wanted: Wanted, name: Name) -> Found | None:
    """Return a version, unless connected workers have it."""
    return None if tables.tasks.scheduling.versions.use_of(*name).workers else Found(name[1])


def remove_version(ctx: Context, tables: ErasureTables, name: Name) -> None:
    """Remove a version with its share and its declarations, once no run has it."""
    versions = tables.tasks.scheduling.versions
    if name[1] not in versions.uses.get(name[0], ()):
        declared = len(versions.declarations.rows)
        versions.remove(name)
        ctx.scans_left -= declared - len(versions.declarations.rows)


def remove_retirement(ctx: Context, tables: ErasureTables, name: Name) -> None:
    """Remove the record that a release is retired."""
    tables.tasks.releases.retired.remove(name)


def remove_exclusion(ctx: Context, tables: ErasureTables, name: Name) -> None:
    """Remove the record that the history excludes a queue."""
    tables.history.excluded.remove(name)
