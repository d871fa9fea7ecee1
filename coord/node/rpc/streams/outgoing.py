"""The outgoing side of a stream. Parts that are added while one message is being sent go together
into the next one. Parts are serialized fields of the stream's message."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable
from typing import Final

from coord.node.rpc.streams.answer_room import Account, AnswerRoom
from coord.node.runtime.gc import wait_for_futures

MAX_MESSAGE_BYTES: Final = 1024 * 1024  # for combined parts; a larger part is sent alone
MAX_UNSENT_BYTES: Final = 16 * 1024 * 1024
LAST_WRITE_S: Final = 1.0


class Outgoing:
    """The writer of a stream. `write` sends one message and returns when the other side's
    flow-control window has accepted it. `account` counts the bytes that wait to be written.
    `on_idle` is called when everything is written."""

    def __init__(
        self, write: Callable[[bytes], Awaitable[object]], account: Account | None = None
    ) -> None:
        self._write = write
        self._account = account or Account(AnswerRoom(), "")
        self._parts: deque[bytes] = deque()
        self._unsent_bytes = 0
        self._writer: asyncio.Task[None] | None = None  # while there is something to write
        self._sent = asyncio.Event()
        self._ended = False
        self.on_idle: Callable[[], object] | None = None

    def put(self, part: bytes) -> None:
        """Send this part soon. After `end` it is dropped, because nobody can receive it."""
        if self._ended:
            return
        self._parts.append(part)
        self._unsent_bytes += len(part)
        self._account.take(len(part))
        if self._writer is None:
            self._writer = asyncio.get_running_loop().create_task(self._run())

    async def room(self) -> None:
        """Wait until the other side has accepted most of the outgoing bytes. This is the
        back-pressure."""
        while self._unsent_bytes > MAX_UNSENT_BYTES:
            self._sent.clear()
            await self._sent.wait()

    async def flushed(self) -> None:
        """Wait until everything is written, or cannot be."""
        if self._writer is not None:
            await wait_for_futures([self._writer])

    def end(self) -> None:
        """Accept no further parts. Earlier parts are still written."""
        self._ended = True

    async def close(self) -> None:
        """Stop writing. This waits briefly for a message that is being sent: if a stream is ended
        in the middle of its first message, gRPC loses its status, and the other side waits
        forever."""
        self.end()
        self._parts.clear()
        writer = self._writer
        try:
            if writer is not None:
                await wait_for_futures({writer}, timeout=LAST_WRITE_S)
                writer.cancel()
                await wait_for_futures({writer})
        finally:  # gRPC cancels the call when its client disconnects
            if writer is not None:
                writer.cancel()
            self._writer = self.on_idle = None  # both refer back to this object
            self._account.close()

    async def _run(self) -> None:
        """Write until no parts are left. If a write fails, the stream has ended. gRPC reports that
        to the reader, and nothing more is written."""
        while self._parts:
            message = self._next_message()
            try:
                await self._write(message)
            except Exception:  # gRPC has no public type for this error
                self.end()
                return
            self._account.give_back(len(message))
            self._sent.set()
        self._writer = None
        if self.on_idle is not None:
            self.on_idle()

    def _next_message(self) -> bytes:
        taken = [self._parts.popleft()]
        size = len(taken[0])
        while self._parts and size + len(self._parts[0]) <= MAX_MESSAGE_BYTES:
            taken.append(self._parts.popleft())
            size += len(taken[-1])
        self._unsent_bytes -= size
        return b"".join(taken)
