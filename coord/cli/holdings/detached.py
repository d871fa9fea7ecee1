"""Locks that outlive the command that acquired them, and the git hook that checks locked paths."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Mapping, Sequence
from dataclasses import asdict
from pathlib import Path
from typing import Annotated, Any, Final

import typer

from coord.cli.exits import LOST, USAGE, CommandError
from coord.cli.holdings.acquiring import acquiring, reporting
from coord.cli.output import duration, note
from coord.cli.remote import Remote
from coord.common.terminal.text import counted
from coord.embedded.repository import current_worktree
from coord.security.credentials import Origin
lazy from coord.client import Client
lazy from coord.client.embedded_store import store_for_command
lazy from coord.client.holdings import lock_sets
lazy from coord.client.holdings.handles import DEFAULT_TTL_MS
lazy from coord.client.holdings.hook import hook_warning
lazy from coord.client.holdings.listing import holding_of, lacks_locks, path_holders
lazy from coord.client.holdings.lock_sets import BusyLockError, Wanted
lazy from coord.client.holdings.paths import lock_names, repository_paths, worktree_label
lazy from coord.client.holdings.sessions import CODE, HoldingSessions, find_session

_SHOWN_PATHS: Final = 20

Holder = Annotated[str | None, typer.Option(metavar="WHO", help="Name of the holder.")]
IsPath = Annotated[
    bool,
    typer.Option(
        "--path", help="NAME is a path in this repository. A directory covers everything in it."
    ),
]


def repository_store(origin: Origin, _arguments: Mapping[str, Any]) -> str:
    return store_for_command("coord", origin, shared=True)


def store_for_paths(origin: Origin, arguments: Mapping[str, Any]) -> str:
    return store_for_command("coord", origin, shared=arguments["path"])


def wanted(names: Sequence[str], *, path: bool, shared: bool) -> Wanted:
    """Return the locks for a command's arguments."""
    if not names:
        raise CommandError("missing argument NAME", USAGE)
    if path and shared:
        raise CommandError("a path cannot be --shared", USAGE)
    if path:
        if warning := hook_warning(current_worktree()):
            note(f"warning: {warning}")
        return Wanted.paths(_paths(names))
    return Wanted(sorted(set(names)), dict.fromkeys(names, shared))


def _paths(names: Sequence[str]) -> list[str]:
    return repository_paths(names, current_worktree(), Path.cwd())


async def acquire(
    cli: Remote, locks: Wanted, holder: str | None, purpose: str, ttl_ms: int | None, wait_ms: int
) -> None:
    """Acquire or renew locks, and leave them held."""
    if holder is None:
        raise CommandError("--detach needs --holder WHO, which renews and releases the lock", USAGE)
    async with acquiring(cli) as sessions:

        async def attempt(wait_ms: int) -> lock_sets.LockSet:
            lease_ms = ttl_ms or DEFAULT_TTL_MS
            return await lock_sets.acquire(
                sessions, holder, locks, {"purpose": purpose}, ttl_ms=lease_ms, wait_ms=wait_ms
            )

        try:
            try:
                held = await attempt(0)
            except BusyLockError as error:
                if not wait_ms or any(one.holder == holder for one in error.blockers):
                    raise
                note(f"waiting, because {error}")
                held = await attempt(wait_ms)
        except BusyLockError as error:
            raise CommandError(f"nothing was locked: {error}") from None
        with reporting(sessions):
            _report(cli, locks, held, ttl_ms)


def _report(cli: Remote, locks: Wanted, held: lock_sets.LockSet, ttl_ms: int | None) -> None:
    holder = held.session.name
    lease_ms, what = held.session.ttl_ms, holding_of(held.session).what
    if ttl_ms not in (None, lease_ms):
        note(f"warning: a renewal keeps the TTL of {duration(lease_ms)}; release to change it")
    tokens = {name: _token_of(name, held) for name in locks.names}
    if cli.out.is_json:
        cli.out.json(
            {
                "name": locks.names[0],
                "acquired": True,
                "renewed": held.renewed,
                "holder": holder,
                "fencing_token": next(iter(tokens.values())),
                "fencing_tokens": tokens,
                "ttl_ms": lease_ms,
            }
        )
    else:
        token = f" with fencing token {next(iter(tokens.values()))}" if len(tokens) == 1 else ""
        verb = "renewed" if held.renewed else "acquired"
        cli.out.line(f"{what} {verb} by {holder}{token}, for {duration(lease_ms)}")


