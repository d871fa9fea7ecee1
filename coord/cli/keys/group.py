"""`coord group`."""

from __future__ import annotations

from typing import Annotated

import typer

from coord.cli.keys.grants import (
    DEFAULT_TTL_MS,
    Command,
    Name,
    Prefix,
    Token,
    TtlMs,
    Value,
    check_command,
    force_release,
    holder_json,
    keep,
    show_holders,
    show_names,
    this_process,
)
from coord.cli.remote import Remote, group, remote
lazy from coord.client import LockHolder

app = group("group", "Group membership for service discovery.")


@remote(app, "join")
async def join(
    cli: Remote,
    ctx: typer.Context,
    name: Name,
    command: Command = None,
    value: Value = "",
    holder: Annotated[
        str, typer.Option(metavar="NAME", help="Name of this member.", show_default="host:pid")
    ] = "",
    ttl_ms: TtlMs = DEFAULT_TTL_MS,
) -> None:
    """Be a member of a group while CMD runs, or until Ctrl-C if there is no CMD.

    CMD runs as it does under `coord lock acquire`."""
    check_command(ctx, command)
    async with cli.client(session_ttl_ms=ttl_ms) as client:
        holding = client.groups.member(name, value, holder=holder or this_process())
        code = await keep(cli, "group", holding, command, ttl_ms)
    raise typer.Exit(code)


@remote(app, "release")
async def release(cli: Remote, name: Name, token: Token) -> None:
    """Remove the member that has this fencing token."""
    await force_release(cli, name, token)


@remote(app, "members")
async def members(cli: Remote, name: Name) -> None:
    """List the members of a group, oldest first."""
    async with cli.client() as client:
        _show(cli, name, await client.groups.members(name))


@remote(app, "observe")
async def observe(cli: Remote, name: Name) -> None:
    """Print the members now and after every change, until Ctrl-C."""
    async with cli.client() as client:
        async for found in client.groups.observe(name):
            _show(cli, name, found)
            cli.out.flush()


def _show(cli: Remote, name: str, found: tuple[LockHolder, ...]) -> None:
    if cli.out.is_json:
        cli.out.json_line({"name": name, "members": [holder_json(one) for one in found]})
    else:
        show_holders(cli, found, "value", f"group {name} has no members")


@remote(app, "list")
async def list_groups(cli: Remote, prefix: Prefix = "") -> None:
    """List the groups that have members."""
    async with cli.client() as client:
        found = await client.groups.list(prefix)
    columns = ("group", "members")
    show_names(cli, "groups", found, columns, lambda x: [x.holder_count])
