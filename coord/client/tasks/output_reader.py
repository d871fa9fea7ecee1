"""One reader of the output of a task: what has come for it, and what it has not read yet.

A reader that is slower than the output loses the oldest chunks, and gets a gap in their place. It
holds up nobody. `coord.client.tasks.durable_reading` fills such gaps in durable output.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Iterator
from contextlib import suppress
from typing import Final

from coord.client.output_types import OutputEvent
from coord.client.tasks.output_position import Piece, Position
from coord.client.transport.errors import CoordError, UnavailableError
from coord.client.transport.retry import Deadline, given_up
from coord.pb import output_pb2 as pb

MAX_UNREAD_BYTES: Final = 1024 * 1024
_PIECE_BYTES: Final = 200  # that a chunk takes beside its data


class Reader:
    """See the module. `came` is the position up to which chunks have come. `name` is its name on
    the stream. It may be without contact to a node for `timeout_ms`. `may_have_missed`: durable
    output may have changed without a live chunk that shows it."""

    def __init__(self, task_id: str, after: tuple[int, int], timeout_ms: int) -> None:
        self.name = 0
        self.task_id = task_id
        self.came = after
        self.is_over = False
        self.is_durable = self.may_have_missed = False
        self.position = Position(*after)
        self._pieces: deque[Piece] = deque()
        self._size = 0
        self._end: tuple[int, pb.TaskEnd] | None = None
        self._error: CoordError | None = None
        self._timeout_ms = timeout_ms
        self._deadline: Deadline | None = Deadline(timeout_ms)  # None: in contact
        self._trouble: CoordError | None = None
        self._news = asyncio.Event()

    # ---- the side of the stream

    @property
    def has_end(self) -> bool:
        """True once nothing more comes for this reader."""
        return self._end is not None or self._error is not None

    def take(self, news: pb.TaskNews) -> None:
        """Take what a node says of the task."""
        is_first, self._deadline = self._deadline is not None, None
        self.is_durable = self.is_durable or news.is_durable
        if self.is_durable and (is_first or news.is_unknown):
            self.may_have_missed = True
        token = news.fencing_token
        for chunk in news.chunks:
            self._pieces.append(Piece(token, chunk.number, chunk.format, chunk.data))
            self._size += len(chunk.data) + _PIECE_BYTES
            self.came = (token, chunk.number)
        if news.is_unknown:
            self._pieces.append(Piece(token, 0, 0, b""))
            self._size += _PIECE_BYTES
        while self._size > MAX_UNREAD_BYTES and len(self._pieces) > 1:
            self._pop()
        if news.HasField("end"):
            self._end = (token, news.end)
        if self._pieces or self._end or self.may_have_missed:
            self._news.set()

    def lose_contact(self, error: CoordError, *, is_final: bool) -> None:
        """Note that the stream has ended. A final error ends the reader too."""
        self._trouble = error
        if is_final:
            self.fail(error.copy())
        elif self._deadline is None:
            self._deadline = Deadline(self._timeout_ms)
            self._news.set()  # from now on, there is a time limit

    def fail(self, error: CoordError) -> None:
        """End the reader with an error, behind everything that has come."""
        self._error = error
        self._news.set()

    # ---- the side of the one who reads

    @property
    def is_in_contact(self) -> bool:
        return self._deadline is None

    async def wait(self) -> None:
        """Return when there may be something to read. Raises CoordError if there was no contact to
        a node for too long."""
        deadline = self._deadline
        with suppress(TimeoutError):
            async with asyncio.timeout(None if deadline is None else deadline.remaining_s):
                await self._news.wait()
        # Contact without news ends the time limit too, but wakes nobody.
        if self._deadline is not None and not self._news.is_set():
            trouble = self._trouble or UnavailableError(
                "no node answers", "UNREACHABLE", None, True
            )
            raise given_up(trouble, self._deadline)
        self._news.clear()

    def events(self) -> Iterator[OutputEvent]:
        """Yield what there is to read. Raises the error that has ended the reader."""
        while self._pieces and not self.is_durable:
            yield from self.position.chunk(self._pop())
        if not self.is_durable and (end := self.ending()) is not None:
            self.is_over = True
            yield from self.position.end(*end)

    def next_piece(self) -> Piece | None:
        """Remove and return the oldest unread chunk, if there is one."""
        return self._pop() if self._pieces else None

    def ending(self) -> tuple[int, pb.TaskEnd] | None:
        """Return the last attempt and the end of the task, if it has come. Raises the error that
        has ended the reader."""
        if self._end is None and self._error is not None:
            raise self._error
        return self._end

    def _pop(self) -> Piece:
        piece = self._pieces.popleft()
        self._size -= len(piece.data) + _PIECE_BYTES
        return piece
