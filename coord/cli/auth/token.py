"""`coord token`: what programs, agents and new nodes identify themselves with."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Annotated, Any

import typer

from coord.cli.amounts import period_ms
from coord.cli.exits import USAGE, CommandError
from coord.cli.output import Column
from coord.cli.remote import Remote, group, remote
from coord.cli.tasks.views import moment
from coord.common.terminal.options import whole
from coord.security.credentials import save_credentials
lazy from coord.client import Client, NewToken, TokenInfo

app = group("token", "Tokens for programs, agents and new nodes.")

JOIN_TTL = "1h"


@remote(app, "create")
async def create(
    cli: Remote,
    user: Annotated[
        str,
        typer.Option(
            "--user", metavar="USER", help="User that the token authenticates (default: you)."
        ),
    ] = "",
    ttl: Annotated[
        str | None,
        typer.Option(
            "--ttl",
            metavar="PERIOD",
            help="Lifetime, such as 30min or 7d (default: until revoked; 1h with --node).",
        ),
    ] = None,
    role: Annotated[
        list[str] | None,
        typer.Option(
            "--role",
            metavar="ROLE",
            help="Restrict the token to what these roles also allow; repeatable.",
        ),
    ] = None,
    note: Annotated[
        str, typer.Option("--note", metavar="TEXT", help="Description of the token.")
    ] = "",
    node: Annotated[
        str,
        typer.Option(
            "--node", metavar="ID", help="Create a single-use join token for the node with this id."
        ),
    ] = "",
    out: Annotated[
        Path | None,
        typer.Option(
            "--out",
            metavar="FILE",
            help="Write a credentials file instead of printing the token.",
        ),
    ] = None,
) -> None:
    """Create a token and print it. It cannot be shown again."""
    if node and (user or role or note or out):
        raise CommandError("--node creates a join token and can only be combined with --ttl", USAGE)
    if node:
        from coord.node.provision.layout import ProvisionError, check_node_id  # takes 50 ms to load

        try:
            check_node_id(node)
        except ProvisionError as error:
            raise CommandError(str(error), USAGE) from None
    ttl_ms = period_ms(ttl or JOIN_TTL, "--ttl") if ttl or node else 0
    async with cli.client() as client:
        if node:
            token = await client.auth.create_join_token(node, ttl_ms=ttl_ms)
        else:
            token = await client.auth.create_token(user, ttl_ms=ttl_ms, roles=role or (), note=note)
        if out is not None:
            _write(cli, client, out, token)
    shown = {"id": token.id, "expires_unix_ms": token.expires_unix_ms}
    if cli.out.is_json:
        cli.out.json({**shown, **({"file": str(out)} if out else {"token": token.text})})
    else:
        cli.out.line(f"token {token.id} saved to {out}" if out else token.text)


@remote(app, "list")
async def list_tokens(
    cli: Remote,
    user: Annotated[str, typer.Option("--user", metavar="USER", help="Filter by user.")] = "",
    limit: Annotated[
        int, whole("--limit", low=1, high=100_000, help="Maximum number of results.")
    ] = 1_000,
    after: Annotated[
        str, typer.Option("--after", metavar="ID", help="Show only tokens after this id.")
    ] = "",
) -> None:
    """List valid tokens. The cluster does not store their secrets."""
    async with cli.client(use_session=False) as client:
        tokens = await client.auth.list_tokens(user, limit=limit + 1, after=after)
    tokens = cli.cut(tokens, limit, lambda last: ("--after", last.id))
    if cli.out.is_json:
        cli.out.json({"tokens": [_json(token) for token in tokens], **cli.more_json})
        return
    columns = (
        "token",
        "kind",
        "for",
        Column("roles", rank=2, wraps=True),
        Column("note", rank=1, wraps=True),
        Column("created", rank=3),
        "valid until",
    )
    rows = [
        (
            token.id,
            token.kind,
            token.user or token.node_id,
            ", ".join(token.roles),
            token.note or token.task_id,
            moment(token.created_unix_ms),
            moment(token.expires_unix_ms),
        )
        for token in tokens
    ]
    cli.out.table(columns, rows, "no tokens")


@remote(app, "revoke")
async def revoke(
    cli: Remote,
    token_id: Annotated[
        str, typer.Argument(metavar="ID", help="Token id, as shown by `coord token list`.")
    ],
) -> None:
    """Revoke a token immediately."""
    async with cli.client() as client:
        await client.auth.revoke_token(token_id)
    if cli.out.is_json:
        cli.out.json({"id": token_id, "revoked": True})
    else:
        cli.out.line(f"token {token_id} was revoked")


def _write(cli: Remote, client: Client, path: Path, token: NewToken) -> None:
    """Write a file that is all that another machine needs."""
    own = cli.origin.read()
    endpoints = ",".join(client.endpoints)
    fresh = replace(own, token=token.text, certificate=b"", key=b"", endpoints=endpoints)
    save_credentials(path, fresh)


def _json(token: TokenInfo) -> dict[str, Any]:
    return {
        "id": token.id,
        "kind": token.kind,
        "user": token.user,
        "note": token.note,
        "roles": list(token.roles),
        "created_unix_ms": token.created_unix_ms,
        "expires_unix_ms": token.expires_unix_ms,
        "node_id": token.node_id,
        "task_id": token.task_id,
    }
