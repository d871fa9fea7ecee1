"""A model provider on loopback that keeps its own bill."""

from __future__ import annotations

import asyncio
import json
import re
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass

from tests.support.provider_formats import respond

_PROMPT = re.compile(rb"tenant=(\w+) call=(\d+) script=([\w,]+)")


def prompt(tenant: str, call: int, script: str) -> str:
    """Return a prompt whose requests the provider treats as the script says, and any further ones
    as its last entry: "ok", an HTTP status, "drop" the connection halfway through the answer, or
    "hang" there until the client leaves or the provider is `released`."""
    return f"tenant={tenant} call={call} script={script}"


@dataclass
class Request:
    tenant: str
    call: int
    input_tokens: int
    output_tokens: int
    state: str = "open"  # then "billed", "rejected" or "cut"


class BillingProvider:
    """`GET /seen/N` answers once a request of call N has arrived, and `GET /mark/N` adds N to
    `marked`, so that handlers and the test can wait for each other."""

    def __init__(self) -> None:
        self.url = ""
        self.requests: list[Request] = []
        self.seen: Counter[int] = Counter()
        self.marked: set[int] = set()
        self.released: set[int] = set()
        self._connections: set[asyncio.Task[None]] = set()

    @asynccontextmanager
    async def serving(self) -> AsyncIterator[None]:
        server = await asyncio.start_server(self._connected, "127.0.0.1", 0, backlog=1_000)
        self.url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
        try:
            yield
        finally:
            server.close()
            for one in self._connections:
                one.cancel()
            await asyncio.gather(*self._connections, return_exceptions=True)

    def _connected(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = asyncio.create_task(self._serve(reader, writer))
        self._connections.add(task)
        task.add_done_callback(self._connections.discard)

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            with suppress(ConnectionError, asyncio.IncompleteReadError):
                head = (await reader.readuntil(b"\r\n\r\n")).decode()
                method, target, _ = head.split(" ", 2)
                if method == "GET":
                    await self._signal(*target.split("/")[1:])
                    writer.write(_head(200, "text/plain", 0))
                else:
                    length = int(re.search(r"content-length: (\d+)", head.lower())[1])
                    body = await reader.readexactly(length)
                    await self._answer(target.partition("?")[0], body, reader, writer)
                await writer.drain()
        finally:
            writer.close()

    async def _signal(self, kind: str, call: str) -> None:
        if kind == "mark":
            self.marked.add(int(call))
        while not self.seen[int(call)]:  # noqa: ASYNC110
            await asyncio.sleep(0.01)

    async def _answer(
        self, path: str, body: bytes, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        tenant, call, script = (one.decode() for one in _PROMPT.search(body).groups())
        number, actions = len(self.requests), script.split(",")
        request = Request(tenant, int(call), 100 + number, 10 + number % 89)
        action = actions[min(self.seen[request.call], len(actions) - 1)]
        self.requests.append(request)
        self.seen[request.call] += 1
        if action.isdigit():
            request.state = "rejected"
            error = json.dumps({"error": {"code": int(action), "message": "no"}}).encode()
            writer.write(_head(int(action), "application/json", len(error)) + error)
            return
        form, pieces = respond(path, json.loads(body), request.input_tokens, request.output_tokens)
        half, rest = b"".join(pieces[: len(pieces) // 2]), b"".join(pieces[len(pieces) // 2 :])
        writer.write(_head(200, form, len(half + rest)) + half)
        while action != "ok" and request.call not in self.released:
            if action == "drop" or reader.at_eof() or reader.exception():
                request.state = "cut"
                return
            await asyncio.sleep(0.02)
        request.state = "billed"
        writer.write(rest)


def _head(status: int, form: str, length: int) -> bytes:
    return (
        f"HTTP/1.1 {status} X\r\ncontent-type: {form}\r\ncontent-length: {length}\r\n"
        "retry-after-ms: 20\r\nconnection: close\r\n\r\n"
    ).encode()
