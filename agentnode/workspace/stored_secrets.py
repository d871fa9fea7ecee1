"""Warns when a workspace stores a secret of the worker's environment."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Final

from agentnode.replay.execution.run import Run
from coord.client.blobs.chunks import off_loop
from coord.client.files.tree import PIECE_BYTES, Changes, Entry, Tree
from coord.client.serializer.environment import secret_variables

_MAX_FILES: Final = 10  # that one commit reports for each variable
_STORED: Final = (
    "{path!r} in the workspace contains the value of {variable}, and is stored in the cluster,"
    " where anyone who may read this task can read it. Replace that secret, and pass it to programs"
    " through their environment instead of a file or a URL. For git, use a credential helper"
)


async def warn_of_secrets(run: Run, root: Path, before: Tree, changes: Changes) -> None:
    """Search the changes that are about to be stored, and warn once for each file and variable."""
    if not (secrets := secret_variables()):
        return
    for variable, paths in (await off_loop(partial(_find, secrets, root, before, changes))).items():
        for path in sorted(paths, key=lambda one: (one.count("/"), one))[:_MAX_FILES]:
            shown = path
            for name, value in sorted(secrets.items(), key=lambda one: -len(one[1])):
                shown = shown.replace(value, f"${name}")
            run.warn_once(f"{variable} in {shown}", _STORED.format(path=shown, variable=variable))


def _find(
    secrets: dict[str, str], root: Path, before: Tree, changes: Changes
) -> dict[str, set[str]]:
    values = {name: os.fsencode(value) for name, value in secrets.items()}
    margin, found = max(map(len, values.values())), {name: set[str]() for name in values}
    for path, entry in changes.items():
        if entry is not None and entry.pieces:
            for data in _new_pieces(f"{root}/{path}", before.entries.get(path), entry, margin):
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
