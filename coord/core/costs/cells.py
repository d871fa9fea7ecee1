"""The sums of one row over time, packed into bytes.

A *cell* has the times of its first and last amount, counted from the start of the row's period,
and then one sum for each column. All cells of a row have one `struct` layout, whose columns are as
narrow as their largest sum allows. Cells are in the order of time."""

from __future__ import annotations

import struct
from collections.abc import Iterator, Sequence
from typing import Final

from coord.common.records import NamedTuple

HOUR_MS: Final = 3_600_000
DAY_MS: Final = 24 * HOUR_MS
MAX_SUM: Final = 1 << 62
_TIMES: Final = "<II"
_WIDTHS: Final = "BHIQ"


class Cells(NamedTuple):
    """`layout` is the `struct` format of each cell in `packed`."""

    layout: str
    packed: bytes


def no_cells(columns: int) -> Cells:
    """Return the cells of a new row."""
    return Cells(_TIMES + "B" * columns, b"")


def unpacked(cells: Cells) -> Iterator[tuple[int, ...]]:
    """Yield (first_ms, last_ms, sums...) for each cell."""
    return struct.iter_unpack(cells.layout, cells.packed)


def added(cells: Cells, at_ms: int, amounts: Sequence[int], span_ms: int) -> Cells:
    """Return the cells with more amounts. They join a cell of the same hour or day, as `span_ms`
    says, or get a new one."""
    offset, cell = _cell_before(cells, at_ms - at_ms % span_ms + span_ms)
    if cell is None or cell[1] // span_ms < at_ms // span_ms:
        return _spliced(cells, offset, offset, [at_ms, at_ms, *amounts])
    sums = [min(old + more, MAX_SUM) for old, more in zip(cell[2:], amounts, strict=True)]
    start = offset - struct.calcsize(cells.layout)
    return _spliced(cells, start, offset, [min(cell[0], at_ms), max(cell[1], at_ms), *sums])


def subtracted(cells: Cells, at_ms: int, amounts: Sequence[int]) -> Cells | None:
    """Return the cells without amounts that were added at this time, or None if they lack them."""
    offset, cell = _cell_before(cells, at_ms + 1)
    if cell is None or cell[1] < at_ms or len(cell) != 2 + len(amounts):
        return None
    sums = [old - less for old, less in zip(cell[2:], amounts, strict=True)]
    if min(sums) < 0:
        return None
    start = offset - struct.calcsize(cells.layout)
    if not any(sums):
        return Cells(cells.layout, cells.packed[:start] + cells.packed[offset:])
    return _spliced(cells, start, offset, [*cell[:2], *sums])


def _cell_before(cells: Cells, until_ms: int) -> tuple[int, tuple[int, ...] | None]:
    """Return the last cell that starts before a time, and the offset of its end. That is the last
    of all, except for a correction or after the clock was set back."""
    size = struct.calcsize(cells.layout)
    for end in range(len(cells.packed), 0, -size):
        cell = struct.unpack_from(cells.layout, cells.packed, end - size)
        if cell[0] < until_ms:
            return end, cell
    return 0, None


def _spliced(cells: Cells, start: int, end: int, cell: list[int]) -> Cells:
    """Replace a range of the bytes with one cell."""
    layout, before, after = cells.layout, cells.packed[:start], cells.packed[end:]
    try:
        return Cells(layout, before + struct.pack(layout, *cell) + after)
    except struct.error:
        pairs = zip(layout[len(_TIMES) :], cell[2:], strict=True)
        wider = _TIMES + "".join([_code_for(code, value) for code, value in pairs])
    all_cells = [*struct.iter_unpack(layout, before), cell, *struct.iter_unpack(layout, after)]
    return Cells(wider, b"".join([struct.pack(wider, *one) for one in all_cells]))


def _code_for(code: str, value: int) -> str:
    """Return the narrowest code from `code` on that holds a value."""
    while value >> 8 * struct.calcsize("<" + code):
        code = _WIDTHS[_WIDTHS.index(code) + 1]
    return code
