"""Deduplication: each request of a session is applied at most once (Raft dissertation, section
6.3).

A session keeps the reply to every request until the client acknowledges it (`acked_below`). A
request below `acked_below` was applied and its reply is no longer kept. It is refused, so that
nothing can be applied twice. Requests may arrive in any order.

A digest of the request is kept beside the reply, so that a different request with the same sequence
is refused and does not get that reply. When there is no more room for replies, new requests are
refused until the client acknowledges some."""

from __future__ import annotations

from bisect import bisect_left, insort
from collections.abc import Callable
from typing import Any, Final

from coord.core.base.context import Context
from coord.core.base.digests import is_legacy
from coord.core.base.levels import BOUNDS_LEVEL, DEDUPE_LEVEL, DERIVED_DIGESTS_LEVEL, QUOTAS_LEVEL
from coord.core.base.refusal import Reason, Rejected
from coord.core.base.request import RequestId
from coord.core.batch import Command, Reply
from coord.core.sessions import legacy
from coord.core.sessions.state import Session, SessionTables, drop_replies

_DROPPED_AT_ONCE: Final = 128

DigestOf = Callable[[Any, bool], int]
"""A function that returns the digest of a command, by the legacy rule if the flag is set."""


def find_reply(
    ctx: Context,
    tables: SessionTables,
    session: Session,
    request_id: RequestId,
    command: Command,
    digest_of: DigestOf,
) -> Reply | None:
    """Return the kept reply; or a refusal if the reply is no longer kept, another request used the
    sequence, or there is no room; or None if the request is to be applied.

    This also drops the replies that the client has acknowledged. `session` must come from
    `edit`."""
    if request_id.acked_below > session.acked_below:  # noqa: PLR1730 - faster than max()
        session.acked_below = request_id.acked_below
    replies = session.replies
    if replies and replies[0] < session.acked_below:
        _drop_acknowledged(ctx, tables, session)
    sequence = request_id.sequence
    if sequence < session.acked_below:
        return Rejected(
            Reason.SEQUENCE_FORGOTTEN,
            f"the reply of request {sequence} was given up; kept are {session.acked_below} and up",
            (("acked_below", str(session.acked_below)),),
        )
    kept = tables.replies.get((session.session_id, sequence))
    if kept is None:
        limits = ctx.limits
        if (
            len(replies) < limits.max_replies_per_session
            and session.reply_bytes < limits.max_reply_bytes_per_session
        ) or ctx.level < QUOTAS_LEVEL:
            return None
        return _no_room(ctx, session)
    reply, digest, _ = kept
    if digest and digest != digest_of(command, is_legacy(digest)):
        return _reused(session, sequence)
    return reply


def keep_reply(
    ctx: Context,
    tables: SessionTables,
    session: Session,
    sequence: int,
    reply: Reply,
    command: Command,
    digest_of: DigestOf,
) -> None:
    """Keep the reply to a new request, if it is worth keeping."""
    kinds = tables.reply_kinds
    if not kinds.worth_keeping(reply):
        return
    digest, kept = 0, session.replies
    if ctx.level >= DEDUPE_LEVEL:
        digest = digest_of(command, ctx.level < DERIVED_DIGESTS_LEVEL)
    elif not legacy.make_room(ctx, tables, session, sequence):
        return
    size = kinds.size_of(reply)
    tables.replies.insert((session.session_id, sequence), (reply, digest, size))
    session.reply_bytes += size
    tables.reply_bytes += size
    if kept and sequence < kept[-1]:
        insort(kept, sequence)
    else:
        kept.append(sequence)


def _drop_acknowledged(ctx: Context, tables: SessionTables, session: Session) -> None:
    """Drop a part of the acknowledged replies. Every request removes more than it adds, and none
    has to pay for thousands. Below BOUNDS_LEVEL, all of them are dropped."""
    gone = bisect_left(session.replies, session.acked_below)
    if ctx.level >= BOUNDS_LEVEL and session.reply_bytes < ctx.limits.max_reply_bytes_per_session:
        gone = min(gone, _DROPPED_AT_ONCE)
    drop_replies(tables, session, gone)


def _no_room(ctx: Context, session: Session) -> Rejected:
    limits = ctx.limits
    if len(session.replies) >= limits.max_replies_per_session:
        return _full(session, "max_replies_per_session", limits.max_replies_per_session, "")
    limit = limits.max_reply_bytes_per_session
    return _full(session, "max_reply_bytes_per_session", limit, " bytes of")


def _full(session: Session, name: str, limit: int, unit: str) -> Rejected:
    return Rejected(
        Reason.LIMIT_EXCEEDED,
        f"session {session.session_id} keeps {limit}{unit} replies that are not acknowledged; "
        "acknowledge those that have arrived by header.acked_below",
        (("field", "header.acked_below"), ("limit", str(limit)), ("name", name)),
    )


def _reused(session: Session, sequence: int) -> Rejected:
    return Rejected(
        Reason.SEQUENCE_REUSED,
        f"sequence {sequence} of session {session.session_id} was used for another request, which "
        "was carried out; this one was not: send it under a new sequence",
        (("sequence", str(sequence)), ("session_id", str(session.session_id))),
    )
