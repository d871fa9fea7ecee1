"""Sizes of limits, workers and accounts in memory: see `coord.core.base.sizes`."""

from __future__ import annotations

from typing import Final

from coord.core.base.sizes import ITEM_BYTES, labels_size
from coord.core.scheduling.needs import ORDERED, Needs
from coord.core.scheduling.tables import SchedulingTables
from coord.core.scheduling.workers import Worker

LIMIT_BYTES: Final = 1_200
WORKER_BYTES: Final = 900
ACCOUNT_BYTES: Final = 600
FLOOR_BYTES: Final = 250
KEY_BYTES: Final = 1_000  # of a limit: something is in use of it, or was spent
WAITING_KEY_BYTES: Final = 1_500  # ready tasks need it
_LANE_BYTES: Final = 1_300
_LINE_BYTES: Final = 800  # of an ordered key


def tables_size(tables: SchedulingTables) -> int:
    """The bytes of all tables."""
    return (
        len(tables.limits) * LIMIT_BYTES
        + tables.workers_size
        + len(tables.accounts) * ACCOUNT_BYTES
        + len(tables.floors) * FLOOR_BYTES
        + len(tables.limit_keys) * KEY_BYTES
        + len(tables.keys) * WAITING_KEY_BYTES
    )


def worker_size(worker: Worker) -> int:
    """The bytes of a worker."""
    size = WORKER_BYTES + labels_size(worker.labels) + len(worker.code)
    for kind in worker.types:
        size += ITEM_BYTES + len(kind)
    for name, _ in worker.resources:
        size += ITEM_BYTES + len(name)
    return size


def needs_size(needs: Needs) -> int:
    """The bytes that the needs of a task may take, as if nothing shared them: a key that no other
    task has gets a lane of its own."""
    if not (needs.concurrency_key or needs.fairness_key):
        return 0
    line = _LINE_BYTES if needs.concurrency_strategy in ORDERED else 0
    return _LANE_BYTES + line + len(needs.concurrency_key) + len(needs.fairness_key)
