"""gRPC without a network: the methods of a server, called on the same event loop.

The client and the server see what they need of gRPC's own objects. Messages arrive at once and in
order, as bytes. A connection that is cut ends all its calls, as when a process dies.
"""

from __future__ import annotations

import asyncio
import contextvars
from collections import deque
from collections.abc import Callable, Generator, Iterable
from dataclasses import dataclass
from typing import Any, Final

import grpc
import grpc.aio

Pairs = Iterable[tuple[str, Any]]
_OK: Final = grpc.StatusCode.OK
# The statuses that a client can arrive at without hearing from the server.
_CLIENTS_OWN: Final = (
    grpc.StatusCode.CANCELLED,
    grpc.StatusCode.DEADLINE_EXCEEDED,
    grpc.StatusCode.UNAVAILABLE,
)


@dataclass
class _Details:
    """What a server looks at to find a method."""

    method: str
    invocation_metadata: tuple[tuple[str, str | bytes], ...]


class _Pipe:
    """The messages in one direction."""

    def __init__(self) -> None:
        self._messages: deque[Any] = deque()
        self._arrived = asyncio.Event()
        self.is_lossy = False

    def put(self, message: Any) -> None:
        if self.is_lossy and message is not grpc.aio.EOF:
            return
        self._messages.append(message)
        self._arrived.set()

    async def get(self) -> Any:
        """Return the next message. The end stays the last one."""
        while not self._messages:
            self._arrived.clear()
            await self._arrived.wait()
        if self._messages[0] is grpc.aio.EOF:
            return grpc.aio.EOF
        return self._messages.popleft()


class _Call:
    """One call, as both sides share it."""

    def __init__(self, peer: str, metadata: Pairs, expires_at: float | None) -> None:
        self.peer, self.metadata, self.expires_at = peer, tuple(metadata), expires_at
        self.requests, self.responses = _Pipe(), _Pipe()
        self.trailing: Pairs = ()
        self.details = ""
        self.ended: asyncio.Future[grpc.StatusCode] = asyncio.get_running_loop().create_future()

    def end(self, code: grpc.StatusCode, details: str = "", trailing: Pairs | None = None) -> None:
        """End the call with a status, unless it has one."""
        if self.ended.done() or (self.responses.is_lossy and code not in _CLIENTS_OWN):
            return
        self.details = details
        self.trailing = self.trailing if trailing is None else trailing
        self.ended.set_result(code)
        self.requests.put(grpc.aio.EOF)
        self.responses.put(grpc.aio.EOF)

    def check(self) -> None:
        """Raise the error of a call that has ended with one."""
        code = self.ended.result()
        if code is not _OK:
            trailing = grpc.aio.Metadata(*self.trailing)
            raise grpc.aio.AioRpcError(code, grpc.aio.Metadata(), trailing, self.details)


class _Context:
    """The context that the server has of a call."""

    def __init__(self, call: _Call) -> None:
        self._call = call
        self.read = call.requests.get
        self.peer = lambda: call.peer
        self.invocation_metadata = lambda: call.metadata

    def time_remaining(self) -> float | None:
        expires_at = self._call.expires_at
        return None if expires_at is None else expires_at - asyncio.get_running_loop().time()

    def set_trailing_metadata(self, trailing: Pairs) -> None:
        self._call.trailing = trailing

    async def write(self, message: bytes) -> None:
        if self._call.ended.done():
            raise grpc.aio.UsageError("the call has ended")
        self._call.responses.put(message)

    async def abort(self, code: grpc.StatusCode, details: str, trailing: Pairs) -> None:
        self._call.end(code, details, trailing)
        raise grpc.aio.AbortError


class _StreamCall:
    """A call with a stream in both directions, as the client has it."""

    def __init__(self, call: _Call, serving: asyncio.Task[None] | None) -> None:
        self._call, self._serving = call, serving

    async def wait_for_connection(self) -> None:
        if self._serving is None:
            await self._call.ended
            self._call.check()

    async def write(self, message: bytes) -> None:
        if self.done():
            raise asyncio.InvalidStateError("the call has ended")
        self._call.requests.put(message)

    async def done_writing(self) -> None:
        self._call.requests.put(grpc.aio.EOF)

    async def read(self) -> Any:
        message = await self._call.responses.get()
        if message is grpc.aio.EOF:
            await self._call.ended
            self._call.check()
        return message

    async def code(self) -> grpc.StatusCode:
        return await asyncio.shield(self._call.ended)

    def done(self) -> bool:
        return self._call.ended.done()

    def cancel(self) -> None:
        if self._serving is not None:
            self._serving.cancel()
        self._call.end(grpc.StatusCode.CANCELLED)


