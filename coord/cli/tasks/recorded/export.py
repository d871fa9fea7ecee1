"""`coord task export`: a run as a file that can be replayed without a cluster."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Annotated

import typer

from coord.cli.exits import USAGE, CommandError
from coord.cli.output import note, raw
from coord.cli.remote import Remote
from coord.common.advice import cited
from coord.common.atomic_files import replacing
from coord.common.terminal.options import whole
from coord.common.terminal.text import counted, os_reason
from coord.security.private_files import PRIVATE
lazy from coord.client.files.commits import is_commit


async def export(
    cli: Remote,
    task_id: Annotated[str, typer.Argument(metavar="TASK", help="Task id, such as t17.")],
    out: Annotated[
        str, typer.Option("--out", metavar="FILE", help="File to write; - is standard output.")
    ] = "-",
    turns_back: Annotated[
        int,
        whole(
            "--turns-back",
            high=2**32 - 1,
            help="Export an earlier turn of a mailbox agent; 1 is the last finished one.",
        ),
    ] = 0,
) -> None:
    """Write a task's input, journal and result to a file for 'agentnode replay'.

    The task may be unfinished, finished or in the run history. Only you can read the file."""
    from coord.client.runs.files import encode_recording  # it imports pydantic
    from coord.client.runs.recordings import RecordingError, read_recording

    try:
        async with cli.client() as client:
            recording = await read_recording(client, task_id, turns_back)
        data = encode_recording(recording)
    except RecordingError as error:
        raise CommandError(f"cannot export {task_id}: {error}") from None
    if any(map(is_commit, recording.journal)):
        files = cited("coord task files", task_id, "DIR")
        note(f"the export has no workspace files: {files} writes them")
    if out == "-":
        raw(data)
        return
    try:
        await asyncio.to_thread(_write, Path(out), data)
    except OSError as error:
        why = os_reason(error, with_file=False)
        raise CommandError(f"cannot write {out!r}: {why}", USAGE) from error
    state, entries = recording.state, len(recording.journal)
    if cli.out.is_json:
        cli.out.json({"task_id": task_id, "path": out, "state": state, "entries": entries})
    else:
        cli.out.line(f"wrote {out} ({state}, {counted(entries, 'entry', 'entries')})")


def _write(path: Path, data: bytes) -> None:
    with replacing(path, mode=PRIVATE, follow=True) as file:
        file.write(data)
