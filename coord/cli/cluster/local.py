"""`coord local`: a cluster that runs in the background on this machine."""

from __future__ import annotations

import inspect
import time
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Any, Concatenate, ParamSpec

import typer

from coord.cli.cluster.backup import KeyFile, key_in, warn_if_incomplete
from coord.cli.cluster.restore import restored_facts, restored_lines
from coord.cli.exits import INTERRUPTED, REFUSED, require_posix
from coord.cli.output import Column, Format, Output, note
from coord.cli.remote import OutputOption, group, output_of
from coord.cli.selectors import refuse_empty_selectors
from coord.common.advice import export_line
from coord.common.terminal.entry import complain
from coord.common.terminal.help import PlainCommand
from coord.common.terminal.interrupts import take_interrupts
from coord.common.terminal.options import whole
from coord.common.terminal.text import printable
from coord.localcluster.cluster import (
    DEFAULT_BASE_PORT,
    DEFAULT_NODES,
    LocalCluster,
    default_directory,
)
from coord.localcluster.errors import LocalClusterError
from coord.localcluster.state import MAX_NODES
from coord.storage.backup.manifest import BackupInfo, Manifest

app = group("local", "Run a cluster in the background on this machine.")

Directory = Annotated[
    Path | None,
    typer.Option(
        "--dir",
        metavar="DIR",
        help="Directory for the cluster's data, logs and configuration.",
        show_default="coord/cluster in $XDG_STATE_HOME, or in ~/.local/state",
    ),
]
NodeId = Annotated[str, typer.Argument(metavar="NODE", help="Node id, such as n1.")]
SomeNode = Annotated[str, typer.Argument(metavar="[NODE]", help="Node id. Default: all nodes.")]


@dataclass(frozen=True, slots=True)
class Local:
    """The first argument of a command's body: the cluster's directory, and the output."""

    directory: Path
    out: Output

    @property
    def cluster(self) -> LocalCluster:
        return LocalCluster(self.directory)

    def report(self, facts: Mapping[str, Any], *lines: str) -> None:
        """Print the result: `facts` as JSON, or else `lines`, unwrapped so that a shell can use
        them."""
        if self.out.is_json:
            self.out.json(facts)
            return
        for line in lines:
            typer.echo(printable(line))


P = ParamSpec("P")


def command(body: Callable[Concatenate[Local, P], None]) -> None:
    """Register a command, and add `--dir` and `-o` to its own parameters."""

    def run(ctx: typer.Context, directory: Path | None, output: Format | None, **own: Any) -> None:
        refuse_empty_selectors(ctx)
        require_posix("coord local")
        take_interrupts()
        call: Callable[..., None] = body
        try:
            call(Local(directory or default_directory(), output_of(ctx, output)), **own)
        except LocalClusterError as error:
            first, *log_lines = str(error).splitlines()
            complain(first)
            for line in log_lines:
                note(line)
            raise typer.Exit(REFUSED) from None
        except KeyboardInterrupt:
            note("interrupted")
            raise typer.Exit(INTERRUPTED) from None

    kind = inspect.Parameter.KEYWORD_ONLY
    _, *own = inspect.signature(body, eval_str=True).parameters.values()
    parameters = [
        inspect.Parameter("ctx", kind, annotation=typer.Context),
        *(parameter.replace(kind=kind) for parameter in own),
        inspect.Parameter("directory", kind, default=None, annotation=Directory),
        inspect.Parameter("output", kind, default=None, annotation=OutputOption),
    ]
    vars(run)["__signature__"] = inspect.Signature(parameters)
    run.__annotations__ = {parameter.name: parameter.annotation for parameter in parameters}
    run.__doc__ = body.__doc__
    app.command(body.__name__, cls=PlainCommand)(run)