class _UnaryCall:
    """A call with one request and one response, as the client has it."""

    def __init__(self, call: _Call, serving: asyncio.Task[None] | None, read: Any) -> None:
        self._call, self._serving, self._read = call, serving, read

    def __await__(self) -> Generator[Any, None, Any]:
        return self._answer().__await__()

    async def _answer(self) -> Any:
        loop, expires_at = asyncio.get_running_loop(), self._call.expires_at
        late = None if expires_at is None else loop.call_at(expires_at, self._time_is_over)
        try:
            await asyncio.shield(self._call.ended)
        finally:
            if late is not None:
                late.cancel()
            if self._serving is not None:
                self._serving.cancel()
        self._call.check()
        return self._read(await self._call.responses.get())

    def _time_is_over(self) -> None:
        self._call.end(grpc.StatusCode.DEADLINE_EXCEEDED, "Deadline Exceeded")

    async def trailing_metadata(self) -> Pairs:
        return self._call.trailing


class InMemoryChannel:
    """A channel to the methods of a server. `peer` names the connection. The tasks that serve its
    calls run in `context`, and not in that of the caller."""

    def __init__(
        self, server: grpc.GenericRpcHandler, peer: str, context: contextvars.Context
    ) -> None:
        self._server, self._peer, self._context = server, peer, context
        self._loop = asyncio.get_running_loop()
        self._open: dict[_Call, asyncio.Task[None]] = {}
        self._is_cut = False
        self._unheard: list[tuple[_Call, asyncio.Task[None]]] | None = None

    def lose_replies(self, seconds: float) -> None:
        """Deliver requests but no replies for this time. Then the connection breaks."""
        if self._unheard is None:
            self._unheard = list(self._open.items())
            for call in self._open:
                call.responses.is_lossy = True
            self._loop.call_later(seconds, self._break, context=self._context)

    def _break(self) -> None:
        unheard, self._unheard = self._unheard or [], None
        if not self._is_cut:
            for call, serving in unheard:
                serving.cancel()
                call.end(grpc.StatusCode.UNAVAILABLE, "Connection reset by peer")

    def cut(self) -> None:
        """End all calls for the server. This side, whose process is dead, hears nothing more."""
        self._is_cut = True
        for serving in tuple(self._open.values()):
            serving.cancel()
        self._open.clear()

    def get_state(self) -> grpc.ChannelConnectivity:
        """See `grpc.aio.Channel.get_state`."""
        return grpc.ChannelConnectivity.IDLE if self._is_cut else grpc.ChannelConnectivity.READY

    async def close(self, grace: float | None = None) -> None:
        """End all calls, after the grace if there is one."""
        if grace and self._open:
            await asyncio.wait(self._open.values(), timeout=grace)
        for call, serving in tuple(self._open.items()):
            serving.cancel()
            call.end(grpc.StatusCode.CANCELLED, "the channel was closed")

    def stream_stream(self, path: str, **_: Any) -> Callable[..., _StreamCall]:
        """See `grpc.aio.Channel.stream_stream`. Messages are bytes."""

        def begin(metadata: Pairs = ()) -> _StreamCall:
            call = _Call(self._peer, metadata, None)
            return _StreamCall(call, self._serve(path, call))

        return begin

    def unary_unary(
        self, path: str, request_serializer: Any, response_deserializer: Any, **_: Any
    ) -> Callable[..., _UnaryCall]:
        """See `grpc.aio.Channel.unary_unary`."""

        def begin(
            request: Any, *, timeout: float | None = None, metadata: Pairs = ()
        ) -> _UnaryCall:
            expires_at = None if timeout is None else self._loop.time() + timeout
            call = _Call(self._peer, metadata or (), expires_at)
            call.requests.put(request_serializer(request))
            call.requests.put(grpc.aio.EOF)
            return _UnaryCall(call, self._serve(path, call), response_deserializer)

        return begin

    def _serve(self, path: str, call: _Call) -> asyncio.Task[None] | None:
        if asyncio.get_running_loop() is not self._loop:
            raise RuntimeError("an in-memory cluster can only be used on its own event loop")
        if self._is_cut:
            return None
        method = self._server.service(_Details(path, call.metadata))
        if method is None:
            call.end(grpc.StatusCode.UNIMPLEMENTED, f"unknown method {path}")
            return None
        serving = self._loop.create_task(_run(method, call), context=self._context)
        self._open[call] = serving
        if self._unheard is not None:
            call.responses.is_lossy = True
            self._unheard.append((call, serving))
        serving.add_done_callback(lambda _: self._open.pop(call, None))
        return serving


async def _run(method: Any, call: _Call) -> None:
    """Serve a call, and give it its status."""
    context = _Context(call)
    try:
        if method.response_streaming:
            await method.stream_stream(None, context)
        elif method.request_streaming:
            call.responses.put(await method.stream_unary(None, context))
        else:
            call.responses.put(await method.unary_unary(await call.requests.get(), context))
    except grpc.aio.AbortError:
        return  # it has its status
    except asyncio.CancelledError:
        return  # by the other side, which has given the call its status if it lives
    call.end(_OK)
