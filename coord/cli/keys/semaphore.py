"""`coord semaphore`."""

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
    WaitMs,
    check_command,
    force_release,
    keep,
    lock_json,
    show_holders,
    show_names,
    this_process,
    waiting_text,
)
from coord.cli.output import note
from coord.cli.remote import Remote, group, remote
from coord.common.terminal.options import whole

app = group("semaphore", "Semaphores that limit concurrent access.")


@remote(app, "acquire")
async def acquire(
    cli: Remote,
    ctx: typer.Context,
    name: Name,
    limit: Annotated[int, whole("--limit", low=1, high=2**32 - 1, help="Total number of permits.")],
    command: Command = None,
    permits: Annotated[int, whole("--permits", low=1, high=2**32 - 1, help="Permits to take.")] = 1,
    wait_ms: WaitMs = LONGEST_WAIT_MS,
    ttl_ms: TtlMs = DEFAULT_TTL_MS,
) -> None:
    """Take permits and hold them while CMD runs, or until Ctrl-C if there is no CMD.

    CMD runs as it does under `coord lock acquire`."""
    check_command(ctx, command)
    async with cli.client(session_ttl_ms=ttl_ms) as client:
        holding = client.semaphores.hold(
            name, limit, permits=permits, holder=this_process(), wait_ms=wait_ms
        )
        code = await keep(cli, "semaphore", holding, command, ttl_ms)
    raise typer.Exit(code)


@remote(app, "release")
async def release(cli: Remote, name: Name, token: Token) -> None:
    """Force the release of the permits that are held with this fencing token."""
    await force_release(cli, name, token)


@remote(app, "get")
async def get(cli: Remote, name: Name) -> None:
    """Show the holders and the waiters of a semaphore."""
    async with cli.client() as client:
        found = await client.semaphores.get(name)
    if found is None:
        raise CommandError(f"semaphore {name!r} has no holders and no waiters")
    if cli.out.is_json:
        cli.out.json(lock_json(found))
        return
    used = f"{found.permits_used} of {found.limit}"
    cli.out.facts({"semaphore": name, "permits in use": used, "waiting": waiting_text(found)})
    show_holders(cli, found.holders, "permits")
    if found.holder_count > len(found.holders):
        note(f"showing the first {len(found.holders)} of {found.holder_count:,} holders")


@remote(app, "list")
async def list_semaphores(cli: Remote, prefix: Prefix = "") -> None:
    """List the semaphores that have holders or waiters."""
    async with cli.client() as client:
        found = await client.semaphores.list(prefix)
    columns = ("semaphore", "in use", "limit", "waiting")
    show_names(
        cli, "semaphores", found, columns, lambda x: [x.permits_used, x.limit, x.waiter_count]
    )