@command
def up(
    local: Local,
    nodes: Annotated[
        int | None,
        whole(
            "--nodes",
            low=1,
            high=MAX_NODES,
            help="Number of nodes.",
            show_default=str(DEFAULT_NODES),
        ),
    ] = None,
    base_port: Annotated[
        int | None,
        whole(
            "--base-port",
            low=1,
            high=65_535,
            metavar="PORT",
            help="First of the nodes' consecutive client ports. Peer ports are 100 higher, metrics"
            " ports 200, and the dashboard's 300.",
            show_default=str(DEFAULT_BASE_PORT),
        ),
    ] = None,
    secure: Annotated[
        bool, typer.Option("--secure", help="Enable TLS, authentication and access control.")
    ] = False,
    restore: Annotated[
        str | None,
        typer.Option(
            metavar="FILE",
            help="Create the cluster from this backup, a path or s3:// URL. It starts on hold.",
        ),
    ] = None,
    key_file: KeyFile = None,
    no_web: Annotated[
        bool, typer.Option("--no-web", help="Do not start the dashboard and the HTTP API.")
    ] = False,
) -> None:
    """Create the cluster if necessary, start it, and wait until it has a leader."""
    cluster = LocalCluster(local.directory, nodes, base_port, secure=secure, metrics=True)
    begun = time.monotonic()
    manifest = None if restore is None else _restore(cluster, restore, key_file)
    started = cluster.up()
    serving = f"started {', '.join(started)}; leader ready after {_seconds_since(begun)} s"
    lines = [serving if started else "already up", _export(cluster.endpoints)]
    file = cluster.credentials_file
    if file is not None:
        lines.append(export_line("COORD_CREDENTIALS", str(file)))
    facts: dict[str, Any] = {"started": started, "endpoints": cluster.endpoints}
    facts["credentials"] = file and str(file)
    facts["metrics"] = list(cluster.metrics_urls.values())
    _note_metrics(local, cluster.metrics_urls)
    if not no_web:
        try:
            cluster.start_web()
        except LocalClusterError as error:  # the nodes are usable without it
            note(f"warning: {error}")
    facts["web"] = cluster.web_url
    _note_web(local)
    if manifest is None:
        local.report(facts, *lines)
    else:
        restored = restored_lines(manifest, cluster.directory)
        local.report({**facts, "restored": restored_facts(manifest)}, *restored, *lines)


def _restore(cluster: LocalCluster, file: str, key_file: Path | None) -> Manifest:
    from coord.node.recovery.backups import restore_file
    from coord.node.recovery.seed import Target
    from coord.storage.backup.locations import open_backup

    key = key_in(key_file)
    with open_backup(file, key) as reader:
        name = reader.manifest.cluster_id
    restored: list[BackupInfo] = []
    cluster.prepare_data(
        name,
        lambda folder, node, secured: restored.append(
            restore_file(file, key, Target(folder, name, node, secured))
        ),
    )
    warn_if_incomplete(restored[0])
    return reader.manifest


@command
def down(
    local: Local,
    wipe: Annotated[bool, typer.Option("--wipe", help="Also delete the data.")] = False,
) -> None:
    """Stop all nodes and the dashboard. The data stays unless --wipe is given."""
    stopped = local.cluster.down(wipe=wipe)
    line = f"stopped {', '.join(stopped)}" if stopped else "nothing was running"
    local.report({"stopped": stopped}, line)


@command
def status(local: Local) -> None:
    """Show every node and its process."""
    rows = [
        {
            "id": node.node_id,
            "state": node.state.value,
            "role": node.role or None,
            "term": node.term if node.role else None,
            "applied_index": node.applied_index if node.role else None,
            "pid": node.pid or None,
            "address": node.client_address,
            "peer_address": node.peer_address,
        }
        for node in local.cluster.status()
    ]
    if local.out.is_json:
        metrics = list(local.cluster.metrics_urls.values())
        local.out.json({"nodes": rows, "metrics": metrics, "web": local.cluster.web_url})
        return
    local.out.table(
        ("node", "state", "role", "term", "applied", Column("pid", rank=1), "clients", "peers"),
        [["" if cell is None else cell for cell in row.values()] for row in rows],
    )
    _note_metrics(local, local.cluster.metrics_urls)
    _note_web(local)


