"""`chaos sim`: simulate a cluster deterministically, one seed after another."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Annotated

import typer

from chaos.commands.failing import fail
from chaos.sim.plan import ENGINES, HARDENED, MAX_LEVEL, PROFILES, SimPlan, make_plan
from chaos.sim.runner import SeedReport, account, run_many, run_one, silent_nodes
from chaos.sim.shrink import shrink
from chaos.sim.world import simulate
from coord.common.machine import usable_cpus
from coord.common.terminal.help import PlainCommand
from coord.common.terminal.options import whole

MIN_NODES, MAX_NODES = 3, 7


def register(app: typer.Typer) -> None:
    app.command("sim", cls=PlainCommand)(simulate_seeds)


def simulate_seeds(
    seeds: Annotated[
        str, typer.Option(metavar="A:B", help="Range of seeds, from A up to but excluding B.")
    ] = "0:100",
    engine: Annotated[
        str, typer.Option(metavar="|".join(ENGINES), help="Replication engine.")
    ] = HARDENED,
    nodes: Annotated[
        int, whole("--nodes", low=MIN_NODES, high=MAX_NODES, help="Number of nodes.")
    ] = 3,
    profile: Annotated[
        str,
        typer.Option(
            metavar="PROFILE",
            help=f"Fault profile: {', '.join(PROFILES)}.",
            show_default="chosen by the seed",
        ),
    ] = "",
    level: Annotated[
        int | None,
        whole(
            "--level",
            high=MAX_LEVEL,
            help="Feature level.",
            show_default="the highest for most seeds",
        ),
    ] = None,
    keep: Annotated[
        str,
        typer.Option(
            metavar="N,...|none", help="Inject only these faults; requires a single seed."
        ),
    ] = "",
    jobs: Annotated[int, whole("--jobs", help="Number of processes; 0 means one per core.")] = 0,
    shorten: Annotated[
        bool, typer.Option("--shrink", help="Minimize the fault lists of failing seeds.")
    ] = False,
    json_file: Annotated[
        Path | None,
        typer.Option("--json", metavar="FILE", help="Write a summary of all seeds to this file."),
    ] = None,
    history: Annotated[
        Path | None,
        typer.Option(
            metavar="FILE", help="Write the history of a single seed to this file, as JSON lines."
        ),
    ] = None,
) -> None:
    """Run a simulated cluster under faults and check every guarantee.

    A seed produces the same history on every machine, byte for byte. Exit codes: 0 if every
    guarantee held, 1 if one was violated, 2 for a usage error."""
    if engine not in ENGINES:
        fail(f"unknown engine {engine!r}; choose one of: {', '.join(ENGINES)}")
    if profile and profile not in PROFILES:
        fail(f"unknown profile {profile!r}; choose one of: {', '.join(PROFILES)}")
    chosen = _range(seeds)
    plans = [
        make_plan(seed, nodes=nodes, engine=engine, profile=profile or None, level=level)
        for seed in chosen
    ]
    if keep:
        if len(plans) != 1:
            fail("--keep requires a single seed")
        plans = [plans[0].keeping(_numbers(keep, len(plans[0].faults)))]
    if history is not None:
        if len(plans) != 1:
            fail("--history requires a single seed")
        _write_history(plans[0], history)
    _run(plans, jobs or usable_cpus(), json_file, shorten=shorten)


def _run(plans: list[SimPlan], jobs: int, json_file: Path | None, *, shorten: bool) -> None:
    result = account(_told(report, shorten=shorten) for report in run_many(plans, jobs))
    summary = result.to_json()
    if json_file is not None:
        json_file.write_text(json.dumps(summary, indent=2) + "\n", encoding="utf-8")
    failing = len(result.failures)
    typer.echo(
        f"{len(plans)} seeds, {summary['simulated_s']:.0f} simulated seconds, "
        f"{summary['operations']} operations, {summary['faults']} faults, {failing} failing; "
        f"histories {summary['history_sha256'][:16]}; {summary['seconds']} s"
    )
    raise typer.Exit(1 if failing else 0)


def _told(report: SeedReport, *, shorten: bool) -> SeedReport:
    """Print a failing seed at once, with the command that replays it."""
    if report.failure is None:
        return report
    seen = f" [{', '.join(report.witnesses)}]" if report.witnesses else ""
    typer.echo(f"seed {report.plan.seed}: {report.failure}{seen}")
    typer.echo(f"  {report.plan.replay()}")
    if shorten:
        shorter = shrink(report.plan, lambda plan: run_one(plan).failure is not None)
        typer.echo(
            f"  {len(shorter.faults)} of {len(report.plan.faults)} faults reproduce the failure:"
        )
        typer.echo(f"  {shorter.replay()}")
    return report


def _write_history(plan: SimPlan, path: Path) -> None:
    with silent_nodes():
        lines = simulate(plan).history
    path.write_text("".join(f"{line}\n" for line in lines), encoding="utf-8")


def _range(text: str) -> range:
    first, _, end = text.partition(":")
    try:
        chosen = range(int(first), int(end))
    except ValueError:
        fail(f"--seeds must be A:B with two integers, not {text!r}")
    if not chosen or chosen.start < 0:
        fail(f"--seeds {text}: the range is empty")
    return chosen


def _numbers(text: str, count: int) -> tuple[int, ...]:
    if text == "none":
        return ()
    try:
        numbers = tuple(sorted({int(word) for word in text.split(",")}))
    except ValueError:
        fail(f"--keep must be comma-separated numbers, not {text!r}")
    if not 0 <= numbers[0] <= numbers[-1] < count:
        fail(f"--keep: this seed's faults are numbered 0 to {count - 1}")
    return numbers
