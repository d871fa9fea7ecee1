"""Immediate notice of grants that the cluster has ended: by a forced release, or with the session.

One long poll covers many grants. A grant that is released quickly is never polled for, so short
critical sections cost no further call.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from coord.client.context import ClientContext
from coord.client.primitives.methods import AWAIT_LOSS
from coord.client.session import Session
from coord.client.transport.errors import CoordError, SessionExpiredError
from coord.common import clock
from coord.pb import lock_pb2 as pb

_GATHER_S: Final = 0.05
_POLL_MS: Final = 30_000
_GRANTS_PER_POLL: Final = 1_000
_AFTER_ERROR_S: Final = 0.5


class LossWatch:
    """Calls `on_lost` with the fencing token of each watched grant that has ended."""

    def __init__(self, core: ClientContext, on_lost: Callable[[int], None]) -> None:
        self._core = core
        self._on_lost = on_lost
        self._grants: dict[int, tuple[Session, str]] = {}  # by fencing token
        self._uncovered: set[int] = set()  # in no poll
        self._timer: asyncio.TimerHandle | None = None
        self._polls: set[asyncio.Task[None]] = set()

    def add(self, session: Session, name: str, token: int) -> None:
        self._grants[token] = (session, name)
        self._cover_soon(token)

    def remove(self, token: int) -> None:
        self._grants.pop(token, None)
        self._uncovered.discard(token)

    async def close(self) -> None:
        self._grants.clear()
        if self._timer is not None:
            self._timer.cancel()
        for poll in self._polls:
            poll.cancel()
        if self._polls:
            await asyncio.wait(self._polls)

    def _cover_soon(self, token: int) -> None:
        self._uncovered.add(token)
        if self._timer is None:
            self._timer = asyncio.get_running_loop().call_later(_GATHER_S, self._cover)

    def _cover(self) -> None:
        self._timer = None
        session = self._core.keeper.current
        tokens = [token for token in self._uncovered if self._grants[token][0] is session]
        self._uncovered.clear()
        if session is None:
            return
        for start in range(0, len(tokens), _GRANTS_PER_POLL):
            some = {one: self._grants[one][1] for one in tokens[start : start + _GRANTS_PER_POLL]}
            poll = asyncio.get_running_loop().create_task(self._poll(session, some))
            self._polls.add(poll)
            poll.add_done_callback(self._polls.discard)

    async def _poll(self, session: Session, names: dict[int, str]) -> None:
        wait_ms = max(_POLL_MS, clock.sure_contact_ms)
        grants = [pb.GrantId(name=name, fencing_token=token) for token, name in names.items()]
        request = pb.AwaitLossRequest(session_id=session.session_id, grants=grants, wait_ms=wait_ms)
        try:
            reply = await self._core.read(AWAIT_LOSS, request, None, wait_ms=wait_ms)
        except SessionExpiredError:
            self._core.keeper.lost(session)
        except CoordError:  # meanwhile the session's TTL bounds the holders' doubt
            await asyncio.sleep(_AFTER_ERROR_S)
        else:
            for token in reply.lost:
                self._on_lost(token)
        for token in names:
            if token in self._grants:
                self._cover_soon(token)
