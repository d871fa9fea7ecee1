"""The server to which handlers report what they do. It is independent of the cluster.

A report is one TCP connection: the handler sends a line of JSON, reads a line of JSON, and closes.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import secrets
from collections import deque
from typing import Any

from chaos.testbed.proxy import HOST, stop_listening


class Report:
    """A handler that has reached `point`, and waits there until it is answered."""

    def __init__(self, line: bytes, writer: asyncio.StreamWriter) -> None:
        self._writer = writer
        self.is_closed = False  # the handler has read the answer, or no longer waits for it
        self.task_id, self.token, self.value = "", 0, None
        try:
            fields = json.loads(line)
            required = str(fields["task_id"]), int(fields["token"]), str(fields["point"])
            self.task_id, self.token, self.point = required
            self.value = fields.get("value")
        except ValueError, TypeError, KeyError:
            self.point = f"a malformed report: {line[:200].decode(errors='replace').strip()}"

    def answer(self, value: str = "") -> str:
        """Let the handler continue with `value`, by default a unique one. Return that value."""
        value = value or f"{self.point} {secrets.token_hex(4)}"
        self._send({"value": value})
        return value

    def fail(self) -> str:
        """Make the handler raise an error. Return the error's message."""
        message = f"error {secrets.token_hex(4)}"
        self._send({"error": message})
        return message

    def _send(self, answer: dict[str, Any]) -> None:
        if not self.is_closed:
            self._writer.write(json.dumps(answer).encode() + b"\n")


class Ledger:
    """Collects the reports in `unread`, in the order of their arrival. A report whose point is in
    `standing` gets that answer immediately instead."""

    def __init__(self) -> None:
        self.address = ""
        self.unread: deque[Report] = deque()
        self.standing: dict[str, str] = {}
        self._server: asyncio.Server | None = None
        self._writers: set[asyncio.StreamWriter] = set()
        self._reporters: set[str] = set()
        self._ignored: set[str] = set()

    async def listen(self) -> None:
        self._server = await asyncio.start_server(self._serve, HOST, 0)
        self.address = f"{HOST}:{self._server.sockets[0].getsockname()[1]}"

    def clear(self) -> None:
        """Disconnect the waiting handlers, and ignore the tasks that have reported so far."""
        self._ignored |= self._reporters
        self.unread.clear()
        self.standing.clear()
        for writer in self._writers:
            writer.close()

    async def close(self) -> None:
        if self._server is not None:
            await stop_listening(self._server)
            self.clear()
            await self._server.wait_closed()

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._writers.add(writer)
        try:
            # A killed worker resets the connection, and `readline` rejects an overlong line.
            with contextlib.suppress(OSError, ValueError):
                if line := await reader.readline():
                    await self._hold(Report(line, writer), reader)
        finally:
            self._writers.discard(writer)
            writer.close()

    async def _hold(self, report: Report, reader: asyncio.StreamReader) -> None:
        if report.task_id in self._ignored:
            return
        if report.task_id:
            self._reporters.add(report.task_id)
        if report.point in self.standing:
            report.answer(self.standing[report.point])
        else:
            self.unread.append(report)
        try:
            await reader.read(1)
        finally:
            report.is_closed = True
