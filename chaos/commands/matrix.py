"""`chaos matrix`: run every nemesis against every workload within a time budget."""

from __future__ import annotations

import signal
from contextlib import closing
from pathlib import Path
from typing import Annotated

import typer
from rich.console import Console

from chaos.commands.failing import fail
from chaos.commands.run import lacks, workload_names
from chaos.histories.verdicts import EXIT_CODE, VERDICT_STYLE, word, worst
from chaos.report.index import write_document, write_index
from chaos.run.matrix import Cell, CellResult, load, order, run_cells, worst_per_cell
from chaos.run.schedule import ScheduleError, parse_specs
from chaos.testbed.cluster import NETWORKS
from chaos.workloads import GENERAL_WORKLOADS
from coord.common.escapes import escape_text
from coord.common.terminal.help import PlainCommand
from coord.common.terminal.options import decimal, whole


def register(app: typer.Typer) -> None:
    app.command("matrix", cls=PlainCommand)(matrix)


def matrix(
    budget: Annotated[
        float, decimal("--budget", metavar="S", help="Total time budget in seconds.")
    ] = 600.0,
    nodes: Annotated[str, typer.Option(metavar="N,...", help="Cluster sizes to test.")] = "3",
    workload: Annotated[
        str,
        typer.Option(
            metavar="NAME,...",
            help="As in `chaos run`. Join workloads with '+' to run them together; all runs each "
            "one separately.",
        ),
    ] = "all",
    nemesis: Annotated[
        str,
        typer.Option(
            metavar="NAME,...",
            help="As in `chaos run`. Each alternative is one row; all selects every nemesis.",
        ),
    ] = "all",
    network: Annotated[
        str, typer.Option(metavar="NAME,...", help=f"Networks to test: {', '.join(NETWORKS)}.")
    ] = "proxy",
    duration: Annotated[
        float,
        decimal("--duration", low=1, metavar="S", help="Seconds under load per run."),
    ] = 15.0,
    secure: Annotated[
        bool, typer.Option("--secure", help="Enable TLS, authentication and access control.")
    ] = False,
    again: Annotated[
        bool,
        typer.Option(
            "--again", help="Rerun the cells that were not valid. The worst verdict still counts."
        ),
    ] = False,
    jobs: Annotated[int, whole("--jobs", low=1, high=16, help="Number of parallel runs.")] = 1,
    seed: Annotated[
        int, whole("--seed", help="Seed for the order of the runs and for each run's own seed.")
    ] = 0,
    out: Annotated[
        Path,
        typer.Option(metavar="DIR", help="Output directory. Results already in it are reused."),
    ] = Path("out", "matrix"),
    document: Annotated[
        Path | None,
        typer.Option(
            metavar="FILE",
            help="Also write index.md to this path, with its image in img/ next to it.",
        ),
    ] = None,
) -> None:
    """Run every nemesis against every workload until the time budget is spent.

    Run it again with the same --out to resume. Exit codes: 0 if every run so far is valid, 1 if any
    is invalid, 2 if any is unknown or there are no runs."""
    cells = order(cells_of(nodes, workload, nemesis, network, duration, secure=secure), seed)
    console = Console(emoji=False)
    wanted = set(cells)
    before = worst_per_cell(load(out))
    done = sum(one.cell in wanted and (one.valid is True or not again) for one in before)
    console.print(f"{len(cells)} runs, {done} already done; budget {budget:g} s", highlight=False)
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # treat SIGTERM like Ctrl-C
    try:
        with closing(run_cells(cells, out, seed, budget, jobs=jobs, again=again)) as results_so_far:
            for number, result in enumerate(results_so_far, done + 1):
                write_index(out)
                _show(console, f"{number}/{len(cells)}", result)
    except KeyboardInterrupt:
        console.print("interrupted; run the same command to continue")
    results = load(out)
    write_index(out)
    if document is not None:
        write_document(document, out)
    console.print(f"index: {out / 'index.html'}", highlight=False)
    valid = worst(result.valid for result in results) if results else "unknown"
    console.print(f"verdict: {word(valid)}", style=VERDICT_STYLE[valid])
    raise typer.Exit(EXIT_CODE[valid])


def cells_of(
    nodes: str,
    workload: str,
    nemesis: str,
    network: str,
    duration_s: float,
    *,
    secure: bool = False,
) -> list[Cell]:
    """Return every combination of the options' values."""
    return [
        Cell(count, name, row, ",".join(column), duration_s, secure)
        for name in (one.strip() for one in network.split(","))
        for column in _columns(workload)
        for row in _rows(nemesis, lacks(name, column))
        for count in _counts(nodes)
    ]


def _columns(text: str) -> list[tuple[str, ...]]:
    if text == "all":
        return [(name,) for name in GENERAL_WORKLOADS]
    return [workload_names(one.replace("+", ",")) for one in text.split(",")]


def _rows(text: str, missing: frozenset[str]) -> list[str]:
    """Return the nemeses as `chaos run` takes them. For `all`, return those that such a run
    supports."""
    rows: list[str] = []
    try:
        for one in (one.strip() for one in text.split(",")):
            specs = parse_specs(one, missing)
            rows += [spec.parts[0][0] for spec in specs] if one == "all" else [one]
    except ScheduleError as error:
        fail(str(error))
    return rows


def _counts(text: str) -> list[int]:
    try:
        counts = [int(one) for one in text.split(",")]
    except ValueError:
        counts = []
    if not counts or not all(1 <= count <= 7 for count in counts):
        fail(f"--nodes must be comma-separated numbers from 1 to 7, not {text!r}")
    return counts


def _show(console: Console, count: str, result: CellResult) -> None:
    cell = result.cell
    line = (
        f"{count:>9}  {word(result.valid):7}  {cell.nemesis} x {cell.workloads}, {cell.nodes} "
        f"nodes, {cell.network}, seed {result.seed}, {result.took_s:.0f} s"
    )
    style = VERDICT_STYLE[result.valid]
    console.print(escape_text(line), style=style, highlight=False, markup=False, soft_wrap=True)
    for anomaly in (*result.anomalies[:3], *filter(None, [result.trouble])):
        console.print(
            escape_text(f"           {anomaly}"), style=style, highlight=False, markup=False
        )
