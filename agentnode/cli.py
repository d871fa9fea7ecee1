"""The `agentnode` command: `run` for Python handlers, `exec` for a command in any language.
`replay` and `check` run recorded tasks through local code.

Exit codes: 0 ended as asked, 1 refused by the cluster or the code differs, 2 wrong usage, 3 cluster
unreachable.
"""

from __future__ import annotations

import asyncio
import gc
import inspect
import os
import re
import shutil
import socket
import sys
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Annotated, Any, NoReturn

import structlog
import typer

from agentnode.base import identity, logs
from agentnode.base.exit_status import REASON_FILE_VARIABLE
from agentnode.base.ports import CoordError, is_worth_repeating
from agentnode.base.tracing import start_export
from agentnode.config import (
    DEFAULT_DRAIN_TIMEOUT_MS,
    DEFAULT_LEASE_TTL_MS,
    DEFAULT_STOP_TIMEOUT_MS,
    WorkerConfig,
)
from agentnode.errors import ClusterUnreachableError, LoadError, WorkerRefusedError
from agentnode.handler.registry import Registry
from agentnode.offline import cli as offline
from agentnode.process.app import serve
from agentnode.process.options import (
    EXIT_REFUSED,
    EXIT_UNREACHABLE,
    EXIT_USAGE,
    Credentials,
    Endpoints,
    Module,
    Namespace,
    Token,
    reach,
    refuse_empty_target,
    show,
    stop,
)
from agentnode.process.release import release_tasks
from agentnode.process.reload import changes
from agentnode.process.supervisor import Supervisor
from agentnode.releases.own import OwnRelease, own_release
from agentnode.runners.command import ExecRunner
from agentnode.runners.in_process import RegistryRunner, Runner
from agentnode.runners.loading import load_registry
from agentnode.runners.loop import new_loop
from agentnode.runners.process_pool import IsolatingRunner
from agentnode.runners.standard_logs import show_standard_logs
from agentnode.worker.worker import Worker
from coord.client.transport.endpoints import endpoints_of
from coord.common.durations import parse_ms
from coord.common.processes.file_limit import allow_many_files, restore_file_limit
from coord.common.terminal.arguments import WordsCommand, refuse_taken_options
from coord.common.terminal.interrupts import take_interrupts
from coord.common.terminal.options import version_of
from coord.common.terminal.systems import is_posix, needs_posix
from coord.security.credentials import TOKEN_VARIABLE, Origin

app = typer.Typer(
    name="agentnode",
    no_args_is_help=True,
    add_completion=False,
    rich_markup_mode=None,
    pretty_exceptions_enable=False,
)

Queues = Annotated[
    str, typer.Option("--queues", help="Queues to serve, in order of preference: a,b,c")
]
OwnQueues = Annotated[
    str,
    typer.Option(
        "--queues",
        help="Queues to serve, in order of preference: a,b,c (default: the queues of the agent's "
        "tasks)",
    ),
]
Slots = Annotated[
    str,
    typer.Option(
        "--slots",
        metavar="N|auto",
        help="Maximum concurrent tasks per process; auto follows the measured load",
    ),
]
ExitWhenIdle = Annotated[
    str | None,
    typer.Option(
        "--exit-when-idle", metavar="DURATION", help="Exit after this long without a task: 5min"
    ),
]
Debug = Annotated[
    bool,
    typer.Option(
        "--debug",
        help="Keep tasks while stopped at a breakpoint, and run all handlers in this process",
    ),
]
Label = Annotated[
    list[str] | None, typer.Option("--label", help="Worker label as key=value; repeatable")
]
Resource = Annotated[
    list[str] | None,
    typer.Option(
        "--resource", help="Resource that each process offers to tasks, such as gpu=1; repeatable"
    ),
]
Types = Annotated[
    list[str] | None,
    typer.Option("--type", help="Claim only tasks of this type; repeatable (default: all)"),
]
Name = Annotated[str, typer.Option("--name", help="Display name of the worker (default: host:pid)")]
LeaseTtl = Annotated[int, typer.Option("--lease-ttl-ms", help="Duration of a task's lease")]
Drain = Annotated[
    int,
    typer.Option("--drain-timeout-ms", help="Time that running tasks get to finish after SIGTERM"),
]
Connect = Annotated[
    int, typer.Option("--connect-timeout-ms", help="How long to wait for the first connection")
]
LogFormat = Annotated[str, typer.Option("--log-format", help="Log format: console or json")]
LogLevel = Annotated[
    str, typer.Option("--log-level", help="Log level: debug, info, warning or error")
]
Processes = Annotated[
    int, typer.Option("--processes", help="Number of worker processes; crashed ones are restarted")
]
RestartStuck = Annotated[
    int,
    typer.Option(
        "--restart-stuck-after",
        metavar="MS",
        help="Restart after all slots have been stuck for this long (0 = never)",
    ),
]
StopTimeout = Annotated[
    int,
    typer.Option(
        "--stop-timeout-ms",
        help="How long a lock or a workspace waits for the threads and commands of interrupted"
        " steps",
    ),
]
Reload = Annotated[
    bool, typer.Option("--reload", help="Restart when a Python file changes (for development)")
]
PinReleases = Annotated[
    bool | None,
    typer.Option(
        "--pin-releases/--no-pin-releases",
        help="Store an encrypted copy of the project, and finish each run on the code that it began"
        " with (default: on, except with --reload or for an agent with a version)",
        show_default=False,
    ),
]
KeepReleases = Annotated[bool, typer.Option("--keep-releases", hidden=True)]
DryRun = Annotated[
    bool, typer.Option("--dry-run", help="List what the release includes and leaves out, and exit")
]
MetricsListen = Annotated[
    str,
    typer.Option(
        "--metrics-listen",
        metavar="HOST:PORT",
        help="Serve Prometheus metrics at this address. Further processes use the following ports",
    ),
]
CopyOf = Annotated[str, typer.Option("--copy-of", hidden=True)]
Parent = Annotated[int, typer.Option("--parent-pid", hidden=True)]

