"""Access to the in-memory cluster from other threads."""

from __future__ import annotations

import asyncio
import contextvars
from collections.abc import Awaitable, Callable, Coroutine, Generator
from functools import cache
from typing import Any, TypeVar

import grpc

from agentnode.replay.execution.scope import current_step, inherit_step
from coord.client.primitives.observers import on_grant
from coord.common.tracing.active import active_tracer
from coord.testing.transport import InMemoryChannel, Pairs
from coord.testing.virtual_time import VirtualTime

_T = TypeVar("_T")


class ThreadLoop:
    """The event loop, as blocking threads use it: while they wait for it, virtual time passes."""

    def __init__(self, loop: asyncio.AbstractEventLoop, time: VirtualTime) -> None:
        self._loop, self._time = loop, time
        self._context = contextvars.copy_context()

    def call_soon_threadsafe(self, callback: Callable[..., object], *args: Any) -> object:
        """See `asyncio.AbstractEventLoop`."""
        context = self._context
        if (tracer := active_tracer()) is not None:  # of the caller's context, keep only its span
            context = context.copy()
            context.run(tracer.current().__enter__)
        if (step := current_step()) is not None:  # and its step, which a fetch depends on
            context = context.copy()
            context.run(inherit_step, step)
        if (observer := on_grant.get()) is not None:  # and whom to notify of its grants
            context = context.copy()
            context.run(on_grant.set, observer)
        return self._loop.call_soon_threadsafe(callback, *args, context=context)

    def create_task(self, work: Coroutine[Any, Any, Any]) -> asyncio.Task[Any]:
        """Run what a thread waits for."""
        task = self._loop.create_task(work)
        self._time.thread_rests()
        task.add_done_callback(lambda _: self._time.thread_works())
        return task


class ThreadChannel:
    """A channel for a client on another event loop. Each operation runs on the cluster's loop,
    where `connect` is called once."""

    def __init__(
        self, home: asyncio.AbstractEventLoop, connect: Callable[[], InMemoryChannel]
    ) -> None:
        self._home, self._channel = home, cache(connect)

    def get_state(self) -> grpc.ChannelConnectivity:
        """See `grpc.aio.Channel.get_state`. There is no connection to wait for."""
        return grpc.ChannelConnectivity.READY

    async def close(self, grace: float | None = None) -> None:
        """See `grpc.aio.Channel.close`."""
        await _on(self._home, lambda: self._channel().close(grace))

    def stream_stream(self, path: str, **options: Any) -> Callable[..., _Call]:
        """See `grpc.aio.Channel.stream_stream`."""
        return self._calls(lambda: self._channel().stream_stream(path, **options))

    def unary_unary(self, path: str, **options: Any) -> Callable[..., _Call]:
        """See `grpc.aio.Channel.unary_unary`."""
        return self._calls(lambda: self._channel().unary_unary(path, **options))

    def _calls(self, method: Callable[[], Callable[..., Any]]) -> Callable[..., _Call]:
        return lambda *args, **options: _Call(self._home, lambda: method()(*args, **options))


class _Call:
    """A unary or streaming call that `begin` starts on the cluster's loop."""

    def __init__(self, home: asyncio.AbstractEventLoop, begin: Callable[[], Any]) -> None:
        self._home, self._call = home, cache(begin)
        self._begun = False

    def __await__(self) -> Generator[Any, None, Any]:
        return _on(self._home, self._call).__await__()

    async def trailing_metadata(self) -> Pairs:
        metadata: Pairs = await self._forward("trailing_metadata")
        return metadata

    async def wait_for_connection(self) -> None:
        await self._forward("wait_for_connection")

    async def write(self, message: bytes) -> None:
        await self._forward("write", message)

    async def done_writing(self) -> None:
        await self._forward("done_writing")

    async def read(self) -> Any:
        return await self._forward("read")

    async def code(self) -> Any:
        return await self._forward("code")

    def done(self) -> bool:
        return self._begun and bool(self._call().done())

    def cancel(self) -> None:
        if not self._home.is_closed():
            self._home.call_soon_threadsafe(lambda: self._call().cancel())

    async def _forward(self, name: str, *args: object) -> Any:
        def operation() -> Any:
            call, self._begun = self._call(), True
            return getattr(call, name)(*args)

        return await _on(self._home, operation)


async def _on(home: asyncio.AbstractEventLoop, operation: Callable[[], Awaitable[_T]]) -> _T:
    async def run() -> _T:
        return await operation()

    # In an empty context, so that the operation does not end with a handler that crashes.
    started = contextvars.Context().run(asyncio.run_coroutine_threadsafe, run(), home)
    return await asyncio.wrap_future(started)