def _token_of(name: str, held: lock_sets.LockSet) -> int:
    """Return the token of a lock, a path, or the locked directory that contains a path."""
    return next(held.tokens[one] for one in (name, *lock_names(name)[::-1]) if one in held.tokens)


async def release(cli: Remote, name: str, holder: str, *, path: bool) -> None:
    """Release the holder's detached sets of locks that include this one."""
    released, skipped = [], set()
    async with cli.client() as client:
        sessions = HoldingSessions(client, {}, attached=False)
        for session_id in sorted(await _sessions_with(client, name, holder, path=path)):
            session = await find_session(client, session_id)
            if session is not None and CODE in session.labels:
                await sessions.close(session_id)
                released += [] if lacks_locks(session) else [holding_of(session).what]
            else:
                skipped.add(session_id)
        if skipped and skipped & await _sessions_with(client, name, holder, path=path):
            raise CommandError(
                f"{holder!r} still holds {name!r}, without --detach or in a session that you cannot"
                " read: stop that holder, or force the release with --token"
            )
    if not released:
        raise CommandError(
            f"{holder!r} has no detached lock on {name!r}: it has expired, was released, or was "
            "acquired under another name",
            LOST,
        )
    if cli.out.is_json:
        cli.out.json({"name": name, "released": True})
    else:
        cli.out.line(f"{', '.join(released)} released")


async def _sessions_with(client: Client, name: str, holder: str, *, path: bool) -> set[int]:
    if path:
        found = await path_holders(client, _paths([name]), below=False)
        return {one.session_id for _, one in found if one.holder == holder}
    if (lock := await client.locks.get(name)) is None:
        return set()
    ids = {one.session_id for one in lock.holders if one.holder == holder}
    if not ids and lock.holder_count > len(lock.holders):
        raise CommandError(f"lock {name!r} has too many holders to search; pass --token")
    return ids


async def check(
    cli: Remote,
    paths: Annotated[
        list[str] | None,
        typer.Argument(metavar="[FILE...]", help="Files to check. Default: the staged changes."),
    ] = None,
    holder: Annotated[
        str | None,
        typer.Option(
            metavar="WHO",
            help="Whose locks are yours. Default: COORD_HOLDER.",
            show_default="those taken in this worktree",
        ),
    ] = None,
) -> None:
    """Exit with 1 if another holder has locked a file. Use this as a git pre-commit hook."""
    holder = holder or os.environ.get("COORD_HOLDER", "").strip()
    here = worktree_label(current_worktree())
    changed = _paths(paths) if paths else _staged_paths()
    async with cli.client() as client:
        found = [
            (path, one)
            for path, one in await path_holders(client, changed)
            if not (one.holder == holder if holder else here and one.worktree == here)
        ]
    if cli.out.is_json:
        cli.out.json({"locked": [{"path": path, **asdict(one)} for path, one in found]})
    else:
        for path, one in found[:_SHOWN_PATHS]:
            note(f"{path}: {one.describe()}")
    if found:
        raise CommandError(
            f"another holder has locked {counted(len(found), 'file')}: wait for the lock, or leave "
            "those changes out. If you are that holder, set COORD_HOLDER to your name"
        )


def _staged_paths() -> list[str]:
    """Return what a commit would add, change or delete, with both names of a renamed file. In a
    merge, files that come from the other branch, or that git merged itself, do not count."""
    changed = _staged_against()
    for ref in ("MERGE_HEAD", "AUTO_MERGE"):  # the second can remain after other operations
        if _git("rev-parse", "--quiet", "--verify", ref).returncode:
            break
        changed &= _staged_against(ref)
    return sorted(changed)


def _staged_against(*commit: str) -> set[str]:
    options = "--cached", "--name-only", "-z", "--no-renames", "--no-relative"
    done = _git("diff", *options, "--ignore-submodules=none", *commit, "--")
    if done.returncode:
        why = done.stderr.decode(errors="replace").strip().partition("\n")[0]
        raise CommandError(f"git cannot list the staged changes ({why}); name the files", USAGE)
    return {os.fsdecode(name) for name in done.stdout.split(b"\0") if name}


def _git(*arguments: str) -> subprocess.CompletedProcess[bytes]:
    return subprocess.run(["git", *arguments], capture_output=True, check=False)
