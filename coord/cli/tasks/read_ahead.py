"""The lines of a file or pipe. A thread reads them ahead, so that nothing blocks the event loop."""

from __future__ import annotations

import asyncio
import io
import os
import select
import threading
from collections import deque
from collections.abc import Buffer, Callable
from contextlib import suppress
from typing import Final

from coord.common.textfiles import TooLargeError, scan_lines

CHUNK_BYTES: Final = 256 * 1024
CHUNK_LINES: Final = 4_000
CHUNKS_AHEAD: Final = 16
LONGEST_LINE: Final = 8 * 1024 * 1024  # a payload of 1 MiB takes up to 6 MiB in JSON

type _Line = tuple[int, str, str]
type _Chunk = tuple[deque[_Line], int] | OSError | None  # with the bytes read; None is the end


class LineTooLongError(Exception):
    """A line that is too long to be a task."""


class _Blocking(io.FileIO):
    """Waits for input on a non-blocking descriptor, whose pauses would look like its end."""

    def readinto(self, buffer: Buffer, /) -> int:
        while (count := super().readinto(buffer)) is None:
            select.select([self], [], [])
        return count


class _Input(io.BufferedReader):
    """Calls `before_read` whenever its buffer is used up, because the next read may block."""

    def __init__(self, descriptor: int, before_read: Callable[[], None]) -> None:
        super().__init__(_Blocking(descriptor, closefd=False), CHUNK_BYTES)
        self.bytes_read = self._buffered = 0
        self._before_read = before_read

    def read1(self, size: int = -1, /) -> bytes:
        if not self._buffered:
            self._before_read()
            self._buffered = len(self.peek())
        data = super().read1(min(size, self._buffered))
        self._buffered -= len(data)
        self.bytes_read += len(data)
        return data


class LineReader:
    """Numbered lines, with a bound on what is in memory. It closes the descriptor at the end."""

    def __init__(self, descriptor: int) -> None:
        self.number = 0
        """The number of the latest line."""
        self.problem = ""
        """Why the latest line could not be decoded, or "" if it could."""
        self.bytes_read = 0
        self._lines: deque[_Line] = deque()
        self._chunks: asyncio.Queue[_Chunk] = asyncio.Queue()
        self._room = threading.Semaphore(CHUNKS_AHEAD)
        self._closed = False
        self._loop = asyncio.get_running_loop()
        # The thread is a daemon, because a read from a terminal or pipe may never return.
        threading.Thread(target=self._run, args=(descriptor,), daemon=True).start()

    @property
    def is_ready(self) -> bool:
        """True when the next line can be had without waiting for the writer of the file."""
        return bool(self._lines) or not self._chunks.empty()

    async def next(self) -> str | None:
        """Return the next line, or None at the end, after which it must not be called again."""
        if not self._lines:
            chunk = await self._chunks.get()
            if chunk is None:
                return None
            if isinstance(chunk, TooLargeError):
                self.number = chunk.line
                raise LineTooLongError
            if isinstance(chunk, OSError):
                raise chunk
            self._room.release()
            self._lines, self.bytes_read = chunk
        self.number, line, self.problem = self._lines.popleft()
        return line

    def close(self) -> None:
        """Read no more."""
        self._closed = True
        self._room.release()

    def _run(self, descriptor: int) -> None:
        try:
            with suppress(RuntimeError):  # the reader or the event loop is closed
                self._read(descriptor)
        finally:
            os.close(descriptor)

    def _read(self, descriptor: int) -> None:
        lines: deque[_Line] = deque()
        error: OSError | None = None

        def flush() -> None:
            if lines:
                self._room.acquire()
                self._send((lines.copy(), file.bytes_read))
                lines.clear()

        try:
            with _Input(descriptor, flush) as file:
                for line in scan_lines(file, LONGEST_LINE):
                    lines.append(line)
                    if len(lines) == CHUNK_LINES:
                        flush()
        except OSError as failure:
            error = failure
        flush()
        self._send(error)

    def _send(self, chunk: _Chunk) -> None:
        if self._closed:
            raise RuntimeError("the reader is closed")
        self._loop.call_soon_threadsafe(self._chunks.put_nowait, chunk)