@command
def kill(local: Local, node: NodeId) -> None:
    """Kill a node with SIGKILL."""
    local.cluster.kill(node)
    local.report({"killed": [node]}, f"killed {node}")


@command
def stop(local: Local, node: NodeId) -> None:
    """Stop a node with SIGTERM, and wait until it has shut down."""
    local.cluster.stop(node)
    local.report({"stopped": [node]}, f"stopped {node}")


@command
def pause(local: Local, node: NodeId) -> None:
    """Pause a node with SIGSTOP. Its connections stay open."""
    local.cluster.pause(node)
    local.report({"paused": [node]}, f"paused {node}")


@command
def resume(local: Local, node: NodeId) -> None:
    """Resume a paused node with SIGCONT."""
    local.cluster.resume(node)
    local.report({"resumed": [node]}, f"resumed {node}")


@command
def start(local: Local, node: SomeNode = "") -> None:
    """Start a node, or all nodes that are down."""
    before = local.cluster.metrics_urls
    started = local.cluster.start(node or None)
    _note_new_metrics(local, before)
    line = f"started {', '.join(started)}" if started else "already running"
    local.report({"started": started}, line)


@command
def add(local: Local) -> None:
    """Add a node, and wait until it has caught up and votes."""
    begun = time.monotonic()
    before = local.cluster.metrics_urls
    node = local.cluster.add()
    _note_new_metrics(local, before)
    addresses = local.cluster.endpoints
    line = f"added {node}; it became a voter after {_seconds_since(begun)} s"
    local.report({"added": [node], "endpoints": addresses}, line, _export(addresses))


@command
def remove(local: Local, node: NodeId) -> None:
    """Remove a node from the cluster, whether it is up or down, and delete its data."""
    local.cluster.remove(node)
    local.report({"removed": [node]}, f"removed {node}")


@command
def restart(local: Local, node: SomeNode = "") -> None:
    """Restart a node gracefully, or all nodes one after another."""
    before = local.cluster.metrics_urls
    local.cluster.restart(node or None)
    _note_new_metrics(local, before)
    restarted = [node] if node else local.cluster.node_ids
    local.report({"restarted": restarted}, f"restarted {node or 'all nodes'}")


@command
def logs(
    local: Local,
    node: SomeNode = "",
    lines: Annotated[
        int, whole("-n", "--lines", low=1, high=1_000_000, help="Number of lines per node.")
    ] = 50,
) -> None:
    """Print the last log lines of a node, or of all nodes."""
    names = [node] if node else local.cluster.node_ids
    found = {name: local.cluster.logs(name, lines) for name in names}
    shown = [
        f"{name}: {line}" if len(names) > 1 else line for name in names for line in found[name]
    ]
    local.report({"logs": found}, *shown)


@command
def endpoints(local: Local) -> None:
    """Print the client addresses, in the format of COORD_ENDPOINTS."""
    addresses = local.cluster.endpoints
    local.report({"endpoints": addresses}, ",".join(addresses))


@command
def credentials(local: Local) -> None:
    """Print the path of the administrator's credentials file, for COORD_CREDENTIALS."""
    file = local.cluster.credentials_file
    if file is None:
        raise LocalClusterError("the cluster is not secured: it needs no credentials")
    local.report({"credentials": str(file)}, str(file))


def _note_metrics(local: Local, urls: Mapping[str, str]) -> None:
    """Print the URLs to standard error, because scripts read the lines on standard output."""
    if urls and not local.out.is_json:
        note(f"metrics: {' '.join(urls.values())}")


def _note_web(local: Local) -> None:
    if (url := local.cluster.web_url) and not local.out.is_json:
        note(f"dashboard and HTTP API: {url}")


def _note_new_metrics(local: Local, before: Mapping[str, str]) -> None:
    urls = local.cluster.metrics_urls
    _note_metrics(local, {node: url for node, url in urls.items() if url != before.get(node)})


def _export(addresses: Iterable[str]) -> str:
    return export_line("COORD_ENDPOINTS", ",".join(addresses))


def _seconds_since(begun: float) -> str:
    return f"{time.monotonic() - begun:.1f}"
