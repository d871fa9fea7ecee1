"""The settings of the run history, the queues that have opted out, and the recent erasures.

The history itself is derived data, which each node keeps in `coord.node.history`. Erasures are in
the state so that they also reach a node that catches up by snapshot."""

from __future__ import annotations

from collections.abc import Callable
from functools import lru_cache
from hashlib import blake2b
from typing import Any, Final

from coord.common.records import NamedTuple
from coord.core.base.context import Context
from coord.core.base.names import Name
from coord.core.base.table import GivenRow, Row, Table
from coord.core.state import State

_KEY: Final = 0
_ROW_BYTES: Final = 400
_SERIAL_BYTES: Final = 40
_DROPPED_AT_ONCE: Final = 2_000
_PRUNED_AT_ONCE: Final = 2  # more than one, so that the table shrinks while erasures arrive


class HistorySettings(NamedTuple):
    """`began_wall_ms` is when the history was first enabled, or 0 if it never was, and
    `switched_wall_ms` is when `enabled` last changed. Erasures up to the revision `horizon` are no
    longer listed. Nodes must wipe what was erased up to the revision `wipe_values` from their
    values and snapshots, and up to `wipe_files` from all their files."""

    enabled: bool = False
    retention_ms: int = 7 * 86_400_000
    budget_bytes: int = 1024 * 1024 * 1024
    began_wall_ms: int = 0
    switched_wall_ms: int = 0
    horizon: int = 0
    wipe_values: int = 0
    wipe_files: int = 0


class Erasure(NamedTuple):
    """An order to erase what was recorded before it: see coord.v1.EraseRunsRequest.

    `coord erase` instead names runs by `serials`, by the `terms` of their labels, or as
    `everything` in the namespace. Their descendants are erased too."""

    namespace: str
    task_id: str = ""
    workflow_id: str = ""
    queue: str = ""
    name: str = ""
    wall_ms: int = 0
    serials: tuple[int, ...] = ()
    terms: tuple[str, ...] = ()
    everything: bool = False

    @property
    def follows_links(self) -> bool:
        """Whether this is an order of `coord erase`."""
        return bool(self.serials or self.terms or self.everything)


@lru_cache(4_096)
def term(*parts: str | int) -> str:
    """Return the search term for a namespace, the name of a field and its value."""
    return blake2b(ascii(parts).encode(), digest_size=10).hexdigest()


class HistoryTables:
    """The settings, the excluded queues, and the erasures by revision. `cluster` has the
    settings of the cluster."""

    __slots__ = (
        "cluster",
        "erasures",
        "excluded",
        "queue_erased",
        "rows",
        "serial_count",
        "settings",
    )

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
        self.serial_count = 0  # in all erasures
        self.queue_erased: Callable[[Context, Name], None]  # a hook of `coord.core.costs`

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
        self.serial_count += len(erasure.serials)
        for _ in range(_PRUNED_AT_ONCE):
            is_full = erasures.size > ctx.limits.max_history_erasures
            if is_full or erasures[next(iter(erasures))].wall_ms < expired_ms:
                horizon, pruned = erasures.pop_first()
                self.serial_count -= len(pruned.serials)
                self.put(self.settings._replace(horizon=horizon))

    def drop_named_erasures(self, namespace: str) -> bool:
        """Drop some of the erasures that name a namespace's queues and runs, and return whether
        none is left. The caller has just listed an erasure of the whole namespace, which covers
        them."""
        named = [
            revision
            for revision, one in self.erasures.items()
            if one.namespace == namespace and not one.follows_links
        ]
        for revision in named[:_DROPPED_AT_ONCE]:
            self.erasures.remove(revision)
        return len(named) <= _DROPPED_AT_ONCE

    def order_wipe(self, ctx: Context, *, all_files: bool) -> None:
        """Have each node remove what has been erased so far from its files."""
        files = ctx.revision if all_files else self.settings.wipe_files
        self.put(self.settings._replace(wipe_values=ctx.revision, wipe_files=files))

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
    tables.serial_count = sum([len(one.serials) for one in tables.erasures.values()])


def tables_size(tables: HistoryTables) -> int:
    """Return the bytes of the excluded queues and the erasures."""
    rows = tables.excluded.size + tables.erasures.size
    return rows * _ROW_BYTES + tables.serial_count * _SERIAL_BYTES


def _encode_settings(key: int, settings: HistorySettings) -> Row:
    return tuple(settings) if settings.wipe_values else settings[:6]


def _decode_settings(row: GivenRow) -> tuple[int, HistorySettings]:
    return _KEY, HistorySettings(*row)


def _encode_excluded(queue: Name, excluded: bool) -> Row:
    return queue


def _decode_excluded(row: GivenRow) -> tuple[Name, bool]:
    return (row[0], row[1]), True


def _encode_erasure(revision: int, erasure: Erasure) -> Row:
    return (revision, *erasure) if erasure.follows_links else (revision, *erasure[:6])


def _decode_erasure(row: GivenRow) -> tuple[int, Erasure]:
    one = Erasure(*row[1:])
    return row[0], one._replace(serials=tuple(one.serials), terms=tuple(one.terms))
