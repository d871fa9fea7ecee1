"""`coord demo`: the options and the exit code of the demo in `coord.demo`."""

from __future__ import annotations

import json
import signal
from pathlib import Path
from typing import Annotated

import typer

from coord.cli.exits import INTERRUPTED, OK, REFUSED, USAGE, CommandError, require_posix
from coord.cli.output import note
from coord.cli.remote import OutputOption, output_of
from coord.common.terminal.help import PlainCommand
from coord.common.terminal.options import whole

REPORT = Path("out", "stdlib_report.md")


def register(app: typer.Typer) -> None:
    app.command("demo", cls=PlainCommand)(demo)


def demo(
    ctx: typer.Context,
    nodes: Annotated[int, whole("--nodes", low=1, high=9, help="Number of nodes.")] = 3,
    agents: Annotated[int, whole("--agents", low=1, high=64, help="Number of agents.")] = 4,
    modules: Annotated[
        int, whole("--modules", high=100_000, help="Analyse only this many modules; 0 means all.")
    ] = 0,
    no_kill: Annotated[bool, typer.Option("--no-kill", help="Kill no node and no agent.")] = False,
    secure: Annotated[
        bool, typer.Option("--secure", help="Enable TLS, authentication and access control.")
    ] = False,
    keep: Annotated[bool, typer.Option("--keep", help="Leave the cluster running.")] = False,
    verdict_file: Annotated[
        Path | None, typer.Option("--json", metavar="FILE", help="Write the verdict to FILE.")
    ] = None,
    report: Annotated[
        Path,
        typer.Option(
            metavar="FILE", help="Write the report to FILE.", show_default=REPORT.as_posix()
        ),
    ] = REPORT,
    output: OutputOption = None,
) -> None:
    """Run agents on a temporary cluster, kill the leader half-way, and verify the result.

    The agents analyse Python's standard library. The exit code is 0 only if every task was
    committed exactly once and the report equals the one that a single process computes."""
    require_posix("coord demo")
    if nodes < 3 and not no_kill:
        raise CommandError(
            "a cluster of fewer than 3 nodes cannot survive losing its leader; add --no-kill", USAGE
        )
    from coord.demo.run import DemoError, Options, run_demo
    from coord.demo.screen import Screen

    out = output_of(ctx, output)
    options = Options(nodes, agents, modules, not no_kill, secure, keep, report)
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    try:
        with Screen(stderr=out.is_json) as screen:
            verdict = run_demo(options, screen)
    except DemoError as error:
        raise CommandError(" ".join(str(error).split())) from error
    except KeyboardInterrupt:
        note("interrupted; everything was stopped and removed")
        raise typer.Exit(INTERRUPTED) from None
    if out.is_json:
        out.json(verdict.as_json())
    else:
        screen.verdict(verdict)
    if verdict_file:
        verdict_file.write_text(json.dumps(verdict.as_json(), indent=2) + "\n", encoding="utf-8")
    raise typer.Exit(OK if verdict.holds else REFUSED)
