"""Reads stored data: the rules for sessions in logs of feature level 0, and digests below level
8."""

from __future__ import annotations

from typing import Any, Final

from coord.core.base.context import Context
from coord.core.base.digests import mix_plain, plain_digest
from coord.core.base.request import labels_of
from coord.core.sessions.state import Session, SessionTables, drop_replies

KEEP_ALIVE_DIGEST: Final = plain_digest("session_id", "stuck")
CLOSE_DIGEST: Final = plain_digest("session_id")


def open_digest(crc: int, m: Any) -> int:
    labels = labels_of(m.labels)
    return mix_plain(crc, (m.ttl_ms, m.nonce, m.kind, m.name, labels, tuple(m.queues), m.slots))


def make_room(ctx: Context, tables: SessionTables, session: Session, sequence: int) -> bool:
    """Drop the oldest reply of a full session, as level 0 does instead of refusing the request.
    Return whether the reply to `sequence` is still to be kept."""
    if len(session.replies) >= ctx.limits.max_replies_per_session:
        session.acked_below = session.replies[0] + 1
        drop_replies(tables, session, 1)
    return sequence >= session.acked_below
