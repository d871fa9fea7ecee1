"""Reads of the cost totals, one bounded page at a time."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import field
from typing import Any, Final

from coord.common.records import NamedTuple, dataclass
from coord.core.base.request import Labels
from coord.core.costs.cells import DAY_MS, HOUR_MS, unpacked
from coord.core.costs.state import (
    ALL,
    OTHER,
    PERIOD_MS,
    RETENTION_MS,
    CostTables,
    RowKey,
    Series,
    Start,
)
from coord.core.costs.sums import Sums, add_to

BY_LABEL: Final = "label:"
OVERFLOW: Final = "overflow"
ROUNDED: Final = "rounded"
_PAGE_CELLS: Final = 8_000
_ROW_CELLS: Final = 16  # a row takes as long to read as this many cells
_PAGE_GROUPS: Final = 2_000


class TotalsFilter(NamedTuple):
    """See coord.v1.GetCostRequest. Only series of the `epoch` or a later one count. `may_read`
    takes a queue, or an empty name for all."""

    namespace: str
    by: str
    queue: str
    labels: Labels
    since_ms: int
    until_ms: int
    interval_ms: int
    epoch: int
    may_read: Callable[[str], bool]


@dataclass(slots=True)
class TotalsPage:
    """`gaps` has the period in which the sums are inexact, by reason. `last` is the key after which
    the next page continues, or None."""

    sums: Sums = field(default_factory=dict)
    gaps: dict[str, tuple[int, int]] = field(default_factory=dict)
    last: RowKey | None = None

    def add_gap(self, reason: str, from_ms: int, to_ms: int) -> None:
        """Extend the period of a reason."""
        old = self.gaps.get(reason, (from_ms, to_ms))
        self.gaps[reason] = min(old[0], from_ms), max(old[1], to_ms)


def start_of(tables: CostTables, namespace: str, by: str, labels: Labels) -> Start | None:
    """Return after which point the totals can answer a query, or None if they cannot."""
    names = [label for label, _ in labels]
    if by.startswith(BY_LABEL):
        names.append(by.removeprefix(BY_LABEL))
    elif by not in ("", "model", "type", "queue"):
        return None
    start = tables.labels.get(ALL) or Start()
    for name in names:
        of_label = tables.labels.get((namespace, name))
        if of_label is None:
            return None
        start = max(start, of_label)
    return start


def epoch_of(tables: CostTables, start: Start) -> int:
    """Return the first epoch whose series have the labels that were tracked from `start` on."""
    return 0 if start == tables.labels.get(ALL) else start.revision


def kept_since_ms(wall_ms: int) -> int:
    """Return the start of the oldest period that has not expired."""
    return max(0, wall_ms - RETENTION_MS) // PERIOD_MS * PERIOD_MS


def resolution_ms(tables: CostTables, namespace: str, wall_ms: int) -> int:
    """Return the longest time that a cell of this period covers."""
    use = tables.uses.get((namespace, wall_ms // PERIOD_MS))
    return DAY_MS if use is not None and use.daily_rows else HOUR_MS


def read_page(tables: CostTables, wanted: TotalsFilter, after: RowKey | None) -> TotalsPage:
    """Add up the next rows."""
    page, left = TotalsPage(), _PAGE_CELLS
    if wanted.since_ms >= wanted.until_ms:
        return page
    low: Any = after or (wanted.namespace, wanted.since_ms // PERIOD_MS)
    high: Any = (wanted.namespace, (wanted.until_ms - 1) // PERIOD_MS + 1)
    for key in tables.rows.keys_between(low, high, inclusive=(False, False)):
        row, left = tables.live(key), left - _ROW_CELLS
        if row is not None and _may_match(row.series, wanted):
            cells = list(unpacked(row.cells))
            _add_row(page, wanted, row.series, cells, key[1] * PERIOD_MS)
            left -= len(cells)
        if left <= 0 or len(page.sums) >= _PAGE_GROUPS:
            page.last = key
            break
    return page


def _may_match(series: Series, wanted: TotalsFilter) -> bool:
    """What a folded series lacks may have any value."""
    values = dict(series.labels)
    if series.epoch < wanted.epoch or any(
        values.get(key, one) != one for key, one in wanted.labels
    ):
        return False
    queue = series.queue
    return not queue or (wanted.queue in ("", queue) and wanted.may_read(queue))


def _add_row(
    page: TotalsPage,
    wanted: TotalsFilter,
    series: Series,
    cells: list[tuple[int, ...]],
    origin_ms: int,
) -> None:
    """A cell counts where its first amount does, so adjacent periods never share one."""
    since_ms, until_ms, step = wanted.since_ms, wanted.until_ms, wanted.interval_ms
    intervals: dict[int, list[tuple[int, ...]]] = {}
    key, matches = _key_of(series, wanted.by), _is_certain(series, wanted)
    for cell in cells:
        first_ms, last_ms = origin_ms + cell[0], origin_ms + cell[1]
        if last_ms < since_ms or first_ms >= until_ms:
            continue
        if key is None or not matches or series.budget == OTHER:
            page.add_gap(OVERFLOW, first_ms, last_ms)
        start_ms = step and first_ms - first_ms % step
        if first_ms < since_ms or last_ms >= until_ms or (step and last_ms >= start_ms + step):
            page.add_gap(ROUNDED, first_ms, last_ms)
        if matches and first_ms >= since_ms:
            intervals.setdefault(0 if series.budget else start_ms, []).append(cell)
    for start_ms, some in intervals.items():
        sums = [sum(column) for column in zip(*some, strict=True)][2:]
        add_to(page.sums, (OTHER if key is None else key, start_ms, series.budget), sums)


def _is_certain(series: Series, wanted: TotalsFilter) -> bool:
    """Return whether a series that may match has all that the filters ask about."""
    if not series.queue and (wanted.queue or not wanted.may_read("")):
        return False
    return all(label in series.labels for label in wanted.labels)


def _key_of(series: Series, by: str) -> str | None:
    """Return the group of a series, or None if that was folded away."""
    if not by:
        return ""
    if by.startswith(BY_LABEL):
        return dict(series.labels).get(by.removeprefix(BY_LABEL))
    if not series.queue:
        return None
    return series.model if by == "model" else series.type if by == "type" else series.queue
