"""Invariants of sessions and of the replies that they keep."""

from __future__ import annotations

from collections import Counter
from itertools import pairwise

from coord.core.base.invariants import invariant
from coord.core.base.names import Name
from coord.core.sessions.liveness import is_open
from coord.core.sessions.state import SESSION_TIMER, WORKER_KIND, session_size
from coord.core.state import State


def check(state: State) -> None:
    """Check the invariants. Raises InvariantViolation."""
    _check_sessions(state)
    _check_replies(state)
    _check_account(state)


def _check_sessions(state: State) -> None:
    for session_id, session in state.sessions.items():
        where = session.session_id
        invariant(session_id == session.session_id <= state.revision, "session id", where)
        live = state.ctx.behind or session.expires_at_ms > state.ctx.session_ms
        invariant(live, "open session is not expired", where)
        armed = state.ctx.session_timers.deadline_of(SESSION_TIMER, session_id)
        invariant(armed == session.expires_at_ms, "session timer", (where, armed))
        known = state.session_by_nonce.get(session.nonce_key)
        named = known == session_id or not is_open(state.ctx, state.session_tables, session_id)
        invariant(named, "nonce names its session", (where, known))
    nonces = {session.nonce_key for session in state.sessions.values()}
    invariant(state.session_by_nonce.keys() == nonces, "every nonce has its session")


def _check_replies(state: State) -> None:
    kept = size = 0
    for session_id, session in state.sessions.items():
        sequences = session.replies
        kept += len(sequences)
        limit = state.limits.max_replies_per_session
        invariant(len(sequences) <= limit, "kept replies are bounded", session_id)
        ascending = all(a < b for a, b in pairwise(sequences))
        invariant(ascending, "kept sequences ascend", (session_id, sequences))
        for sequence in sequences:
            at = (session_id, sequence)
            invariant(at in state.replies, "kept reply exists", at)
            wanted = state.level > 0 or sequence >= session.acked_below
            invariant(wanted, "kept reply is not acknowledged", at)
    invariant(kept == len(state.replies), "every kept reply has its session", kept)
    for session_id, session in state.sessions.items():
        own = sum(state.replies[session_id, sequence][2] for sequence in session.replies)
        invariant(own == session.reply_bytes, "bytes of the replies of a session", session_id)
        size += own
    invariant(size == state.reply_bytes, "bytes of kept replies", (size, state.reply_bytes))


def _check_account(state: State) -> None:
    sessions = sum(session_size(session) for session in state.sessions.values())
    invariant(
        sessions == state.session_tables.sessions_size,
        "bytes of sessions",
        (sessions, state.session_tables.sessions_size),
    )
    names = Counter(session.full_name for session in state.sessions.values())
    invariant(names == state.session_tables.sessions_by_name, "sessions by name", names)
    users = dict(Counter([one.user for one in state.sessions.values() if one.user]))
    invariant(users == state.session_tables.sessions_by_user, "sessions by user", users)
    workers: dict[Name, list[int]] = {}
    for session_id, session in state.sessions.items():
        for queue in dict.fromkeys(session.queues if session.kind == WORKER_KIND else ()):
            workers.setdefault((session.namespace, queue), []).append(session_id)
    indexed = {queue: list(ids) for queue, ids in state.session_tables.workers_by_queue.items()}
    invariant(workers == indexed, "workers by queue, in the order of their ids", indexed)
