"""The options and exit codes that the commands of `agentnode` share."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Annotated, NoReturn

import typer

from agentnode.base.exit_status import REASON_FILE_VARIABLE
from coord.client.embedded_store import StoreError, store_for_command
from coord.client.transport.endpoints import DEFAULT_ENDPOINTS
from coord.common.escapes import escape_text
from coord.common.terminal.stdout import complete_output
from coord.common.terminal.text import os_reason
from coord.security.credentials import CredentialsError, Origin, origin_of

EXIT_REFUSED = 1
EXIT_USAGE = 2
EXIT_UNREACHABLE = 3

Module = Annotated[
    str,
    typer.Argument(
        metavar="MODULE[:NAME]",
        help="Module name or file.py, optionally followed by the name of an Agent in it",
    ),
]
Endpoints = Annotated[
    str,
    typer.Option(
        "--endpoints",
        envvar="COORD_ENDPOINTS",
        help="Cluster nodes: host:port,host:port",
        show_default=DEFAULT_ENDPOINTS,
    ),
]
Credentials = Annotated[
    str | None,
    typer.Option(
        "--credentials",
        metavar="FILE",
        help="File with a token or a certificate (default: COORD_CREDENTIALS)",
    ),
]
Token = Annotated[
    str,
    typer.Option(
        "--token",
        metavar="TOKEN",
        help="Access token (default: COORD_TOKEN). Other users of this machine can see command "
        "lines",
    ),
]
Namespace = Annotated[
    str,
    typer.Option(
        "--namespace", metavar="NAME", help="Namespace of the queues (default: COORD_NAMESPACE)"
    ),
]


def refuse_empty_target(context: typer.Context) -> None:
    """Exit if an option that selects the cluster or namespace is empty, as an unset shell variable
    is. The worker would otherwise run the tasks of the default one."""
    for name in ("endpoints", "namespace"):
        source = context.get_parameter_source(name)
        if source is not None and source.name == "COMMANDLINE" and not context.params[name]:
            stop(EXIT_USAGE, f"--{name} must not be empty; give it a value, or omit it")


def reach(
    endpoints: str, credentials: str | None, token: str, namespace: str
) -> tuple[Origin, str]:
    """Return where the credentials of the worker come from, and the nodes to ask."""
    endpoints = endpoints.strip()
    asked = [one.strip() for one in endpoints.split(",") if one]
    try:
        origin = origin_of(credentials, token=token, namespace=namespace, endpoints=asked)
        own = origin.read().endpoints
        endpoints = endpoints or own or store_for_command("agentnode", origin)
    except (CredentialsError, StoreError) as error:
        stop(EXIT_USAGE, str(error))
    return origin, endpoints or DEFAULT_ENDPOINTS


def show(text: str) -> None:
    """Print the result of a command, or end the command if that fails."""
    try:
        with complete_output():
            typer.echo(text)
    except OSError as error:
        stop(EXIT_USAGE, f"cannot write the output: {os_reason(error)}")


def stop(code: int, message: str) -> NoReturn:
    """End the command with an error message."""
    typer.echo(f"agentnode: {escape_text(message)}", err=True)
    if path := os.environ.get(REASON_FILE_VARIABLE):
        Path(path).write_text(escape_text(message), encoding="utf-8")
    raise typer.Exit(code)
