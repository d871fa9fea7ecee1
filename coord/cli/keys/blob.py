"""`coord blob`: byte strings of up to 1 GiB."""

from __future__ import annotations

import sys
from contextlib import aclosing
from dataclasses import asdict
from pathlib import Path
from typing import Annotated, Final

import typer

from coord.cli.exits import REFUSED, USAGE, CommandError
from coord.cli.output import Column, byte_count, raw
from coord.cli.remote import Remote, group, remote
from coord.common import textfiles
from coord.common.terminal.options import whole
from coord.common.terminal.text import os_reason
lazy from coord.client import BlobInfo

_STANDARD: Final = "-"

app = group("blob", "Blobs: files and other byte strings of up to 1 GiB.")

Name = Annotated[str, typer.Argument(metavar="NAME", help="Name of the blob.")]
OfTask = Annotated[
    str,
    typer.Option("--task", metavar="ID", help="Use this task's large values.", show_default=False),
]
OfWorkflow = Annotated[
    str,
    typer.Option(
        "--workflow", metavar="ID", help="Use this workflow's large values.", show_default=False
    ),
]


@remote(app, "put")
async def put(
    cli: Remote,
    name: Name,
    file: Annotated[
        str, typer.Argument(metavar="FILE", help="File to upload; - reads standard input.")
    ],
) -> None:
    """Store a file as a blob, replacing any blob of this name."""
    path = Path(file)
    if file.startswith("@") and not path.exists():  # noqa: ASYNC240 - as in `coord kv put`
        path = Path(file[1:])
    async with cli.client() as client:
        try:
            source = textfiles.standard_input() if file == _STANDARD else path
            stored = await client.blobs.put(name, source)
        except OSError as error:
            what = "standard input" if file == _STANDARD else repr(file)
            why = os_reason(error, with_file=False)
            raise CommandError(f"cannot read {what}: {why}", USAGE) from error
    if cli.out.is_json:
        cli.out.json(asdict(stored))
    else:
        cli.out.line(f"stored {stored.name} ({byte_count(stored.size)})")


@remote(app, "get")
async def get(
    cli: Remote,
    name: Name,
    file: Annotated[
        str, typer.Argument(metavar="[FILE]", help="File to write; - is standard output.")
    ] = _STANDARD,
    task: OfTask = "",
    workflow: OfWorkflow = "",
) -> None:
    """Write a blob to a file or to standard output. A file is replaced only by a whole blob."""
    if file == _STANDARD and cli.out.is_json:
        raise CommandError("-o json needs FILE, because a blob is written unchanged", USAGE)
    async with cli.client() as client:
        if file == _STANDARD:
            chunks = client.blobs.stream(name, task_id=task, workflow_id=workflow)
            async with aclosing(chunks):
                async for chunk in chunks:
                    raw(chunk)
            return
        try:
            size = await client.blobs.download(name, file, task_id=task, workflow_id=workflow)
        except OSError as error:
            why = os_reason(error, with_file=False)
            raise CommandError(f"cannot write {file!r}: {why}", USAGE) from error
    if cli.out.is_json:
        cli.out.json({"name": name, "path": file, "size": size})
    elif sys.stdout.isatty():
        cli.out.line(f"wrote {file} ({byte_count(size)})")


@remote(app, "list")
async def list_blobs(
    cli: Remote,
    prefix: Annotated[
        str, typer.Argument(metavar="[PREFIX]", help="Filter by name prefix.", show_default=False)
    ] = "",
    task: OfTask = "",
    workflow: OfWorkflow = "",
    owned: Annotated[
        bool, typer.Option("--owned", help="List the large values of all tasks and workflows.")
    ] = False,
    limit: Annotated[
        int, whole("--limit", low=1, high=1_000_000, help="Maximum number of blobs to list.")
    ] = 1_000,
) -> None:
    """List named blobs, or the large values of tasks and workflows."""
    if sum(map(bool, (prefix, task, workflow, owned))) > 1:
        raise CommandError("give at most one of PREFIX, --task, --workflow and --owned", USAGE)
    async with cli.client() as client:
        found = await client.blobs.list(
            prefix, task_id=task, workflow_id=workflow, owned=owned, limit=limit + 1
        )
    found = cli.cut(found, limit)
    if cli.out.is_json:
        cli.out.json({"blobs": [asdict(one) for one in found], "more": bool(cli.cut_note)})
        return
    columns = (Column("name", wraps=True), "size", Column("version", rank=2))
    if task or workflow or owned:
        rows = [(*_cells(one), one.task_id or one.workflow_id, one.role) for one in found]
        cli.out.table((*columns, "owner", "role"), rows, "no large values")
    else:
        cli.out.table(columns, map(_cells, found), "no blobs")


def _cells(blob: BlobInfo) -> tuple[object, ...]:
    return (blob.name, byte_count(blob.size), blob.version)


@remote(app, "delete")
async def delete(cli: Remote, name: Name, task: OfTask = "", workflow: OfWorkflow = "") -> None:
    """Delete a blob. Exit with 1 if it does not exist."""
    async with cli.client() as client:
        deleted = await client.blobs.delete(name, task_id=task, workflow_id=workflow)
    if not deleted:
        raise CommandError(f"blob {name!r} does not exist", REFUSED)
    if cli.out.is_json:
        cli.out.json({"name": name, "deleted": True})
    else:
        cli.out.line(f"deleted {name}")
