"""Calls that share a stream. They are read as they arrive, served concurrently, and answered as
they end.

A unary call costs gRPC several times as much as a message on an open stream. So clients send their
calls in batches over one stream. Each call is served exactly like a unary call. Responses that are
ready at the same time are sent in one message; while that message is being sent, the next one
fills.

When the node shuts down, it announces that and answers the calls it has; the client then ends the
stream. If the stream breaks, its calls are cancelled, like those of a broken connection.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

from coord.node.codec import wire
from coord.node.rpc.call import MERGED_KEY, CallContext, MergedContext
from coord.node.rpc.status import failure_message
from coord.node.rpc.streams.protocol import Stream, StreamHandle, StreamService
from coord.node.runtime import errors
from coord.node.runtime.errors import CallError
from coord.node.runtime.gc import wait_for_futures
from coord.node.runtime.slices import cancel_all
from coord.pb import stream_pb2 as pb

PATH: Final = "/coord.v1.Stream/Calls"
WELCOME_ID: Final = 0  # of the answer that accepts a follower's stream: `coord.node.rpc.merging`
_RETRY_AFTER_MS: Final = 100
_MAX_OPEN_CALLS: Final = 8_192  # of one stream
_BEGUN_A_TURN: Final = 64
_MAX_ANSWER_BYTES: Final = 64 * 1024 * 1024
_ANSWERS_FIELD: Final = pb.AnswerBatch.ANSWERS_FIELD_NUMBER
_CLOSING: Final = pb.AnswerBatch(closing=True).SerializeToString()

Answer = Callable[[str, bytes, CallContext], Awaitable[bytes | CallError]]
"""A function that serves one call, given its path, request and context. It never raises, unless it
is cancelled."""


class CallStreams(StreamService["_ClientStream"]):
    """The service for streams of calls. Each call has its own limit, and during a shutdown each
    call is refused individually."""

    path = PATH
    message = pb.CallBatch
    to_the_last = True

    def __init__(self, answer: Answer) -> None:
        super().__init__()
        self._answer = answer

    def open(self, handle: StreamHandle) -> _ClientStream:
        """See `StreamService.open`."""
        return _ClientStream(self._answer, handle)


class _ClientStream(Stream):
    def __init__(self, answer: Answer, handle: StreamHandle) -> None:
        self._answer = answer
        self._handle = handle
        self._peer = handle.context.peer()
        self._metadata = handle.context.metadata
        self._caller = handle.caller
        self._owner = handle.owner
        self._loop = asyncio.get_running_loop()
        self._open: dict[int, asyncio.Task[None]] = {}
        self._context = CallContext
        if self._caller.forwarder is not None and MERGED_KEY in self._metadata:
            self._context = MergedContext
            self._put(pb.Answer(id=WELCOME_ID))

    async def on_message(self, batch: pb.CallBatch) -> None:
        """See `Stream.on_message`."""
        for number in batch.cancelled:
            self._cancel(number)
        for place, call in enumerate(batch.calls, start=1):
            if call.id in self._open:
                raise errors.invalid(f"call {call.id} is already in progress", "id")
            self._begin(call)
            if place % _BEGUN_A_TURN == 0:
                await asyncio.sleep(0)

    async def finish(self) -> None:
        """See `Stream.finish`."""
        if self._open:
            await wait_for_futures(list(self._open.values()))

    def leave(self) -> None:
        """See `Stream.leave`."""
        self._handle.put(_CLOSING)

    async def close(self) -> None:
        """See `Stream.close`."""
        tasks, self._open = self._open, {}  # the traceback of a cancelled one refers to this stream
        await cancel_all(tasks.values())

    def _begin(self, call: pb.StreamCall) -> None:
        if len(self._open) >= _MAX_OPEN_CALLS:
            self._put(_failure(call.id, errors.busy(_RETRY_AFTER_MS)))
            return
        metadata = self._metadata
        if own := call.metadata:
            metadata = {**metadata, **{key: own[key] for key in own}}  # far faster than `**own`
        context = self._context(
            self._loop, metadata, call.timeout_ms, self._peer, self._caller, self._owner
        )
        serving = self._serve(call.id, call.method, call.request, context)
        self._open[call.id] = self._loop.create_task(serving)

    def _cancel(self, number: int) -> None:
        task = self._open.pop(number, None)
        if task is not None:
            task.cancel()

    async def _serve(self, number: int, path: str, raw: bytes, context: CallContext) -> None:
        try:
            outcome = await self._answer(path, raw, context)
        except asyncio.CancelledError:
            if self._open.pop(number, None) is not None:  # not cancelled by the client
                self._put(_failure(number, errors.outcome_unknown("the call was abandoned")))
            raise
        if self._open.pop(number, None) is None:
            return
        if isinstance(outcome, CallError):
            self._put(_failure(number, outcome))
        elif len(outcome) > _MAX_ANSWER_BYTES:
            self._put(_failure(number, errors.response_too_large(_MAX_ANSWER_BYTES)))
        else:
            answer = pb.Answer(id=number, response=outcome)
            if context.trailing:
                answer.trailing.update(context.trailing)
            self._put(answer)

    def _put(self, answer: pb.Answer) -> None:
        self._handle.put(wire.field(_ANSWERS_FIELD, answer.SerializeToString()))


def _failure(number: int, error: CallError) -> pb.Answer:
    return pb.Answer(id=number, failure=failure_message(error))
