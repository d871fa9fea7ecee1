"""The socket between a worker and its keeper. Each message is a line of JSON."""

from __future__ import annotations

import asyncio
import json
import socket
from collections.abc import Callable
from enum import IntEnum
from typing import Any, Final

_MAX_READ: Final = 256 * 1024


class Standing(IntEnum):
    """What the death of the worker would mean for a task."""

    ORDINARY = 0
    LOST_ONCE = 1  # it is not isolated yet, and may be crashing its second worker
    LAST_CHANCE = 2  # it is isolated, and another lost lease would make it dead


class Link:
    """One end of the socket. No method blocks. `take` receives each message, including those that
    the other process sent just before it died. `on_drained` is called when a backlog is gone."""

    def __init__(
        self,
        end: socket.socket,
        take: Callable[[dict[str, Any]], None],
        on_drained: Callable[[], None] = lambda: None,
    ) -> None:
        end.setblocking(False)
        self.closed = asyncio.Event()
        self._end = end
        self._take = take
        self._on_drained = on_drained
        self._unread = b""
        self._unsent = bytearray()
        self._loop = asyncio.get_running_loop()
        self._loop.add_reader(end, self.read)

    @property
    def has_backlog(self) -> bool:
        return bool(self._unsent)

    def fileno(self) -> int:
        return self._end.fileno()

    def send(self, message: dict[str, Any]) -> None:
        if self.closed.is_set():
            return
        self._unsent += json.dumps(message, separators=(",", ":")).encode() + b"\n"
        self._write()
        if self._unsent:
            self._loop.add_writer(self._end, self._drain)

    def read(self) -> None:
        """Handle all messages that have arrived."""
        while not self.closed.is_set():
            try:
                data = self._end.recv(_MAX_READ)
            except BlockingIOError:
                return
            except OSError:
                data = b""
            if not data:
                self.close()
                return
            *lines, self._unread = (self._unread + data).split(b"\n")
            for line in lines:
                self._take(json.loads(line))

    def close(self) -> None:
        if not self.closed.is_set():
            self.closed.set()
            self._loop.remove_reader(self._end)
            self._loop.remove_writer(self._end)
            self._end.close()

    def _write(self) -> None:
        try:
            del self._unsent[: self._end.send(self._unsent)]
        except BlockingIOError:
            pass
        except OSError:
            self._unsent.clear()  # the other process is gone

    def _drain(self) -> None:
        self._write()
        if not self._unsent:
            self._loop.remove_writer(self._end)
            self._on_drained()
