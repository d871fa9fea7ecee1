"""The blocking version of a held lease."""

from __future__ import annotations

from coord.client.keys import leases as _async
from coord.client.sync.by_hand.locks import LostSignal
from coord.client.sync.loop import BlockingLoop

__all__ = ["HeldLease"]


class HeldLease:
    """A lease that the client keeps alive. See `coord.client.HeldLease`."""

    def __init__(self, loop: BlockingLoop, inner: _async.HeldLease) -> None:
        self.inner = inner
        self.id = inner.id
        self.ttl_ms = inner.ttl_ms
        self.lost = LostSignal(loop, inner.lost)
