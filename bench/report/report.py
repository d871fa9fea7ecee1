"""The output of a run: tables on the terminal, and the requested files."""

from __future__ import annotations

import json
import os
from dataclasses import dataclass
from pathlib import Path

from rich.console import Console

from bench.errors import BenchError
from bench.report import delay_plot, markdown
from bench.report.figures import Figures
from bench.report.plots import latencies_svg, ratios_svg
from bench.report.results import Results
from bench.report.steady_plot import over_time_svg
from bench.report.table import show
from bench.report.targets import judge, to_dicts
from bench.scenarios import LONG, SCENARIOS
from bench.scenarios.concurrency import active_agents

ALL = tuple(SCENARIOS.values())
RATIOS = "Speed relative to other systems"
LATENCIES = "Latency"


@dataclass(frozen=True, slots=True)
class Report:
    """The files to write. `plot` names the plot of the ratios; the other plots are written
    alongside it."""

    json: Path | None = None
    markdown: Path | None = None
    plot: Path | None = None

    def make(self, results: Results, output: Console) -> None:
        """Write all files, then print the tables, because the terminal may be gone."""
        figures = Figures(results, ALL)
        findings = judge(figures)
        if self.json is not None:
            found = results.to_dict(ALL) | {
                "ratios": figures.of_floor(),
                "targets": to_dicts(findings),
            }
            _write(self.json, json.dumps(found, indent=2) + "\n")
        plots = self._plots(results, figures)
        for _, path, svg in plots:
            _write(path, svg)
        if self.markdown is not None:
            folder = self.markdown.parent
            pictures = [(title, os.path.relpath(path, folder)) for title, path, _ in plots]
            page = markdown.page(results, ALL, pictures)
            _write(self.markdown, page)
        show(results, ALL, findings, output)

    def _plots(self, results: Results, figures: Figures) -> list[tuple[str, Path, str]]:
        """Return the title, path and content of each plot."""
        if self.plot is None:
            return []
        plots = [
            (RATIOS, self.plot, ratios_svg(figures)),
            (LATENCIES, latency_plot(self.plot), latencies_svg(figures)),
        ]
        if svg := delay_plot.delays_svg(results.rows(active_agents.SCENARIO)):
            plots.insert(
                0, (delay_plot.TITLE, self.plot.with_stem(f"{self.plot.stem}-agents"), svg)
            )
        for scenario in (SCENARIOS[name] for name in reversed(LONG)):
            if svg := over_time_svg(scenario.title, results.rows(scenario)):
                path = self.plot.with_stem(f"{self.plot.stem}-{scenario.name}")
                plots.insert(0, (scenario.title, path, svg))
        return plots


def latency_plot(plot: Path) -> Path:
    return plot.with_stem(f"{plot.stem}-latency")


def read(paths: tuple[Path, ...]) -> Results:
    """Return the combined results of earlier runs from their --json files. Raise BenchError for
    other files."""
    runs = []
    for path in paths:
        try:
            runs.append(json.loads(path.read_text(encoding="utf-8")))
        except (OSError, ValueError) as error:
            raise BenchError(f"{path}: {error}") from error
    try:
        return Results.from_dicts(runs)
    except (KeyError, TypeError) as error:
        raise BenchError(f"no results of scripts/bench: {error!r}") from error


def _write(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text, encoding="utf-8")
