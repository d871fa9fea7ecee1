"""The workspaces of a run in a local replay. No step runs there, so the handler gets only a path,
and the files are restored afterwards for the person who debugs it."""

from __future__ import annotations

import contextlib
import os
import tempfile
from pathlib import Path
from typing import NamedTuple

from agentnode.replay.strict.dry_run import DryRun
from agentnode.workspace import viewing
from agentnode.workspace.recovery import ConflictError, Recovery
from coord.client import Client, CoordError
from coord.client.files.errors import FilesError
from coord.client.runs.recordings import Recording


class Restored(NamedTuple):
    """Where the files of a workspace are, as they were `before` an entry, or else where the journal
    ends. The `note` is a warning, or says why there is no `path`."""

    workspace: str
    path: str
    before: int
    note: str


async def restore(recording: Recording, client: Client | None, before: int) -> list[Restored]:
    """Write each workspace to a new temporary folder."""
    task_id, journal, found = recording.claim.task_id, recording.journal, []
    entries = viewing.before(journal, before) if before else journal
    for name in viewing.workspaces_in(journal):
        path, note = "", "an export does not contain them. Use `coord task files`"
        try:
            if client is not None:
                path = tempfile.mkdtemp(prefix=f"coord-replay-{task_id}-")
                written = await viewing.write_files(client, task_id, entries, name, Path(path))
                note = written.warning
        except (FilesError, CoordError, OSError) as error:  # the replay's result still stands
            with contextlib.suppress(OSError):
                os.rmdir(path)
            path, note = "", str(error)
        found.append(Restored(name, path, before, note))
    return found


async def conflict_in(run: DryRun, client: Client | None) -> ConflictError | None:
    """Return why a worker would park the run when it prepares the files for the next step."""
    try:
        for name in run.next_workspaces or ():
            recovery = Recovery(run, name)
            if client is not None and recovery.is_rebuilt:
                await recovery.tree(viewing.UnsavedBlobs(client, run.held.claim.task_id))
    except ConflictError as conflict:
        return conflict
    return None