_DEFAULT_CONNECT_TIMEOUT_MS = 30_000
# With many handlers that compute, the event loop gets its turn after this time multiplied by their
# number.
_SWITCH_INTERVAL_S = 0.001
_DEFAULT_GC_THRESHOLD = 2_000
_GC_THRESHOLD = 50_000


@dataclass(slots=True)
class Process:
    """The options that `run` and `exec` share, and what follows from them."""

    slots: Slots = "1"
    label: Label = None
    resource: Resource = None
    endpoints: Endpoints = ""
    credentials: Credentials = None
    token: Token = field(default="", repr=False)
    namespace: Namespace = ""
    name: Name = ""
    lease_ttl_ms: LeaseTtl = DEFAULT_LEASE_TTL_MS
    drain_timeout_ms: Drain = DEFAULT_DRAIN_TIMEOUT_MS
    connect_timeout_ms: Connect = _DEFAULT_CONNECT_TIMEOUT_MS
    log_format: LogFormat = "console"
    log_level: LogLevel = "info"
    processes: Processes = 1
    parent_pid: Parent = 0
    metrics_listen: MetricsListen = ""
    exit_when_idle: ExitWhenIdle = None
    origin: Origin = field(init=False)
    has_default_slots: bool = field(init=False)


def _with_process(body: Callable[..., None]) -> Callable[..., None]:
    """Replace the first parameter of a command with the options of a `Process`."""
    shared = inspect.signature(Process, eval_str=True).parameters

    def command(context: typer.Context, **values: Any) -> None:
        identity.release_keys()  # before the application or the embedded store can inherit them
        process = Process(**{name: values.pop(name) for name in shared})
        if not process.parent_pid:  # the supervisor has checked, and has added options of its own
            refuse_taken_options(context, values.get("command"))
            refuse_empty_target(context)
        source = context.get_parameter_source("slots")
        process.has_default_slots = source is not None and source.name == "DEFAULT"
        process.origin, process.endpoints = reach(
            process.endpoints, process.credentials, process.token, process.namespace
        )
        _prepare(process)
        body(process, **values)

    first, *own = inspect.signature(body, eval_str=True).parameters.values()
    parameters = [first.replace(name="context", annotation=typer.Context), *own, *shared.values()]
    vars(command)["__signature__"] = inspect.Signature(parameters)
    command.__annotations__ = {one.name: one.annotation for one in parameters}
    command.__doc__ = body.__doc__
    return command


@app.callback()
def common_options(_version: Annotated[bool, version_of("agentnode")] = False) -> None:
    """Run a worker that claims tasks and commits their results."""


