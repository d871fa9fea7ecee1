"""The workspace of a task function that is called without a cluster: a temporary directory."""

from __future__ import annotations

import functools
import secrets
import shutil
from pathlib import Path
from tempfile import mkdtemp
from typing import Final
from weakref import WeakKeyDictionary, finalize

from agentnode.errors import PermanentError
from agentnode.replay.execution.run import Run
from coord.client.files.directory import remove_tree

_directories: Final[WeakKeyDictionary[Run, Path]] = WeakKeyDictionary()


@functools.cache
def _snapshots() -> Path:
    """A snapshot may outlive its call, so these stay until the process ends."""
    return _directory_for(_directories)


def _directory_for(owner: object) -> Path:
    path = Path(mkdtemp(prefix="coord-workspace-")).resolve()
    finalize(owner, remove_tree, path)
    return path


def root_of(run: Run) -> Path:
    """Return the directory of a call, which is removed together with its context."""
    if run not in _directories:
        _directories[run] = _directory_for(run)
    return _directories[run]


def snapshot(run: Run, root: Path) -> str:
    """Copy the files, and return the name of the copy."""
    name = secrets.token_hex(32)
    shutil.copytree(_checked(run, root), _snapshots() / name, symlinks=True)
    return name


def restore(run: Run, root: Path, name: str) -> None:
    """Replace the files by a copy."""
    if not name or not (source := _snapshots() / name).is_dir():
        raise PermanentError("a function that is called directly cannot read a cluster's files")
    remove_tree(_checked(run, root))
    shutil.copytree(source, root, symlinks=True)


def _checked(run: Run, root: Path) -> Path:
    if root != _directories.get(run):
        raise PermanentError(f"{root!r:.200} is not the root of an open ctx.workspace block")
    return root
