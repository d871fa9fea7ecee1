"""`chaos run`: test a cluster, and optionally the user's workers, under load and faults."""

from __future__ import annotations

import asyncio
import json
import random
import signal
from collections.abc import Iterable
from datetime import UTC, datetime
from enum import StrEnum
from pathlib import Path
from typing import Annotated

import typer
from rich.console import Console

from chaos.commands import targets
from chaos.commands.failing import fail
from chaos.histories.verdicts import EXIT_CODE
from chaos.nemeses import NEMESES
from chaos.nemeses.agents import AGENTS, WORKERS
from chaos.report.html import write_report
from chaos.report.png import write_pngs
from chaos.run import judge, screen
from chaos.run.application import ApplicationOptions
from chaos.run.deployed import DeployedRun, new_namespace, status_of
from chaos.run.runner import CHECK_S, USER_DRAIN_S, Run, RunOptions, RunRecord
from chaos.run.schedule import ScheduleError, parse_specs
from chaos.testbed.cluster import NETWORKS, ClusterError
from chaos.testbed.disk_image import DISK_IMAGES, can_mount_images
from chaos.testbed.hardware import HardwareError
from chaos.testbed.network import NetworkError
from chaos.workloads import GENERAL_WORKLOADS, WORKLOADS
from chaos.workloads.base import WorkloadOptions
from coord.client import ClusterStatus
from coord.common.advice import Option, command_line
from coord.common.terminal.entry import complain
from coord.common.terminal.help import PlainCommand
from coord.common.terminal.options import decimal, whole
from coord.common.terminal.text import os_reason
from coord.localcluster.launch import Setting

MAX_SEED = 2**31


class Format(StrEnum):
    TABLE = "table"
    JSON = "json"


def register(app: typer.Typer) -> None:
    app.command("run", cls=PlainCommand)(run)


