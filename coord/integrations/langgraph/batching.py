"""Saving a step in one transaction.

LangGraph saves the writes of a step's last task, and the next checkpoint right after them, in two
concurrent calls. The first call offers its write here for a moment, and the second saves it."""

from __future__ import annotations

import asyncio
from collections.abc import Hashable, Iterator
from contextlib import contextmanager
from typing import Final, NamedTuple

from coord.client import Put

# Counted in iterations of the event loop, so an offer that is not taken costs almost no time.
_OFFER_ITERATIONS: Final = 32
_MAX_OFFERS: Final = 64  # for one transaction


class Offer(NamedTuple):
    """A write of a key that should not exist yet. Its taker must call `settle`."""

    change: Put
    is_saved: asyncio.Future[bool]

    def settle(self, *, is_saved: bool) -> None:
        if not self.is_saved.done():
            self.is_saved.set_result(is_saved)


class Batcher:
    """The writes that wait for a checkpoint. All calls for one group run on one event loop."""

    def __init__(self) -> None:
        self._offers: dict[Hashable, dict[str | bytes, Offer]] = {}
        self._saving: dict[Hashable, asyncio.Event] = {}

    @contextmanager
    def saving(self, group: Hashable) -> Iterator[None]:
        """Delay the writes that follow a checkpoint until it is saved, so that the next checkpoint
        can include them."""
        self._saving[group] = ended = asyncio.Event()
        try:
            yield
        finally:
            self._saving.pop(group, None)
            ended.set()

    async def offer(self, group: Hashable, change: Put) -> bool:
        """Return whether a checkpoint's transaction has saved the write."""
        if group in self._saving:
            await self._saving[group].wait()
        offers = self._offers.setdefault(group, {})
        if change.key in offers or len(offers) >= _MAX_OFFERS:
            return False
        offer = offers[change.key] = Offer(change, asyncio.get_running_loop().create_future())
        try:
            for _ in range(_OFFER_ITERATIONS):
                await asyncio.sleep(0)
                if self._offers.get(group) is not offers:
                    return await offer.is_saved
            return False
        finally:
            del offers[change.key]
            if not offers and self._offers.get(group) is offers:
                del self._offers[group]

    def take(self, group: Hashable) -> list[Offer]:
        return list(self._offers.pop(group, {}).values())
