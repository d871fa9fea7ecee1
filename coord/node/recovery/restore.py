"""Restores a backup into the empty data directory of one node.

The directory may be a mount point, so it cannot be built elsewhere and renamed. A marker file
exists from before the first write until after the last one, and no node starts while it does."""

from __future__ import annotations

import contextlib
import time
from pathlib import Path
from typing import Final

from coord.node.recovery.errors import RecoveryError
from coord.node.recovery.files import explaining_disk_errors, locked, node_files, remove
from coord.node.recovery.seed import Source, Target, write_seed
from coord.storage.wal import FileSystem, OsFileSystem
from coord.storage.wal.bootstrap import BOOTSTRAP_NAME
from coord.storage.wal.datadir import RESTORING_NAME

_IGNORED: Final = frozenset({"LOCK", "lost+found", BOOTSTRAP_NAME})
# File servers add entries that cannot be moved, such as .snapshot, #recycle and @eaDir. No name of
# a node's file begins with one of these characters.
_FILE_SERVER_PREFIXES: Final = (".", "#", "@", "~")
_NAMES_SHOWN: Final = 3


def restore(source: Source, target: Target, fs: FileSystem | None = None) -> None:
    """Make `target` a member of the cluster that all nodes restored from `source` will found.

    Raises RecoveryError and the errors of `source`. The directory is empty again then."""
    fs, path = fs or OsFileSystem(), target.data_dir
    marker = path / RESTORING_NAME
    with explaining_disk_errors(path):
        require_empty(path)
        fs.mkdir(str(path))
        with locked(fs, path):
            require_empty(path)
            try:
                fs.open_append(str(marker), create=True).close()
                fs.fsync_dir(str(path))
                _remove_node_files(fs, path)
                write_seed(fs, path, target, source, time.time_ns() // 1_000_000)
            except BaseException:
                with contextlib.suppress(OSError):  # the marker stays until the files are gone
                    _remove_node_files(fs, path)
                    remove(marker)
                    remove(path / "LOCK")
                raise
            remove(path / BOOTSTRAP_NAME)  # a restored node founds its cluster without it
            fs.remove(str(marker))
            fs.fsync_dir(str(path))


def require_empty(path: Path) -> None:
    """Raise RecoveryError unless a directory is missing, is empty, or holds only an interrupted
    restore or the permission to found a cluster."""
    if not path.exists():
        return
    if not path.is_dir():
        raise RecoveryError(f"{path} is not a directory; correct data_dir")
    names = {entry.name for entry in path.iterdir()} - _IGNORED
    names = {name for name in names if not name.startswith(_FILE_SERVER_PREFIXES)}
    if RESTORING_NAME in names:
        names -= {RESTORING_NAME, *(entry.name for entry in node_files(path))}
    if names:
        shown = ", ".join(sorted(names)[:_NAMES_SHOWN])
        raise RecoveryError(
            f"data directory {path} is not empty ({shown}), and a restore never overwrites data; "
            "stop the node and move the directory's contents away"
        )


def _remove_node_files(fs: FileSystem, path: Path) -> None:
    for entry in node_files(path):
        remove(entry)
    fs.fsync_dir(str(path))
