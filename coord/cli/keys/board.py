"""`coord board`: the state that tasks share."""

from __future__ import annotations

import itertools
import sys
from contextlib import suppress
from dataclasses import asdict
from typing import Annotated, Any, Final

import typer

from coord.cli.deletions import deleting
from coord.cli.exits import REFUSED, CommandError
from coord.cli.output import Column, byte_count, bytes_cell, bytes_json, note, raw, utc_time
from coord.cli.remote import Remote, group, remote
from coord.cli.values import json_argument, read_value
from coord.common.terminal.options import whole
lazy from coord.client import Board, BoardEntry, Client, NotFoundError, PermissionDeniedError
lazy from coord.client.boards.requests import Write

_PREVIEW_BYTES: Final = 4_096
_PREVIEW_CHARS: Final = 200
_MAX_VERSION: Final = 2**63 - 1

app = group("board", "Boards: the state that the tasks of a workflow or a conversation share.")

Name = Annotated[
    str, typer.Argument(metavar="BOARD", help="Name of the board, or with --workflow an ID.")
]
Key = Annotated[str, typer.Argument(metavar="KEY")]
OfWorkflow = Annotated[bool, typer.Option("--workflow", help="BOARD is the ID of a workflow.")]
Limit = Annotated[int, whole("--limit", low=1, high=1_000_000, help="Maximum number of results.")]
IfVersion = Annotated[
    int | None,
    whole(
        "--if-version",
        high=_MAX_VERSION,
        help="Exit with 1 unless the key has this version; 0 means that it has no value.",
    ),
]


async def _board(client: Client, name: str, is_workflow: bool) -> Board:
    """Return a board. Warn if its name is probably the ID of a workflow."""
    named, of_workflow = client.boards.named(name), client.boards.of_workflow(name)
    if is_workflow:
        return of_workflow
    with suppress(NotFoundError, PermissionDeniedError):
        if not await named.list(limit=1, omit_values=True):
            await of_workflow.list(limit=1, omit_values=True)
            note(f"warning: {name!r} is also a workflow; to use its board, add --workflow")
    return named


@remote(app, "list")
async def list_boards(
    cli: Remote,
    prefix: Annotated[
        str, typer.Argument(metavar="[PREFIX]", help="Filter by name prefix.", show_default=False)
    ] = "",
    limit: Limit = 1_000,
) -> None:
    """List the named boards. A size is what the board counts toward quotas."""
    async with cli.client() as client:
        found = await client.boards.list(prefix, limit=limit + 1)
    found = cli.cut(found, limit)
    if cli.out.is_json:
        cli.out.json({"boards": [asdict(one) for one in found], "more": bool(cli.cut_note)})
        return
    rows = [(b.name, b.keys, byte_count(b.size), utc_time(b.written_unix_ms)) for b in found]
    columns = (Column("name", wraps=True), "keys", "size", Column("written", rank=1))
    cli.out.table(columns, rows, "no named boards")


@remote(app, "show")
async def show(
    cli: Remote,
    name: Name,
    workflow: OfWorkflow = False,
    prefix: Annotated[
        str,
        typer.Option("--prefix", metavar="TEXT", help="Filter by key prefix.", show_default=False),
    ] = "",
    limit: Limit = 100,
) -> None:
    """Show the entries of a board with their authors. The table shortens long values."""
    async with cli.client() as client:
        board, is_json = await _board(client, name, workflow), cli.out.is_json
        found = await board.list(prefix, returns=bytes, limit=limit + 1, omit_values=not is_json)
        found = cli.cut(found, limit)
        if is_json:
            cli.out.json(
                {"entries": [_entry_json(one) for one in found], "more": bool(cli.cut_note)}
            )
            return
        found = [
            one if one.size > _PREVIEW_BYTES else await board.entry(one.key, returns=bytes)
            for one in found
        ]
    columns = (
        Column("key", wraps=True),
        Column("value", wraps=True),
        Column("version", rank=2),
        Column("author", wraps=True, rank=1),
    )
    rows = [(one.key, _preview(one), one.version, str(one.author)) for one in found if one.version]
    cli.out.table(columns, rows, "no keys")


