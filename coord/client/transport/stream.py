"""The stream that calls of this client share to a node.

Calls made in the same turn of the event loop leave in one message. While a message waits to be
taken, the next one gathers. Answers come in any order. A call that was not written when the stream
ended was certainly never sent. The outcome of any other one is unknown, and `Caller` repeats it
under its old sequence.
"""

from __future__ import annotations

import asyncio
from typing import Any, Final

import grpc
import grpc.aio

from coord.client.transport.errors import (
    CoordError,
    OutcomeUnknownError,
    PermissionDeniedError,
    UnauthenticatedError,
    UnavailableError,
    UnimplementedError,
    from_rpc_error,
)
from coord.client.transport.pending import Pending
from coord.common import clock
from coord.pb import stream_pb2 as pb

CALLS_PATH: Final = "/coord.v1.Stream/Calls"
MAX_CALL_BYTES: Final = 256 * 1024  # larger requests travel alone, and hold up nobody
MAX_OPEN_CALLS: Final = 8_000  # a node refuses more than 8,192 on one stream
_MAX_MESSAGE_BYTES: Final = 1024 * 1024


class CallStream:
    """One stream on a channel, which is opened when this object is made. `metadata` holds for all
    its calls. While it is `usable`, it takes further calls."""

    def __init__(
        self, channel: grpc.aio.Channel, metadata: tuple[tuple[str, str], ...] = ()
    ) -> None:
        self.usable = True
        self.broken_at_s: float | None = None  # when its connection was lost
        self._answered = False
        self._loop = asyncio.get_running_loop()
        # None once it has ended: errors keep this object, and a closed channel goes on connecting
        # until nothing refers to it.
        self._stream: Any = channel.stream_stream(CALLS_PATH)(metadata=metadata)
        self._pending: Pending[pb.StreamCall, bytes] = Pending()
        self._cancelled: list[int] = []
        self._last_number = 0
        self._connected = False
        self._writer: asyncio.Task[None] | None = None  # while there is something to write
        self._reader = self._loop.create_task(self._read())

    @property
    def has_capacity(self) -> bool:
        """True if the stream can take another call."""
        return self.usable and len(self._pending) < MAX_OPEN_CALLS

    async def call(
        self, path: str, raw: bytes, timeout_s: float, metadata: tuple[tuple[str, str], ...]
    ) -> bytes:
        """Return the response. Raises CoordError."""
        self._last_number = number = self._last_number + 1
        call = pb.StreamCall(id=number, method=path, request=raw, timeout_ms=int(timeout_s * 1000))
        for key, value in metadata:
            call.metadata[key] = value
        self._pending.add(number, call)
        self._write_soon()
        try:
            return await self._pending.wait(number, timeout_s)
        finally:
            if self._pending.drop(number):
                self._cancelled.append(number)
                self._write_soon()

    def drain(self) -> None:
        """Take no further calls. The stream ends with the last answer."""
        self.usable = False
        self._write_soon()

    async def close(self, error: CoordError) -> None:
        """End at once. Calls under way end with `error`."""
        self._end(error)
        tasks = [task for task in (self._writer, self._reader) if task is not None]
        for task in tasks:
            task.cancel()
        if self._stream is not None:
            self._stream.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    def _write_soon(self) -> None:
        if self._writer is None:
            self._writer = self._loop.create_task(self._write())

    async def _write(self) -> None:
        """Write until nothing waits to be written. After `drain`, say then that no more will be
        written."""
        stream = self._stream
        if stream is None:
            return
        try:
            if not self._connected:
                await stream.wait_for_connection()
                self._connected = True
            while self._pending.queue or self._cancelled:
                if stream.done():
                    return  # before anything is taken off the queue, so it was never sent
                await stream.write(self._next_batch().SerializeToString())
            if self.usable:
                self._writer = None
            else:
                await stream.done_writing()
        except grpc.aio.AioRpcError, grpc.aio.UsageError, asyncio.InvalidStateError:
            return  # the reader learns why the stream has ended
        except asyncio.CancelledError:
            return  # see `_read`

    def _next_batch(self) -> pb.CallBatch:
        batch = pb.CallBatch(cancelled=self._cancelled)
        self._cancelled.clear()
        queue = self._pending.queue
        size = 0
        taken: list[int] = []
        for number, call in queue.items():
            size += len(call.request)
            if taken and size > _MAX_MESSAGE_BYTES:
                break
            taken.append(number)
        batch.calls.extend([queue.pop(number) for number in taken])
        return batch

    async def _read(self) -> None:
        try:
            while (data := await self._stream.read()) is not grpc.aio.EOF:
                self._answered = True
                self._take(pb.AnswerBatch.FromString(data))
        except grpc.aio.AioRpcError as error:
            if error.code() is grpc.StatusCode.UNAVAILABLE:
                self.broken_at_s = clock.now_s()
            self._end(_as_end(error, answered=self._answered))
        except asyncio.CancelledError:
            # Not raised again: the task would keep the traceback, and with it the closed channel.
            self._end(_broken())
        else:
            self._end(_broken())
        finally:
            self._stream = None
            if self._writer is not None:
                self._writer.cancel()  # gRPC may never tell it that the stream has ended

    def _take(self, batch: pb.AnswerBatch) -> None:
        for answer in batch.answers:
            self._pending.answer(answer.id, answer, answer.response)
        if batch.closing:
            self.drain()

    def _end(self, error: CoordError) -> None:
        self.usable = False
        # A refusal can arrive before the first write, at every attempt.
        self._pending.end(error, error if isinstance(error, UnauthenticatedError) else None)
        self._cancelled.clear()


def _as_end(error: grpc.aio.AioRpcError, *, answered: bool) -> CoordError:
    """Return what the end of the stream means for the calls that were written to it. A node that
    refuses a caller from the start has carried out nothing."""
    meaning = from_rpc_error(error)
    refusals = UnauthenticatedError, PermissionDeniedError, UnimplementedError
    refused = isinstance(meaning, refusals) and not answered
    return meaning if refused or isinstance(meaning, UnavailableError) else _broken()


def _broken() -> CoordError:
    return OutcomeUnknownError("the connection was closed", "OUTCOME_UNKNOWN", retryable=True)
