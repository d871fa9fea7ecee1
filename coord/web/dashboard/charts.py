"""The geometry of time-series charts. `templates/chart.html` draws it."""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

WIDTH: Final = 600
HEIGHT: Final = 160


@dataclass(frozen=True, slots=True)
class Series:
    """A value for each interval. `tone` selects the colour."""

    name: str
    tone: str
    values: Sequence[float]


@dataclass(frozen=True, slots=True)
class Line:
    """A series as the `points` of a polyline, and those of the area below it."""

    name: str
    tone: str
    points: str
    area: str
    latest: str
    peak: str


@dataclass(frozen=True, slots=True)
class Chart:
    """`ticks` label the grid lines from the top. `columns` have the left edge, the age in
    milliseconds and the values of each interval."""

    lines: list[Line]
    ticks: list[str]
    columns: list[tuple[str, int, str]]
    column_width: str
    width: int = WIDTH
    height: int = HEIGHT


def chart(series: Sequence[Series], step_ms: int, window_ms: int, *, whole: bool = False) -> Chart:
    """Lay out series of equal length that end now. One that is shorter than the window leaves the
    left side empty. With `whole`, the grid lines are at integers."""
    count = len(series[0].values)
    peak = max(max(one.values) for one in series)
    half = _round_up(max(peak / 2, 1 if whole else 0.5), whole=whole)
    width = WIDTH * step_ms / window_ms
    lefts = [WIDTH - (count - at) * width for at in range(count)]
    xs = [lefts[0], *(left + width / 2 for left in lefts), WIDTH]
    lines = []
    for one in series:
        values = [one.values[0], *one.values, one.values[-1]]
        points = " ".join(
            f"{x:.1f},{HEIGHT * (1 - value / half / 2):.1f}"
            for x, value in zip(xs, values, strict=True)
        )
        area = f"{xs[0]:.1f},{HEIGHT} {points} {WIDTH},{HEIGHT}"
        lines.append(Line(one.name, one.tone, points, area, short(values[-1]), short(max(values))))
    columns = [
        (
            f"{left:.1f}",
            (count - at) * step_ms,
            ", ".join(f"{short(one.values[at])} {one.name.lower()}" for one in series),
        )
        for at, left in enumerate(lefts)
    ]
    return Chart(lines, [short(2 * half), short(half), "0"], columns, f"{width:.1f}")


@dataclass(frozen=True, slots=True)
class BarChart:
    """`path` outlines all bars, and `ticks` are the values of the grid lines from the top."""

    path: str
    ticks: tuple[float, ...]
    column_width: float
    width: int = WIDTH
    height: int = HEIGHT


def bar_chart(values: Sequence[float], least_tick: float) -> BarChart:
    """Lay out a bar for each value. Every value above zero is visible."""
    half, width = _round_up(max(max(values) / 2, least_tick), whole=False), WIDTH / len(values)
    bars = [
        f"M{(at + 0.15) * width:.1f} {HEIGHT}v-{max(1, HEIGHT * value / half / 2):.1f}"
        f"h{0.7 * width:.1f}V{HEIGHT}z"
        for at, value in enumerate(values)
        if value
    ]
    return BarChart("".join(bars), (2 * half, half, 0), width)


def short(value: float) -> str:
    """Return a number in about three digits, such as 0.25, 310 or 1.2k."""
    for size, suffix in ((1e9, "G"), (1e6, "M"), (1e3, "k")):
        if value >= size * 0.9995:
            return f"{value / size:.3g}{suffix}"
    return f"{round(value, 2):.3g}"


def _round_up(value: float, *, whole: bool) -> float:
    unit: float = 10.0 ** math.floor(math.log10(value))
    steps = (unit * factor for factor in (1, 1.5, 2, 2.5, 3, 4, 5, 6, 8, 10))
    return next(one for one in steps if one >= value and (one.is_integer() or not whole))
