"""`coord election`."""

from __future__ import annotations

from typing import Annotated

import typer

from coord.cli.exits import CommandError
from coord.cli.keys.grants import (
    DEFAULT_TTL_MS,
    LONGEST_WAIT_MS,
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
    show_names,
    this_process,
    value_text,
)
from coord.cli.remote import Remote, group, remote
from coord.common.terminal.options import whole
lazy from coord.client import LockHolder

app = group("election", "Leader elections.")


@remote(app, "campaign")
async def campaign(
    cli: Remote,
    ctx: typer.Context,
    name: Name,
    command: Command = None,
    value: Value = "",
    wait_ms: Annotated[
        int | None,
        whole(
            "--wait-ms",
            high=LONGEST_WAIT_MS,
            help="How long to wait; 0 tries once.",
            show_default="no limit",
        ),
    ] = None,
    ttl_ms: TtlMs = DEFAULT_TTL_MS,
) -> None:
    """Wait to become the leader, and lead while CMD runs, or until Ctrl-C if there is no CMD.

    CMD runs as it does under `coord lock acquire`."""
    check_command(ctx, command)
    async with cli.client(session_ttl_ms=ttl_ms) as client:
        holding = client.elections.lead(name, value, holder=this_process(), wait_ms=wait_ms)
        code = await keep(cli, "election", holding, command, ttl_ms)
    raise typer.Exit(code)


@remote(app, "release")
async def release(cli: Remote, name: Name, token: Token) -> None:
    """Depose the leader that has this fencing token."""
    await force_release(cli, name, token)


@remote(app, "leader")
async def leader(cli: Remote, name: Name) -> None:
    """Show the current leader. Exits with 1 if there is none."""
    async with cli.client() as client:
        found = await client.elections.leader(name)
    if found is None:
        raise CommandError(f"election {name!r} has no leader")
    _show(cli, name, found)


@remote(app, "observe")
async def observe(cli: Remote, name: Name) -> None:
    """Print the leader now and after every change, until Ctrl-C."""
    async with cli.client() as client:
        async for found in client.elections.observe(name):
            _show(cli, name, found)
            cli.out.flush()


def _show(cli: Remote, name: str, found: LockHolder | None) -> None:
    if cli.out.is_json:
        cli.out.json_line({"name": name, "leader": found and holder_json(found)})
    elif found is None:
        cli.out.line(f"{name} has no leader")
    else:
        value = f": {value_text(found)}" if found.value else ""
        cli.out.line(
            f"{name} is led by {found.holder} with fencing token {found.fencing_token}{value}"
        )


@remote(app, "list")
async def list_elections(cli: Remote, prefix: Prefix = "") -> None:
    """List the elections that have a leader."""
    async with cli.client() as client:
        found = await client.elections.list(prefix)
    columns = ("election", "leader", "token", "candidates")
    show_names(
        cli, "elections", found, columns, lambda x: [x.holder, x.fencing_token, x.waiter_count]
    )
