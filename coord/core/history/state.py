"""The settings of the run history, the queues that have opted out, and the recent erasures.

The history itself is derived data, which each node keeps in `coord.history`. Erasures are in the
state so that they also reach a node that catches up by snapshot."""

from __future__ import annotations

from typing import Any, Final, NamedTuple

from coord.core.base.context import Context
from coord.core.base.names import Name
from coord.core.base.table import GivenRow, Row, Table
from coord.core.state import State

HISTORY_LEVEL: Final = 8
_KEY: Final = 0
_ROW_BYTES: Final = 400
_PRUNED_AT_ONCE: Final = 2  # more than one, so that the table shrinks while erasures arrive


class HistorySettings(NamedTuple):
    """`began_wall_ms` is when the history was first enabled, or 0 if it never was, and
    `switched_wall_ms` is when `enabled` last changed. Erasures up to the revision `horizon` are no
    longer listed."""

    enabled: bool = False
    retention_ms: int = 7 * 86_400_000
    budget_bytes: int = 1024 * 1024 * 1024
    began_wall_ms: int = 0
    switched_wall_ms: int = 0
    horizon: int = 0


class Erasure(NamedTuple):
    """An order to erase what was recorded before it: see coord.v1.EraseRunsRequest."""

    namespace: str
    task_id: str = ""
    workflow_id: str = ""
    queue: str = ""
    name: str = ""
    wall_ms: int = 0


class HistoryTables:
    """The settings, the excluded queues, and the erasures by revision. `cluster` has the
    settings of the cluster."""

    __slots__ = ("cluster", "erasures", "excluded", "rows", "settings")

    def __init__(self, cluster: Table[str, int]) -> None:
        self.cluster = cluster
        self.rows: Table[int, HistorySettings] = Table(
            "history_settings", _encode_settings, _decode_settings, place=270
        )
        self.excluded: Table[Name, bool] = Table(
            "history_excluded", _encode_excluded, _decode_excluded, place=271
        )
        self.erasures: Table[int, Erasure] = Table(
            "history_erasures", _encode_erasure, _decode_erasure, place=272
        )
        # ---- derived
        self.settings = HistorySettings()

    def tables(self) -> list[Table[Any, Any]]:
        """Return the tables with rows."""
        return [self.rows, self.excluded, self.erasures]

    def records(self, queue: Name) -> bool:
        """Return whether the tasks of a queue are recorded."""
        return self.settings.enabled and not (self.excluded.size and queue in self.excluded)

    def put(self, settings: HistorySettings) -> None:
        """Replace the settings."""
        self.settings = settings
        if _KEY in self.rows:
            self.rows.replace(_KEY, settings)
        else:
            self.rows.insert(_KEY, settings)

    def switch(self, ctx: Context, enabled: bool) -> None:
        """Start or stop recording."""
        old = self.settings
        if enabled != old.enabled:
            began = old.began_wall_ms or max(1, ctx.wall_ms)
            self.put(
                old._replace(enabled=enabled, began_wall_ms=began, switched_wall_ms=ctx.wall_ms)
            )

    def erase(self, ctx: Context, erasure: Erasure) -> None:
        """List an erasure at the current revision, which no other erasure may have."""
        if not self.settings.began_wall_ms:
            return
        erasures, expired_ms = self.erasures, ctx.wall_ms - self.settings.retention_ms
        erasures.insert(ctx.revision, erasure._replace(wall_ms=ctx.wall_ms))
        for _ in range(_PRUNED_AT_ONCE):
            is_full = erasures.size > ctx.limits.max_history_erasures
            if is_full or erasures[next(iter(erasures))].wall_ms < expired_ms:
                self.put(self.settings._replace(horizon=erasures.pop_first()[0]))

    def queue_deleted(self, ctx: Context, queue: str) -> None:
        """Order the erasure of a queue's recorded runs."""
        self.erase(ctx, Erasure(ctx.namespace, queue=queue))


def history_tables(state: State) -> HistoryTables:
    """Return the tables of a state."""
    tables: HistoryTables = state.parts["history"]
    return tables


def rebuild(ctx: Context, tables: HistoryTables) -> None:
    """Derive the settings from their row."""
    tables.settings = tables.rows.get(_KEY) or HistorySettings()


def tables_size(tables: HistoryTables) -> int:
    """Return the bytes of the excluded queues and the erasures."""
    return (tables.excluded.size + tables.erasures.size) * _ROW_BYTES


def _encode_settings(key: int, settings: HistorySettings) -> Row:
    return tuple(settings)


def _decode_settings(row: GivenRow) -> tuple[int, HistorySettings]:
    return _KEY, HistorySettings(*row)


def _encode_excluded(queue: Name, excluded: bool) -> Row:
    return queue


def _decode_excluded(row: GivenRow) -> tuple[Name, bool]:
    return (row[0], row[1]), True


def _encode_erasure(revision: int, erasure: Erasure) -> Row:
    return (revision, *erasure)


def _decode_erasure(row: GivenRow) -> tuple[int, Erasure]:
    return row[0], Erasure(*row[1:])
