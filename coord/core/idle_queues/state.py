"""The retention period of idle queues, and the progress of the sweep that drops them."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from coord.common.records import NamedTuple
from coord.core.base.context import Context
from coord.core.base.limits import Limits
from coord.core.base.names import Name
from coord.core.base.table import GivenRow, Row, Table
from coord.core.history.state import HistoryTables
from coord.core.tasks.tables import TaskTables

SWEEP_TIMER: Final = 660  # ident: `_KEY`
DEFAULT_RETENTION_MS: Final = 86_400_000

# These two are rows of the cluster's settings.
RETENTION: Final = "idle_queue_ms"
USE_RECORDED_SINCE: Final = "queue_use_since"  # cluster time of the upgrade, if it found queues

_KEY: Final = 0

Rank = tuple[int, Name]
"""The revision of a queue's last use, and its name. The least recently used queue sorts first."""


class Sweep(NamedTuple):
    """A sweep takes its next step at `due_ms`. `after` is the last queue that it has examined, or
    None before its first step. `next_ms` is when the following sweep can find a queue to drop."""

    due_ms: int
    after: Name | None = None
    next_ms: int = 0


class IdleQueueTables:
    """`sweeps` has at most one row. `recent` has the most recently used of the idle queues that
    the running sweep has found so far, and is empty between sweeps."""

    __slots__ = ("history", "recent", "sweeps", "tasks")

    def __init__(self, limits: Limits, parts: Mapping[str, Any]) -> None:
        self.tasks: TaskTables = parts["tasks"]
        self.history: HistoryTables = parts["history"]
        self.sweeps: Table[int, Sweep] = Table(
            "queue_sweeps", _encode_sweep, _decode_sweep, place=660
        )
        self.recent: Table[Rank, bool] = Table(
            "recent_queues", _encode_rank, _decode_rank, place=661
        )

    def tables(self) -> list[Table[Any, Any]]:
        """Return the tables with rows."""
        return [self.sweeps, self.recent]

    @property
    def sweep(self) -> Sweep | None:
        """The sweep that is running or planned."""
        return self.sweeps.get(_KEY)

    def set_sweep(self, ctx: Context, sweep: Sweep | None) -> None:
        """Replace the sweep and its timer."""
        if self.sweeps.size:
            self.sweeps.remove(_KEY)
            ctx.timers.disarm(SWEEP_TIMER, _KEY)
        if sweep is not None:
            self.sweeps.insert(_KEY, sweep)
            ctx.timers.arm(SWEEP_TIMER, _KEY, sweep.due_ms)


def retention_ms(settings: Table[str, int]) -> int:
    """Return how long every idle queue is kept after its last use."""
    return settings.get(RETENTION) or DEFAULT_RETENTION_MS


def rebuild(ctx: Context, tables: IdleQueueTables) -> None:
    """Arm the timer of the sweep."""
    tables.set_sweep(ctx, tables.sweep)


def _encode_sweep(key: int, sweep: Sweep) -> Row:
    return tuple(sweep)


def _decode_sweep(row: GivenRow) -> tuple[int, Sweep]:
    due_ms, after, next_ms = row
    return _KEY, Sweep(due_ms, None if after is None else (after[0], after[1]), next_ms)


def _encode_rank(rank: Rank, _: bool) -> Row:
    return (rank[0], *rank[1])


def _decode_rank(row: GivenRow) -> tuple[Rank, bool]:
    return (row[0], (row[1], row[2])), True
