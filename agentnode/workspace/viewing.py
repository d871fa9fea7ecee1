"""The files of a recorded run at any point of its journal, for people to look at.

This only reads from the cluster. It finds the tree as a worker would if the journal ended there."""

from __future__ import annotations

import hashlib
import json
import os
import sys
from collections.abc import AsyncIterable, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from agentnode.base.ports import JournalEntry
from agentnode.replay.journal.history import History
from agentnode.replay.journal.slots import Note
from agentnode.replay.strict.records import uses_strict_rules
from agentnode.replay.strict.revoking import Revocations
from agentnode.workspace.recovery import Recovery
from coord.client import Client, NotFoundError
from coord.client.blobs.chunks import off_loop
from coord.client.files.commits import Outcomes, commits_in
from coord.client.files.directory import Directory, Limits
from coord.client.files.errors import FilesError, gone
from coord.client.files.stored import TaskBlobs
from coord.client.files.tree import Tree
from coord.client.journal_types import is_discarded
from coord.common.pointers import CHUNK_BYTES
from coord.common.terminal.text import os_reason

_NO_LIMITS: Final = Limits(sys.maxsize, sys.maxsize)  # the worker has applied its own
_CONFLICT: Final = (
    "the changes of a step that no longer counts cannot be fully taken back, so these are the files"
    " that `coord task resolve --keep` would continue with"
)


class Written(NamedTuple):
    """The number and size of the files that were written, and a warning about them, if any."""

    files: int
    size: int
    warning: str


def workspaces_in(entries: Sequence[JournalEntry]) -> list[str]:
    """Return the names of the workspaces that have stored files. The run's own is ""."""
    return sorted({one.workspace for one in commits_in(entries)})


def until_end_of(entries: Sequence[JournalEntry], number: int) -> list[JournalEntry]:
    """Return the journal as it was when the call of an entry, and the rest of its group, had ended.
    An effect's entry is written when it begins."""
    key, end = entries[number - 1].stored_key, number
    for one in entries[number:]:
        if one.hint.startswith(f"{Note.ENDED};") and json.loads(one.outcome) == key:
            end = one.number
    for group in _groups(entries):
        end = max(end, *group) if number in group else end
    return [*entries[:end]]


def before(entries: Sequence[JournalEntry], number: int) -> list[JournalEntry]:
    """Return the journal without an entry, the changes of its group, and what follows them."""
    end = min([number, *(group[0] for group in _groups(entries) if number in group)])
    return [*entries[: end - 1]]


def _groups(entries: Sequence[JournalEntry]) -> list[list[int]]:
    """Return the number of each commit, followed by those of its members."""
    outcomes = Outcomes(entries)
    return [
        [commit.number, *(entry.number for entry in outcomes.all_of(commit))]
        for commit in commits_in(entries)
    ]


async def write_files(
    client: Client, task_id: str, entries: Sequence[JournalEntry], workspace: str, folder: Path
) -> Written:
    """Write the files that these entries leave into a new or empty folder. Raises FilesError."""
    journal, blobs = _Journal(entries), UnsavedBlobs(client, task_id)
    try:
        tree = await Recovery(journal, workspace).tree(blobs)
        await off_loop(lambda: _ensure_empty(folder))
        await Directory(folder, (), _NO_LIMITS).restore(blobs, tree)
    except NotFoundError:
        raise gone(task_id) from None
    except OSError as error:
        why = os_reason(error, with_file=False)
        raise FilesError(f"cannot write the files to {str(folder)!r}: {why}") from error
    return Written(_count(tree), tree.size, _CONFLICT if journal.has_conflict else "")


def _ensure_empty(folder: Path) -> None:
    """A restore removes whatever is not in its tree."""
    if not os.path.lexists(folder):
        folder.mkdir(0o700, parents=True)
    elif not folder.is_dir() or any(folder.iterdir()):
        raise FilesError(f"{str(folder)!r} is not an empty folder: choose a new or empty one")


def _count(tree: Tree) -> int:
    return sum(one.kind != "directory" for one in tree.entries.values())


class _Journal:
    """A `RecordedRun` without a handler, which accepts every conflict as an operator could."""

    def __init__(self, entries: Sequence[JournalEntry]) -> None:
        entries = [one for one in entries if not is_discarded(one)]
        revocations = Revocations(entries, "")
        self.entries: Sequence[JournalEntry] = [e for e in entries if not revocations.ignores(e)]
        self.history = History(is_exact=bool(uses_strict_rules(entries, "")))
        self.history.load(self.entries)
        self.has_conflict = False

    def is_kept(self, reason: str) -> bool:
        self.has_conflict = True
        return True


class UnsavedBlobs:
    """Reads a task's blobs, and keeps new ones in memory. Taking back a step derives a new tree."""

    def __init__(self, client: Client, task_id: str) -> None:
        self._stored = TaskBlobs(client._core, task_id)
        self._new: dict[str, bytes] = {}

    async def put(self, pieces: AsyncIterable[bytes]) -> str:
        data = b"".join([one async for one in pieces])
        self._new[name := hashlib.sha256(data).hexdigest()] = data
        return name

    async def chunk(self, name: str, number: int) -> bytes:
        if name not in self._new:
            return await self._stored.chunk(name, number)
        return self._new[name][number * CHUNK_BYTES : (number + 1) * CHUNK_BYTES]