@app.command("run")
@_with_process
def run(
    process: Process,
    module: Module,
    queues: OwnQueues = "",
    restart_stuck_after: RestartStuck = 0,
    reload: Reload = False,
    debug: Debug = False,
    keep_releases: KeepReleases = False,
    dry_run: DryRun = False,
    stop_timeout_ms: StopTimeout = DEFAULT_STOP_TIMEOUT_MS,
    pin_releases: PinReleases = None,
    copy_of: CopyOf = "",
) -> None:
    """Serve the handlers of a Python module."""
    if keep_releases:
        stop(
            EXIT_USAGE,
            "--keep-releases is no longer supported, because it could mix two releases in one run."
            " Replace it with --pin-releases, which is the default from feature level 15 on. Keep"
            " the key, and its runs finish as pinned ones",
        )
    if dry_run and pin_releases is False:
        stop(EXIT_USAGE, "--dry-run lists a release, and --no-pin-releases has none: remove one")
    if debug and (reload or process.processes > 1):
        stop(
            EXIT_USAGE,
            "--debug cannot be combined with --reload or --processes, whose workers have no"
            " terminal for a debugger: remove one of the options",
        )
    if reload and process.exit_when_idle:
        stop(EXIT_USAGE, "--exit-when-idle cannot be combined with --reload: remove one of them")
    if reload and not (process.parent_pid or dry_run):
        folders = _source_folders(module)
        # Python knows outdated bytecode by the size of the source and the second of its change.
        # Quick edits may have both in common.
        os.environ["PYTHONDONTWRITEBYTECODE"] = "1"
        raise typer.Exit(asyncio.run(_supervise(process.name or _default_name(), process, folders)))
    folder = os.getcwd()  # the module may change the directory when it is loaded
    if pin_releases is not False:
        identity.save_environment()
    try:
        registry = load_registry(module)
    except LoadError as error:
        stop(EXIT_USAGE, str(error))
    show_standard_logs(registry)
    config = _config(
        queues or ",".join(registry.queues), process, restart_stuck_after, stop_timeout_ms
    )
    release = None
    is_default = pin_releases is None and not (reload or registry.version)
    if is_default or pin_releases or dry_run:
        release = _release(registry, config, process, module, dry_run)
        release = replace(release, is_default=is_default)
        if copy_of:
            release = release.named_as_in(folder, copy_of)
    runner = IsolatingRunner(registry, module, folder, kill_after_ms=config.cancel_grace_ms)
    _serve(
        RegistryRunner(registry) if debug else runner, config, process, debug=debug, release=release
    )


def _release(
    registry: Registry, config: WorkerConfig, process: Process, module: str, dry_run: bool
) -> OwnRelease:
    try:
        release = own_release(registry, config.queues, module)
        if dry_run:
            show(release.listing())
            raise typer.Exit(0)
        return release.with_keys(endpoints_of(process.endpoints), process.origin)
    except LoadError as error:
        unpinned = "" if dry_run else ". To work without pinning, pass --no-pin-releases"
        stop(EXIT_USAGE, f"{error}{unpinned}")


@app.command("exec", cls=WordsCommand)
@_with_process
def exec_(
    process: Process,
    command: Annotated[
        list[str], typer.Argument(metavar="-- CMD ARGS", help="Command to run for each task")
    ],
    queues: Queues,
    type_: Types = None,
    app_version: Annotated[
        str,
        typer.Option(
            "--app-version",
            metavar="VERSION",
            help="Application version of the command, as in Agent(version=...); requires --type",
        ),
    ] = "",
    dialogue: Annotated[
        bool,
        typer.Option(
            "--dialogue",
            help="Let the command request steps, effects and waits, and reply on its standard "
            "input",
        ),
    ] = False,
    grant: Annotated[
        list[str] | None,
        typer.Option(
            "--grant",
            metavar="ROLE",
            help="Give each command a token in COORD_TOKEN that has this role of the worker and "
            "expires when the attempt ends; repeatable",
        ),
    ] = None,
) -> None:
    """Run a command for each task, with the task as JSON on stdin and the result as JSON on
    stdout."""
    config = _config(queues, process)
    if shutil.which(command[0]) is None:
        stop(EXIT_USAGE, f"command not found: {command[0]!r}")
    runner = ExecRunner(
        command,
        types=type_ or (),
        kill_after_ms=config.cancel_grace_ms // 2,
        dialogue=dialogue,
        roles=grant or (),
        version=app_version,
    )
    _serve(runner, config, process)


app.command("replay")(offline.replay)
app.command("check")(offline.check)


