"""What a step has changed in the workspaces of its run. The work for one page is bounded."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import aclosing, suppress
from dataclasses import dataclass, field
from typing import Final

from coord.client import (
    Client,
    CoordError,
    JournalEntry,
    JournalState,
    NotFoundError,
    UnauthenticatedError,
)
from coord.client.files import tree
from coord.client.files.commits import Commit, Outcomes, commits_in, is_commit
from coord.client.files.errors import FilesError, gone
from coord.client.files.manifests import load_tree, read_file
from coord.client.files.stored import TaskBlobs
from coord.client.files.tree import Blobs, Entry, Tree
from coord.client.runs.entries import call_name
from coord.common.escapes import escape_line
from coord.web.dashboard import formats
from coord.web.dashboard.diff import Row, text_diff
from coord.web.dashboard.patches import has_private_name
from coord.web.dashboard.recorded import if_available
from coord.web.dashboard.story.records import TaskRecord, read_entries
from coord.web.dashboard.story.steps import Step
from coord.web.dashboard.visit import Visit

_LISTED_FILES: Final = 100
_OPEN_FILES: Final = 3  # the others show their lines when they are selected
_LISTED_LAST: Final = frozenset({".git", ".venv", "venv", "node_modules"})
_MAX_COMPARED_BYTES: Final = 256 * 1024
_NEARBY_ENTRIES: Final = 400  # on each side of a step, among which its commits are looked for
_MAX_READS: Final = 8
_TIMEOUT_S: Final = 8


@dataclass(slots=True)
class FileChange:
    """A path that was added, removed or modified. `number` selects it within its step."""

    number: int
    path: str
    old: Entry | None
    new: Entry | None
    rows: list[Row] | None = None  # once its contents were compared

    @property
    def verb(self) -> str:
        return "added" if self.old is None else "removed" if self.new is None else "modified"

    @property
    def facts(self) -> str:
        """Everything except the lines, such as "mode 644 → 755"."""
        old, new = _facts_of(self.old), _facts_of(self.new)
        if not (old and new):
            return " · ".join(one for one in old or new if one not in ("mode 644", "mode 755"))
        if len(old) != len(new) or self.old.kind != self.new.kind:  # type: ignore[union-attr]
            return f"{' · '.join(old)} → {' · '.join(new)}"
        return " · ".join(f"{a} → {b}" for a, b in zip(old, new, strict=True) if a != b)

    @property
    def is_private(self) -> bool:
        """True if its name suggests credentials, or only its owner may read it."""
        modes = [one.mode for one in (self.old, self.new) if one and one.kind == "file"]
        return has_private_name(self.path) or any(not mode & 0o044 for mode in modes)

    @property
    def has_lines(self) -> bool:
        old, new = (one.digest if one and one.size else b"" for one in (self.old, self.new))
        return old != new


@dataclass(slots=True)
class Changes:
    """The changes of one workspace, or the `problem` that hides them. `others` names the steps of
    the same group, and `unlisted` counts the paths after `files`."""

    workspace: str
    others: list[str]
    files: list[FileChange] = field(default_factory=list)
    unlisted: int = 0
    problem: str = ""


async def mark_steps(client: Client, task: TaskRecord, steps: Sequence[Step]) -> None:
    """Set `has_changed_files`, as far as a few reads show it."""
    entries = [one.entry for one in steps]
    commits = await if_available(_read_commits(client, task, [*filter(is_commit, entries)]))
    outcomes = Outcomes(entries if commits else ())
    numbers = {entry.number for commit in commits or () for entry in outcomes.all_of(commit)}
    for step in steps:
        step.has_changed_files = step.entry.number in numbers


async def read_changes(visit: Visit, task: TaskRecord, entry: JournalEntry) -> list[Changes]:
    """Return what a step has changed. The query's `file` selects a path to compare."""
    after = max(0, entry.number - _NEARBY_ENTRIES)
    nearby = await read_entries(visit.client, task, after, 2 * _NEARBY_ENTRIES)
    # A commit is written just before its outcomes, but an effect keeps the number of its start.
    own = [one for one in nearby if is_commit(one) and one.fencing_token == entry.fencing_token]
    own.sort(key=lambda one: abs(one.number - entry.number))
    own.sort(key=lambda one: abs(one.written_unix_ms - entry.written_unix_ms))
    if entry.state is JournalState.STEP:
        own = [one for one in own if one.number < entry.number][:_MAX_READS]
    outcomes, found = Outcomes(nearby), list[Changes]()
    for commit in await _read_commits(visit.client, task, own):
        members = outcomes.all_of(commit)
        others = [call_name(one) for one in members if one.number != entry.number]
        if len(others) < len(members):
            found.append(changes := Changes(commit.workspace, others))
            await _fill(visit, task, commit, changes, first=len(found) * _LISTED_FILES)
    return found


