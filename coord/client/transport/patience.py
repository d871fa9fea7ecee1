"""The patience of a client with one node.

A node that gives no answer in time may be cut off, or slow because too much is asked of it. A
client that begins anew with a slow one gives it more to do: another connection, with another
handshake. If all clients do so at fixed times, the node never gets well (Bronson et al., Metastable
Failures in Distributed Systems, HotOS 2021). So each wait in vain doubles the next one."""

from __future__ import annotations

from typing import Final

from coord.common import clock
from coord.common.durations import backoff

MOST: Final = 8
CALM_S: Final = 10.0
PROMPT_S: Final = 0.1  # a node that answers a probe in this time is not busy
MAX_SLOWNESS: Final = 4.0
CROWD: Final = 100  # sessions whose probes and retries a node absorbs without delay
MAX_CROWDING: Final = 6.0


class Patience:
    """The factor for the times in which a node has to answer: 1 at first, and at most `MOST`."""

    def __init__(self) -> None:
        self._factor = 1
        self._raised_at_s = 0.0
        self.lag_s = 0.0  # the duration of the last probe, or of a faster call since then
        self._probed_at_s = 0.0
        # A burst from many clients delays a node before any of them can measure it, so the nodes
        # of a crowded cluster count as this many times slower in advance.
        self.crowding = 1.0

    @property
    def slowness(self) -> float:
        """How many times slower than a prompt node this one has lately responded, from 1 to
        `MAX_SLOWNESS`. Unlike `factor`, it rises before anything times out."""
        is_prompt = self.lag_s <= PROMPT_S or clock.now_s() > self._probed_at_s + 2 * CALM_S
        return min(max(1.0 if is_prompt else self.lag_s / PROMPT_S, self.crowding), MAX_SLOWNESS)

    def probed(self, lag_s: float) -> None:
        """Record how long the node took to answer a probe."""
        self.lag_s, self._probed_at_s = lag_s, clock.now_s()

    @property
    def factor(self) -> int:
        """The factor as it is now. It halves every `CALM_S` seconds."""
        if self._factor == 1:
            return 1
        return max(1, self._factor >> int((clock.now_s() - self._raised_at_s) / CALM_S))

    def raise_it(self) -> None:
        """Take note that the node has not answered in time."""
        self._factor = backoff(self.factor, MOST)
        self._raised_at_s = clock.now_s()
