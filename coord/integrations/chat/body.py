"""Receives the bodies of requests within limits on their size, their time and their total memory.

Clients put the conversation's ID first, so a request is normally authorized before more than its
head has been read. Requests that are not authorized yet have their own share of memory and of the
event loop, so they cannot crowd out the others."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Final

from starlette.requests import ClientDisconnect, Request

from coord.integrations.chat.parts import ChatError
from coord.integrations.chat.protocols.scanning import Model, Scanner

_HEAD_BYTES: Final = 64 * 1024  # a body up to this size needs no share of the memory
_PATIENCE_S: Final = 30.0  # for each further _HEAD_BYTES
_ANONYMOUS_BODIES: Final = 4
_AUTHORIZED_BODIES: Final = 16


class _Share:
    def __init__(self, size: int) -> None:
        self.free_bytes = size
        self._queue = asyncio.Lock()

    async def pause(self) -> None:
        """However many requests are being parsed, one continues per iteration of the loop."""
        async with self._queue:
            await asyncio.sleep(0)


class BodyLimits:
    """What all requests of an application share."""

    def __init__(self, max_bytes: int) -> None:
        self.max_bytes = max_bytes
        self.anonymous = _Share(_ANONYMOUS_BODIES * max_bytes)
        self.authorized = _Share(_AUTHORIZED_BODIES * max_bytes)


class Body:
    """The JSON body of one request. Its methods raise ChatError. Close it to release its memory."""

    def __init__(self, request: Request, limits: BodyLimits) -> None:
        self._limits, self._share, self._held_bytes = limits, limits.anonymous, 0
        self._chunks, self._data, self._is_complete = request.stream(), bytearray(), False
        # Another site cannot send this content type without the server's consent.
        kind = request.headers.get("content-type", "").split(";")[0]
        if kind.strip().lower() != "application/json":
            raise ChatError(415, "Content-Type must be application/json.")
        with suppress(ValueError):
            self._check_size(int(request.headers.get("content-length", "")))

    async def find(self, name: str) -> str:
        """Return a string field, reading as little as possible."""
        await self._receive(_HEAD_BYTES)
        if not self._is_complete:
            with suppress(ChatError):
                return await Scanner(self._data[:_HEAD_BYTES], self._share.pause).find(name)
            await self._receive_all()
        return await Scanner(self._data, self._share.pause).find(name)

    async def read(self, model: type[Model]) -> Model:
        """Return the whole request, which must have been authorized."""
        self._hold(0)
        self._share = self._limits.authorized
        await self._receive_all()
        return await Scanner(self._data, self._share.pause).read(model)

    def close(self) -> None:
        self._hold(0)
        self._data = bytearray()

    async def _receive_all(self) -> None:
        while True:
            self._hold(max(0, len(self._data) - _HEAD_BYTES))
            if self._is_complete:
                return
            await self._receive(len(self._data) + _HEAD_BYTES)

    async def _receive(self, size: int) -> None:
        try:
            async with asyncio.timeout(_PATIENCE_S):
                while len(self._data) < size and not self._is_complete:
                    chunk = await anext(self._chunks, None)
                    self._is_complete = chunk is None
                    self._check_size(len(self._data) + len(chunk or b""))
                    self._data += chunk or b""
        except ClientDisconnect:
            raise ChatError(400, "The request was incomplete.") from None
        except TimeoutError:
            raise ChatError(408, "The request arrived too slowly. Send it again.") from None

    def _check_size(self, size: int) -> None:
        if size > (limit := self._limits.max_bytes):
            raise ChatError(
                413,
                f"The request exceeds {limit:,} bytes. Attach fewer files, or reload the page,"
                " which may be resending those of earlier messages.",
            )

    def _hold(self, size: int) -> None:
        if size - self._held_bytes > self._share.free_bytes:
            raise ChatError(503, "Too many large requests are in progress. Send this one again.")
        self._share.free_bytes -= size - self._held_bytes
        self._held_bytes = size
