"""Work that goes on when its caller is cancelled."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable
from typing import Any, TypeVar

T = TypeVar("T")


async def shielded(work: Awaitable[T]) -> T:
    """Await the work, as with `asyncio.shield`. That prints a traceback if the work fails
    after its caller has gone, which calls to a cluster may well do."""
    running = asyncio.ensure_future(work)
    running.add_done_callback(_retrieve)
    await asyncio.wait({running})
    return running.result()


def _retrieve(done: asyncio.Future[Any]) -> None:
    if not done.cancelled():
        done.exception()
