"""The conversion of the state to rows, and back. `coord.node.codec` encodes the rows as bytes.

A view freezes all tables at once, in constant time, and is read in slices while further batches are
applied. Rows come table by table in canonical order, so equal states give equal rows."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import groupby
from operator import itemgetter
from typing import Any, Final

from coord.core.base.levels import HIGHEST_LEVEL
from coord.core.base.limits import LIMITS, Limits
from coord.core.base.sizes import weight_of
from coord.core.base.table import (
    GivenRow,
    NewerSnapshotError,
    Row,
    SnapshotFormatError,
    View,
    ViewBudget,
)
from coord.core.cluster.hold import RESTORED, note_restored
from coord.core.domains import REGISTRY
from coord.core.registry import Registry
from coord.core.state import State

FORMAT: Final = 1
LEVEL_FORMAT: Final = 2  # includes the feature level, once it has been raised
MAX_HELD_BYTES: Final = 256 * 1024 * 1024
META: Final = "meta"
_LARGE_BYTES: Final = 1_024  # smaller values are not worth a lookup, except in replies
_MAX_KNOWN: Final = 200_000  # bounds the memory of the lookup itself

NamedRow = tuple[str, Row]
GivenNamedRow = tuple[str, GivenRow]


class StateView:
    """The whole state as of one moment. The caller must `close` it. Views do not affect each other.

    `max_held_bytes` bounds the memory for old rows that change while the view is read: on a busy
    node with a large state, more rows change than fit into memory."""

    def __init__(self, state: State, max_held_bytes: int = MAX_HELD_BYTES) -> None:
        self.revision = state.revision
        self._meta: Row = _meta_row(state)
        self._meta_pending = True
        self._budget = budget = ViewBudget(max_held_bytes)
        self._views: list[View[Any, Any]] = [
            table.freeze(budget) for table in state.tables() if table.size
        ]

    @property
    def held_bytes(self) -> int:
        """The memory that the old versions of changed rows take."""
        return self._budget.held_bytes

    def next_rows(self, max_rows: int) -> list[NamedRow] | None:
        """Return up to `max_rows` pairs (table name, row), fewer if rows are large or hard to find,
        and None once there are no more. Raises ViewGivenUpError if the view would hold too much."""
        if self._meta_pending:
            self._meta_pending = False
            return [(META, self._meta)]
        while self._views:
            view = self._views[0]
            rows = view.look_for_rows(max_rows)
            if rows or not view.done:
                return [(view.name, row) for row in rows]
            view.close()
            del self._views[0]
        return None

    def close(self) -> None:
        """Close the view. It is safe to call this twice."""
        for view in self._views:
            view.close()
        self._views.clear()


def restore(
    rows: Iterable[GivenNamedRow], limits: Limits = LIMITS, registry: Registry = REGISTRY
) -> State:
    """Return the state whose view emitted `rows`. Raises SnapshotFormatError for any other rows."""
    state = registry.new_state(limits)
    tables = {table.name: table for table in state.tables()}
    seen_meta = False
    sharing, reply_kinds = _Sharing(), state.session_tables.reply_kinds
    for name, named in groupby(rows, key=itemgetter(0)):
        columns = tables[name].value_columns if name in tables else None
        given = map(itemgetter(1), named)
        of_table = map(sharing.row, given) if columns is None else sharing.rows(columns, given)
        if name == META:
            _load_meta(state, *of_table)
            seen_meta = True
        elif name == RESTORED:
            note_restored(state.ctx, state.settings)
        elif name == state.replies.name:
            state.replies.load(of_table, lambda row: reply_kinds.decode_kept(row, sharing.part))
        elif name in tables:
            tables[name].load(of_table)
        else:
            raise SnapshotFormatError(f"unknown table {name!r}")
    if not seen_meta:
        raise SnapshotFormatError("the row with revision and time is missing")
    for domain in registry.domains:
        domain.rebuild(state.ctx, state.parts[domain.name])
    return state


def _meta_row(state: State) -> Row:
    row = (state.revision, state.now_ms, state.wall_ms)
    # Builds without feature levels read the first format, and report any other as unknown.
    return (LEVEL_FORMAT, *row, state.level) if state.level else (FORMAT, *row)


def _load_meta(state: State, row: GivenRow) -> None:
    if row[0] not in {FORMAT, LEVEL_FORMAT}:
        raise SnapshotFormatError(
            f"unsupported state format {row[0]}; this version supports formats up to {LEVEL_FORMAT}"
        )
    ctx = state.ctx
    _, ctx.revision, ctx.now_ms, ctx.wall_ms, *rest = row
    ctx.level = rest[0] if rest else 0
    if ctx.level > HIGHEST_LEVEL:
        raise NewerSnapshotError(
            f"the cluster is at feature level {ctx.level}, but this build only supports levels up "
            f"to {HIGHEST_LEVEL}: upgrade this node"
        )


class _Sharing:
    """Deduplicates large equal values while a state is restored.

    In a running node, equal values are often one object: a range that was read is both in the kept
    reply and in the table. A snapshot contains each of them separately, so the restored state could
    otherwise take many times the memory. All known values belong to the state, so this keeps
    nothing else alive."""

    __slots__ = ("_bytes", "_parts")

    def __init__(self) -> None:
        self._bytes: dict[bytes, bytes] = {}
        self._parts: dict[type, dict[Any, Any]] = {}

    def row(self, row: GivenRow) -> GivenRow:
        """Return an equal row that shares its large values with earlier rows."""
        if weight_of(row) < _LARGE_BYTES:
            return row
        shared: GivenRow = self._shared(row)
        return shared

    def rows(self, value_columns: tuple[int, ...], rows: Iterable[GivenRow]) -> Iterator[GivenRow]:
        """Do the same as `row`, for rows that can hold large values only in these columns."""
        for row in rows:
            for column in value_columns:
                value = row[column]
                if value and type(value) is bytes and len(value) >= _LARGE_BYTES:
                    yield self.row(row)
                    break
            else:
                yield row

    def part(self, part: Any) -> Any:
        """Return an equal part of a reply of the same class that was read earlier, if there is one;
        otherwise return `part` itself."""
        known = self._parts.setdefault(type(part), {})
        if len(known) >= _MAX_KNOWN:
            known.clear()
        return known.setdefault(part, part)

    def _shared(self, value: Any) -> Any:
        kind = type(value)
        if kind is bytes:
            return self._share_bytes(value) if len(value) >= _LARGE_BYTES else value
        if kind is tuple or kind is list:
            return [self._shared(item) for item in value]
        return value

    def _share_bytes(self, value: bytes) -> bytes:
        if len(self._bytes) >= _MAX_KNOWN:
            self._bytes.clear()
        return self._bytes.setdefault(value, value)
