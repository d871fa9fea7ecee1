"""The worker's side of a process that runs handlers (`agentnode.runners.process_main`), one after
the other."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import signal
import socket
import sys
from asyncio.subprocess import Process
from typing import Any, Final

from agentnode.base import identity, logs
from agentnode.runners.lease_feed import LeaseFeed

MAX_LINE_BYTES: Final = 2**31  # a claim can carry several large values, in base64


class HandlerProcess:
    """One such process. Each message to and from it is a line of JSON."""

    def __init__(
        self,
        process: Process,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
        leases: LeaseFeed,
    ) -> None:
        self.leases = leases
        self.busy = False  # with a task whose outcome is not known yet
        self._process = process
        self._reader = reader
        self._writer = writer

    @classmethod
    async def start(cls, reference: str, folder: str) -> HandlerProcess:
        """Start a process that loads the handlers from `reference`, in this working directory."""
        ours, theirs = socket.socketpair()
        our_feed, their_feed = socket.socketpair(type=socket.SOCK_DGRAM)
        with theirs, their_feed:
            process = await asyncio.create_subprocess_exec(
                *(
                    sys.executable,
                    "-P",
                    "-X",
                    "faulthandler",
                    "-m",
                    "agentnode.runners.process_main",
                ),
                *(str(theirs.fileno()), str(their_feed.fileno()), reference, *logs.settings()),
                stdin=asyncio.subprocess.PIPE,
                pass_fds=(theirs.fileno(), their_feed.fileno()),
                start_new_session=True,
                cwd=folder,
            )
        identity.hand_over(process)
        reader, writer = await asyncio.open_connection(sock=ours, limit=MAX_LINE_BYTES)
        return cls(process, reader, writer, LeaseFeed(our_feed))

    @property
    def has_ended(self) -> bool:
        """True once the process is gone."""
        return self._process.returncode is not None

    def say(self, message: dict[str, Any]) -> None:
        """Send a message. Nothing happens if the process is gone."""
        if not self._writer.is_closing():
            self._writer.write(json.dumps(message).encode() + b"\n")

    async def hear(self) -> dict[str, Any] | None:
        """Return the next message; None if the process will send no more."""
        with contextlib.suppress(OSError, ValueError):
            if line := await self._reader.readline():
                message: dict[str, Any] = json.loads(line)
                return message
        return None

    def kill(self) -> None:
        """Kill the process, and everything it has started that stayed in its group."""
        if not self.has_ended:
            with contextlib.suppress(ProcessLookupError, PermissionError):
                os.killpg(self._process.pid, signal.SIGKILL)

    async def end(self) -> int:
        """Kill the process, and return its exit code once it is gone."""
        self._writer.close()
        self.leases.end.close()
        self.kill()
        return await self._process.wait()
