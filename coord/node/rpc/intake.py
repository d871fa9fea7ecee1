"""Reading and decompressing requests in bounded memory.

By default, gRPC buffers and decompresses a whole request before the node sees who sent it. So the
node turns gRPC's decompression off, and reads a request only after it has authenticated the caller.
Until then, flow control limits what the caller can send (`UNREAD_BYTES`).

Logins and health checks need no credentials. Only a few of those anonymous requests are read at a
time, and each must arrive quickly.
"""

from __future__ import annotations

import asyncio
import zlib
from collections.abc import AsyncIterator, Awaitable, Hashable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager, contextmanager
from typing import Any, Final

import grpc.aio

from coord.node.rpc.call import RETRY_AFTER_MS
from coord.node.rpc.streams.answer_room import AnswerRoom, NoRoomError
from coord.node.runtime import errors
from coord.node.runtime.errors import CallError, Code, ServiceReason
from coord.node.runtime.gc import wait_for_futures
from coord.node.runtime.shares import Shares

UNREAD_BYTES: Final = 256 * 1024  # the flow-control window of a call
# gRPC accepts this much more than the node does, so that a slightly larger request is refused with
# a reason.
WIRE_SLACK_BYTES: Final = 1024 * 1024
_SMALL_BYTES: Final = 64 * 1024  # decompressed on the event loop, without a reservation
_MAX_DECOMPRESSED_BYTES: Final = 64 * 1024 * 1024  # of all larger requests in progress
_MAX_WAIT_S: Final = 10.0  # for memory to decompress into
_MAX_ANONYMOUS_READS: Final = 16  # gRPC lets each grow to the message limit
_ARRIVAL_S: Final = 2.0
_ARRIVAL_PARTS: Final = 8  # so that the wait stretches while the node's own event loop is late
_MAX_ANONYMOUS_BYTES: Final = 64 * 1024 * 1024
_CALL_BYTES: Final = 16 * 1024  # the memory of an open call, without its request

# gRPC does not say whether a message is compressed, so its first bytes decide. No protobuf message
# begins like gzip. One that begins with field 15 can look like deflate, so that format counts only
# if the whole message decompresses and has the right checksum.
_GZIP: Final = b"\x1f\x8b"
_COMPRESSED: Final = (_GZIP, b"\x78\x01", b"\x78\x5e", b"\x78\x9c", b"\x78\xda")
_EITHER_FORMAT: Final = 32 + zlib.MAX_WBITS


def is_compressed(data: bytes) -> bool:
    """Return whether a message begins like gzip or deflate."""
    return data.startswith(_COMPRESSED)


def decompress(data: bytes, limit: int) -> bytes:
    """Return the plain form of a message. Raises CallError if it is compressed and either damaged
    or larger than `limit`."""
    plain = _decompress_up_to(data, limit) if is_compressed(data) else data
    if plain is None:
        message = f"the decompressed request is larger than the limit of {limit} bytes"
        reason, metadata = ServiceReason.MESSAGE_TOO_LARGE, {"limit": str(limit)}
        raise CallError(Code.RESOURCE_EXHAUSTED, reason, message, metadata=metadata)
    return plain


def _decompress_up_to(data: bytes, limit: int) -> bytes | None:
    """Return None if the plain form is larger than `limit`."""
    decompressor = zlib.decompressobj(_EITHER_FORMAT)
    try:
        plain = decompressor.decompress(data, limit + 1)
    except zlib.error:
        pass
    else:
        if len(plain) > limit:
            return None
        if decompressor.eof and not decompressor.unused_data:
            return plain
    if data.startswith(_GZIP):
        raise errors.invalid("the request is not valid gzip data")
    return data


async def read_request(context: Any) -> bytes:
    """Return the request of a unary call, as it was sent. Raises CallError if there is none."""
    data: bytes = await context.read()
    if not isinstance(data, bytes):  # EOF
        raise errors.invalid("the call has no request message")
    return data


