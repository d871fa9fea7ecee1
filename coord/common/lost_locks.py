"""How a worker tells the cluster and its tools that a run has lost a lock of `ctx.lock`."""

from __future__ import annotations

from typing import Final

LOST_LOCK: Final = "the run no longer holds lock"
"""Begins the reason with which a worker parks such a run. Match it only at the start of a reason
for changed code, because the rest quotes the user's names and errors. Workers in other languages
write the same text: see docs/reference/worker-contract.md."""

STILL_RUNNING: Final = "still running: "
"""Begins a heartbeat's `stop_error` that is no error, and names the work that delays a stop."""
