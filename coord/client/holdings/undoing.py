"""Undoes a claim or a lock request that failed or was cancelled before its caller got the result.

The undo is tried for a few seconds only. A later repeat of the request, from any process, takes
over the same session, and an undo that was still running would then release that caller's holding.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Final

from coord.client.holdings.lock_sets import NOT_HELD
from coord.client.holdings.sessions import HoldingSessions, find_session
from coord.client.primitives.methods import LEAVE_LOCK
from coord.client.tasks.methods import CLAIM
from coord.client.transport.channel import ClientMethod, Rep, Req
from coord.client.transport.errors import CoordError, SessionExpiredError
from coord.client.types import SessionInfo, TaskHandle
from coord.pb.lock_pb2 import JoinLockRequest, LeaveLockRequest
from coord.pb.task_pb2 import ClaimRequest

_UNDO_MS: Final = 5_000


class UndoableSessions(HoldingSessions):
    """The same sessions as `base`, for one request. `created` has those that the request has opened
    and not closed, but none from earlier requests."""

    def __init__(self, base: HoldingSessions) -> None:
        super().__init__(base.client, base._labels, attached=False)
        self._owner, self._scope = base._owner, base._scope
        self.created: dict[int, SessionInfo] = {}
        self._claim: tuple[ClaimRequest, int] | None = None  # the last one, and its sequence
        self._links: dict[int, tuple[SessionInfo, str]] = {}  # to a handle's root and its group

    async def open(
        self, holder: str, request: object, ttl_ms: int, labels: Mapping[str, str]
    ) -> tuple[SessionInfo, bool]:
        session, is_new = await super().open(holder, request, ttl_ms, labels)
        if is_new:
            self.created[session.session_id] = session
        return session, is_new

    async def write(
        self, session: SessionInfo, method: ClientMethod[Req, Rep], request: Any, sequence: int = 0
    ) -> Rep:
        if isinstance(request, ClaimRequest):
            self._claim = request, sequence
        elif isinstance(request, JoinLockRequest) and request.kind == "group":
            self._links[int(request.holder)] = session, request.name
        return await super().write(session, method, request, sequence)

    async def close(self, session_id: int) -> None:
        """Close a session. Closing alone would count a lost lease against its task, or make the
        handle that it was added to report a lost lock."""
        if session_id in self.created:
            if self._claim is not None:
                await self._release_task(session_id, *self._claim)
            if session_id in self._links:
                await self._unlink(session_id, *self._links[session_id])
        await super().close(session_id)
        self.created.pop(session_id, None)

    async def undo(self) -> None:
        """Close the created sessions. If the cluster cannot be reached, they stay in `created`."""
        with suppress(CoordError, TimeoutError):
            async with asyncio.timeout(min(self.client._core.timeout_ms, _UNDO_MS) / 1_000):
                for session_id in tuple(self.created):
                    await self.close(session_id)

    async def _unlink(self, session_id: int, root: SessionInfo, group: str) -> None:
        leave = LeaveLockRequest(kind="group", name=group, holder=str(session_id), release=True)
        with suppress(SessionExpiredError, *NOT_HELD):
            await self.write(root, LEAVE_LOCK, leave)

    async def _release_task(self, session_id: int, claim: ClaimRequest, sequence: int) -> None:
        session = await find_session(self.client, session_id)
        if session is not None and session.tasks_held:
            claim.wait_ms = 0
            for task in (await self.write(session, CLAIM, claim, sequence)).tasks:
                with suppress(*NOT_HELD):
                    await self.client.tasks.release(TaskHandle(task.task_id, task.fencing_token))
