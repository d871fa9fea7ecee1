"""Keeps the secrets of the worker's environment out of a workspace's stored files."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Collection, Iterator
from functools import partial
from itertools import chain
from pathlib import Path
from typing import Final

from agentnode.base.masking import PUBLIC_VARIABLE, is_protected, private_variables
from agentnode.replay.execution.run import Run
from coord.client.blobs.chunks import off_loop
from coord.client.files.errors import FilesError
from coord.client.files.tree import PIECE_BYTES, Changes, Entry, Tree

_MAX_FILES: Final = 10  # that one commit reports for each variable
_REMEDY: Final = (
    "pass it to programs through their environment instead of a file or a URL. For git, use a"
    f" credential helper. If it is no secret, add its name to {PUBLIC_VARIABLE} on the workers"
)
_REFUSED: Final = (
    "{path!r} in the workspace contains the value of {variable}, so the step's files were not"
    " stored: anyone who may read this task could read it. Add the file to `ignore`, or keep the"
    f" value out of it: {_REMEDY}. Then retry the task"
)
_STORED: Final = (
    "{path!r} in the workspace contains the value of {variable}, and is stored in the cluster,"
    f" where anyone who may read this task can read it. Replace that secret, and {_REMEDY}"
)


async def without_secrets(
    run: Run, root: Path, before: Tree, changes: Changes, undone: Collection[str]
) -> Changes:
    """Return the changes that may be stored. Raises FilesError if one has a protected secret,
    unless it is going to be `undone`. Any other secret, or a spared run, only gets a warning."""
    if not (secrets := private_variables()):
        return changes
    found = await off_loop(partial(_find, secrets, root, before, changes))
    dropped = {path for paths in found.values() for path in paths if path in undone}
    warnings = {}
    for variable, paths in found.items():
        for path in sorted(paths - dropped, key=lambda one: (one.count("/"), one))[:_MAX_FILES]:
            shown = path
            for name, value in sorted(secrets.items(), key=lambda one: -len(one[1])):
                shown = shown.replace(value, f"${name}")
            if is_protected(secrets[variable]) and not run.is_spared:
                raise FilesError(_REFUSED.format(path=shown, variable=variable))
            warnings[f"{variable} in {shown}"] = _STORED.format(path=shown, variable=variable)
    for subject, text in warnings.items():
        run.warn_once(subject, text)
    return {path: entry for path, entry in changes.items() if path not in dropped}


def _find(
    secrets: dict[str, str], root: Path, before: Tree, changes: Changes
) -> dict[str, set[str]]:
    values = {name: os.fsencode(value) for name, value in secrets.items()}
    margin, found = max(map(len, values.values())), {name: set[str]() for name in values}
    for path, entry in changes.items():
        if entry is not None:
            old = before.entries.get(path)
            names = [] if old and old.target == entry.target else [path, entry.target]
            pieces = _new_pieces(f"{root}/{path}", old, entry, margin) if entry.pieces else ()
            for data in chain(map(os.fsencode, names), pieces):
                for name, value in values.items():
                    if value in data:
                        found[name].add(path)
    return found


def _new_pieces(path: str, old: Entry | None, new: Entry, margin: int) -> Iterator[bytes]:
    """Yield the changed pieces of a file, with `margin` bytes on either side. A background process
    may have removed or replaced it since the scan."""
    known = {one.digest for one in old.pieces} if old else set()
    with contextlib.suppress(OSError):
        file = os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK)
        try:
            for at, piece in enumerate(new.pieces):
                if piece.digest not in known:
                    yield os.pread(file, piece.size + 2 * margin, max(0, at * PIECE_BYTES - margin))
        finally:
            os.close(file)
