"""The loop behind `topics.consume`."""

from __future__ import annotations

import asyncio
import contextlib
from collections import deque
from collections.abc import AsyncGenerator
from typing import Final

from coord.client.topics.convert import ack_of
from coord.client.topics.deliveries import Deliveries, Source
from coord.client.topics.polling import despite_outages
from coord.client.topics.types import Delivery
from coord.client.transport.errors import CoordError
from coord.pb import topic_pb2 as pb

_LEFT: Final = "the consumer left its loop before it finished the message"
_LAST_REPORT_MS: Final = 2_000
_EXTENSIONS_A_WAIT: Final = 3


class Consumer:
    """One loop. The first of `_held` is being processed, and the others wait for their turn. The
    acknowledgements of `_done` travel with the next request."""

    def __init__(
        self, deliveries: Deliveries, source: Source, prefetch: int, timeout_ms: int | None
    ) -> None:
        self._deliveries = deliveries
        self._source = source
        self._prefetch = prefetch
        self._timeout_ms = timeout_ms
        self._held: deque[Delivery] = deque()
        self._done: list[Delivery] = []

    async def run(self) -> AsyncGenerator[Delivery]:
        """Yield deliveries until the caller stops, or a call fails for good."""
        try:
            await self._fetch(0)  # a wrong address fails here, instead of looking like an outage
            while True:
                while not self._held:
                    await despite_outages(self._fetch)
                extending = asyncio.ensure_future(self._keep_extending(self._held[0].ack_wait_ms))
                try:
                    while self._held:
                        yield self._held[0]
                        self._done.append(self._held.popleft())
                finally:
                    extending.cancel()
        finally:
            await self._leave()

    async def _fetch(self, wait_ms: int | None = None) -> None:
        # The acknowledgements are done with before any long wait, which may fail and be repeated.
        wait_ms = 0 if self._done else wait_ms
        self._held += await self._deliveries.fetch(
            self._source, self._prefetch, wait_ms, self._done, self._timeout_ms
        )
        self._done = []

    async def _keep_extending(self, ack_wait_ms: int) -> None:
        while True:
            await asyncio.sleep(ack_wait_ms / 1_000 / _EXTENSIONS_A_WAIT)
            done = len(self._done)
            outcomes = [(one, ack_of(one)) for one in self._done]
            outcomes += [
                (one, ack_of(one, pb.ACK_KIND_EXTEND, "", ack_wait_ms)) for one in self._held
            ]
            with contextlib.suppress(CoordError):  # the next round tries again
                await self._deliveries.report(outcomes, self._timeout_ms)
                del self._done[:done]

    async def _leave(self) -> None:
        outcomes = [(one, ack_of(one)) for one in self._done]
        if self._held:
            current = self._held.popleft()
            outcomes.append((current, ack_of(current, pb.ACK_KIND_NACK, _LEFT)))
        outcomes += [(one, ack_of(one, pb.ACK_KIND_RELEASE)) for one in self._held]
        with contextlib.suppress(CoordError):  # then their ack waits expire
            await self._deliveries.report(outcomes, _LAST_REPORT_MS)
