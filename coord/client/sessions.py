"""Client and worker sessions."""

from __future__ import annotations

import builtins

from coord.client.context import ClientContext
from coord.client.durations import Duration
from coord.client.paging import Pager
from coord.client.session import CLOSE_SESSION, KEEP_ALIVE
from coord.client.transport.channel import ClientMethod
from coord.client.transport.stale import Stale
from coord.client.types import SessionInfo
from coord.pb import session_pb2 as pb

LIST_SESSIONS = ClientMethod(
    "/coord.v1.Sessions/List", pb.ListSessionsRequest, pb.ListSessionsResponse, bulky=True
)


class Sessions:
    """List, renew and close sessions."""

    def __init__(self, core: ClientContext) -> None:
        self._core = core

    async def list(
        self,
        kind: str = "",
        limit: int | None = None,
        after: int = 0,
        *,
        stale: Stale | None = None,
        timeout_ms: Duration | None = None,
    ) -> builtins.list[SessionInfo]:
        """Return up to `limit` sessions sorted by ID, starting after the ID `after`. `kind` filters
        them to "client" or "worker"."""
        request = pb.ListSessionsRequest(kind=kind, after_session_id=after)
        pager = Pager(self._core, timeout_ms, limit or None, stale)
        return await pager.collect(
            LIST_SESSIONS, request, "sessions", session_from, after_session_id="session_id"
        )

    async def keep_alive(self, session_id: int, *, timeout_ms: Duration | None = None) -> int:
        """Restart the TTL of any session, and return the TTL. A client renews its own session
        automatically. Raises SessionExpiredError if the session has ended."""
        request = pb.KeepAliveRequest(session_id=session_id)
        return (await self._core.read(KEEP_ALIVE, request, timeout_ms)).ttl_ms

    async def close(self, session_id: int, *, timeout_ms: Duration | None = None) -> None:
        """Close any session immediately, such as a stuck worker's. Its locks are released and its
        tasks are requeued. Raises SessionExpiredError if the session has already ended."""
        await self._core.read(
            CLOSE_SESSION, pb.CloseSessionRequest(session_id=session_id), timeout_ms
        )


def session_from(session: pb.SessionInfo) -> SessionInfo:
    return SessionInfo(
        session_id=session.session_id,
        kind=session.kind,
        name=session.name,
        labels=dict(session.labels),
        queues=tuple(session.queues),
        slots=session.slots,
        ttl_ms=session.ttl_ms,
        remaining_ms=session.remaining_ms,
        tasks_held=session.tasks_held,
        locks_held=session.locks_held,
        create_revision=session.create_revision,
        opened_unix_ms=session.opened_unix_ms,
        stuck=tuple(session.stuck_task_ids),
    )
