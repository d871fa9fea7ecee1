"""The streams of those who read the output of tasks.

The leader has the output. Another node relays the whole stream to it. When the leader changes, all
these streams end, and each reader opens another one and goes on from its position.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import Any, Final

import grpc.aio

from coord.core.base.access import Thing
from coord.core.base.refusal import Rejected
from coord.core.state import State
from coord.core.tasks.lifecycle.debouncing import merged_into
from coord.core.tasks.queries import get_task, is_finished
from coord.core.tasks.records import serial_of
from coord.node.codec import wire
from coord.node.rpc.dispatcher import Dispatcher
from coord.node.rpc.forwarding import stream_failure
from coord.node.rpc.needs import queue_of, reads
from coord.node.rpc.services.context import Backend
from coord.node.rpc.status import failure_message, refusal, replication_failure
from coord.node.rpc.streams.protocol import Stream, StreamHandle, StreamService
from coord.node.runtime import errors
from coord.node.runtime.errors import CallError
from coord.node.runtime.gc import wait_for_futures
from coord.node.runtime.output.task_output import End, Feed, News, Reader
from coord.node.runtime.parts import Leadership
from coord.node.runtime.shares import Shares
from coord.pb import output_pb2 as pb
from coord.replication.port import ReplicationError

PATH: Final = "/coord.v1.Output/Follow"
MAX_READERS: Final = 65_536  # at one node
_MESSAGE_BYTES: Final = 256 * 1024
_BEGUN_A_TURN: Final = 64
_BUSY_MS: Final = 1_000
_OVER: Final = (grpc.aio.AioRpcError, grpc.aio.UsageError, asyncio.InvalidStateError)
_NEEDS: Final = reads(Thing.QUEUE, queue_of)
_NEWS: Final = pb.FollowResponse.NEWS_FIELD_NUMBER


class OutputStreams(StreamService["_OutputStream"]):
    """The readers that are connected to this node."""

    path = PATH
    message = pb.FollowRequest

    def __init__(self, backend: Backend, dispatcher: Dispatcher) -> None:
        super().__init__()
        self.backend = backend
        self.dispatcher = dispatcher
        self.max_message_bytes = dispatcher.max_message_bytes
        self.shares = Shares(MAX_READERS)
        self._followed: tuple[str | None, int] = (None, 0)  # the leader and its term
        self._taking_over: asyncio.Task[None] | None = None

    def open(self, handle: StreamHandle) -> _OutputStream:
        """See `StreamService.open`."""
        leadership = self.backend.leadership
        if leadership.is_leader:
            return _ReaderStream(self, handle)
        address = leadership.leader_address()
        if not address or handle.caller.forwarder is not None:
            raise self._moved()
        return _RelayedStream(self, handle, address)

    def on_leader_change(self, leadership: Leadership) -> None:
        """Send all readers to the new leader."""
        known = self.backend.leadership
        if self._followed == (known.leader_id, known.term):
            return
        self._followed = (known.leader_id, known.term)
        for stream in self.streams:
            stream.handle.fail(self._moved())
        if known.is_leader:
            self._taking_over = asyncio.get_running_loop().create_task(self._take_over())

    async def newest(self) -> State:
        """Return the state as `Backend.newest` does. Raises CallError."""
        try:
            state = await self.backend.newest()
        except ReplicationError as error:
            raise replication_failure(error) from error
        self.backend.output.led_since(state.revision)
        return state

    async def _take_over(self) -> None:
        with contextlib.suppress(CallError):  # then the first reader does it
            await self.newest()

    def _moved(self) -> CallError:
        leadership = self.backend.leadership
        return errors.not_leader(leadership.leader_id, leadership.leader_address())


class _OutputStream(Stream):
    def __init__(self, handle: StreamHandle) -> None:
        self.handle = handle
        self.over: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    async def finish(self) -> None:
        """Return when the stream is over, because all tasks have ended that the client reads.
        Raises the error that ends it before."""
        failed = self.handle.failed
        await wait_for_futures({self.over, failed}, return_when=asyncio.FIRST_COMPLETED)
        if failed.done():
            failed.result()

    def leave(self) -> None:
        """See `Stream.leave`."""
        self.handle.fail(errors.shutting_down())


class _ReaderStream(_OutputStream):
    """The stream of a client at the leader."""

    def __init__(self, service: OutputStreams, handle: StreamHandle) -> None:
        super().__init__(handle)
        self._service = service
        self._output = service.backend.output
        self._call = service.dispatcher.call(b"", handle.context)
        self._call.path = PATH
        self._owner = handle.owner
        self._feed = Feed(self._deliver)
        self._readers: dict[int, Reader] = {}
        self._writing = False
        self._is_last = False  # the client follows no further tasks
        handle.outgoing.on_idle = self._written

    async def on_message(self, request: pb.FollowRequest) -> None:
        """See `Stream.on_message`."""
        for name in request.end:
            self._end(name)
        if request.begin:
            state = await self._service.newest()
            for place, task in enumerate(request.begin, start=1):
                self._begin(state, task)
                if place % _BEGUN_A_TURN == 0:
                    await asyncio.sleep(0)

    async def finish(self) -> None:
        """See `Stream.finish`."""
        self._is_last = True
        if self._readers:
            await super().finish()

    async def close(self) -> None:
        """See `Stream.close`."""
        for name in list(self._readers):
            self._end(name)
        self._output.leave(self._feed)
        self._feed.deliver = lambda: None

    def _begin(self, state: State, task: pb.FollowTask) -> None:
        if task.id in self._readers:
            raise errors.invalid(f"task {task.id} is already being followed", "begin.id")
        refused = self._refusal(state, task)
        if refused is not None:
            news = pb.TaskNews(id=task.id, failure=failure_message(refused))
            self.handle.put(pb.FollowResponse(news=[news]).SerializeToString())
            return
        reader = Reader(self._feed, task.id, task.task_id, task.fencing_token, task.number)
        reader.requested = task.task_id if task.follow_replaced else ""
        self._readers[task.id] = reader
        self._output.open(reader)

    def _refusal(self, state: State, task: pb.FollowTask) -> CallError | None:
        namespace = self._call.namespace
        try:
            self._service.backend.rules.check(self._call, _NEEDS, task.task_id, str)
        except CallError as error:
            return error
        if is_finished(state, task.task_id, namespace) is None:
            unknown = get_task(state, task.task_id, namespace=namespace)
            assert isinstance(unknown, Rejected)
            return refusal(unknown)
        found = state.tasks[serial_of(task.task_id)]
        is_replaced = task.follow_replaced and merged_into(state.task_tables, found)
        if task.fencing_token > found.token and not is_replaced:
            return errors.invalid(
                f"{task.task_id} never had fencing token {task.fencing_token}",
                "begin.fencing_token",
            )
        if not self._service.shares.try_take(self._owner, 1):
            return errors.busy(_BUSY_MS)
        return None

    def _end(self, name: int) -> None:
        reader = self._readers.pop(name, None)
        if reader is not None:
            self._output.close(reader)
            self._service.shares.give_back(self._owner, 1)
            if self._is_last and not self._readers and not self.over.done():
                self.over.set_result(None)

    def _deliver(self) -> None:
        """Send what is new. While the client does not read, nothing more is made for it."""
        if self._writing:
            return
        found = self._output.take(self._feed, _MESSAGE_BYTES)
        if found:
            self._writing = True
            self.handle.put(b"".join([wire.field(_NEWS, self._encode(news)) for news in found]))
        for news in found:
            if news.end is not None:
                self._end(news.reader.name)

    def _encode(self, news: News) -> bytes:
        """Return news as a coord.v1.TaskNews, or the refusal if the client may not read the task
        any more."""
        try:
            self._service.backend.rules.check(self._call, _NEEDS, news.reader.task_id)
        except CallError as error:
            self._end(news.reader.name)
            failure = pb.TaskNews(id=news.reader.name, failure=failure_message(error))
            return failure.SerializeToString()
        return encode_news(news, is_durable=self._output.is_durable(news.reader.task_id))

    def _written(self) -> None:
        self._writing = False
        self._output.again(self._feed)


class _RelayedStream(_OutputStream):
    """The stream of a client at another node: everything passes on to the leader and back."""

    def __init__(self, service: OutputStreams, handle: StreamHandle, address: str) -> None:
        super().__init__(handle)
        loop = asyncio.get_running_loop()
        call = service.dispatcher.call(b"", handle.context)
        call.caller = handle.caller
        opening = service.backend.forwarder.open_stream(PATH, call, address)
        self._leader: asyncio.Task[Any] = loop.create_task(opening)
        self._back = loop.create_task(self._pass_back())

    async def on_message(self, request: pb.FollowRequest) -> None:
        """See `Stream.on_message`."""
        leader = await self._leader
        with contextlib.suppress(*_OVER):  # the other direction says why
            await leader.write(request.SerializeToString())

    async def finish(self) -> None:
        """See `Stream.finish`."""
        leader = await self._leader
        with contextlib.suppress(*_OVER):
            await leader.done_writing()
        await super().finish()

    async def close(self) -> None:
        """See `Stream.close`."""
        back, opening = self._back, self._leader
        del self._back, self._leader  # their tracebacks refer to this stream
        back.cancel()
        if not opening.cancel() and not opening.cancelled() and opening.exception() is None:
            opening.result().cancel()
        await wait_for_futures({back, opening})

    async def _pass_back(self) -> None:
        try:
            leader = await self._leader
            while (data := await leader.read()) is not grpc.aio.EOF:
                self.handle.put(data)
                await self.handle.outgoing.flushed()
            self.over.set_result(None)
        except CallError as error:
            self.handle.fail(error)
        except grpc.aio.AioRpcError as error:
            self.handle.fail(stream_failure(error))


def encode_news(news: News, *, is_durable: bool = False) -> bytes:
    """Return news as a coord.v1.TaskNews."""
    head = pb.TaskNews(id=news.reader.name, fencing_token=news.token, is_unknown=news.is_unknown)
    if is_durable:
        head.is_durable = True
    if news.reader.requested not in ("", news.reader.task_id):
        head.merged_into = news.reader.task_id
    end = b"" if news.end is None else pb.TaskNews(end=_end(news.end)).SerializeToString()
    return b"".join([head.SerializeToString(), *news.chunks, end])


def _end(end: End) -> pb.TaskEnd:
    state: Any = end.state
    return pb.TaskEnd(state=state, error=end.error, last_number=end.last_number)
