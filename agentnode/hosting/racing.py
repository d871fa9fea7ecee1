"""Waits that end early when something that they depend on fails."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable
from typing import Any, TypeVar

T = TypeVar("T")


async def unless_failed(work: Awaitable[T], guard: Awaitable[Any]) -> T:
    """Return the result of `work`, or raise the error of `guard` if that comes first. A guard that
    is already an asyncio task keeps running."""
    doing, guarding = asyncio.ensure_future(work), asyncio.ensure_future(guard)
    own = [doing] if guarding is guard else [doing, guarding]
    try:
        await asyncio.wait([doing, guarding], return_when=asyncio.FIRST_COMPLETED)
        if not doing.done():
            guarding.result()
        return await doing
    finally:
        for one in own:
            one.cancel()
        await asyncio.gather(*own, return_exceptions=True)
