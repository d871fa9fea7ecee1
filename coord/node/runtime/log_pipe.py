"""Output to a pipe, socket or terminal whose reader may stall.

A thread does the writing. O_NONBLOCK would need no thread, but it would also affect every other
process that shares the pipe."""

from __future__ import annotations

import io
import os
import select
import threading
from collections.abc import Callable
from typing import Final

_MAX_QUEUED_BYTES: Final = 1024 * 1024


class LogPipe(io.TextIOBase):
    """A text stream that never waits for its reader, and drops whole lines while its queue is full.

    Once output flows again, its thread calls `report_dropped` with the number of lines that were
    lost. That function may write to this stream."""

    def __init__(self, fd: int, encoding: str, report_dropped: Callable[[int], None]) -> None:
        self.dropped_lines = 0
        self._fd = fd
        self._encoding = encoding
        self._report_dropped = report_dropped
        self._changed = threading.Condition()  # reentrant, because a finalizer can print a warning
        self._queued = bytearray()
        self._is_writing = False
        self._unfinished = threading.local()  # `print` writes a line and its newline separately
        self._thread = threading.Thread(target=self._run, name="log-pipe", daemon=True)
        self._thread.start()

    def fileno(self) -> int:
        """Return the underlying file descriptor."""
        return self._fd

    def isatty(self) -> bool:
        """Return whether the output goes to a terminal."""
        return os.isatty(self._fd)

    def write(self, text: str) -> int:
        """Queue the lines that `text` completes, or drop them."""
        lines, newline, rest = (getattr(self._unfinished, "text", "") + text).rpartition("\n")
        self._unfinished.text = rest[:_MAX_QUEUED_BYTES]
        if newline:
            data = f"{lines}\n".encode(self._encoding, "backslashreplace")
            is_report = threading.current_thread() is self._thread
            with self._changed:
                if len(self._queued) < _MAX_QUEUED_BYTES or is_report:
                    self._queued += data
                    self._changed.notify_all()
                else:
                    self.dropped_lines += data.count(b"\n")
        return len(text)

    def drain(self, timeout_s: float) -> bool:
        """Block until no line is left to write. Return False after the timeout."""
        with self._changed:
            return self._changed.wait_for(lambda: not (self._queued or self._is_writing), timeout_s)

    def _run(self) -> None:
        reported = 0
        while True:
            with self._changed:
                self._changed.wait_for(lambda: self._queued)
                batch, self._queued = self._queued, bytearray()
                self._is_writing = True
            self._send(batch)
            if not batch and (lost := self.dropped_lines - reported):
                reported += lost
                self._report_dropped(lost)
            with self._changed:
                self.dropped_lines += batch.count(b"\n")
                self._is_writing = False
                self._changed.notify_all()

    def _send(self, batch: bytearray) -> None:
        """Write lines and remove them from `batch`. Some remain if the reader has exited."""
        while batch:
            # Writes of up to PIPE_BUF bytes do not interleave with those of other processes.
            end = batch.rfind(b"\n", 0, select.PIPE_BUF) + 1 or batch.index(b"\n") + 1
            try:
                del batch[: os.write(self._fd, batch[:end])]
            except BlockingIOError:  # another process has set O_NONBLOCK
                select.select([], [self._fd], [])
            except OSError:
                return
