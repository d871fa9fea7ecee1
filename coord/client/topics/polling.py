"""Waits that last longer than one request, and loops that outlast an outage."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final, TypeVar

from coord.client.transport.errors import CoordError, OutcomeUnknownError
from coord.client.transport.retry import Deadline
from coord.common import clock

T = TypeVar("T")

_PAUSE_S: Final = 0.5


def next_wait_ms(end: Deadline | None) -> int:
    """Return how long the next request may wait; 0 once the whole wait has ended."""
    return clock.poll_ms() if end is None else min(clock.poll_ms(), end.remaining_ms)


async def despite_outages(call: Callable[[], Awaitable[T]]) -> T:
    """Repeat a call for as long as the cluster is unavailable."""
    while True:
        try:
            return await call()
        except CoordError as error:
            if not error.retryable and not isinstance(error, OutcomeUnknownError):
                raise
        await asyncio.sleep(_PAUSE_S)
