"""What the commands for locks, semaphores, elections, groups and barriers share."""

from __future__ import annotations

import asyncio
import os
import signal
import socket
from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, suppress
from dataclasses import replace
from typing import Annotated, Any

import typer

from coord.cli.exits import CommandError, require_posix
from coord.cli.keys.under_lock import run_under
from coord.cli.output import note
from coord.cli.remote import Remote
from coord.common.advice import command_line
from coord.common.terminal.arguments import refuse_taken_options, words_of
from coord.common.terminal.options import whole
lazy from coord.client import (
    Client,
    LockGrant,
    LockHolder,
    LockInfo,
    LockSet,
    LockWaiter,
    PermissionDeniedError,
    WaitLink,
)

Name = Annotated[str, typer.Argument(metavar="NAME")]
# This is practically for ever, and the most that the store allows.
LONGEST_WAIT_MS = 86_400_000
WAITERS_SHOWN = 10
DEFAULT_TTL_MS = 15_000

Command = Annotated[
    list[str] | None,
    typer.Argument(metavar="[-- CMD...]", help="Command to run while holding the grant."),
]
WaitMs = Annotated[
    int,
    whole(
        "--wait-ms",
        high=LONGEST_WAIT_MS,
        help="How long to wait; 0 tries once.",
        show_default="a day",
    ),
]
TtlMs = Annotated[
    int,
    whole(
        "--ttl-ms",
        low=100,
        high=LONGEST_WAIT_MS,
        help="How long the grant outlives this process if it is killed.",
    ),
]
Token = Annotated[int, whole("--token", low=1, high=2**64 - 1, help="Fencing token of the holder.")]
Prefix = Annotated[str, typer.Option(metavar="TEXT", help="Filter by name prefix.")]
Value = Annotated[
    str, typer.Option(metavar="TEXT", help="Text that observers see, such as an address.")
]


def check_command(ctx: typer.Context, command: list[str] | None) -> None:
    """Refuse a command to run that has lost options. Warn if it is missing, as after `-- $UNSET`,
    which only holds the grant for longer."""
    refuse_taken_options(ctx, command)
    words = words_of(ctx)
    if not command and words.separator_at == len(words.arguments):
        note(
            f"warning: no command follows --, so {ctx.command_path} continues until it is"
            " interrupted; add the command, or remove --"
        )


async def keep(
    cli: Remote,
    kind: str,
    holding: AbstractAsyncContextManager[LockGrant | LockSet],
    command: Sequence[str] | None,
    ttl_ms: int,
) -> int:
    """Hold a grant while a command runs, or until a signal without one. Return the exit code."""
    if command:
        require_posix("running a command under a lock")
    async with holding as held:
        grants = list(held.grants.values()) if isinstance(held, LockSet) else [held]
        tokens = {one.name: one.fencing_token for one in grants}
        if command:
            ended = await run_under(
                command, replace(grants[0], lost=held.lost, ttl_ms=ttl_ms), tokens
            )
            if ended.for_the_lease:
                for one in grants:
                    one.lost.set()
            code = ended.code
        else:
            code = await hold(cli, tokens, held.lost)
        if lost := [one.name for one in grants if one.lost.is_set()]:
            raise CommandError(
                f"{kind} {lost[0]!r} was lost: it was released by another client, or could not be "
                "confirmed in time"
            )
        for event in held.lost, *[one.lost for one in grants]:
            event.is_watched = False  # so that a loss which only the release reveals also raises
    return code


async def hold(cli: Remote, tokens: Mapping[str, int], lost: asyncio.Event) -> int:
    """Keep the grants until a signal comes or one is lost."""
    asked = asyncio.Event()
    loop = asyncio.get_running_loop()
    with suppress(NotImplementedError):  # on Windows, Ctrl-C cancels this task instead
        for number in (signal.SIGINT, signal.SIGTERM):
            loop.add_signal_handler(number, asked.set)
    for name, token in tokens.items():
        if cli.out.is_json:
            show = cli.out.json if len(tokens) == 1 else cli.out.json_line
            show({"name": name, "acquired": True, "fencing_token": token})
        else:
            cli.out.line(f"{name} held with fencing token {token}; press Ctrl-C to release it")
    cli.out.flush()
    await first_of(asked.wait(), lost.wait())
    return 0


