"""All checks, in the order in which they run."""

from __future__ import annotations

from typing import Final

from chaos.conformance.checks import journals, leases, locks, running, waits
from chaos.conformance.checks.base import Check

PARTS: Final = (
    *("tasks", "leases", "failover", "concurrency", "blocking", "cancellation", "draining"),
    *("output", "steps", "effects", "sleeps", "signals", "approvals", "children", "replay"),
    *("locks", "stopping"),
)
# The checks with a short lease come last, because a change of the lease restarts the worker.
CHECKS: Final = tuple(
    sorted(
        (
            one
            for module in (running, leases, journals, waits, locks)
            for one in vars(module).values()
            if isinstance(one, Check)
        ),
        key=lambda one: (one.short_lease, PARTS.index(one.part)),
    )
)