def run(
    ctx: typer.Context,
    nodes: Annotated[int, whole("--nodes", low=1, high=7, help="Number of nodes.")] = 3,
    workload: Annotated[
        str,
        typer.Option(
            metavar="NAME,...",
            help=f"Workloads to run: {', '.join(WORKLOADS)}; or all, which omits scripts. "
            f"The default is none with --worker, and {targets.CLUSTER_WORKLOADS} with --cluster.",
        ),
    ] = "register",
    nemesis: Annotated[
        str,
        typer.Option(
            metavar="NAME,...",
            help=f"Faults to inject: {', '.join(NEMESES)}; or all, or none. Separate alternatives "
            "with ',', concurrent faults with '+', and a variant with ':' (kill:leader). "
            f"With --worker, the default is {targets.WORKER_NEMESES}.",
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
    hold: Annotated[
        str,
        typer.Option(
            metavar="MIN:MAX", help="Seconds that each fault lasts.", show_default="by fault"
        ),
    ] = "",
    worker: Annotated[
        list[str] | None,
        typer.Option(
            metavar="CMD",
            help="Shell command that runs one of your workers, in any language; repeatable. Like "
            "--load and --check, it gets COORD_ENDPOINTS, and a shared directory in CHAOS_DIR.",
        ),
    ] = None,
    replicas: Annotated[
        int, whole("--replicas", low=1, high=20, help="Copies of each --worker.")
    ] = 2,
    load: Annotated[
        str, typer.Option(metavar="CMD", help="Shell command that submits work, run once.")
    ] = "",
    check: Annotated[
        str,
        typer.Option(
            metavar="CMD",
            help="Shell command that checks the outcome. The run is invalid if it fails.",
        ),
    ] = "",
    drain: Annotated[
        float,
        decimal(
            "--drain",
            low=1,
            metavar="S",
            help="Seconds after --duration in which --load, its runs and --fault-command must "
            "finish.",
        ),
    ] = 60.0,
    cluster: Annotated[
        str,
        typer.Option(
            metavar="ENDPOINTS",
            help="Test this deployed cluster, in a temporary namespace, instead of starting one.",
        ),
    ] = "",
    fault_command: Annotated[
        str,
        typer.Option(
            metavar="CMD",
            help="Shell command that injects one fault into --cluster and undoes it; run "
            "repeatedly.",
        ),
    ] = "",
    yes: Annotated[
        bool, typer.Option("--yes", "-y", help="Test --cluster without asking for confirmation.")
    ] = False,
    output: Annotated[
        Format,
        typer.Option("-o", "--output", metavar="table|json", help="Output format."),
    ] = Format.TABLE,
    base_port: Annotated[
        int | None,
        whole(
            "--base-port",
            low=1_024,
            high=65_400,
            help="Client port of the first node. The cluster listens only on N to N+116.",
            show_default="free ports",
        ),
    ] = None,
) -> None:
    """Run workloads or your own workers under faults, and check the outcome.

    The command starts a local cluster of its own, unless you pass --cluster.

    Exit codes: 0 if every guarantee held, 1 if one was violated, 2 if there is no verdict."""
    seed = random.SystemRandom().randrange(MAX_SEED) if seed is None else seed
    out = out or Path("out", "chaos") / datetime.now(UTC).strftime("%Y%m%d-%H%M%S")
    given = targets.given_options(ctx)
    targets.check_combination(given, ctx.params)
    if "nemesis" not in given and (worker or cluster):
        nemesis = "none" if cluster else targets.worker_nemeses(lacks(network, (), workers=True))
    if "workload" not in given and cluster:
        workload = targets.CLUSTER_WORKLOADS
    workloads = () if worker and "workload" not in given else workload_names(workload)
    if worker or cluster:
        workloads = targets.without_agents(workloads, is_all=workload == "all")
    try:
        options = RunOptions(
            nodes=nodes,
            workloads=workloads,
            nemesis=nemesis,
            specs=tuple(parse_specs(nemesis, lacks(network, workloads, workers=bool(worker)))),
            network=network,
            duration_s=duration,
            seed=seed,
            out=out,
            workload=WorkloadOptions(clients=clients, rate=rate, timeout_ms=timeout_ms),
            quiet_s=_range("--quiet", quiet),
            settings=_settings(setting or []),
            every_s=interval or 0.0,
            min_available=min_available,
            secure=secure,
            max_faults=faults or 0,
            hold_s=_range("--hold", hold) if hold else None,
            application=ApplicationOptions(tuple(worker), load, check, replicas)
            if worker
            else None,
            cluster=cluster,
            fault_command=fault_command,
            drain_s=drain,
            check_s=check_seconds,
            base_port=base_port or 0,
        )
    except ScheduleError as error:
        fail(str(error))
    console = Console(emoji=False, stderr=output is Format.JSON)
    targets.show_notes(options)
    try:
        import uvloop  # missing on Windows

        if cluster:
            namespace = new_namespace()
            status = uvloop.run(status_of(cluster, namespace))
            targets.confirm(options, status, namespace, yes=yes)
            record = uvloop.run(_run_deployed(options, console, status, namespace))
        else:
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
    if output is Format.JSON:
        typer.echo(json.dumps(results, indent=2))
    else:
        screen.show_summary(console, record, judgement, replay)
    raise typer.Exit(EXIT_CODE[judgement.valid])


async def _run(options: RunOptions, console: Console) -> RunRecord:
    with screen.progress(console, options) as show:
        return await _until_interrupted(Run(options, show), [signal.SIGINT, signal.SIGTERM])


async def _run_deployed(
    options: RunOptions, console: Console, status: ClusterStatus, namespace: str
) -> RunRecord:
    signals = [signal.SIGINT, signal.SIGTERM]
    if signal.getsignal(signal.SIGHUP) is not signal.SIG_IGN:
        signals.append(signal.SIGHUP)  # clean up after a lost terminal too
    with screen.progress(console, options) as show:
        run_ = DeployedRun(options, status, namespace, show)
        try:
            return await _until_interrupted(run_, signals)
        finally:
            if run_.left_behind:
                complain(targets.left_behind(options.cluster, namespace, run_.left_behind))


async def _until_interrupted(run_: Run, signals: list[signal.Signals]) -> RunRecord:
    task = asyncio.ensure_future(run_.go())
    loop = asyncio.get_running_loop()

    def interrupt() -> None:
        if run_.interrupted.is_set() or run_.phase == "starting":
            task.cancel()  # the second signal stops the run at once, without a report
        run_.interrupted.set()

    for number in signals:
        loop.add_signal_handler(number, interrupt)
    try:
        return await task
    except asyncio.CancelledError:
        fail("interrupted; all processes were stopped, and the history was not checked")
    finally:
        for number in signals:
            loop.remove_signal_handler(number)


def replay_line(options: RunOptions) -> str:
    """Return the command that repeats the run with the same random choices."""
    chosen: list[Option] = [
        ("--cluster", options.cluster) if options.cluster else ("--nodes", options.nodes),
        ("--workload", ",".join(options.workloads) or None),
        ("--nemesis", None if options.cluster else options.nemesis),
        ("--duration", f"{options.duration_s:g}"),
        ("--seed", str(options.seed)),
    ]
    standard = WorkloadOptions()
    for name in ("clients", "rate", "timeout_ms"):
        value = getattr(options.workload, name)
        if value != getattr(standard, name):
            chosen.append((f"--{name.replace('_', '-')}", f"{value:g}"))
    if options.network != "proxy":
        chosen.append(("--network", options.network))
    if options.base_port:
        chosen.append(("--base-port", str(options.base_port)))
    if options.quiet_s != (1.5, 4.0):
        chosen.append(("--quiet", "{:g}:{:g}".format(*options.quiet_s)))
    if options.every_s:
        chosen.append(("--interval", f"{options.every_s:g}"))
    if options.max_faults:
        chosen.append(("--faults", str(options.max_faults)))
    if options.min_available:
        chosen.append(("--min-available", f"{options.min_available:g}"))
    if options.secure:
        chosen.append(("--secure", True))
    for name, value in options.settings.items():
        chosen.append(("--setting", f"{name}={_as_typed(value)}"))
    if options.hold_s:
        chosen.append(("--hold", "{:g}:{:g}".format(*options.hold_s)))
    return command_line("chaos run", *chosen, *_users_options(options))


def _users_options(options: RunOptions) -> list[Option]:
    pairs = [("--fault-command", options.fault_command)]
    if (found := options.application) is not None:
        pairs = [("--worker", command) for command in found.workers]
        pairs += [("--load", found.load), ("--check", found.check)]
        if found.replicas != ApplicationOptions(()).replicas:
            pairs.append(("--replicas", str(found.replicas)))
        if options.check_s != CHECK_S:
            pairs.append(("--check-seconds", f"{options.check_s:g}"))
    if options.drain_s != USER_DRAIN_S:
        pairs.append(("--drain", f"{options.drain_s:g}"))
    return [pair for pair in pairs if pair[1]]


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


def lacks(name: str, workloads: Iterable[str], *, workers: bool = False) -> frozenset[str]:
    """Return the capabilities that a run of these workloads on this network lacks and that a
    nemesis may need. `workers` means that the run has the user's workers.

    End the command if the network is unknown or unavailable.
    """
    network = NETWORKS.get(name)
    if network is None:
        fail(f"unknown network {name!r}; choose from: {', '.join(NETWORKS)}")
    if reason := network.why_not():
        fail(reason)
    missing = network.lacks() | (set() if can_mount_images() else {DISK_IMAGES})
    if workers:
        return missing
    has_agents = any(WORKLOADS[one].agents for one in workloads)
    return missing | ({WORKERS} if has_agents else {WORKERS, AGENTS})


def workload_names(text: str) -> tuple[str, ...]:
    """Return the workloads named in a comma-separated list, or all. End the command if a name is
    unknown."""
    names = GENERAL_WORKLOADS if text == "all" else tuple(one.strip() for one in text.split(","))
    for name in names:
        if name not in WORKLOADS:
            fail(f"unknown workload {name!r}; choose from: {', '.join(WORKLOADS)}, all")
    return tuple(dict.fromkeys(names))


def _range(option: str, text: str) -> tuple[float, float]:
    low, _, high = text.partition(":")
    try:
        found = float(low), float(high or low)
    except ValueError:
        fail(f"{option} takes MIN:MAX in seconds, not {text!r}")
    if not 0 <= found[0] <= found[1]:
        fail(f"{option} takes MIN:MAX in seconds with MIN <= MAX, not {text!r}")
    return found
