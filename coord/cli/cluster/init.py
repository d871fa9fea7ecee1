"""`coord init` and `coord certificate`: the files of a secured cluster."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated, Final

import typer

from coord.cli.auth import certificate
from coord.cli.common import Common, OutputOption
from coord.cli.exits import USAGE, CommandError
from coord.cli.output import Format, Output
from coord.cli.remote import group, remote
from coord.common.terminal.help import PlainCommand
from coord.common.terminal.options import whole
from coord.node.provision.layout import CLIENT_PORT, PEER_OFFSET

DirectoryOption = Annotated[
    Path, typer.Option("--dir", metavar="DIR", help="Directory for the cluster's files.")
]
DaysOption = Annotated[
    int | None,
    whole(
        "--days",
        low=1,
        high=3_650,
        help="How long new certificates are valid.",
        show_default="13 months",
    ),
]
KEEP: Final = "7d"

certificates = group("certificate", "Client certificates for people and programs.")
remote(certificates, "revoke")(certificate.revoke)


def register(app: typer.Typer) -> None:
    app.command("init", cls=PlainCommand)(init)
    app.add_typer(certificates)


def init(
    ctx: typer.Context,
    directory: DirectoryOption,
    nodes: Annotated[
        str | None,
        typer.Option(
            metavar="ID=HOST[:PORT],...",
            help="Node ids and hosts, or a number of nodes to run on this machine. PORT is for "
            f"clients (default: {CLIENT_PORT}). Nodes reach each other on the peer port, which is "
            f"{PEER_OFFSET} higher.",
            show_default="3",
        ),
    ] = None,
    cluster_id: Annotated[
        str | None,
        typer.Option(metavar="NAME", help="Cluster name.", show_default="coord"),
    ] = None,
    client_certificates: Annotated[
        bool, typer.Option("--client-certificates", help="Require client certificates.")
    ] = False,
    offline_authority: Annotated[
        bool,
        typer.Option(
            "--offline-authority",
            help="Keep the key of the certificate authority (CA) off the nodes. They then cannot "
            "accept join tokens or renew their own certificates. For an existing cluster, combine "
            "it with --renew or --new-authority.",
        ),
    ] = False,
    extra_hosts: Annotated[
        str | None,
        typer.Option(
            metavar="HOST,...",
            help="Further names or IP addresses for every node's certificate, such as those of a "
            "load balancer. Only clients other than coord's own need them. To replace them in an "
            "existing cluster, combine it with --renew.",
        ),
    ] = None,
    add: Annotated[
        str | None,
        typer.Option(metavar="ID=HOST[:PORT]", help="Create the files for an additional node."),
    ] = None,
    renew: Annotated[
        bool, typer.Option("--renew", help="Renew all certificates and keep the CA.")
    ] = False,
    new_authority: Annotated[
        bool, typer.Option("--new-authority", help="Replace the CA and all certificates.")
    ] = False,
    keep_old: Annotated[
        str | None,
        typer.Option(
            metavar="PERIOD",
            help="How long the old CA stays trusted; 0 distrusts it immediately.",
            show_default=KEEP,
        ),
    ] = None,
    drop_legacy_usage: Annotated[
        bool,
        typer.Option(
            "--drop-legacy-usage",
            help="Has no effect: every renewal issues certificates that Go programs accept.",
            hidden=True,
        ),
    ] = False,
    days: DaysOption = None,
    output: OutputOption = None,
) -> None:
    """Set up a secured cluster: configuration files, certificates and administrator credentials.

    The command works offline and overwrites nothing. It prints which files to copy to each machine
    and how to start the nodes."""
    changes = [name for name, given in _changes(add, renew, new_authority) if given]
    if len(changes) > 1:
        raise CommandError(f"{' and '.join(changes)} cannot be combined; choose one", USAGE)
    if keep_old is not None and not new_authority:
        raise CommandError("--keep-old requires --new-authority", USAGE)
    if drop_legacy_usage and not renew:
        raise CommandError("--drop-legacy-usage requires --renew", USAGE)
    if extra_hosts and changes and not renew:
        raise CommandError("to change an existing cluster, --extra-hosts requires --renew", USAGE)
    fresh = (nodes, cluster_id, client_certificates or None, (offline_authority and add) or None)
    if changes and any(value is not None for value in fresh):
        raise CommandError(
            f"{changes[0]} modifies an existing cluster and accepts only --dir", USAGE
        )
    out = Output(output or (ctx.obj or Common()).output or Format.TABLE)
    from coord.cli.cluster.init_files import Setup  # loads cryptography

    setup = Setup(out, directory, days)
    if add is not None:
        setup.add(add)
    elif renew:
        setup.renew(offline=offline_authority, extra_hosts=extra_hosts or "")
    elif new_authority:
        setup.replace_authority(KEEP if keep_old is None else keep_old, offline=offline_authority)
    else:
        setup.begin(nodes, cluster_id, client_certificates, offline_authority, extra_hosts or "")


@certificates.command("create", cls=PlainCommand)
def create_certificate(
    name: Annotated[str, typer.Argument(metavar="USER", help="User name.")],
    directory: DirectoryOption,
    days: DaysOption = None,
) -> None:
    """Create a client certificate for a user, offline.

    It identifies the user to nodes that require certificates (`client_certificates`). The user must
    exist in the cluster (`coord user`)."""
    from coord.cli.cluster.init_files import certify_user

    certify_user(name, directory, days)


def _changes(add: str | None, renew: bool, new_authority: bool) -> tuple[tuple[str, bool], ...]:
    return (
        ("--add", add is not None),
        ("--renew", renew),
        ("--new-authority", new_authority),
    )
