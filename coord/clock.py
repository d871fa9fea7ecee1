"""The clock of clients and workers, and the silence that both ends of a connection allow.

`coord.testing` sets the variables of this module, so that days pass at once. Everything else only
reads them, as attributes of the module.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Final

POLL_MS: Final = 10_000

now_s: Callable[[], float] = time.monotonic
"""Returns the time of the monotonic clock."""

sure_contact_ms = 0
"""Not 0 where a connection cannot fall silent without an end, as in memory: the time for which
nobody need hear from the other side."""


def is_virtual() -> bool:
    """Return whether `coord.testing` controls the clock."""
    return sure_contact_ms != 0


def poll_ms() -> int:
    """Return how long one call may wait at a node. Then the client calls again, so that it notices
    a silent node."""
    return sure_contact_ms or POLL_MS


def silence_ms(lease_ttl_ms: int) -> int:
    """Return the time after which a worker that says nothing gets no further tasks."""
    return sure_contact_ms or min(lease_ttl_ms // 3, POLL_MS)


def lease_start_s(asked_s: float, answered_s: float) -> float:
    """Return the time from which to count a lease that a call has brought. The cluster has given it
    at some time during the call, so the beginning is safe. In memory, an answer takes no time."""
    return answered_s if sure_contact_ms else asked_s
