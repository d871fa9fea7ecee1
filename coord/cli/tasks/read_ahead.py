"""The lines of a file or pipe. A thread reads them ahead, so that nothing blocks the event loop."""

from __future__ import annotations

import asyncio
import os
import threading
from collections import deque
from typing import Final

from coord.common.textfiles import LineSplitter

CHUNK_BYTES: Final = 256 * 1024
CHUNKS_AHEAD: Final = 16
LONGEST_LINE: Final = 8 * 1024 * 1024  # a payload of 1 MiB takes up to 6 MiB in JSON


class LineTooLongError(Exception):
    """A line that is too long to be a task."""


class LineReader:
    """Numbered lines, with a bound on what is in memory. It closes the descriptor at the end."""

    def __init__(self, descriptor: int) -> None:
        self.number = 0
        """The number of the latest line."""
        self.bytes_read = 0
        self._lines: deque[str] = deque()
        self._splitter = LineSplitter()
        self._at_end = False
        self._chunks: asyncio.Queue[bytes | OSError] = asyncio.Queue()
        self._room = threading.Semaphore(CHUNKS_AHEAD)
        self._closed = False
        self._loop = asyncio.get_running_loop()
        # The thread is a daemon, because a read from a terminal or pipe may never return.
        threading.Thread(target=self._read, args=(descriptor,), daemon=True).start()

    @property
    def is_ready(self) -> bool:
        """True when the next line can be had without waiting for the writer of the file."""
        return bool(self._lines) or not self._chunks.empty()

    async def next(self) -> str | None:
        """Return the next line, or None at the end."""
        while not self._lines and not self._at_end:
            await self._next_chunk()
        if not self._lines:
            return None
        self.number += 1
        return self._lines.popleft()

    def problem_in(self, line: str) -> str:
        """Return why a line could not be decoded, or "" if it could."""
        return self._splitter.problem_in(line)

    def close(self) -> None:
        """Read no more."""
        self._closed = True
        self._room.release()

    async def _next_chunk(self) -> None:
        chunk = await self._chunks.get()
        if isinstance(chunk, OSError):
            raise chunk
        self._room.release()
        self.bytes_read += len(chunk)
        self._at_end = not chunk
        self._lines.extend(self._splitter.feed(chunk))
        if self._splitter.pending > LONGEST_LINE:
            self.number += 1
            raise LineTooLongError

    def _read(self, descriptor: int) -> None:
        chunk: bytes | OSError = b"-"
        try:
            while chunk and not isinstance(chunk, OSError):
                self._room.acquire()
                if self._closed:
                    return
                try:
                    chunk = os.read(descriptor, CHUNK_BYTES)
                except OSError as error:
                    chunk = error
                self._loop.call_soon_threadsafe(self._chunks.put_nowait, chunk)
        except RuntimeError:  # the event loop is closed
            return
        finally:
            os.close(descriptor)
