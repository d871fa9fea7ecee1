"""`coord serve` and `coord dev`: commands that run nodes."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated, Any

import typer

from coord.cli.exits import USAGE, CommandError, require_posix
from coord.cli.output import note, pairs
from coord.cli.values import is_endpoint, text_argument
from coord.common.advice import command_line
from coord.common.terminal.help import PlainCommand
from coord.common.terminal.imports import without_collections
from coord.common.terminal.interrupts import take_interrupts
from coord.common.terminal.options import whole

LOG_LEVELS = ("debug", "info", "warning", "error")


def register(app: typer.Typer) -> None:
    app.command("serve", cls=PlainCommand)(serve)
    app.command("dev", cls=PlainCommand)(dev)


def serve(
    config: Annotated[
        Path | None, typer.Option(metavar="FILE", help="TOML configuration file.")
    ] = None,
    node_id: Annotated[
        str | None, typer.Option(metavar="NAME", help="Name of this node, such as n1.")
    ] = None,
    cluster_id: Annotated[
        str | None,
        typer.Option(metavar="NAME", help="Cluster name; must be the same on every node."),
    ] = None,
    data_dir: Annotated[
        str | None,
        typer.Option(
            metavar="DIR",
            help="Data directory of this node. If it contains coord.toml, the other settings are "
            "read from there.",
        ),
    ] = None,
    join: Annotated[
        str | None,
        typer.Option(
            metavar="TOKEN|@FILE|-",
            help="Join a cluster with this token; requires --data-dir. Later starts do not need "
            "the token.",
        ),
    ] = None,
    member: Annotated[
        list[str] | None,
        typer.Option(
            metavar="ID=PEER,CLIENT",
            help="Cluster member, such as n1=10.0.0.1:7500,10.0.0.1:7400. Repeat for every node, "
            "including this one.",
        ),
    ] = None,
    listen: Annotated[
        str | None,
        typer.Option(
            metavar="HOST:PORT",
            help="Address to listen on for clients, if it differs from the advertised one.",
        ),
    ] = None,
    peer_listen: Annotated[
        str | None,
        typer.Option(
            metavar="HOST:PORT",
            help="Address to listen on for peers, if it differs from the advertised one.",
        ),
    ] = None,
    in_memory: Annotated[
        bool, typer.Option("--in-memory", help="Store nothing on disk; single node only.")
    ] = False,
    tls_dir: Annotated[
        str | None,
        typer.Option(
            metavar="DIR", help="Directory with this node's certificates; see coord init."
        ),
    ] = None,
    insecure: Annotated[
        bool,
        typer.Option(
            "--insecure",
            help="Serve other machines without TLS. Anyone who can connect has full access.",
        ),
    ] = False,
    log_level: Annotated[
        str | None, typer.Option(metavar="LEVEL", help="Log level: debug, info, warning or error.")
    ] = None,
    log_format: Annotated[
        str | None, typer.Option(metavar="FORMAT", help="Log format: console or json.")
    ] = None,
    setting: Annotated[
        list[str] | None,
        typer.Option(
            "--set",
            metavar="NAME=VALUE",
            help="Any other setting, such as election_timeout_ms=800.",
        ),
    ] = None,
) -> None:
    """Run one node until SIGTERM or Ctrl-C.

    Options override environment variables (COORD_NODE_ID, ...), which override the configuration
    file. All configuration errors are reported before the node starts."""
    require_posix("coord serve")
    with without_collections():
        from coord.node.config import ConfigError, load_config
        from coord.node.provision.configuration import CONFIGURATION_FILE
        from coord.node.serve import run

    take_interrupts()
    home = None if config is not None or data_dir is None else Path(data_dir) / CONFIGURATION_FILE
    joins = join is not None and not (home is not None and home.exists())
    if join is not None and joins:
        _join(join, home, node_id or "", listen or "", peer_listen or "")
    if home is not None and home.exists():
        config, data_dir = home, None
    flags: dict[str, Any] = {
        "node_id": node_id,
        "cluster_id": cluster_id,
        "data_dir": data_dir,
        "members": ";".join(member) if member else None,
        "listen": listen,
        "peer_listen": peer_listen,
        "in_memory": in_memory or None,
        "tls_dir": tls_dir,
        "insecure": insecure or None,
        "log_level": log_level,
        "log_format": log_format,
    }
    try:
        settings = load_config(flags | pairs(setting or (), "--set"), config)
    except ConfigError as error:
        raise CommandError("; ".join(error.lines), USAGE) from error
    if joins:
        name = settings.node_id
        promote = command_line("coord member promote", name)
        note(f"{name} has joined as a learner; promote it with: {promote}")
    raise typer.Exit(run(settings))


def _join(token: str, home: Path | None, node_id: str, listen: str, peers: str) -> None:
    """Get what a node needs that has not joined yet, and put it beside its configuration `home`."""
    if home is None:
        raise CommandError("--join requires --data-dir and cannot be combined with --config", USAGE)
    for option, address in (("--listen", listen), ("--peer-listen", peers)):
        if address and not is_endpoint(address):
            raise CommandError(f"{option} must be HOST:PORT, not {address!r}", USAGE)
    from coord.node.join import JoinError, Newcomer, join

    try:
        text = text_argument(token, "--join")
        join(text, Newcomer(home.parent, node_id, listen, peers))
    except JoinError as error:
        raise CommandError(f"the node could not join: {error}") from None


def dev(
    nodes: Annotated[
        int | None, whole("--nodes", low=1, high=9, help="Number of nodes.", show_default="3")
    ] = None,
    base_port: Annotated[
        int | None,
        whole(
            "--base-port",
            low=1,
            high=65_535,
            metavar="PORT",
            help="Client port of the first node. Peer ports are 100 higher.",
            show_default="7400",
        ),
    ] = None,
    data_dir: Annotated[
        Path | None,
        typer.Option(
            metavar="DIR",
            help="Directory in which to keep the data.",
            show_default="a temporary directory",
        ),
    ] = None,
    log_level: Annotated[
        str, typer.Option(metavar="LEVEL", help="Log level: debug, info, warning or error.")
    ] = "info",
    secure: Annotated[
        bool,
        typer.Option(
            "--secure",
            help="Enable TLS, authentication and access control (docs/operations/security.md).",
        ),
    ] = False,
    no_web: Annotated[
        bool, typer.Option("--no-web", help="Do not start the dashboard and the HTTP API.")
    ] = False,
) -> None:
    """Run a development cluster in this terminal until Ctrl-C.

    Nodes that crash are restarted. Without --data-dir, the data is deleted on exit."""
    require_posix("coord dev")
    from coord.localcluster.dev import DevError, run
    from coord.node.config import ConfigError

    take_interrupts()
    if log_level not in LOG_LEVELS:
        raise CommandError(
            f"--log-level must be {' or '.join(LOG_LEVELS)}, not {log_level!r}", USAGE
        )
    try:
        code = run(
            data_dir,
            base_port=base_port,
            nodes=nodes,
            log_level=log_level,
            secure=secure,
            with_web=not no_web,
        )
    except ConfigError as error:
        raise CommandError("; ".join(error.lines), USAGE) from error
    except DevError as error:
        raise CommandError(str(error)) from error
    raise typer.Exit(code)
