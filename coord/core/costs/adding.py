"""How a booking enters the totals, and what is given up when space runs short.

In each period, a namespace has one share of space for series and another for cells. Without space
for cells, rows continue by day. Without space for series, amounts go to folded ones. No amount is
ever dropped.

The *owner* of an amount is the part of its labels that has few values, such as the tenant but not
the user. Half of the share is open to all series. The next quarter is for owners that have few
series, and the last for one folded series per owner and budget. So an owner that invents types,
models or labels loses its own detail, and the others keep their totals."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from coord.core.base.context import Context
from coord.core.base.request import Labels
from coord.core.cluster.state import quota_bytes
from coord.core.costs.ancestry import PASSED_DOWN, ancestry_of
from coord.core.costs.cells import DAY_MS, HOUR_MS, added, no_cells, subtracted
from coord.core.costs.state import OTHER, PERIOD_MS, CostTables, RowKey, Series, Start, Totals, Use
from coord.core.costs.sums import sums_of
from coord.core.tasks.attempts.model_calls import ReportedCall
from coord.core.tasks.records import Task

_POOL_BYTES: Final = 16 * 1024 * 1024  # of all namespaces in a period, if no quota is set
_POOLS_IN_QUOTA: Final = 64
_LEAST_SHARES_IN_POOL: Final = 256
_FEW_SERIES: Final = 32

_Tracked = list[tuple[str, Start]]


def add_call(
    tables: CostTables, ctx: Context, task: Task, call: ReportedCall, wall_ms: int, sign: int
) -> None:
    """Add a booked call or charge. With a negative sign, take back one of that time."""
    if not tables.active:
        return
    namespace, queue = task.queue
    tracked, labels = tables.tracked(namespace), task.labels
    if any(label in PASSED_DOWN for label, _ in tracked):
        labels = ancestry_of(tables.state, task)[1]
    for budget, amounts in sums_of(call):
        series = labelled(Series(queue, task.type, call.model, budget, (), 0), labels, tracked)
        if sign > 0:
            _add(ctx, tables, namespace, series, wall_ms, amounts)
        elif (key := row_with(tables, namespace, series, wall_ms, amounts)) is not None:
            subtract(ctx, tables, key, wall_ms, amounts)


def labelled(series: Series, labels: Labels, tracked: _Tracked) -> Series:
    """Return a series with the tracked ones of these labels."""
    values = dict(labels)
    kept = tuple([(label, values.get(label, "")) for label, _ in tracked])
    epoch = max([start.revision for _, start in tracked], default=0)
    return Series(series.queue, series.type, series.model, series.budget, kept, epoch)


def _add(
    ctx: Context,
    tables: CostTables,
    namespace: str,
    wanted: Series,
    wall_ms: int,
    amounts: Sequence[int],
) -> None:
    period, at_ms = divmod(wall_ms, PERIOD_MS)
    own = tables.uses.get((namespace, period)) or Use()
    everyone = tables.all_uses.get(period) or Use()
    share = _share(tables, everyone.series_bytes - own.series_bytes)
    for series, has_space in _choices(wanted, own, share):
        key = series.key(namespace, period)
        row = tables.live(key)
        if row is not None or has_space:
            break
    is_full = own.cell_bytes >= _share(tables, everyone.cell_bytes - own.cell_bytes)
    if row is None:
        if key in tables.rows:  # its erasure has been ordered
            tables.remove(ctx, key)
        row = Totals(series, no_cells(len(amounts)), False, ctx.revision)
    daily = row.daily or is_full
    cells = added(row.cells, at_ms, amounts, DAY_MS if daily else HOUR_MS)
    tables.put(ctx, key, Totals(series, cells, daily, row.create_revision))


def _share(tables: CostTables, others_bytes: int) -> int:
    """Return half of what the other namespaces have left, so that none can take it all."""
    pool = quota_bytes(tables.state.settings) // _POOLS_IN_QUOTA or _POOL_BYTES
    return max((pool - others_bytes) // 2, pool // _LEAST_SHARES_IN_POOL)


def _choices(series: Series, use: Use, share: int) -> Iterator[tuple[Series, bool]]:
    """Yield ever less detailed series, and whether each may get a new row. The last one may."""
    used = use.series_bytes
    yield series, used < share // 2
    owner = _owner(series, use, share)
    rows = [use.values.get(label, {}).get(value, 0) for label, value in owner]
    yield series, used < share * 3 // 4 and min(rows, default=0) < _FEW_SERIES
    yield _folded(series, series.budget, owner), used < share
    yield _folded(series, series.budget, ()), used < share * 9 // 8
    yield _folded(series, series.budget and OTHER, ()), True


def _owner(series: Series, use: Use, share: int) -> list[tuple[str, str]]:
    """Return the label with the fewest values, and the next ones while all their combinations fit
    into an eighth of the share."""
    owner: list[tuple[str, str]] = []
    needed = 8 * series.size()
    for count, label in _by_variety(series, use):
        needed *= count
        if owner and needed > share:
            break
        owner.append(label)
    return owner


def _by_variety(series: Series, use: Use) -> list[tuple[int, tuple[str, str]]]:
    """Return the labels with the numbers of their values, fewest first. A label with only one value
    tells no owners apart, so it comes last."""
    counted = [(len(use.values.get(label[0], ())), label) for label in series.labels]
    varied = sorted([one for one in counted if one[0] > 1])
    return varied + [(1, label) for count, label in counted if count <= 1]


def _folded(series: Series, budget: str, labels: Sequence[tuple[str, str]]) -> Series:
    return Series("", "", "", budget, tuple(sorted(labels)), series.epoch)


def row_with(
    tables: CostTables, namespace: str, wanted: Series, wall_ms: int, amounts: Sequence[int]
) -> RowKey | None:
    """Return the row that got these amounts, unless they were erased or predate the totals."""
    period, at_ms = divmod(wall_ms, PERIOD_MS)
    use, labels = tables.uses.get((namespace, period)) or Use(), dict(wanted.labels)
    tracked = [one for one in tables.tracked(namespace) if one[0] in labels]
    for series in _earlier_choices(wanted, use, tracked):
        key = series.key(namespace, period)
        row = tables.live(key)
        if row is not None and subtracted(row.cells, at_ms, amounts) is not None:
            return key
    return None


def subtract(
    ctx: Context, tables: CostTables, key: RowKey, wall_ms: int, amounts: Sequence[int]
) -> None:
    """Subtract amounts from a row, if it has them. A row that becomes empty is removed."""
    row = tables.live(key)
    if row is None or (cells := subtracted(row.cells, wall_ms % PERIOD_MS, amounts)) is None:
        return
    if cells.packed:
        tables.put(ctx, key, Totals(row.series, cells, row.daily, row.create_revision))
    else:
        tables.remove(ctx, key)


def _earlier_choices(wanted: Series, use: Use, tracked: _Tracked) -> Iterator[Series]:
    """Yield the series that `_add` may have chosen, also before the latest labels were tracked."""
    oldest_first = sorted(tracked, key=lambda one: one[1].revision)
    for count in range(len(tracked), -1, -1):
        series = labelled(wanted, wanted.labels, sorted(oldest_first[:count]))
        yield series
        labels = [label for _, label in _by_variety(series, use)]
        for length in range(len(labels), -1, -1):
            yield _folded(series, series.budget, labels[:length])
        yield _folded(series, series.budget and OTHER, ())
