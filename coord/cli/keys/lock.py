"""`coord lock`: locks for scripts, and a view of who holds them."""

from __future__ import annotations

import shutil
from contextlib import AbstractAsyncContextManager, suppress
from dataclasses import asdict, replace
from enum import StrEnum
from typing import Annotated, Any

import typer

from coord.cli.exits import USAGE, CommandError
from coord.cli.holdings import detached
from coord.cli.keys.grants import (
    DEFAULT_TTL_MS,
    LONGEST_WAIT_MS,
    WAITERS_SHOWN,
    Command,
    Name,
    Prefix,
    WaitMs,
    check_command,
    contender_text,
    force_release,
    keep,
    lock_json,
    task_json,
    this_process,
    waiting_text,
)
from coord.cli.output import duration, note
from coord.cli.remote import Remote, group, remote
from coord.cli.staleness import AtMost, HoweverOld, age_json, show_age, staleness
from coord.common.advice import command_line
from coord.common.terminal.arguments import words_of
from coord.common.terminal.options import whole
from coord.common.terminal.text import counted
lazy from coord.client import (
    Client,
    LockExplanation,
    LockGrant,
    LockHolder,
    LockInfo,
    LockSet,
    LockWaiter,
    NotFoundError,
    PermissionDeniedError,
    WaitLink,
)
lazy from coord.client.diagnosis.retries import find_retries, summary_with
lazy from coord.client.diagnosis.stalls import with_stall
lazy from coord.client.transport.errors import LockNotAcquiredError

app = group("lock", "Locks with fencing tokens.")

_CYCLE_OF_SESSIONS = (
    "If a session's wait belongs to another of its tasks, the cycle can still resolve itself."
)
_CYCLE_OF_RUNS = "The cluster fails one of these waits once no branch of these runs can proceed."


def _names_and_command(words: list[str], at: int) -> tuple[list[str], list[str]]:
    """Split the arguments at `--`, which follows `at` of them. If that is 0, only the first word
    is a name. The same holds if `--` belongs to the command, as in `NAME echo -- hello`."""
    if 1 < at < len(words) and shutil.which(words[1]):
        if not shutil.which(words[at]):
            return words[:1], words[1:]
        note(
            f"warning: treating {words[1]!r} as a lock name and running {words[at]!r}; "
            f"to run {words[1]!r} instead, put -- before it"
        )
    return words[: at or 1], words[at or 1 :]


@remote(app, "acquire", store=detached.store_for_paths)
async def acquire(
    cli: Remote,
    ctx: typer.Context,
    name: Annotated[
        str, typer.Argument(metavar="NAME", help="Lock name. Further names can follow, before --.")
    ],
    command: Command = None,
    shared: Annotated[
        bool, typer.Option("--shared", help="Share the lock with other --shared holders.")
    ] = False,
    wait_ms: WaitMs = LONGEST_WAIT_MS,
    ttl_ms: Annotated[
        int,
        whole(
            "--ttl-ms",
            low=100,
            high=LONGEST_WAIT_MS,
            help="How long the lock outlives this process if it is killed or detaches.",
            show_default=f"{DEFAULT_TTL_MS}, or an hour with --detach",
        ),
    ] = DEFAULT_TTL_MS,
    holder: detached.Holder = None,
    detach: Annotated[
        bool, typer.Option("--detach", help="Return, and leave the lock held. Needs --holder.")
    ] = False,
    path: detached.IsPath = False,
    purpose: Annotated[
        str, typer.Option(metavar="TEXT", help="With --detach, the reason that others are shown.")
    ] = "",
) -> None:
    """Acquire a lock and hold it while CMD runs, or until Ctrl-C if there is no CMD.

    CMD receives the fencing token in COORD_FENCING_TOKEN and the lock name in COORD_LOCK_NAME, and
    this command exits with CMD's exit code. If the lock is lost or cannot be confirmed, CMD and its
    child processes get SIGTERM, then SIGKILL before another client can acquire the lock, and the
    exit code is 1. The same happens if this process is killed. The lock is released when CMD exits
    or on Ctrl-C. Without CMD, the token is printed as soon as the lock is acquired.

    With several names before --, all locks are acquired, in an order that cannot deadlock.
    COORD_FENCING_TOKENS is a JSON object with the token of each. But if the second word is an
    executable and the word after -- is not, CMD starts at the second word.

    With --detach, every argument is a name, and all are acquired or none. They stay held until
    `coord lock release --holder` or for --ttl-ms, and repeating the command renews them. A
    holder's other commands cannot include the same names. A single name waits in its queue, but
    several do not, so other callers can overtake them. If the command fails, it releases what it
    has acquired, or prints the command that does."""
    words, separator_at = [name, *(command or ())], words_of(ctx).separator_at
    if detach:
        if separator_at:
            raise CommandError("--detach does not run a command: remove -- CMD", USAGE)
        wanted = detached.wanted(words, path=path, shared=shared)
        source = ctx.get_parameter_source("ttl_ms")
        given_ms = ttl_ms if source is not None and source.name != "DEFAULT" else None
        await detached.acquire(cli, wanted, holder, purpose, given_ms, wait_ms)
        return
    if path or purpose:
        raise CommandError("--path and --purpose need --detach", USAGE)
    names, command = _names_and_command(words, separator_at)
    check_command(ctx, command)
    holder = holder or this_process()
    async with cli.client(session_ttl_ms=ttl_ms) as client:
        options: dict[str, Any] = {"holder": holder, "ttl_ms": ttl_ms, "wait_ms": wait_ms}
        holding: AbstractAsyncContextManager[LockGrant | LockSet]
        if len(names) == 1:
            holding = client.locks.lock(names[0], shared=shared, **options)
        else:
            holding = client.locks.lock_all(names, shared=shared, **options)
        try:
            code = await keep(cli, "lock", holding, command, ttl_ms)
        except LockNotAcquiredError as error:
            busy = names[0] if len(names) == 1 else error.metadata.get("name")
            if busy is None:
                raise
            raise CommandError(f"lock {busy!r} {await holder_of(client, busy)}") from None
    raise typer.Exit(code)


