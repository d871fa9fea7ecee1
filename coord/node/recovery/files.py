"""What restore and recover both do with a data directory."""

from __future__ import annotations

import contextlib
import shutil
from collections.abc import Iterator
from pathlib import Path

from coord.node.recovery.errors import RecoveryError
from coord.storage.wal import DiskFullError, FileSystem, StorageError, SyncFailedError
from coord.storage.wal.io import MOVED_SUFFIX, TEMPORARY_SUFFIX, is_full

IDENTITY = "IDENTITY"
_NODE_FILES = (
    IDENTITY,
    "vote",
    "peers",
    "stopped",
    "copied",
    "journal",
    "snapshots",
    "values",
    "history",
)


def node_files(folder: Path) -> list[Path]:
    """Return what a node has stored in a folder, apart from its lock. The identity comes last."""
    suffixes = (TEMPORARY_SUFFIX, MOVED_SUFFIX, "")
    paths = [folder / (name + suffix) for name in reversed(_NODE_FILES) for suffix in suffixes]
    return [path for path in paths if path.is_symlink() or path.exists()]


def remove(path: Path) -> None:
    """Remove a file or a tree, if it exists."""
    if path.is_dir() and not path.is_symlink():
        shutil.rmtree(path)
    else:
        path.unlink(missing_ok=True)


@contextlib.contextmanager
def locked(fs: FileSystem, path: Path) -> Iterator[None]:
    """Keep a node from starting with this directory."""
    try:
        lock = fs.lock(f"{path}/LOCK")
    except BlockingIOError:
        raise RecoveryError(
            f"data directory {path} is in use by a running node or command; stop it first"
        ) from None
    try:
        yield
    finally:
        lock.release()


@contextlib.contextmanager
def explaining_disk_errors(path: Path) -> Iterator[None]:
    """Raise RecoveryError for the errors of writing to `path`."""
    no_space = f"no space left in {path}; free up disk space and run the command again"
    try:
        yield
    except DiskFullError as error:
        raise RecoveryError(no_space) from error
    except SyncFailedError as error:
        raise RecoveryError(f"cannot {error.operation} {error.path}: {error.reason}") from error
    except StorageError as error:
        raise RecoveryError(str(error)) from error
    except OSError as error:
        cause = f"cannot write to {error.filename or path}: {error.strerror}"
        raise RecoveryError(no_space if is_full(error) else cause) from error