class Decompressor:
    """Decompresses the requests of authenticated callers. Large ones wait for their turn, because a
    few kilobytes can expand to the message limit."""

    def __init__(self, max_message_bytes: int) -> None:
        self._limit = max_message_bytes + WIRE_SLACK_BYTES
        # One reservation can exceed the default limit per owner, so only the fair share applies.
        self._room = AnswerRoom(_MAX_DECOMPRESSED_BYTES, max_owner_bytes=_MAX_DECOMPRESSED_BYTES)
        # Only one, because the C library keeps the freed memory of each thread separately.
        self._thread = ThreadPoolExecutor(1, "decompress")

    @asynccontextmanager
    async def plain(self, data: bytes, owner: Hashable) -> AsyncIterator[bytes]:
        """Yield the plain form of a message that `is_compressed`, and count it while the block
        runs. Raises CallError."""
        plain = await self._take(data, owner)
        try:
            yield plain
        finally:
            self._room.give_back(owner, len(plain))

    async def _take(self, data: bytes, owner: Hashable) -> bytes:
        plain = _decompress_up_to(data, _SMALL_BYTES)
        if plain is not None:
            self._room.take(owner, len(plain))
            return plain
        loop = asyncio.get_running_loop()
        try:
            await self._room.reserve(owner, self._limit, loop.time() + _MAX_WAIT_S)
        except NoRoomError:
            raise errors.busy(RETRY_AFTER_MS) from None
        try:
            plain = await loop.run_in_executor(self._thread, decompress, data, self._limit)
            self._room.take(owner, len(plain))
            return plain
        finally:
            self._room.give_back(owner, self._limit)


class AnonymousReads:
    """The reads in progress from callers without credentials. When there are too many, a new one
    evicts the oldest, so callers that send slowly cannot lock the others out."""

    def __init__(self) -> None:
        self._reads: dict[asyncio.Future[Any], None] = {}  # oldest first

    async def request(self, context: Any, limit: int) -> bytes:
        """Return the only request of a call, decompressed up to `limit`. Raises CallError."""
        return decompress(await self._read(_only_request(context), _ARRIVAL_S), limit)

    async def message(self, context: Any, limit: int) -> bytes | None:
        """Return the next message of a stream, which may be idle, or None at its end. Raises
        CallError."""
        data = await self._read(context.read(), None)
        return decompress(data, limit) if isinstance(data, bytes) else None

    async def _read(self, read: Awaitable[Any], within_s: float | None) -> Any:
        if len(self._reads) >= _MAX_ANONYMOUS_READS:
            oldest = next(iter(self._reads))
            del self._reads[oldest]
            oldest.cancel()
        reading = asyncio.ensure_future(read)
        self._reads[reading] = None
        try:
            for _ in range(_ARRIVAL_PARTS):
                await wait_for_futures({reading}, timeout=within_s and within_s / _ARRIVAL_PARTS)
                if reading.cancelled():
                    break
                if reading.done():
                    return reading.result()
            raise errors.busy(RETRY_AFTER_MS, "a request without credentials arrived too slowly")
        finally:
            self._reads.pop(reading, None)
            if not reading.cancel() and not reading.cancelled():
                reading.exception()  # or asyncio logs it, if the call was cancelled meanwhile
            del reading  # its exception refers to this frame


async def _only_request(context: Any) -> bytes:
    """Also wait for the end of the caller's side, after which gRPC buffers nothing more."""
    data = await read_request(context)
    if await context.read() is not grpc.aio.EOF:
        raise errors.invalid("the call has more than one request message")
    return data


class AnonymousCalls:
    """The memory of the open calls of callers without credentials, shared among connections."""

    def __init__(self) -> None:
        self._shares = Shares(_MAX_ANONYMOUS_BYTES)

    @contextmanager
    def holding(self, connection: str, request_bytes: int) -> Iterator[None]:
        """Count a call while the block runs. Raises CallError if too many are open."""
        size = _CALL_BYTES + request_bytes
        if not self._shares.try_take(connection, size):
            raise errors.busy(RETRY_AFTER_MS, "too many calls without credentials are open")
        try:
            yield
        finally:
            self._shares.give_back(connection, size)
