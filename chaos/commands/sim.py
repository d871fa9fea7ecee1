"""`chaos sim`: simulate a cluster deterministically, one seed after another."""

from __future__ import annotations

import json
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Annotated

import typer

from chaos.commands.failing import fail
from chaos.sim.plan import ENGINES, HARDENED, MAX_LEVEL, PROFILES, RAFT, SWARM, SimPlan, make_plan
from chaos.sim.rare_states import RareState
from chaos.sim.runner import (
    Account,
    SeedReport,
    run_many,
    run_one,
    run_or_report,
    silent_nodes,
    simulate,
)
from chaos.sim.search import for_minutes, fresh_seeds, search_plan
from chaos.sim.shrink import MAX_RUNS, shrink
from coord.common.machine import usable_cpus
from coord.common.terminal.help import PlainCommand
from coord.common.terminal.options import decimal, whole
from coord.common.terminal.text import counted
from coord.core.base.levels import LOWEST_LEVEL

MIN_NODES, MAX_NODES = 3, 7
_DRAWN = (RAFT, SWARM)  # profiles in which each seed draws its own settings
_PROFILES = (*PROFILES, *_DRAWN)
_PROGRESS_S = 10.0


def register(app: typer.Typer) -> None:
    app.command("sim", cls=PlainCommand)(simulate_seeds)


