"""The session commands: requests to commands, replies to responses."""

from __future__ import annotations

from typing import Final

from google.protobuf.message import Message

from coord.core.base.limits import LIMITS
from coord.core.sessions.commands import (
    CloseSession,
    KeepAlive,
    OpenSession,
    SessionKept,
    SessionOpened,
)
from coord.node.codec.lookup import Lookup
from coord.node.codec.row import Counted, Kind, row_of
from coord.pb import session_pb2


class SessionKind(Kind):
    """The session commands."""

    OPEN_SESSION = 1
    KEEP_ALIVE = 2
    CLOSE_SESSION = 3


K = SessionKind


def _open_session(m: session_pb2.OpenSessionRequest) -> OpenSession:
    return OpenSession(
        m.ttl_ms, m.nonce, m.kind or "client", m.name, dict(m.labels), tuple(m.queues), m.slots
    )


def _opened(command: OpenSession, reply: SessionOpened, lookup: Lookup) -> Message:
    return session_pb2.OpenSessionResponse(
        session_id=reply.session_id,
        ttl_ms=reply.ttl_ms,
        accepts_compression=True,
    )


def _keep_alive(m: session_pb2.KeepAliveRequest) -> KeepAlive:
    if not m.HasField("report"):
        return KeepAlive(m.session_id)
    return KeepAlive(m.session_id, tuple(m.report.stuck_task_ids))


ROWS: Final = (
    row_of(
        K.OPEN_SESSION,
        OpenSession,
        _open_session,
        _opened,
        counted=(
            Counted("queues", LIMITS.max_queues_per_call),
            Counted("labels", LIMITS.max_labels),
        ),
    ),
    row_of(K.KEEP_ALIVE, KeepAlive, _keep_alive, reply=SessionKept),
    row_of(K.CLOSE_SESSION, CloseSession),
)
