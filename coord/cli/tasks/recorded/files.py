"""`coord task files`: the files of a run's workspace, written to a local folder."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from coord.cli.exits import USAGE, CommandError, require_posix
from coord.cli.output import note
from coord.cli.remote import Remote
from coord.common.advice import cited
from coord.common.terminal.options import whole
from coord.common.terminal.text import counted
lazy from coord.client.files.errors import FilesError, gone
lazy from coord.client.journal_types import is_discarded
lazy from coord.client.runs.reading import WholeRun, read_run


async def files(
    cli: Remote,
    task_id: Annotated[str, typer.Argument(metavar="TASK", help="Task id, such as t17.")],
    folder: Annotated[str, typer.Argument(metavar="DIR", help="A new or empty folder.")],
    at: Annotated[
        int | None,
        whole(
            "--at",
            low=1,
            high=2**31,
            metavar="ENTRY",
            help="Write the files as they were when this journal entry had ended.",
        ),
    ] = None,
    workspace: Annotated[
        str | None,
        typer.Option(
            "--workspace",
            metavar="NAME",
            help="Choose among several workspaces; '' is the run's own.",
        ),
    ] = None,
) -> None:
    """Write the files of a task's workspace to a folder.

    Without --at, these are the files that the run's next step, or a retry, would find."""
    require_posix("coord task files")
    from agentnode.workspace import viewing  # only the SDK knows which outcomes count

    if not folder:
        raise CommandError("DIR is empty: name a new or empty folder", USAGE)
    try:
        async with cli.client() as client:
            run = await read_run(client, task_id)
            name = _chosen(run, viewing.workspaces_in(run.journal), workspace)
            if run.task is None:
                raise gone(task_id)
            entries = run.journal if at is None else viewing.until_end_of(run.journal, _at(run, at))
            written = await viewing.write_files(client, task_id, entries, name, Path(folder))
    except FilesError as error:
        raise CommandError(str(error)) from None
    if written.warning:
        note(f"warning: {written.warning}")
    if cli.out.is_json:
        place = {"task_id": task_id, "workspace": name, "entry": at, "path": folder}
        cli.out.json({**place, "files": written.files, "bytes": written.size})
    else:
        cli.out.line(f"wrote {counted(written.files, 'file')} to {folder}")


def _chosen(run: WholeRun, names: list[str], wanted: str | None) -> str:
    if not names:
        is_dropped = run.state == "completed" and not run.journal and run.details is None
        raise CommandError(
            f"task {run.task_id} has completed, and the run history does not have its journal,"
            " which lists its files"
            if is_dropped
            else f"task {run.task_id} has stored no files: only those in ctx.workspace are kept"
        )
    if wanted in names or (wanted is None and len(names) == 1):
        return wanted or names[0]
    problem = "several workspaces" if wanted is None else f"no files in workspace {wanted!r}"
    choices = ", ".join(repr(one) if one else "'' (its own)" for one in names)
    raise CommandError(
        f"task {run.task_id} has {problem}: pass --workspace with one of {choices}", USAGE
    )


def _at(run: WholeRun, number: int) -> int:
    remedy = f"{cited('coord task journal', run.task_id)} lists the entries"
    if run.state == "completed":
        remedy = f"{cited('coord history get', run.task_id)} lists the entries"
    if number > len(run.journal):
        raise CommandError(f"task {run.task_id} has no entry {number}: {remedy}")
    if is_discarded(run.journal[number - 1]):
        raise CommandError(f"entry {number} was discarded together with its changes: {remedy}")
    return number
