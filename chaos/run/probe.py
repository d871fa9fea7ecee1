"""The probe: continuous small writes that show when the cluster accepts writes."""

from __future__ import annotations

import asyncio
import contextlib
from bisect import bisect_left

from chaos.histories.availability import gaps_ms
from chaos.workloads.base import Surroundings
from coord.client import CoordError

EVERY_S = 0.04
MAX_UNDER_WAY = 25
TIMEOUT_MS = 2_000
KEY = "chaos-probe"


class Probe:
    """A probe. `success_ns` has the times of successful writes in order, in nanoseconds of the
    recorder's clock."""

    def __init__(self, key: str = KEY) -> None:
        self._key = key
        self.success_ns: list[int] = []
        self.connected = asyncio.Event()  # set by the first successful write

    async def run(self, around: Surroundings) -> None:
        """Write until `around.stopping` is set. Writes overlap, so that a hanging one hides
        nothing."""
        under_way: set[asyncio.Task[None]] = set()
        async with around.connect("probe", timeout_ms=TIMEOUT_MS) as client:

            async def write() -> None:
                with contextlib.suppress(CoordError):
                    await client.kv.put(self._key, b"x")
                    self.success_ns.append(around.recorder.now_ns())
                    self.connected.set()

            while not around.stopping.is_set():
                if len(under_way) < MAX_UNDER_WAY:
                    task = asyncio.create_task(write())
                    under_way.add(task)
                    task.add_done_callback(under_way.discard)
                await around.rest(EVERY_S)
            await asyncio.gather(*under_way)

    def longest_gap_ms(self, since_ns: int, until_ns: int) -> float:
        """Return the longest time without a success in the window. The gaps at its edges count
        too."""
        return max(gaps_ms(self.success_ns, since_ns, until_ns))

    def succeeded(self, since_ns: int, until_ns: int) -> bool:
        """Return whether a write succeeded within this time."""
        place = bisect_left(self.success_ns, since_ns)
        return place < len(self.success_ns) and self.success_ns[place] <= until_ns
