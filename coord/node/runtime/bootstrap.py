"""The first administrator: the cluster makes the token valid whose hash stands in the settings of a
node.

From then on the rules for access hold. A token that was revoked stays known, so it does not come
back. A new hash in the settings of a node is the way back in after a lock-out. The leader proposes
its own. Other nodes send theirs to it a moment later, since usually all have the same."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from typing import Final

import structlog

from coord.core.auth.queries import knows_secret
from coord.core.base.levels import LOWEST_LEVEL
from coord.core.base.request import Event
from coord.core.state import State
from coord.node.runtime.parts import Leadership, Part

_WAIT_S: Final = 1.0

log = structlog.get_logger("coord.runtime")


class FirstToken(Part):
    """See the module. `secret_hash` is that of the token in the settings. `send` submits the
    command for it, and returns whether that has worked."""

    def __init__(
        self,
        secret_hash: bytes,
        state: Callable[[], State],
        send: Callable[[bytes], Awaitable[bool]],
    ) -> None:
        self._secret_hash = secret_hash
        self._state = state
        self._send = send
        self._leadership: Leadership | None = None
        self._is_known = False  # which only a restart changes
        self._work: asyncio.Task[None] | None = None

    def on_leader_change(self, leadership: Leadership) -> None:
        """See `Part.on_leader_change`."""
        self._leadership = leadership
        self._look()

    def on_applied(self, events: Iterable[Event]) -> None:
        """See `Part.on_applied`: the feature level may be high enough now."""
        if not self._is_known:
            self._look()

    def end_waits(self, error: Exception) -> None:
        """See `Part.end_waits`."""
        self._is_known = True
        if self._work is not None:
            self._work.cancel()

    def _look(self) -> None:
        """Begin to send the token if it is due."""
        leadership, state = self._leadership, self._state()
        if leadership is None or leadership.leader_id is None or state.level < LOWEST_LEVEL:
            return
        if not self._is_known and self._work is None:
            self._work = asyncio.create_task(self._until_known(), name="first-token")

    async def _until_known(self) -> None:
        """Send the token until the state knows it."""
        leads = self._leadership is not None and self._leadership.is_leader
        if not leads:
            await asyncio.sleep(_WAIT_S)
        while not knows_secret(self._state(), self._secret_hash):
            if await self._send(self._secret_hash):
                log.info(
                    "access.first_token",
                    why="the token from the configuration now authenticates admin",
                )
                break
            await asyncio.sleep(_WAIT_S)
        self._is_known = True
