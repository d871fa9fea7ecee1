"""The stream on which a follower forwards the journal writes of all its clients to the leader.

A unary call costs both nodes several times as much as the step in it. While few calls are in
flight, each leaves immediately. Otherwise the follower collects calls after each message, until the
leader answers a call of that message.

This is an ordinary call stream, except that each call names its own caller. Nothing is sent until
the leader has confirmed the stream.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
from functools import partial
from typing import Any, Final

import grpc.aio

from coord.node.rpc.dispatcher import RerouteError
from coord.node.rpc.status import reason_in
from coord.node.rpc.streams.calls import WELCOME_ID
from coord.node.runtime import errors
from coord.node.runtime.errors import CallError, Code
from coord.node.runtime.gc import wait_for_futures
from coord.pb import stream_pb2 as pb

MAX_CALL_BYTES: Final = 64 * 1024
MAX_WAIT_S: Final = 0.1  # so that one slow call delays the next message only briefly
_MANY_CALLS: Final = 8  # in flight
_FULL_BYTES: Final = 256 * 1024  # a message of this size leaves without waiting
_MAX_OPEN_CALLS: Final = 4_096
# A task that ended as cancelled would keep its traceback, which refers to the task's owner.
_ENDED: Final = (grpc.aio.AioRpcError, grpc.aio.UsageError, asyncio.CancelledError)


class MergedCalls:
    """The calls on one gRPC `stream`. `ended_at` is the event loop time from which it has accepted
    no further ones, or infinity."""

    def __init__(self, stream: Any) -> None:
        self.ended_at = math.inf
        self._stream = stream
        self._loop = asyncio.get_running_loop()
        self._is_welcome = False
        self._open: dict[int, asyncio.Future[bytes]] = {}
        self._unsent: dict[int, tuple[pb.StreamCall, float]] = {}  # with their deadlines
        self._unsent_bytes = 0
        self._cancelled: list[int] = []
        self._last_id = 0
        self._first_awaited_id = 0  # of the last message
        self._has_news = asyncio.Event()
        self._may_send = asyncio.Event()
        self._writer = self._loop.create_task(self._write())
        self._reader = self._loop.create_task(self._read())

    @property
    def has_capacity(self) -> bool:
        """True if `add` may be called."""
        return (
            self._is_welcome
            and self.ended_at == math.inf
            and len(self._open) < _MAX_OPEN_CALLS
            and self._unsent_bytes < 2 * _FULL_BYTES
        )

    def add(self, call: pb.StreamCall, expires_at: float) -> asyncio.Future[bytes]:
        """Send a call soon, and return its response. Cancelling that cancels the call.

        It fails with RerouteError if the call was never sent, and otherwise with CallError."""
        call.id = self._last_id = number = self._last_id + 1
        response = self._open[number] = self._loop.create_future()
        # gRPC enforces no deadline for a call on a stream.
        has_deadline = expires_at != math.inf
        timer = self._loop.call_at(expires_at, _expire, response) if has_deadline else None
        response.add_done_callback(partial(self._drop, number, timer))
        self._unsent[number] = call, expires_at
        self._unsent_bytes += call.ByteSize()
        self._has_news.set()
        if self._unsent_bytes >= _FULL_BYTES:
            self._may_send.set()
        return response

    async def close(self) -> None:
        """End the stream and its calls."""
        self._reader.cancel()
        self._end()
        await wait_for_futures({self._reader, self._writer})

    def _drop(self, number: int, timer: asyncio.TimerHandle | None, _: object) -> None:
        if timer is not None:
            timer.cancel()
        if self._open.pop(number, None) is not None and self._unsent.pop(number, None) is None:
            self._cancelled.append(number)
            self._has_news.set()

    async def _write(self) -> None:
        # The reader learns why a stream has ended.
        with contextlib.suppress(*_ENDED, asyncio.InvalidStateError):
            while True:
                await self._has_news.wait()
                self._has_news.clear()
                if self.ended_at != math.inf or self._stream.done():
                    break
                await self._send()
            await self._stream.done_writing()

    async def _send(self) -> None:
        """Send one message, and wait until the next may follow."""
        batch, now = pb.CallBatch(cancelled=self._cancelled), self._loop.time()
        for call, expires_at in self._unsent.values():
            if expires_at != math.inf:
                call.timeout_ms = max(1, int((expires_at - now) * 1_000))
            batch.calls.append(call)
        self._first_awaited_id = next(iter(self._unsent), 0)
        self._unsent, self._unsent_bytes, self._cancelled = {}, 0, []
        if not batch.calls or len(self._open) < _MANY_CALLS:
            await self._stream.write(batch.SerializeToString())
            return
        self._may_send.clear()
        timer = self._loop.call_later(MAX_WAIT_S, self._may_send.set)
        try:
            await self._stream.write(batch.SerializeToString())
            await self._may_send.wait()
        finally:
            timer.cancel()

    async def _read(self) -> None:
        try:
            with contextlib.suppress(*_ENDED):
                while (data := await self._stream.read()) is not grpc.aio.EOF:
                    batch = pb.AnswerBatch.FromString(data)
                    for answer in batch.answers:
                        self._take(answer)
                    if batch.closing:
                        self._drain()
        finally:
            self._end()

    def _take(self, answer: pb.Answer) -> None:
        number = answer.id
        if number == WELCOME_ID:
            self._is_welcome = True
        elif number >= self._first_awaited_id:
            self._may_send.set()
        response = self._open.pop(number, None)
        if response is None or response.done():
            return
        if answer.HasField("failure"):
            failure = answer.failure
            code, reason = Code(failure.code), reason_in(failure.details)
            response.set_exception(
                CallError(code, reason, failure.message, details=failure.details)
            )
        else:
            response.set_result(answer.response)

    def _drain(self) -> None:
        """Send nothing more. The calls that were sent can still be answered."""
        self.ended_at = min(self.ended_at, self._loop.time())
        for number in self._unsent:
            self._fail(number, RerouteError(errors.no_leader()))
        self._unsent.clear()
        self._has_news.set()
        self._may_send.set()

    def _end(self) -> None:
        self._drain()
        for number in tuple(self._open):
            self._fail(number, errors.outcome_unknown("lost contact with the leader"))
        self._writer.cancel()
        self._stream.cancel()

    def _fail(self, number: int, error: Exception) -> None:
        response = self._open.pop(number)
        if not response.done():
            response.set_exception(error)


def _expire(response: asyncio.Future[bytes]) -> None:
    if not response.done():
        response.set_exception(
            errors.outcome_unknown("the deadline expired before the leader answered")
        )
