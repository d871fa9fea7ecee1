"""The patience of a client with one node.

A node that gives no answer in time may be cut off, or slow because too much is asked of it. A
client that begins anew with a slow one gives it more to do: another connection, with another
handshake. If all clients do so at fixed times, the node never gets well (Bronson et al., Metastable
Failures in Distributed Systems, HotOS 2021). So each wait in vain doubles the next one."""

from __future__ import annotations

from typing import Final

from coord import clock
from coord.durations import backoff

MOST: Final = 8
CALM_S: Final = 10.0


class Patience:
    """The factor for the times in which a node has to answer: 1 at first, and at most `MOST`."""

    def __init__(self) -> None:
        self._factor = 1
        self._raised_at_s = 0.0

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
