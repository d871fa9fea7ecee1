"""The blocking version of a watch."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterator
from datetime import timedelta
from types import TracebackType

from coord.client.keys import watch as _async
from coord.client.keys.watch import WatchEvent
from coord.client.sync.loop import BlockingLoop
from coord.client.transport.errors import ClientClosedError
from coord.common.durations import to_seconds

__all__ = ["Watch"]


class Watch:
    """The changes of a key or a range. It is established when you get it. Iterate over it, and
    close it or use `with`. See `coord.client.Watch`."""

    def __init__(self, loop: BlockingLoop, inner: _async.Watch) -> None:
        self.inner = inner
        self._loop = loop
        self._is_entered = False
        loop.run(inner.__aenter__())

    @property
    def revision(self) -> int:
        """The revision up to which all events have been read."""
        return self._loop.call(lambda: self.inner.revision)

    def next_batch(self, timeout_s: float | timedelta | None = None) -> list[WatchEvent]:
        """Block until there are events and return them. A batch never ends within a revision. It is
        empty if `timeout_s` has elapsed or the watch is closed."""

        async def waiting() -> list[WatchEvent]:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(None if timeout_s is None else to_seconds(timeout_s)):
                    return await self.inner.next_batch()
            return []

        return self._loop.run(waiting())

    def close(self) -> None:
        """End the watch and any iteration over it. Any thread can call this."""
        with contextlib.suppress(ClientClosedError):
            self._loop.call(self.inner.close)

    def __next__(self) -> WatchEvent:
        async def waiting() -> WatchEvent | None:
            return await anext(self.inner, None)

        event = self._loop.run(waiting())
        if event is None:
            raise StopIteration
        return event

    def __iter__(self) -> Iterator[WatchEvent]:
        """Outside a `with` block, the watch ends with the loop."""
        try:
            while (event := next(self, None)) is not None:
                yield event
        finally:
            if not self._is_entered:
                self.close()

    def __enter__(self) -> Watch:
        self._is_entered = True
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self.close()