async def first_of(*waits: Any) -> int:
    """Wait for the first of these, cancel the others, and return its position."""
    tasks = [asyncio.ensure_future(wait) for wait in waits]
    try:
        await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        return next(i for i, task in enumerate(tasks) if task.done())
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


def this_process() -> str:
    """Return the name of this process as a holder, for people."""
    return f"{socket.gethostname()}:{os.getpid()}"


async def force_release(cli: Remote, name: str, token: int) -> None:
    async with cli.client() as client:
        run = await _run_with(client, name, token)
        await client.locks.release_by_token(name, token)
    if cli.out.is_json:
        cli.out.json({"name": name, "released": True, **(task_json(run) if run else {})})
        return
    cli.out.line(f"{name} released")
    if run is not None and run.stopping:
        note(f"Task {run.task_id} held it, and its work may still be running.")
    elif run is not None:
        note(
            f"Task {run.task_id} held it, and is parked if another holder takes it before the task"
            f" continues. See: {command_line('coord task explain', run.task_id)}"
        )


async def _run_with(client: Client, name: str, token: int) -> LockHolder | None:
    """Return the holder with this token if it is a run."""
    try:
        lock = await client.locks.get(name)
    except PermissionDeniedError:
        return None
    holders = lock.holders if lock else ()
    return next((one for one in holders if one.fencing_token == token and one.task_id), None)


def contender_text(one: LockInfo | LockWaiter) -> str:
    """Return a run, or else a holder with its session."""
    return f"task {one.task_id}" if one.task_id else f"{one.holder or '-'} ({one.session_id})"


def waiting_text(lock: LockInfo) -> str:
    """Return the first waiters, and how many more there are."""
    shown = lock.waiters[:WAITERS_SHOWN]
    text = ", ".join(contender_text(one) for one in shown)
    more = lock.waiter_count - len(shown)
    return f"{text} and {more} more" if more > 0 else text


def value_text(holder: LockHolder) -> str:
    return holder.value.decode(errors="backslashreplace")


def task_json(one: LockInfo | LockHolder | LockWaiter | WaitLink) -> dict[str, str]:
    """Return the field that only a run's grant or wait has."""
    return {"task_id": one.task_id} if one.task_id else {}


def holder_json(holder: LockHolder) -> dict[str, Any]:
    return {
        "holder": holder.holder,
        "session_id": holder.session_id,
        **task_json(holder),
        **({"stopping": True} if holder.stopping else {}),
        "fencing_token": holder.fencing_token,
        "permits": holder.permits,
        "value": value_text(holder),
    }


def show_holders(cli: Remote, holders: Sequence[LockHolder], last: str, empty: str = "") -> None:
    """Print a table of holders, whose last column is "permits" or "value"."""
    cli.out.table(
        ("holder", "session", "token", last),
        [
            (one.holder, one.session_id, one.fencing_token, holder_json(one)[last])
            for one in holders
        ],
        empty,
    )


def show_names(
    cli: Remote,
    kinds: str,
    found: Sequence[LockInfo],
    columns: Sequence[str],
    cells: Callable[[LockInfo], Sequence[object]],
) -> None:
    """Print a listing. `cells` returns the columns after the name."""
    if cli.out.is_json:
        cli.out.json({kinds: [lock_json(one) for one in found]})
    else:
        cli.out.table(columns, [(one.name, *cells(one)) for one in found], f"no {kinds} are in use")


def lock_json(lock: LockInfo) -> dict[str, Any]:
    return {
        "name": lock.name,
        "held": lock.held,
        "holder": lock.holder,
        "session_id": lock.session_id,
        **task_json(lock),
        "fencing_token": lock.fencing_token,
        "remaining_ms": lock.remaining_ms,
        "waiter_count": lock.waiter_count,
        "waiters": [
            {"session_id": w.session_id, "holder": w.holder, **task_json(w)} for w in lock.waiters
        ],
        "shared": lock.shared,
        "holder_count": lock.holder_count,
        "holders": [holder_json(one) for one in lock.holders],
        "limit": lock.limit,
        "permits_used": lock.permits_used,
    }