@remote(app, "get")
async def get(cli: Remote, name: Name, key: Key, workflow: OfWorkflow = False) -> None:
    """Print the value of a key as it is stored. Exit with 1 if it has none."""
    async with cli.client() as client:
        board = await _board(client, name, workflow)
        entry = await board.entry(key, returns=bytes)
    if not entry.version:
        raise CommandError(f"key {key!r} has no value on board {name!r}", REFUSED)
    if cli.out.is_json:
        cli.out.json(_entry_json(entry))
    else:
        raw(entry.value + b"\n" * sys.stdout.isatty())


@remote(app, "set")
async def set_key(
    cli: Remote,
    name: Name,
    key: Key,
    value: Annotated[
        str,
        typer.Argument(
            metavar="TEXT|@FILE|-",
            help="JSON, or text to store as a JSON string; - reads standard input.",
        ),
    ],
    workflow: OfWorkflow = False,
    as_bytes: Annotated[bool, typer.Option("--raw", help="Store the bytes unchanged.")] = False,
    version: IfVersion = None,
) -> None:
    """Set a key."""
    data = read_value(value) if as_bytes else json_argument(value, "the value") or b'""'
    async with cli.client() as client:
        board = await _board(client, name, workflow)
        written = await board.requests.write(Write(key, data, version))
    if not written.applied:
        raise _conflict(key, written.version, version)
    if cli.out.is_json:
        cli.out.json({"key": key, "version": written.version})
    else:
        cli.out.line(f"version {written.version}")


@remote(app, "delete")
async def delete(
    cli: Remote, name: Name, key: Key, workflow: OfWorkflow = False, version: IfVersion = None
) -> None:
    """Delete a key. Exit with 1 if it has no value."""
    async with cli.client() as client:
        write = Write(key, expected_version=version, delete=True)
        board = await _board(client, name, workflow)
        written = await board.requests.write(write)
    if not written.existed:
        raise CommandError(f"key {key!r} has no value on board {name!r}", REFUSED)
    if not written.applied:
        raise _conflict(key, written.version, version)
    if cli.out.is_json:
        cli.out.json({"key": key, "deleted": True})
    else:
        cli.out.line(f"deleted {key}")


@remote(app, "clear")
async def clear(cli: Remote, name: Name, workflow: OfWorkflow = False) -> None:
    """Delete all keys of a board. Exit with 1 if it has none."""
    async with cli.client() as client:
        board = await _board(client, name, workflow)
        async with deleting(cli, client) as deletion:
            existed = await board.clear()
    if not existed:
        raise CommandError(f"board {name!r} has no keys", REFUSED)
    deletion.report(cli.out, f"cleared {name}", board=name, cleared=True)


@remote(app, "watch")
async def watch(
    cli: Remote,
    name: Name,
    key: Key,
    workflow: OfWorkflow = False,
    count: Annotated[
        int | None,
        whole(
            "--count", low=1, high=1_000_000, help="Exit after this many lines.", show_default=False
        ),
    ] = None,
) -> None:
    """Print the value of a key, and then a line for each change. A value that is replaced quickly
    may be skipped."""
    async with cli.client() as client:
        board, version = await _board(client, name, workflow), 0
        for _ in itertools.count() if count is None else range(count):
            entry = await board.watch(key, after=version, returns=bytes)
            version = entry.version
            if cli.out.is_json:
                cli.out.json_line(_entry_json(entry))
            else:
                written = f"version {version} by {entry.author}: {_preview(entry)}"
                cli.out.line(written if version else "deleted")
            cli.out.flush()


def _conflict(key: str, version: int, expected: int | None) -> CommandError:
    message = f"key {key!r} has version {version}, not {expected}, so it was not changed"
    return CommandError(message, REFUSED)


def _preview(entry: BoardEntry) -> str:
    if entry.value is None or entry.size > _PREVIEW_BYTES:
        return f"({byte_count(entry.size)})"
    text = bytes_cell(entry.value)
    return text if len(text) <= _PREVIEW_CHARS else f"{text[:_PREVIEW_CHARS]}..."


def _entry_json(entry: BoardEntry) -> dict[str, Any]:
    return asdict(entry) | ({} if entry.value is None else bytes_json("value", entry.value))
