"""`coord whoami` and `coord login`: who somebody is to a cluster."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path
from typing import Annotated

import typer

from coord.cli.amounts import period_ms
from coord.cli.auth.passwords import ask_password
from coord.cli.exits import USAGE, CommandError
from coord.cli.output import note
from coord.cli.remote import Remote, remote
from coord.cli.tasks.views import moment
from coord.security.credentials import (
    SECRET_VARIABLES,
    Credentials,
    login_file,
    save_credentials,
)
from coord.security.identity import Holder
lazy from coord.client import Binding
lazy from coord.client.transport.roots import roots_of, unverified_fingerprint


def register(app: typer.Typer) -> None:
    remote(app, "whoami")(whoami)
    remote(app, "login", store=lambda *_: "")(login)  # an embedded store has no users


async def whoami(cli: Remote) -> None:
    """Show your identity and roles."""
    async with cli.client(use_session=False) as client:
        found = await client.auth.whoami()
    if cli.out.is_json:
        cli.out.json(
            {
                "user": found.user,
                "method": found.method,
                "roles": bindings_json(found.bindings),
                "token_id": found.token_id,
                "token_roles": list(found.token_roles),
                "expires_unix_ms": found.expires_unix_ms,
            }
        )
    elif found.method == "anonymous":
        cli.out.line("anonymous: the cluster is not secured, so every client has full access")
    else:
        cli.out.facts(
            {
                "user": found.user,
                "authenticated by": found.method,
                "roles": ", ".join(map(str, found.bindings)),
                "token": found.token_id,
                "limited to": ", ".join(found.token_roles),
                "valid until": moment(found.expires_unix_ms),
            }
        )


async def login(
    cli: Remote,
    user: Annotated[str, typer.Argument(metavar="USER")],
    ttl: Annotated[
        str, typer.Option("--ttl", metavar="PERIOD", help="How long the login is valid.")
    ] = "12h",
    fingerprint: Annotated[
        str,
        typer.Option(
            "--fingerprint",
            metavar="TEXT",
            help="Fingerprint of the cluster's certificate authority (CA): the part after the "
            "first dot of any token. If omitted, you are asked to confirm the one that the "
            "cluster presents.",
        ),
    ] = "",
    out: Annotated[
        Path | None,
        typer.Option(
            "--out",
            metavar="FILE",
            help="File to save the credentials in.",
            show_default="~/.config/coord/credentials.toml",
        ),
    ] = None,
) -> None:
    """Log in with a password and save the resulting token to a file.

    The command prompts for the password, or reads it from standard input."""
    ttl_ms = period_ms(ttl, "--ttl")
    path = out or login_file()
    known = cli.origin.read()
    if not known.roots:
        address = cli.endpoints.split(",")[0].strip()
        fingerprint = fingerprint or await _confirmed(address)
        roots = await roots_of(address, fingerprint, server_name=known.server_name)
        known = replace(known, roots=roots)
    known = replace(known, token="", endpoints=cli.endpoints)
    password = ask_password(f"Password for {user}: ")
    async with cli.client(credentials=known, use_session=False) as client:
        token = await client.auth.login(user, password, ttl_ms=ttl_ms)
    known = replace(known, token=token.text)  # nodes may demand the certificate from this client
    async with cli.client(credentials=known, use_session=False) as client:
        await client.auth.whoami()  # and learn of the other nodes
        known = replace(known, endpoints=",".join(client.endpoints))
    save_credentials(path, _only_of(user, known))
    if cli.out.is_json:
        cli.out.json({"user": user, "file": str(path), "expires_unix_ms": token.expires_unix_ms})
    else:
        cli.out.line(
            f"logged in as {user} until {moment(token.expires_unix_ms)}; credentials saved to "
            f"{path}"
        )
    _warn_of_others(out)


def bindings_json(bindings: Iterable[Binding]) -> list[dict[str, str]]:
    """Return the roles of a user under stable keys."""
    return [{"role": one.role, "namespace": one.namespace} for one in bindings]


def _only_of(user: str, known: Credentials) -> Credentials:
    """Return the credentials without the certificate of somebody else, who may be the administrator
    at whose machine the user logs in."""
    if known.certificate:
        from cryptography import x509  # takes long to load

        from coord.security.node_files import identity_of

        holder = identity_of(x509.load_pem_x509_certificate(known.certificate))
        if holder is None or (holder.holder, holder.name) != (Holder.USER, user):
            return replace(known, certificate=b"", key=b"")
    return known


async def _confirmed(address: str) -> str:
    """Return the fingerprint of the authority at an address once somebody says that it is right."""
    found = await unverified_fingerprint(address)
    if not sys.stdin.isatty():
        raise CommandError(
            "the cluster's certificate authority (CA) is unknown: pass --fingerprint, or a file "
            "that contains the CA with --credentials",
            USAGE,
        )
    note(f"The certificate authority (CA) of the cluster at {address} has the fingerprint {found}.")
    note("It must match the part after the first dot of any token for this cluster.")
    if not typer.confirm("Does it match?", err=True):
        raise CommandError("login cancelled; the password was not sent")
    return found


def _warn_of_others(out: Path | None) -> None:
    """Say it when other credentials come before those that were just written."""
    others = [name for name in SECRET_VARIABLES if os.environ.get(name, "").strip()]
    if others and out is None:
        note(f"{others[0]} is set and takes precedence: unset it to use this login")