def simulate_seeds(
    context: typer.Context,
    seeds: Annotated[
        str, typer.Option(metavar="A:B", help="Range of seeds, from A up to but excluding B.")
    ] = "0:100",
    engine: Annotated[
        str, typer.Option(metavar="|".join(ENGINES), help="Replication engine.")
    ] = HARDENED,
    nodes: Annotated[
        int,
        whole(
            "--nodes",
            low=1,
            high=MAX_NODES,
            help=f"Number of founders; fewer than {MIN_NODES} only with --profile {RAFT}.",
        ),
    ] = 3,
    profile: Annotated[
        str,
        typer.Option(
            metavar="PROFILE",
            help=f"Fault profile: {', '.join(_PROFILES)}.",
            show_default="chosen by the seed",
        ),
    ] = "",
    level: Annotated[
        int | None,
        whole(
            "--level",
            low=LOWEST_LEVEL,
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
    search: Annotated[
        float | None,
        decimal(
            "--search",
            metavar="MINUTES",
            help="Search for new bugs for this long, with fresh seeds that each combine random "
            "faults and workloads. --seeds, --nodes, --profile and --level narrow the search.",
        ),
    ] = None,
    output: Annotated[
        str, typer.Option("-o", "--output", metavar="table|json", help="Output format.")
    ] = "table",
) -> None:
    """Run a simulated cluster under faults and check every guarantee.

    A seed produces the same history on every machine, byte for byte. Exit codes: 0 if every
    guarantee held, 1 if one was violated, 2 for a usage error."""
    _check_choices(engine, profile, output)
    if nodes < MIN_NODES and profile != RAFT:
        fail(f"--nodes must be {MIN_NODES} to {MAX_NODES}, except with --profile {RAFT}")
    chosen, jobs = _range(seeds), jobs or usable_cpus()
    screen = _Screen(is_json=output == "json", shorten=shorten, minutes=search, json_file=json_file)
    draw = search_plan if search is not None or profile in _DRAWN else make_plan
    plan_of = partial(draw, engine=engine, profile=profile or None, level=level)
    if search is None or _is_given(context, "nodes"):
        plan_of = partial(plan_of, nodes=nodes)
    if (keep or history) and (search is not None or len(chosen) != 1):
        option = "--keep" if keep else "--history"
        fail(f"{option} requires a single seed{'' if search is None else ', without --search'}")
    if search is not None:
        if json_file is not None:
            json_file.write_bytes(b"")  # fail now, and not after hours
        chosen = chosen if _is_given(context, "seeds") else fresh_seeds()
        typer.echo(f"Searching for {search:g} min from seed {chosen[0]}, --jobs {jobs}", err=True)
        reports = run_many(map(plan_of, for_minutes(search, chosen)), jobs, run_or_report)
    else:
        plans = [plan_of(seed) for seed in chosen]
        if keep:
            plans = [plans[0].keeping(_numbers(keep, len(plans[0].faults)))]
        if history is not None:
            _write_history(plans[0], history)
        reports = run_many(plans, min(jobs, len(plans)), run_or_report if shorten else run_one)
    account = Account()
    try:
        for report in reports:
            account.add(report)
            screen.show_seed(report, account)
    except KeyboardInterrupt:
        screen.show_interrupt(account, map(plan_of, chosen[len(account.digests) :]))
        raise
    screen.show_summary(account)
    raise typer.Exit(1 if account.failures else 0)


def _check_choices(engine: str, profile: str, output: str) -> None:
    if engine not in ENGINES:
        fail(f"unknown engine {engine!r}; choose one of: {', '.join(ENGINES)}")
    if profile and profile not in _PROFILES:
        fail(f"unknown profile {profile!r}; choose one of: {', '.join(_PROFILES)}")
    if profile in _DRAWN and engine != HARDENED:
        fail(f"--profile {profile} requires --engine {HARDENED}")
    if output not in {"table", "json"}:
        fail(f"--output takes table or json, not {output!r}")


def _is_given(context: typer.Context, option: str) -> bool:
    source = context.get_parameter_source(option)
    return source is not None and source.name != "DEFAULT"


class _Screen:
    """The output of one call. `minutes` is the length of a search, or None if it is not one."""

    def __init__(
        self, *, is_json: bool, shorten: bool, minutes: float | None, json_file: Path | None
    ) -> None:
        self._json_file = json_file
        self._minutes = minutes
        self._is_json = is_json
        self._shorten = shorten
        self._next_progress_s = 0.0

    def show_seed(self, report: SeedReport, account: Account) -> None:
        if report.failure is not None:
            self._show_failure(report)
        self._show_progress(account)

    def show_interrupt(self, account: Account, unfinished: Iterator[SimPlan]) -> None:
        """Print what a search has found, and the seed that it waited for, which may never end."""
        if self._minutes is None:
            return
        if account.digests:
            self.show_summary(account)
        if (plan := next(unfinished, None)) is not None:
            typer.echo(f"Interrupted. The first unfinished seed:\n  {plan.replay()}", err=True)

    def _show_failure(self, report: SeedReport) -> None:
        """Print a failing seed, with the command that replays it."""
        plan, echo = report.plan, partial(typer.echo, err=self._is_json)
        seen = f" [{', '.join(report.witnesses)}]" if report.witnesses else ""
        echo(f"seed {plan.seed}: {report.failure}{seen}")
        echo(f"  {plan.replay()}{'' if self._minutes is None else ' --shrink'}")
        if self._shorten:
            typer.echo(f"  shrinking, in up to {MAX_RUNS} runs of this seed", err=True)
            shorter = shrink(plan, lambda tried: run_or_report(tried).failure is not None)
            echo(f"  {len(shorter.faults)} of {len(plan.faults)} faults reproduce the failure:")
            echo(f"  {shorter.replay()}")

    def _show_progress(self, account: Account) -> None:
        if self._minutes is not None and account.seconds >= self._next_progress_s:
            self._next_progress_s = account.seconds + _PROGRESS_S
            passed = f"{account.seconds / 60:.1f} of {self._minutes:g} minutes"
            typer.echo(
                f"{passed if account.seconds < self._minutes * 60 else 'finishing'}: "
                f"{counted(len(account.digests), 'seed')}, {len(account.failures)} failing, "
                f"{len(account.states)} of {len(RareState)} rare states",
                err=True,
            )

    def show_summary(self, account: Account) -> None:
        summary = account.to_json()
        if self._json_file is not None:  # first, because Ctrl-C also ends the reader of a pipe
            self._json_file.write_text(json.dumps(summary, indent=2) + "\n", encoding="utf-8")
        if self._is_json:
            typer.echo(json.dumps(summary, indent=2))
        else:
            if self._minutes is not None:
                typer.echo("Rare states, and the number of seeds that reached each:")
                for state in sorted(RareState, key=lambda one: -account.states[one]):
                    typer.echo(f"{account.states[state] or 'not reached':>13}  {state}")
            typer.echo(
                f"{counted(summary['seeds'], 'seed')}, "
                f"{summary['simulated_s']:.0f} simulated seconds, "
                f"{summary['operations']} operations, {summary['faults']} faults, "
                f"{len(account.failures)} failing; "
                f"histories {summary['history_sha256'][:16]}; {summary['seconds']} s"
            )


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
