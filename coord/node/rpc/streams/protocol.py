"""The common protocol of streaming services: the part of each kind, and the part that all kinds
share.

Each kind of stream is a `StreamService`. It opens a `Stream` for each client, which receives the
client's messages. A `StreamHost` does the rest for all kinds: it authenticates clients, reads,
refuses, ends streams and keeps track of the open ones.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from typing import Any, Generic, TypeVar

import grpc
import grpc.aio
from google.protobuf.message import DecodeError, Message

from coord.node.rpc.call import STRANGER, CallContext, Caller, owner_of
from coord.node.rpc.intake import Decompressor, is_compressed
from coord.node.rpc.status import abort, like_etcd
from coord.node.rpc.streams.answer_room import Account, AnswerRoom, Reader
from coord.node.rpc.streams.callers import StreamCallers
from coord.node.rpc.streams.outgoing import Outgoing
from coord.node.runtime import errors
from coord.node.runtime.errors import CallError
from coord.node.runtime.gc import drop_frames, wait_for_futures
from coord.node.runtime.parts import Part

AuthenticateStream = Callable[[str, Any], Awaitable[Caller]]
"""A function that returns the caller that opens a stream of this path, given gRPC's context. It
raises CallError if the caller may not do so."""


class StreamHandle:
    """The connection of one open stream to its client. `context` is shared by all calls that are
    made on behalf of the client. `caller` is the caller that opened the stream, and `owner` is
    whoever shares of the node are counted for."""

    def __init__(self, context: Any, room: AnswerRoom, caller: Caller = STRANGER) -> None:
        self._loop = asyncio.get_running_loop()
        metadata = dict(context.invocation_metadata() or ())
        self.caller = caller
        self.owner = owner_of(caller.user) if caller.user else context.peer()
        self.context = CallContext(self._loop, metadata, 0, context.peer(), caller, self.owner)
        reader = Reader(context.peer(), caller.user) if caller.user else self.owner
        self.reader = reader
        # Sends one message. It is for streams whose messages must not be merged.
        self.write: Callable[[bytes], Awaitable[object]] = context.write
        self.outgoing = Outgoing(context.write, Account(room, reader))
        # Sends a part soon. A part is one or several fields of the stream's message.
        self.put = self.outgoing.put
        self.failed: asyncio.Future[None] = self._loop.create_future()

    @contextmanager
    def kept_by(self, callers: StreamCallers | None) -> Iterator[None]:
        """Count the stream of this caller while the block runs. Raises CallError if there are too
        many."""
        if callers is None:
            yield
            return
        callers.add(self)
        try:
            yield
        finally:
            callers.remove(self)

    def fail(self, error: CallError) -> None:
        """End the stream with an error, because this node can do nothing more for the client."""
        drop_frames(error)
        if not self.failed.done():
            self.failed.set_exception(error)


class Stream:
    """One open stream of a service. A subclass overrides the methods it needs."""

    async def on_message(self, message: Any) -> None:
        """Handle a message from the client. Raises CallError to end the stream."""
        raise NotImplementedError

    async def finish(self) -> None:
        """Return once the client has all its responses, because it has ended its side."""

    def leave(self) -> None:
        """Tell the client to use another node, because this one is shutting down."""

    async def close(self) -> None:
        """Cancel everything in progress, because the stream is over, for whatever reason. It
        must also break the stream's reference cycles: see `coord.node.runtime.gc`."""


AnyStream = TypeVar("AnyStream", bound=Stream)


class StreamService(Part, Generic[AnyStream]):
    """A kind of stream. `path` is its method, `message` is the type that clients send, and
    `streams` holds the open streams.

    `max_message_bytes` limits one message; 0 leaves the limit to gRPC. By default, no new streams
    are accepted after the node has announced its shutdown, and open ones are told to leave at that
    time. With `to_the_last`, streams continue and new ones are accepted until the node refuses
    calls. Then they are told to leave."""

    path: str
    message: type[Message]
    max_message_bytes = 0
    to_the_last = False
    is_etcd = False  # errors have etcd's codes and texts

    def __init__(self) -> None:
        self.streams: set[AnyStream] = set()

    @property
    def name(self) -> str:
        """The full protobuf name of the service that has this method."""
        return self.path.split("/")[1]

    def open(self, handle: StreamHandle) -> AnyStream:
        """Return the stream for a client that opens one. Raises CallError to refuse it."""
        raise NotImplementedError