def _config(
    queues: str,
    process: Process,
    restart_stuck_after_ms: int = 0,
    stop_timeout_ms: int = DEFAULT_STOP_TIMEOUT_MS,
) -> WorkerConfig:
    try:
        return WorkerConfig(
            queues=tuple(queue.strip() for queue in queues.split(",")),
            slots=_first_slots(process.slots),
            name=process.name or _default_name(),
            labels=_pairs("label", process.label or []),
            resources=_resources(process.resource or []),
            lease_ttl_ms=process.lease_ttl_ms,
            drain_timeout_ms=process.drain_timeout_ms,
            connect_timeout_ms=process.connect_timeout_ms,
            restart_stuck_after_ms=restart_stuck_after_ms,
            stop_timeout_ms=stop_timeout_ms,
        )
    except ValueError as error:
        stop(EXIT_USAGE, str(error))


def _first_slots(text: str) -> int:
    try:
        return 1 if text == "auto" else int(text)
    except ValueError:
        stop(EXIT_USAGE, f"slots: must be an integer or auto, not {text!r}")


def _default_name() -> str:
    return f"{socket.gethostname()}:{os.getpid()}"


def _pairs(option: str, pairs: Sequence[str]) -> dict[str, str]:
    found = {}
    for pair in pairs:
        key, equals, value = pair.partition("=")
        if not key or not equals:
            raise ValueError(f"{option}: must be key=value, not {pair!r}")
        found[key] = value
    return found


def _resources(pairs: Sequence[str]) -> dict[str, int]:
    found = {}
    for name, amount in _pairs("resource", pairs).items():
        if not (amount.isascii() and amount.isdecimal()):
            raise ValueError(f"resource: {name} must be an integer, not {amount!r}")
        found[name] = int(amount)
    return found


def _prepare(process: Process) -> None:
    if not is_posix():
        stop(EXIT_USAGE, needs_posix("a worker"))
    if process.log_format not in logs.FORMATS:
        stop(EXIT_USAGE, f"log-format: must be {' or '.join(logs.FORMATS)}")
    if process.log_level not in logs.LEVELS:
        stop(EXIT_USAGE, f"log-level: must be one of {', '.join(logs.LEVELS)}")
    try:
        endpoints_of(process.endpoints)
    except ValueError as error:
        stop(EXIT_USAGE, f"endpoints: {error}")
    _first_slots(process.slots)
    if (idle := process.exit_when_idle) is not None and parse_ms(idle) is None:
        stop(EXIT_USAGE, f"exit-when-idle: must be a duration such as 30s or 5min, not {idle!r}")
    if process.processes < 1:
        stop(EXIT_USAGE, f"processes: must be 1 or more, not {process.processes}")
    if process.metrics_listen:
        _metrics_address(process)
    logs.configure(process.log_format, process.log_level)


def _metrics_address(process: Process) -> tuple[str, int]:
    host, _, port = process.metrics_listen.rpartition(":")
    highest = 65_536 - process.processes
    if not host or not re.fullmatch("[0-9]{1,5}", port) or not 1 <= int(port) <= highest:
        stop(
            EXIT_USAGE,
            f"metrics-listen: must be HOST:PORT with a port from 1 to {highest}, such as "
            f"0.0.0.0:7800, not {process.metrics_listen!r}",
        )
    return host.strip("[]"), int(port)


def _serve_metrics(config: WorkerConfig, process: Process) -> Callable[[Worker], object]:
    """Open the metrics port, if there is one. Return the function that attaches the worker."""
    if not process.metrics_listen:
        return lambda worker: None
    from agentnode.process.metrics import WorkerMetrics

    metrics = WorkerMetrics(config.slots)
    try:
        metrics.serve(*_metrics_address(process))
    except (OSError, UnicodeError) as error:
        why = getattr(error, "strerror", None) or str(error)
        stop(EXIT_USAGE, f"cannot serve metrics on {process.metrics_listen}: {why.lower()}")
    return metrics.observe


def _collect_less_often() -> None:
    """Raise the threshold of the garbage collector, unless the application has set its own. The
    objects of concurrent steps outlive several collections at the default threshold."""
    young, *older = gc.get_threshold()
    if young == _DEFAULT_GC_THRESHOLD:
        gc.set_threshold(_GC_THRESHOLD, *older)


