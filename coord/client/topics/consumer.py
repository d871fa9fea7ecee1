"""The loop behind `topics.consume`."""

from __future__ import annotations

import asyncio
import contextlib
from collections import deque
from typing import Final

from coord.client.durations import Duration
from coord.client.topics.convert import ack_of
from coord.client.topics.deliveries import Deliveries, Source
from coord.client.topics.polling import despite_outages
from coord.client.topics.types import Delivery
from coord.client.transport.errors import ClientClosedError, CoordError
from coord.common import clock
from coord.pb import topic_pb2 as pb

_LEFT: Final = "the consumer left its loop before it finished the message"
_LAST_REPORT_MS: Final = 2_000
_EXTENSIONS_A_WAIT: Final = 3


class Consumer:
    """One loop. The caller is processing `_current`, and `_prefetched` wait for their turn. The
    acknowledgements of `_done` travel with the next request."""

    def __init__(
        self, deliveries: Deliveries, source: Source, prefetch: int, timeout_ms: Duration | None
    ) -> None:
        self._deliveries = deliveries
        self._source = source
        self._prefetch = prefetch
        self._timeout_ms = timeout_ms
        self._current: Delivery | None = None
        self._prefetched: deque[Delivery] = deque()
        self._done: list[Delivery] = []
        self._has_started = False
        self._ack_wait_ms = 0
        self._extended_at_s = 0.0
        self._extending: asyncio.Task[None] | None = None
        self._leaving: asyncio.Task[None] | None = None

    async def next(self) -> Delivery:
        """Mark the current delivery as done, and return the next one."""
        if self._current is not None:
            self._done.append(self._current)
            self._current = None
        if not self._has_started:
            await self._fetch(0)  # a wrong address fails here, instead of looking like an outage
            self._has_started = True
        elif self._prefetched and self._has_missed_an_extension():
            await despite_outages(self._extend)
        while not self._prefetched:
            await despite_outages(self._fetch)
        self._check_open()
        self._current = self._prefetched.popleft()
        return self._current

    async def leave(self) -> None:
        """Settle everything that the loop holds. Both the end of the loop and the end of the client
        call this, in either order."""
        if self._leaving is None:
            self._stop_extending()
            outcomes = [(one, ack_of(one)) for one in self._done]
            if self._current is not None:
                outcomes.append((self._current, ack_of(self._current, pb.ACK_KIND_NACK, _LEFT)))
            outcomes += [(one, ack_of(one, pb.ACK_KIND_RELEASE)) for one in self._prefetched]
            self._leaving = asyncio.ensure_future(self._try_to_report(outcomes))
        await asyncio.wait({self._leaving})

    def _check_open(self) -> None:
        if self._leaving is not None:
            raise ClientClosedError("the client is closed", "CLIENT_CLOSED")

    async def _fetch(self, wait_ms: int | None = None) -> None:
        self._check_open()
        self._stop_extending()
        # The acknowledgements are done with before any long wait, which may fail and be repeated.
        wait_ms = 0 if self._done else wait_ms
        self._prefetched += await self._deliveries.fetch(
            self._source, self._prefetch, wait_ms, self._done, self._timeout_ms
        )
        self._done = []
        if self._prefetched and self._leaving is None:
            self._ack_wait_ms, self._extended_at_s = self._prefetched[0].ack_wait_ms, clock.now_s()
            self._extending = asyncio.ensure_future(self._keep_extending())

    @property
    def _interval_s(self) -> float:
        return self._ack_wait_ms / 1_000 / _EXTENSIONS_A_WAIT

    def _has_missed_an_extension(self) -> bool:
        """This happens in an outage, and when the caller blocks the event loop."""
        return clock.now_s() - self._extended_at_s >= 2 * self._interval_s

    def _stop_extending(self) -> None:
        if self._extending is not None:
            self._extending.cancel()
            self._extending = None

    async def _keep_extending(self) -> None:
        while True:
            await asyncio.sleep(self._interval_s)
            with contextlib.suppress(CoordError):  # the next round tries again
                await self._extend()

    async def _extend(self) -> None:
        """Acknowledge and extend. A prefetched message that has expired is given up: another
        consumer may have finished it by now, and later messages with its key too."""
        sent_at_s, done = clock.now_s(), {one.offset for one in self._done}
        held = [*([] if self._current is None else [self._current]), *self._prefetched]
        outcomes = [(one, ack_of(one)) for one in self._done]
        outcomes += [(one, ack_of(one, pb.ACK_KIND_EXTEND, "", self._ack_wait_ms)) for one in held]
        stale = {one.offset for one in await self._deliveries.report(outcomes, self._timeout_ms)}
        self._extended_at_s = sent_at_s
        self._done = [one for one in self._done if one.offset not in done]
        expired = [one for one in self._prefetched if one.offset in stale]
        self._prefetched = deque(one for one in self._prefetched if one.offset not in stale)
        await self._try_to_report([(one, ack_of(one, pb.ACK_KIND_RELEASE)) for one in expired])

    async def _try_to_report(self, outcomes: list[tuple[Delivery, pb.Ack]]) -> None:
        with contextlib.suppress(CoordError):  # then their ack waits expire
            await self._deliveries.report(outcomes, _LAST_REPORT_MS)