class StreamHost:
    """The host of one kind of stream. `authenticate` decides who may open a stream; without it,
    everybody may. `callers` ends the streams of those who may no longer be here."""

    def __init__(
        self,
        service: StreamService[Any],
        room: AnswerRoom,
        decompressor: Decompressor,
        authenticate: AuthenticateStream | None = None,
        callers: StreamCallers | None = None,
    ) -> None:
        self._callers = callers
        self.service = service
        self._room = room
        self._decompressor = decompressor
        self._authenticate = authenticate
        self._closing = False

    def rpc_handler(self) -> grpc.RpcMethodHandler[bytes, bytes]:
        """Return the method in the form that gRPC needs."""
        return grpc.stream_stream_rpc_method_handler(self._serve)

    def announce_leaving(self) -> None:
        """Announce the shutdown of the node, which still serves calls."""
        if not self.service.to_the_last:
            self.close()

    def close(self) -> None:
        """Tell all clients to leave, because the node is shutting down. It is safe to call this
        twice."""
        if self._closing:
            return
        self._closing = True
        for stream in tuple(self.service.streams):
            stream.leave()

    async def _serve(self, _: Any, context: Any) -> None:
        try:
            handle = StreamHandle(context, self._room, await self._caller(context))
            with handle.kept_by(self._callers):
                await self._run(self.service.open(handle), handle, context)
        except CallError as error:
            drop_frames(error)
            await abort(context, like_etcd(error) if self.service.is_etcd else error)

    async def _caller(self, context: Any) -> Caller:
        """Return the caller that opens a stream. Raises CallError if it is refused."""
        if self._closing and not self.service.to_the_last:
            raise errors.shutting_down()
        if self._authenticate is None:
            return STRANGER
        return await self._authenticate(self.service.path, context)

    async def _run(self, stream: Stream, handle: StreamHandle, context: Any) -> None:
        """Run the stream until the client has ended its side and has all its responses. Raises
        CallError."""
        self.service.streams.add(stream)
        if self._closing:
            stream.leave()
        reader = asyncio.get_running_loop().create_task(self._read(stream, handle, context))
        try:
            await wait_for_futures({reader, handle.failed}, return_when=asyncio.FIRST_COMPLETED)
            if handle.failed.done():
                handle.failed.result()
            reader.result()
            await stream.finish()
            await handle.outgoing.flushed()
        except CallError as error:
            drop_frames(error)  # now, because a cancellation may replace the error below
            raise
        finally:
            self.service.streams.discard(stream)
            await self._end(stream, handle, reader)

    async def _read(self, stream: Stream, handle: StreamHandle, context: Any) -> None:
        """Read the client's messages. Reading pauses while the client does not read what it is
        sent."""
        while (data := await context.read()) is not grpc.aio.EOF:
            if is_compressed(data):
                await self._take_compressed(stream, handle, data)
            else:
                await stream.on_message(self._parse(data))
            await handle.outgoing.room()

    async def _take_compressed(self, stream: Stream, handle: StreamHandle, data: bytes) -> None:
        async with self._decompressor.plain(data, handle.reader) as plain:
            await stream.on_message(self._parse(plain))

    def _parse(self, data: bytes) -> Message:
        limit, kind = self.service.max_message_bytes, self.service.message
        if limit and len(data) > limit:
            raise errors.message_too_large(len(data), limit)
        try:
            return kind.FromString(data)
        except DecodeError as error:
            raise errors.invalid(f"not a valid {kind.DESCRIPTOR.name}: {error}") from error

    async def _end(self, stream: Stream, handle: StreamHandle, reader: asyncio.Task[None]) -> None:
        handle.outgoing.end()  # nobody can receive the results of cancelled work
        reader.cancel()
        handle.failed.cancel()
        try:
            try:
                await asyncio.gather(reader, handle.failed, return_exceptions=True)
            finally:  # gRPC cancels the call when its client disconnects
                await stream.close()
        finally:
            await handle.outgoing.close()
