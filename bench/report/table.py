"""The results as tables on the terminal."""

from __future__ import annotations

from collections.abc import Sequence

from rich.console import Console
from rich.table import Table

from bench.report.results import REFERENCE, Results, Row
from bench.report.targets import Finding
from bench.report.text import number
from bench.scenarios.base import Scenario

TITLES = {
    "per_second": "per second",
    "p50_ms": "p50 ms",
    "p99_ms": "p99 ms",
    "p999_ms": "p99.9 ms",
    "max_ms": "max ms",
    "server_cores": "server cores",
    "client_cores": "client cores",
    "offered_per_second": "offered/s",
    "all_nodes_percent": "all nodes %",
    "times_slower": "times slower",
    "floor_per_second": "floor's",
    "floor_p50_ms": "floor's",
    "floor_p99_ms": "floor's",
    "of_smallest": "of smallest",
    "bytes_each": "bytes each",
    "floods_off_percent": "flooding one % off",
    "drained_p50_s": "median s",
    "gap_worst_ms": "worst gap ms",
    "memory_start_mb": "MB first",
    "memory_middle_mb": "MB half-way",
    "memory_end_mb": "MB last",
}


def show(
    results: Results,
    scenarios: Sequence[Scenario],
    findings: Sequence[Finding],
    console: Console,
) -> None:
    """Print one table for each scenario, the targets and the configuration. The verdict on the
    targets comes last, where it stays on the screen."""
    for scenario, rows in results.all_rows(scenarios):
        console.print()
        console.print(scenario_table(scenario, rows))
    if any(finding.met is not None for finding in findings):
        console.print()
        console.print(targets_table(findings))
    console.print(
        f"\nratio: how many times better {REFERENCE} is; spread: lowest and highest round"
    )
    for label, text in results.configurations.items():
        console.print(f"  {label}: {text}", soft_wrap=True)
    for label, reason in results.not_run.items():
        console.print(f"  {label}: not run: {reason}", style="yellow", soft_wrap=True)
    console.print(f"  machine: {machine(results)}", soft_wrap=True)
    for command in results.commands:
        console.print(f"  reproduce: {command}", soft_wrap=True)
    _show_verdict([one for one in findings if one.met is not None], console)


def _show_verdict(measured: Sequence[Finding], console: Console) -> None:
    missed = [one for one in measured if not one.met]
    if missed:
        console.print(f"\nTargets: {len(missed)} of {len(measured)} NOT MET", style="bold red")
    elif measured:
        console.print(f"\nTargets: {len(measured)} of {len(measured)} met", style="bold green")
    for one in missed:
        line = f"  {one.text}: {one.shown}, goal {one.goal}"
        console.print(line, style="red", markup=False, highlight=False, soft_wrap=True)


def targets_table(findings: Sequence[Finding]) -> Table:
    """Return a table of the targets that were measured."""
    table = Table(title="Targets", title_justify="left", title_style="bold")
    for heading in ("", "target", "goal", "measured", "", "aim"):
        table.add_column(heading)
    for one in findings:
        if one.met is not None:
            style = "green" if one.met else "red"
            number_of = str(one.target or "")
            verdict = f"[{style}]{one.verdict}[/]"
            table.add_row(number_of, one.text, one.goal, one.shown, verdict, one.aim)
    return table


def scenario_table(scenario: Scenario, rows: Sequence[Row]) -> Table:
    table = Table(title=scenario.title, title_justify="left", title_style="bold")
    for at, heading in enumerate(headings(scenario)):
        table.add_column(heading, justify="right" if at > 1 else "left")
    previous = rows[0].label
    grouped = len({row.system for row in rows}) > 1
    for row in rows:
        if grouped and row.label != previous:
            table.add_section()
            previous = row.label
        table.add_row(*cells(scenario, row))
    return table


def headings(scenario: Scenario) -> list[str]:
    return ["", "system", scenario.unit, "spread", "ratio", *map(_title, scenario.columns)]


def cells(scenario: Scenario, row: Row) -> list[str]:
    value = row.medians.get(scenario.headline)
    if value is None:
        return [row.label, row.system, "failed", row.error]
    return [
        row.label,
        row.system,
        number(value),
        spread(row),
        "" if row.ratio is None else f"{row.ratio:.2f} x",
        *(number(row.medians[name]) if name in row.medians else "" for name in scenario.columns),
    ]


def spread(row: Row) -> str:
    """Return the lowest and the highest round, if there are several."""
    return f"{number(row.lowest)} - {number(row.highest)}" if row.rounds > 1 else ""


def _title(name: str) -> str:
    return TITLES.get(name, name.replace("_", " "))


def machine(results: Results) -> str:
    return ", ".join(f"{name} {value}" for name, value in results.environment.items())
