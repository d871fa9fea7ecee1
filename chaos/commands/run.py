"""`chaos run`: test a cluster of real node processes under load and faults."""

from __future__ import annotations

import asyncio
import json
import random
import shlex
import signal
from collections.abc import Iterable
from datetime import UTC, datetime
from pathlib import Path
from typing import Annotated

import typer
from rich.console import Console

from chaos.commands.failing import fail
from chaos.histories.verdicts import EXIT_CODE
from chaos.nemeses import NEMESES
from chaos.nemeses.agents import AGENTS
from chaos.report.html import write_report
from chaos.report.png import write_pngs
from chaos.run import judge, screen
from chaos.run.runner import Run, RunOptions, RunRecord
from chaos.run.schedule import ScheduleError, parse_specs
from chaos.testbed.cluster import NETWORKS, ClusterError
from chaos.testbed.hardware import HardwareError
from chaos.testbed.network import NetworkError
from chaos.workloads import WORKLOADS
from chaos.workloads.base import WorkloadOptions
from coord.common.terminal.help import PlainCommand
from coord.common.terminal.options import decimal, whole
from coord.common.terminal.text import os_reason
from coord.localcluster.launch import Setting

MAX_SEED = 2**31


def register(app: typer.Typer) -> None:
    app.command("run", cls=PlainCommand)(run)


def run(
    nodes: Annotated[int, whole("--nodes", low=1, high=7, help="Number of nodes.")] = 3,
    workload: Annotated[
        str,
        typer.Option(metavar="NAME,...", help=f"Workloads to run: {', '.join(WORKLOADS)}; or all."),
    ] = "register",
    nemesis: Annotated[
        str,
        typer.Option(
            metavar="NAME,...",
            help=f"Faults to inject: {', '.join(NEMESES)}; or all, or none. Separate alternatives "
            "with ',', concurrent faults with '+', and a variant with ':' (kill:leader).",
        ),
    ] = "kill",
    network: Annotated[
        str,
        typer.Option(
            metavar="proxy|netns",
            help="proxy: loopback proxies, no privileges needed; netns: one network namespace per "
            "node, requires root.",
        ),
    ] = "proxy",
    duration: Annotated[
        float, decimal("--duration", low=1, metavar="S", help="Seconds under load.")
    ] = 60.0,
    seed: Annotated[
        int | None,
        whole("--seed", help="Seed for all random choices.", show_default="random"),
    ] = None,
    out: Annotated[
        Path | None,
        typer.Option(metavar="DIR", help="Output directory.", show_default="out/chaos/TIME"),
    ] = None,
    clients: Annotated[int, whole("--clients", low=1, high=200, help="Clients per workload.")] = 6,
    rate: Annotated[float, decimal("--rate", low=1, help="Calls per second per workload.")] = 60.0,
    timeout_ms: Annotated[
        int, whole("--timeout-ms", low=100, help="Timeout for each call.")
    ] = 4_000,
    quiet: Annotated[
        str, typer.Option(metavar="MIN:MAX", help="Seconds between faults.")
    ] = "1.5:4",
    interval: Annotated[
        float | None,
        decimal(
            "--interval",
            low=1,
            metavar="S",
            help="Seconds from the start of one fault to the start of the next; replaces --quiet.",
            show_default=False,
        ),
    ] = None,
    min_available: Annotated[
        float,
        decimal(
            "--min-available",
            high=1,
            metavar="SHARE",
            help="Fraction of 100 ms windows in which a write must succeed.",
        ),
    ] = 0.0,
    setting: Annotated[
        list[str] | None,
        typer.Option(
            metavar="NAME=VALUE",
            help="Configuration setting for every node; repeatable. For example, "
            "snapshot_entries=100 makes nodes write and send snapshots constantly.",
        ),
    ] = None,
    secure: Annotated[
        bool, typer.Option("--secure", help="Enable TLS, authentication and access control.")
    ] = False,
    faults: Annotated[
        int | None,
        whole(
            "--faults",
            low=1,
            help="End the load after this many faults, if that is before --duration.",
            show_default=False,
        ),
    ] = None,
    check_seconds: Annotated[
        float,
        decimal(
            "--check-seconds",
            low=1,
            metavar="S",
            help='Time limit for each checker, after which its verdict is "unknown".',
        ),
    ] = 60.0,
) -> None:
    """Run workloads and faults against a local cluster of real processes, and check the history.

    Exit codes: 0 if every guarantee held, 1 if one was violated, 2 if there is no verdict."""
    seed = random.SystemRandom().randrange(MAX_SEED) if seed is None else seed
    out = out or Path("out", "chaos") / datetime.now(UTC).strftime("%Y%m%d-%H%M%S")
    try:
        options = RunOptions(
            nodes=nodes,
            workloads=workload_names(workload),
            nemesis=nemesis,
            specs=tuple(parse_specs(nemesis, lacks(network, workload_names(workload)))),
            network=network,
            duration_s=duration,
            seed=seed,
            out=out,
            workload=WorkloadOptions(clients=clients, rate=rate, timeout_ms=timeout_ms),
            quiet_s=_range(quiet),
            settings=_settings(setting or []),
            every_s=interval or 0.0,
            min_available=min_available,
            secure=secure,
            max_faults=faults or 0,
        )
    except ScheduleError as error:
        fail(str(error))
    console = Console(emoji=False)
    try:
        import uvloop  # missing on Windows

        record = uvloop.run(_run(options, console))
    except (ClusterError, HardwareError, NetworkError) as error:
        fail(str(error))
    except OSError as error:
        fail(os_reason(error))
    judgement = judge.judge(record, check_seconds)
    replay = replay_line(options)
    results = judge.as_json(judgement, record, replay)
    (out / "results.json").write_text(json.dumps(results, indent=2) + "\n", encoding="utf-8")
    write_report(out / "report.html", record, judgement, replay)
    write_pngs(out, record)
    screen.show_summary(console, record, judgement, replay)
    raise typer.Exit(EXIT_CODE[judgement.valid])


