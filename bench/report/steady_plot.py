"""The plot of a long load: one panel for each figure, over time."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from bench.harness.bench import Metrics
from bench.report.plot import COLOURS, MARGIN, WIDTH, Drawing
from bench.report.results import Row
from bench.report.text import number

PANELS = (
    ("added_p99_ms", "Delay added to a run, p99 (ms)"),
    ("total_us", "CPU time per step in all processes (µs)"),
    ("written_per_byte", "Bytes that a node writes per byte of outcome"),
    ("memory_mb", "Memory of the largest node (MB)"),
)
_LEFT, _RIGHT, _HEIGHT = 80, WIDTH - 40, 120
_TICKS = 4


def over_time_svg(title: str, rows: Sequence[Row]) -> str | None:
    """Plot a curve for each system and number of agents. Return None if no row is a window."""
    curves: dict[str, list[Metrics]] = {}
    for row in rows:
        if "minute" in row.medians:
            name = f"{row.system}, {number(row.medians['agents'])} agents"
            curves.setdefault(name, []).append(row.medians)
    if not curves:
        return None
    colours = {name: COLOURS[at % len(COLOURS)] for at, name in enumerate(curves)}
    drawing = Drawing(title, "by minute; lower is better")
    for entry in colours.items():
        drawing.y += 16
        drawing.legend([entry])
    for figure, heading in PANELS:
        drawing.y += 32
        drawing.text(MARGIN, heading, "strong")
        points = {
            name: sorted((one["minute"], one[figure]) for one in windows if figure in one)
            for name, windows in curves.items()
        }
        _panel(drawing, points, colours)
    return drawing.svg()


def _panel(
    drawing: Drawing, curves: Mapping[str, list[tuple[float, float]]], colours: Mapping[str, str]
) -> None:
    points = [point for curve in curves.values() for point in curve]
    last = max((minute for minute, _ in points), default=1.0)
    highest = max((value for _, value in points), default=0.0) or 1.0
    bottom = drawing.y + 16 + _HEIGHT

    def place(minute: float, value: float) -> tuple[float, float]:
        return _LEFT + (_RIGHT - _LEFT) * minute / last, bottom - _HEIGHT * value / highest

    shares = [tick / _TICKS for tick in range(_TICKS + 1)]
    for share in shares:
        drawing.y = bottom - _HEIGHT * share
        drawing.horizontal(_LEFT, _RIGHT, "grid" if share else "axis")
        drawing.beside(MARGIN, number(highest * share), "soft")
    for name, curve in curves.items():
        drawing.curve([place(*point) for point in curve], colours[name])
    drawing.y = bottom + 18
    for share in shares:
        drawing.text(place(last * share, 0)[0], f"{last * share:.3g}", "soft", "middle")