async def _read_commits(
    client: Client, task: TaskRecord, wanted: Sequence[JournalEntry]
) -> list[Commit]:
    """Read commits with their outcomes. Large outcomes between them may hide all but the first
    few of those that are `wanted`."""
    missing, found = [one.number for one in wanted], list[Commit]()
    for reads in range(_MAX_READS):
        if not missing:
            break
        first = missing[0] if reads else min(missing[:_MAX_READS])
        page = await read_entries(client, task, first - 1, max(missing) - first + 1, outcomes=True)
        for entry in page:
            if entry.number in missing:
                missing.remove(entry.number)
                with suppress(FilesError):  # it is damaged or too large
                    found += commits_in([entry])
    return sorted(found, key=lambda one: one.number)


async def _fill(visit: Visit, task: TaskRecord, commit: Commit, to: Changes, first: int) -> None:
    blobs, selected = TaskBlobs(visit.client._core, task.id), visit.number("file")
    try:
        async with asyncio.timeout(_TIMEOUT_S):
            old, new = await load_tree(blobs, commit.parent), await load_tree(blobs, commit.tree)
            paths = await asyncio.to_thread(_changed_paths, old, new)
            to.unlisted = max(0, len(paths) - _LISTED_FILES)
            to.files = [
                FileChange(number, escape_line(path), old.entries.get(path), new.entries.get(path))
                for number, path in enumerate(paths[:_LISTED_FILES], first)
            ]
            public = [one.number for one in to.files if one.has_lines and not one.is_private]
            for one in to.files:
                if one.has_lines and one.number in (*public[:_OPEN_FILES], selected):
                    one.rows = await _compare(blobs, one.old, one.new)
    except UnauthenticatedError:
        raise
    except TimeoutError:
        to.problem = "Reading the files takes too long. Use coord task files."
    except (CoordError, FilesError) as error:
        why = gone(task.id) if isinstance(error, NotFoundError) else error
        to.problem = f"The changes cannot be shown: {why}."


def _changed_paths(old: Tree, new: Tree) -> list[str]:
    """Leave out the folders that came or went with their contents, and list Git's files and
    dependencies last."""
    changes = tree.diff(old, new)
    folders = {path.rpartition("/")[0] for path in changes}
    paths = [p for p in changes if p not in folders or (p in old.entries and p in new.entries)]
    return sorted(paths, key=lambda path: (not _LISTED_LAST.isdisjoint(path.split("/")), path))


async def _compare(blobs: Blobs, *entries: Entry | None) -> list[Row]:
    if any(one and one.size > _MAX_COMPARED_BYTES for one in entries):
        return [Row("gap", "This file is too large to compare.")]
    old, new = [await _content(blobs, one) for one in entries]
    rows = await asyncio.to_thread(text_diff, old, new)
    return [Row("gap", "This is a binary file.")] if rows is None else rows


async def _content(blobs: Blobs, entry: Entry | None) -> bytes:
    if entry is None:
        return b""
    async with aclosing(read_file(blobs, entry)) as parts:
        return b"".join([one async for one in parts])


def _facts_of(entry: Entry | None) -> list[str]:
    if entry is None:
        return []
    if entry.kind == "symlink":
        return [f"link to {escape_line(entry.target)}"]
    return [formats.size(entry.size) if entry.kind == "file" else "folder", f"mode {entry.mode:o}"]