async def _run(options: RunOptions, console: Console) -> RunRecord:
    with screen.progress(console, options) as show:
        run_ = Run(options, show)
        task = asyncio.ensure_future(run_.go())
        loop = asyncio.get_running_loop()

        def interrupt() -> None:
            if run_.interrupted.is_set() or run_.phase == "starting":
                task.cancel()  # the second signal stops the run at once, without a report
            run_.interrupted.set()

        for number in (signal.SIGINT, signal.SIGTERM):
            loop.add_signal_handler(number, interrupt)
        try:
            return await task
        except asyncio.CancelledError:
            fail("interrupted; all processes were stopped, and the history was not checked")
        finally:
            for number in (signal.SIGINT, signal.SIGTERM):
                loop.remove_signal_handler(number)


def replay_line(options: RunOptions) -> str:
    """Return the command that repeats the run with the same random choices."""
    words = [
        "chaos",
        "run",
        *("--nodes", str(options.nodes)),
        *("--workload", ",".join(options.workloads)),
        *("--nemesis", options.nemesis),
        *("--duration", f"{options.duration_s:g}"),
        *("--seed", str(options.seed)),
    ]
    standard = WorkloadOptions()
    for name in ("clients", "rate", "timeout_ms"):
        value = getattr(options.workload, name)
        if value != getattr(standard, name):
            words += [f"--{name.replace('_', '-')}", f"{value:g}"]
    if options.network != "proxy":
        words += ["--network", options.network]
    if options.quiet_s != (1.5, 4.0):
        words += ["--quiet", "{:g}:{:g}".format(*options.quiet_s)]
    if options.every_s:
        words += ["--interval", f"{options.every_s:g}"]
    if options.max_faults:
        words += ["--faults", str(options.max_faults)]
    if options.min_available:
        words += ["--min-available", f"{options.min_available:g}"]
    if options.secure:
        words.append("--secure")
    for name, value in options.settings.items():
        words += ["--setting", f"{name}={_as_typed(value)}"]
    return shlex.join(words)


def _settings(pairs: list[str]) -> dict[str, Setting]:
    found: dict[str, Setting] = {}
    for pair in pairs:
        name, equals, text = pair.partition("=")
        if not (name and equals):
            fail(f"--setting takes NAME=VALUE, not {pair!r}")
        found[name] = _typed(text)
    return found


def _typed(text: str) -> Setting:
    if text in {"true", "false"}:
        return text == "true"
    return int(text) if text.lstrip("-").isdecimal() else text


def _as_typed(value: Setting) -> str:
    return str(value).lower() if isinstance(value, bool) else str(value)


def lacks(name: str, workloads: Iterable[str]) -> frozenset[str]:
    """Return the capabilities that a run of these workloads on this network lacks and that a
    nemesis may need.

    End the command if the network is unknown or unavailable.
    """
    network = NETWORKS.get(name)
    if network is None:
        fail(f"unknown network {name!r}; choose from: {', '.join(NETWORKS)}")
    if reason := network.why_not():
        fail(reason)
    has_agents = any(WORKLOADS[one].agents for one in workloads)
    return network.lacks() | (frozenset() if has_agents else frozenset({AGENTS}))


def workload_names(text: str) -> tuple[str, ...]:
    """Return the workloads named in a comma-separated list, or all. End the command if a name is
    unknown."""
    names = tuple(WORKLOADS) if text == "all" else tuple(one.strip() for one in text.split(","))
    for name in names:
        if name not in WORKLOADS:
            fail(f"unknown workload {name!r}; choose from: {', '.join(WORKLOADS)}, all")
    return tuple(dict.fromkeys(names))


def _range(text: str) -> tuple[float, float]:
    low, _, high = text.partition(":")
    try:
        found = float(low), float(high or low)
    except ValueError:
        fail(f"--quiet takes MIN:MAX in seconds, not {text!r}")
    if not 0 <= found[0] <= found[1]:
        fail(f"--quiet takes MIN:MAX in seconds with MIN <= MAX, not {text!r}")
    return found
