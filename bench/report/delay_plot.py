"""The plot of the delay that each system adds to a run, by the number of active agents."""

from __future__ import annotations

from collections.abc import Sequence

from bench.report.plot import COLOURS, WIDTH, Drawing, LogScale
from bench.report.results import Row
from bench.scenarios.concurrency.active_agents import LIMIT_MS, MOST

TITLE = "Delay added to an agent run"
_LEFT, _RIGHT, _HEIGHT = 70, WIDTH - 40, 300
_DELAYS_MS = (10, 30, 100, 300, 1_000, 3_000, 10_000, 30_000)
_AGENTS = tuple(part * 10**power for power in range(5) for part in (1, 2, 5))


def delays_svg(rows: Sequence[Row]) -> str | None:
    """Plot one curve for each system. Return None if there are no measurements."""
    curves: dict[str, list[tuple[float, float]]] = {}
    for row in rows:
        if row.label != MOST and "added_p99_ms" in row.medians:
            delay_ms = min(max(row.medians["added_p99_ms"], _DELAYS_MS[0]), _DELAYS_MS[-1])
            curves.setdefault(row.system, []).append((row.medians["agents"], delay_ms))
    if not curves:
        return None
    colours = {system: COLOURS[at % len(COLOURS)] for at, system in enumerate(curves)}
    drawing = Drawing(TITLE, "99th percentile, by the number of active agents; lower is better")
    drawing.y += 10
    drawing.legend(colours.items())
    counts = [agents for curve in curves.values() for agents, _ in curve]
    fewest, most = min(counts) / 1.5, max(counts) * 1.5
    top = drawing.y + 24
    x = LogScale(fewest, most, _LEFT, _RIGHT)
    y = LogScale(_DELAYS_MS[0], _DELAYS_MS[-1], top + _HEIGHT, top)
    for tick in _DELAYS_MS:
        drawing.y = y(tick)
        drawing.horizontal(_LEFT, _RIGHT, "axis" if tick == LIMIT_MS else "grid")
        drawing.beside(_LEFT - 46, f"{tick / 1000:g} s", "soft")
    for system, curve in curves.items():
        drawing.curve([(x(agents), y(ms)) for agents, ms in sorted(curve)], colours[system])
    drawing.y = top + _HEIGHT + 20
    for tick in _AGENTS:
        if fewest <= tick <= most:
            drawing.text(x(tick), f"{tick:,}", "soft", "middle")
    return drawing.svg()
