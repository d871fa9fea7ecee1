"""The ends of a blocking client: its event loop, and how it closes."""

from __future__ import annotations

from collections.abc import Callable
from types import TracebackType
from typing import Self

from coord.client import client as _async
from coord.client.sync.loop import BlockingLoop
from coord.client.transport.stand_in import stand_in

__all__ = ["BlockingClient"]


class BlockingClient:
    """Base of the blocking client: an async client on an event loop in a thread of its own."""

    def __init__(self, inner: _async.Client, loop: BlockingLoop | None = None) -> None:
        self._inner = inner
        self._loop = loop or _loop_for(inner)
        self._add_parts()

    def _add_parts(self) -> None:
        """Wrap each part of the async client. The generated subclass does this."""
        raise NotImplementedError

    def on_session_lost(self, callback: Callable[[int], object]) -> Callable[[], None]:
        """Call `callback` with the id of a session that the cluster says is over: its locks are
        released, and its tasks go to others. Later calls open a new session. Returns a function
        that removes the callback. The callback runs on the client's own thread and must not
        block."""
        return self._inner.on_session_lost(callback)

    def close(self) -> None:
        """End the session and all connections. Calls under way end at once, with ClientClosedError,
        or with OutcomeUnknownError if they may have been carried out. A second call does
        nothing."""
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
