"""The limit on the bytes of responses that a node holds: those made but not yet read by the client.

Sixteen kilobytes of calls can request gigabytes. So a potentially large response is made only when
there is room for it. The call reserves the maximum size of its response and makes it; from then on
the actual size counts until the response is written. A client that does not read uses up its own
share. Its calls then wait, first come first served, while those of others proceed. When very many
calls wait, further ones are refused with BUSY.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Hashable
from typing import Final

from coord.common.records import NamedTuple
from coord.node.runtime.shares import Shares

MAX_BYTES: Final = 128 * 1024 * 1024
MAX_OWNER_BYTES: Final = 32 * 1024 * 1024
MAX_WAITING: Final = 4_096


class NoRoomError(Exception):
    """No room became available in time, or too many calls are waiting for it already."""


class Reader(NamedTuple):
    """An owner: a connection of a user. A connection that does not read uses up its own share, and
    all connections of a user have one together."""

    connection: str
    user: str


class AnswerRoom:
    """The room for responses on one node. An owner is a `Reader`, or the connection of a client
    that is no user."""

    def __init__(
        self,
        max_bytes: int = MAX_BYTES,
        max_owner_bytes: int = MAX_OWNER_BYTES,
        max_waiting: int = MAX_WAITING,
    ) -> None:
        self._shares = Shares(max_bytes)
        self._users = Shares(max_bytes)
        self._max_owner_bytes = max_owner_bytes
        self._max_waiting = max_waiting
        self._lines: dict[Hashable, deque[_Waiting]] = {}
        self._waiting = 0

    @property
    def bytes_held(self) -> int:
        """The bytes that are reserved, or made but not yet written."""
        return self._shares.used

    @property
    def waiting(self) -> int:
        """The number of calls that wait for room."""
        return self._waiting

    def take(self, owner: Hashable, size: int) -> None:
        """Count this many more bytes for an owner, whether or not there is room."""
        self._shares.take(owner, size)
        if isinstance(owner, Reader):
            self._users.take(owner.user, size)

    async def reserve(self, owner: Hashable, size: int, until: float) -> None:
        """Wait until there is room for `size` bytes and reserve it. The caller must `give_back` it
        later.

        Raises NoRoomError after `until`, an event loop time, or if too many calls wait."""
        if owner not in self._lines and self._fits(owner, size):
            self.take(owner, size)
            return
        if self._waiting >= self._max_waiting:
            raise NoRoomError
        await self._wait(owner, size, until)

    def give_back(self, owner: Hashable, size: int) -> None:
        """Release bytes that are written, or no longer needed."""
        self._shares.give_back(owner, size)
        if isinstance(owner, Reader):
            self._users.give_back(owner.user, size)
        if self._waiting:
            self._let_in()

    async def _wait(self, owner: Hashable, size: int, until: float) -> None:
        loop = asyncio.get_running_loop()
        waiting = _Waiting(size, loop.create_future())
        self._lines.setdefault(owner, deque()).append(waiting)
        self._waiting += 1
        timer = loop.call_at(until, waiting.give_up)
        try:
            await waiting.let_in
        except asyncio.CancelledError:
            if waiting.is_in:
                self.give_back(owner, size)
            raise
        finally:
            timer.cancel()
            if not waiting.is_in:
                self._step_out(owner, waiting)

    def _fits(self, owner: Hashable, size: int) -> bool:
        own = self._shares.of(owner)
        if own and own + size > self._max_owner_bytes:
            return False
        if not self._shares.used:
            return True  # even if the response is larger than the whole room
        if isinstance(owner, Reader) and not self._users.may_take(owner.user, size):
            return False
        return self._shares.may_take(owner, size)

    def _let_in(self) -> None:
        for owner in list(self._lines):
            line = self._lines[owner]
            while line and (line[0].let_in.done() or self._fits(owner, line[0].size)):
                first = line.popleft()
                self._waiting -= 1
                if not first.let_in.done():
                    first.is_in = True
                    self.take(owner, first.size)
                    first.let_in.set_result(None)
            if not line:
                del self._lines[owner]

    def _step_out(self, owner: Hashable, waiting: _Waiting) -> None:
        line = self._lines.get(owner)
        if line is None or waiting not in line:
            return
        line.remove(waiting)
        self._waiting -= 1
        if not line:
            del self._lines[owner]
        self._let_in()


class _Waiting:
    __slots__ = ("is_in", "let_in", "size")

    def __init__(self, size: int, let_in: asyncio.Future[None]) -> None:
        self.size = size
        self.let_in = let_in
        self.is_in = False

    def give_up(self) -> None:
        if not self.let_in.done():
            self.let_in.set_exception(NoRoomError())


class Account:
    """The bytes that one stream holds of its owner's room, until they are written."""

    def __init__(self, room: AnswerRoom, owner: Hashable) -> None:
        self._room = room
        self._owner = owner
        self._held = 0
        self._count = room.take

    def take(self, size: int) -> None:
        """Count bytes that are to be written."""
        self._held += size
        self._count(self._owner, size)

    def give_back(self, size: int) -> None:
        """Release bytes that have been written."""
        self._held -= size
        self._room.give_back(self._owner, size)

    def close(self) -> None:
        """Release everything, because nothing more will be written. It is safe to call this
        twice."""
        held, self._held = self._held, 0
        if held:
            self._room.give_back(self._owner, held)