@remote(app, "release", store=detached.store_for_paths)
async def release(
    cli: Remote,
    name: Name,
    token: Annotated[
        int | None, whole("--token", low=1, high=2**64 - 1, help="Fencing token of the holder.")
    ] = None,
    holder: detached.Holder = None,
    path: detached.IsPath = False,
) -> None:
    """Release a holder's detached lock, or force the release of a lock by its fencing token.

    With --holder, the locks that were acquired together with NAME are released too. The exit code
    is 5 if the holder no longer has the lock.

    A run that holds it with ctx.lock is interrupted. It gets the lock back when it continues, or is
    parked if another holder has taken it. A run's token changes each time a worker resumes it."""
    if token is not None and holder is None and not path:
        await force_release(cli, name, token)
    elif token is None and holder is not None:
        await detached.release(cli, name, holder, path=path)
    else:
        raise CommandError("pass either --token, or --holder with or without --path", USAGE)


remote(app, "check", store=detached.repository_store)(detached.check)


@remote(app, "get")
async def get(
    cli: Remote,
    name: Name,
    stale: HoweverOld = False,
    max_stale_ms: AtMost = None,
) -> None:
    """Show the holder and the waiters of a lock."""
    allowed = staleness(stale, max_stale_ms)
    async with cli.client() as client:
        lock = await client.locks.get(name, stale=allowed)
        if lock is not None and cli.out.is_json and lock.waiter_count > len(lock.waiters):
            waiters = await client.locks.waiters(name, stale=allowed)
            lock = replace(lock, waiters=tuple(waiters))
    show_age(allowed)
    if lock is None:
        raise CommandError(f"lock {name!r} has no holder and no waiters")
    if cli.out.is_json:
        cli.out.json({**lock_json(lock), **age_json(allowed)})
        return
    cli.out.facts(
        {
            "lock": lock.name,
            "held": "yes" if lock.held else "no",
            "holder": _name_of(lock),
            "session": lock.session_id or "",
            "fencing token": lock.fencing_token if lock.held else "",
            "shared by": holders_text(lock) if lock.shared else "",
            "expires in": duration(lock.remaining_ms) if lock.remaining_ms else "",
            "waiting": waiting_text(lock),
        }
    )


@remote(app, "list")
async def list_locks(
    cli: Remote,
    prefix: Prefix = "",
    stale: HoweverOld = False,
    max_stale_ms: AtMost = None,
) -> None:
    """List the locks that are held or have waiters."""
    allowed = staleness(stale, max_stale_ms)
    async with cli.client() as client:
        locks = await client.locks.list(prefix, stale=allowed)
    show_age(allowed)
    if cli.out.is_json:
        cli.out.json({"locks": [lock_json(lock) for lock in locks], **age_json(allowed)})
        return
    cli.out.table(
        ("lock", "holder", "session", "token", "waiting"),
        [
            (
                lock.name,
                _listed_holder(lock),
                "" if lock.task_id else lock.session_id,
                lock.fencing_token,
                lock.waiter_count,
            )
            for lock in locks
        ],
        "no locks are held or awaited",
    )


class Kind(StrEnum):
    """The kinds whose waiters have a blocker."""

    LOCK = "lock"
    SEMAPHORE = "semaphore"
    ELECTION = "election"


