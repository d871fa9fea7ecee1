"""The handwritten part of the blocking client: its event loop and shutdown."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from types import TracebackType
from typing import Self, TypeVar

from coord.client import client as _async
from coord.client.sync.loop import BlockingLoop
from coord.client.transport.stand_in import stand_in

__all__ = ["BlockingClient"]

_T = TypeVar("_T")


class BlockingClient:
    """Base class of the blocking client, which runs an async client in a background thread."""

    def __init__(self, inner: _async.Client, loop: BlockingLoop | None = None) -> None:
        self._inner = inner
        self._loop = loop or _loop_for(inner)
        self._add_parts()

    def _add_parts(self) -> None:
        """Wrap each part of the async client. The generated subclass does this."""
        raise NotImplementedError

    def on_session_lost(self, callback: Callable[[int], object]) -> Callable[[], None]:
        """Register a callback that receives the session ID when the cluster reports that the
        session has ended. By then its locks are released and its tasks are available to other
        workers. Later calls open a new session. Returns a function that unregisters the callback.
        The callback runs on the client's background thread and must not block."""
        return self._inner.on_session_lost(callback)

    def call_async(self, work: Callable[[_async.Client], Awaitable[_T]]) -> _T:
        """Run `await work(async_client)` on this client's event loop, and return its result. This
        lets blocking code use functions that are written for the async client. `work` must not
        block, or close the client."""

        async def call() -> _T:
            return await work(self._inner)

        return self._loop.run(call())

    def close(self) -> None:
        """End the session and close all connections. Calls in flight fail immediately with
        ClientClosedError, or with OutcomeUnknownError if they may have taken effect. Closing again
        has no effect."""
        self._loop.close(self._inner.close())

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self.close()


def _loop_for(client: _async.Client) -> BlockingLoop:
    cluster = stand_in()
    if cluster is not None and cluster.address in client.endpoints:
        return BlockingLoop((cluster.loop, cluster.thread))
    return BlockingLoop()
