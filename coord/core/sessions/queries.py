"""Reads of sessions."""

from __future__ import annotations

from typing import Any

from coord.common.records import NamedTuple
from coord.core.base.names import DEFAULT_NAMESPACE
from coord.core.base.paging import STEP_ROWS, Step, page_limit
from coord.core.base.request import Labels
from coord.core.sessions.holdings import LOCK, SHARE, TASK
from coord.core.sessions.state import Session, held_by
from coord.core.state import State


class SessionInfo(NamedTuple):
    """A session in the form of coord.v1.SessionInfo."""

    session_id: int
    kind: str
    name: str
    labels: Labels
    queues: tuple[str, ...]
    slots: int
    ttl_ms: int
    remaining_ms: int
    tasks_held: int
    locks_held: int
    create_revision: int
    opened_unix_ms: int
    stuck: tuple[str, ...]


def list_sessions(
    state: State,
    kind: str = "",
    limit: int = 0,
    after_session_id: int = 0,
    now_ms: int = 0,
    namespace: str = DEFAULT_NAMESPACE,
) -> tuple[SessionInfo, ...]:
    """Return open sessions by id. An empty kind means all kinds; a `limit` of 0 means 100."""
    count = page_limit(state.limits, limit)
    found: list[int] = []
    step = Step((), after_session_id, False)
    while not step.done and len(found) < count:
        step = session_step(state, kind, count - len(found), step.after, namespace)
        found += step.found
    return tuple(session_info(state, state.sessions[one], now_ms) for one in found)


def session_info(state: State, session: Session, now_ms: int) -> SessionInfo:
    """Return a session in the form in which it is shown."""
    now_ms = max(now_ms, state.now_ms) + state.ctx.held_ms
    return SessionInfo(
        session_id=session.session_id,
        kind=session.kind,
        name=session.name,
        labels=session.labels,
        queues=session.queues,
        slots=session.slots,
        ttl_ms=session.ttl_ms,
        remaining_ms=max(0, session.expires_at_ms - now_ms),
        tasks_held=len(held_by(session, TASK)),
        locks_held=len(held_by(session, LOCK)) + len(held_by(session, SHARE)),
        create_revision=session.session_id,
        opened_unix_ms=session.opened_wall_ms,
        stuck=session.stuck,
    )


def session_step(
    state: State, kind: str, count: int, after: int, namespace: str = DEFAULT_NAMESPACE
) -> Step:
    """Return the ids of up to `count` open sessions of a kind after `after`. An empty kind means
    all kinds."""
    found: list[Any] = []
    last = after
    ids = state.sessions.keys_between(after, inclusive=(False, False))
    for looked_at, session_id in enumerate(ids):
        if len(found) == count or looked_at == STEP_ROWS:
            return Step(tuple(found), last, False)
        last = session_id
        session = state.sessions[session_id]
        shown = session.expires_at_ms > state.ctx.session_ms and session.namespace == namespace
        if shown and (not kind or session.kind == kind):
            found.append(session_id)
    return Step(tuple(found), last, True)
