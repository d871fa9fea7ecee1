"""The clock of clients and workers, and the silence that both ends of a connection allow.

`coord.testing` sets the variables of this module, so that days pass at once. Everything else only
reads them, as attributes of the module.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable
from typing import Final

POLL_MS: Final = 10_000

now_s: Callable[[], float] = time.monotonic
"""Returns the time of the monotonic clock."""

sure_contact_ms = 0
"""Not 0 where a connection cannot fall silent without an end, as in memory: the time for which
nobody need hear from the other side."""

paused_s = 0.0
"""The total time for which the event loop is known to have stood still, as at a breakpoint. No
response can be read then, so the deadlines of calls exclude it."""

_paused_until_s = 0.0
_pause_lock: Final = threading.Lock()


def note_pause(since_s: float, until_s: float) -> None:
    """Add an interval to `paused_s`. Several threads may report the same one."""
    global paused_s, _paused_until_s  # noqa: PLW0603
    with _pause_lock:
        paused_s += max(0.0, until_s - max(since_s, _paused_until_s))
        _paused_until_s = max(_paused_until_s, until_s)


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