def _serve(
    runner: Runner,
    config: WorkerConfig,
    process: Process,
    *,
    debug: bool = False,
    release: OwnRelease | None = None,
) -> None:
    if process.processes > 1:
        raise typer.Exit(asyncio.run(_supervise(config.name, process)))
    on_start = _serve_metrics(config, process)
    identity.keep(process.origin)
    start_export()  # after the handlers are loaded, because they may set up their own provider
    try:
        if isinstance(runner, RegistryRunner):
            sys.setswitchinterval(_SWITCH_INTERVAL_S)
        _collect_less_often()
        allow_many_files()
        with asyncio.Runner(loop_factory=new_loop) as loop:
            loop.run(
                serve(
                    runner,
                    config,
                    process.endpoints,
                    parent_pid=process.parent_pid,
                    keeps_apart=True,
                    debug=debug,
                    suggests_slots=process.has_default_slots,
                    auto_slots=process.slots == "auto",
                    idle_ms=parse_ms(process.exit_when_idle or "") or 0,
                    retirable=REASON_FILE_VARIABLE in os.environ,
                    release=release,
                    on_start=on_start,
                    restart=_restart,
                )
            )
    except WorkerRefusedError as error:
        stop(EXIT_REFUSED, str(error))
    except ClusterUnreachableError as error:
        stop(EXIT_UNREACHABLE, str(error))
    except CoordError as error:
        stop(EXIT_UNREACHABLE if is_worth_repeating(error) else EXIT_REFUSED, str(error))


def _restart() -> NoReturn:
    """Run the same command again in this process, without the threads that hang."""
    identity.put_back()
    restore_file_limit()
    options = [option for option in sys.orig_argv[1:] if option]
    os.execv(sys.executable, [sys.executable, *options])


def _source_folders(module: str) -> list[str]:
    """Return where the sources of a module may be, the one not in the other."""
    here = Path.cwd()
    folder = Path(module.partition(":")[0]).resolve().parent
    return [str(here)] if folder.is_relative_to(here) else [str(here), str(folder)]


def _warn_of_resource_totals(process: Process) -> None:
    try:
        each, count = _resources(process.resource or []), process.processes
    except ValueError as error:
        stop(EXIT_USAGE, str(error))
    totals = ", ".join(f"{name}={amount * count}" for name, amount in each.items() if amount)
    if totals and count > 1:
        structlog.get_logger("agentnode").warning(
            f"--resource applies to each process, so {count} processes offer {totals} in total."
            " If the machine has less, pass one process's share, or start one worker per device:"
            " see docs/guides/scheduling.md#one-worker-for-each-gpu"
        )


async def _supervise(name: str, process: Process, watched: Sequence[str] = ()) -> int:
    """Run the same command line once for each process, and again when sources in the watched
    folders change. Later options override earlier ones."""
    _warn_of_resource_totals(process)
    identity.put_back()
    arguments, token = without_token(sys.argv[2:])
    if token:
        os.environ[TOKEN_VARIABLE] = token  # nobody else can read the environment of a process
    common = [sys.executable, "-m", "agentnode", sys.argv[1]]
    own = ["--processes", "1", "--parent-pid", str(os.getpid())]
    commands = []
    for index in range(process.processes):
        options = [*own, "--name", f"{name}-{index + 1}"]
        if process.metrics_listen:
            host, _, port = process.metrics_listen.rpartition(":")
            options += ["--metrics-listen", f"{host}:{int(port) + index}"]
        commands.append([*common, *with_options(arguments, options)])
    release = partial(release_tasks, process.endpoints, process.origin)
    edits = changes(watched) if watched else None
    may_finish = process.exit_when_idle is not None
    return await Supervisor(commands, changes=edits, release=release, may_finish=may_finish).run()


def without_token(arguments: Sequence[str]) -> tuple[list[str], str]:
    """Return the arguments without the option --token, and its value."""
    place = list(arguments).index("--") if "--" in arguments else len(arguments)
    left, token = [], ""
    own = iter(arguments[:place])
    for one in own:
        if one == "--token":
            token = next(own, "")
        elif one.startswith("--token="):
            token = one.removeprefix("--token=")
        else:
            left.append(one)
    return [*left, *arguments[place:]], token


def with_options(arguments: Sequence[str], options: Sequence[str]) -> list[str]:
    """Insert options in front of `--`: what follows it belongs to the command."""
    place = list(arguments).index("--") if "--" in arguments else len(arguments)
    return [*arguments[:place], *options, *arguments[place:]]


def main() -> None:
    """Run the console script."""
    take_interrupts()
    app(prog_name="agentnode")