@remote(app, "explain")
async def explain(
    cli: Remote,
    name: Name,
    kind: Annotated[
        Kind, typer.Option(metavar="lock|semaphore|election", help="What NAME is.")
    ] = Kind.LOCK,
) -> None:
    """Show who blocks the waiters of a lock, what a holding run waits for, and any deadlock."""
    async with cli.client() as client:
        found = await client.locks.explain(name, kind=kind.value)
        runs = await _holding_runs(client, found.lock)
    if cli.out.is_json:
        cycle = [asdict(link) | task_json(link) for link in found.cycle]
        shown = {**lock_json(found.lock), "cycle": cycle, "complete": found.complete}
        cli.out.json(shown | ({"tasks": runs} if runs else {}))
        return
    for line in _explanation(kind.value, found, runs):
        cli.out.line(line)


async def _holding_runs(client: Client, lock: LockInfo) -> dict[str, str]:
    """Return what the first runs among the holders are doing, by task ID."""
    found = {}
    for task_id in [one.task_id for one in lock.holders if one.task_id][:WAITERS_SHOWN]:
        with suppress(NotFoundError, PermissionDeniedError):
            why = await with_stall(client, task_id, await client.tasks.explain(task_id))
            retries = await find_retries(client, task_id, why)
            failures = [f"Its {one.summary}" for one in retries[-1:]]
            found[task_id] = " ".join([summary_with(why, retries), *failures])
    return found


def _explanation(kind: str, found: LockExplanation, runs: dict[str, str]) -> list[str]:
    lock, cycle = found.lock, found.cycle
    if not lock.held:
        return [f"{kind.capitalize()} {lock.name} is free."]
    lines = [f"{kind.capitalize()} {lock.name} is {'shared' if lock.shared else 'held'} by:"]
    for one in lock.holders:
        permits = f", {one.permits} of {lock.limit} permits" if lock.limit else ""
        session = "" if one.task_id else f"session {one.session_id}, "
        lines.append(f"  {_name_of(one)} ({session}token {one.fencing_token}{permits})")
        if one.task_id in runs:
            lines.append(f"    {runs[one.task_id].partition(': ')[2]}")
    if lock.holder_count > len(lock.holders):
        lines.append(f"  and {lock.holder_count - len(lock.holders)} more")
    if not lock.waiters:
        return [*lines, "It has no waiters."]
    lines.append(f"{counted(lock.waiter_count, 'waiter')}, in order: {waiting_text(lock)}")
    if lock.shared and any(one.permits for one in lock.waiters):
        writer = next((one for one in lock.waiters if not one.permits), None)
        if writer is not None:
            lines.append(
                f"Shared requests wait behind the exclusive request of {_name_of(writer)}."
            )
    if not cycle:
        if found.complete:
            return [*lines, "No deadlock."]
        return [*lines, "No deadlock found, but the search was too large or lacked read access."]
    lines.append("Deadlock cycle:" if len(cycle) > 1 else "Possible deadlock:")
    for link, following in zip(cycle, (*cycle[1:], cycle[0]), strict=True):
        session = "" if link.task_id else f" (session {link.session_id})"
        lines.append(
            f"  {_name_of(link)}{session} holds {link.kind} {link.name} "
            f"and waits for {following.kind} {following.name}"
        )
    first = cycle[0]
    release = command_line(
        f"coord {first.kind} release", first.name, ("--token", first.fencing_token)
    )
    return [
        *lines,
        _CYCLE_OF_RUNS if all(link.task_id for link in cycle) else _CYCLE_OF_SESSIONS,
        f"To break it: {release}",
    ]


def holders_text(lock: LockInfo) -> str:
    shown = lock.holders[:WAITERS_SHOWN]
    text = ", ".join(f"{_name_of(one) or '-'} (token {one.fencing_token})" for one in shown)
    more = lock.holder_count - len(shown)
    return f"{text} and {more} more" if more > 0 else text


def _listed_holder(lock: LockInfo) -> str:
    return _name_of(lock) + (f" (shared by {lock.holder_count})" if lock.shared else "")


def _name_of(one: LockInfo | LockHolder | LockWaiter | WaitLink) -> str:
    holder = one.holders[0] if isinstance(one, LockInfo) and one.holders else one
    state = " (stopping)" if isinstance(holder, LockHolder) and holder.stopping else ""
    return f"task {one.task_id}{state}" if one.task_id else one.holder


async def holder_of(client: Client, name: str) -> str:
    lock = await client.locks.get(name)
    if lock is None or not lock.held:
        return "did not become free in time"
    return f"is held by {contender_text(lock)}"
