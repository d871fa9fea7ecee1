"""The permission to found a cluster: a file in an empty data directory. Blocking.

A node cannot tell its first start from a start after the loss of its disk. A setting would outlive
the disk, so the permission is stored on the disk itself. It has no effect once the vote file shows
that the node belongs to a cluster, and the node then removes it."""

from __future__ import annotations

import contextlib
import os
from typing import Final

from coord.storage.wal.datadir import RECOVERING_NAME, RESTORING_NAME, lock_directory
from coord.storage.wal.errors import DataDirectoryError
from coord.storage.wal.filesystem import FileSystem, OsFileSystem
from coord.storage.wal.io import file_exists, list_directory, replace_file
from coord.storage.wal.vote import JoinState, Standing, VoteFile

BOOTSTRAP_NAME: Final = "BOOTSTRAP"
BOOTSTRAP_TEXT: Final = (
    b"The node with this data directory may found a new cluster. It removes this file once it\n"
    b"belongs to a cluster. Never copy this file to a node that has lost its disk.\n"
)
_UNFINISHED: Final = frozenset({RESTORING_NAME, RECOVERING_NAME})
_STORES: Final = frozenset({"journal", "snapshots", "values"})


def permit_founding(path: str | os.PathLike[str], fs: FileSystem | None = None) -> None:
    """Durably write the permission into a data directory, which is created if it is missing.

    The directory of a stopped node that has only waited for a cluster counts as empty. Idempotent.
    Raises DataDirectoryError if the directory is in use or has a cluster's data, and other
    StorageErrors if it cannot be read or written."""
    fs, folder = fs or OsFileSystem(), os.fspath(path).rstrip("/") or "/"
    lock = lock_directory(fs, folder, "a running node; stop that node first")
    try:
        if _has_data(fs, folder):
            raise DataDirectoryError(
                f"data directory {folder} already has a cluster's data; start the node without "
                "`coord bootstrap`, or use an empty directory for a new cluster"
            )
        replace_file(fs, f"{folder}/{BOOTSTRAP_NAME}", BOOTSTRAP_TEXT)
    finally:
        lock.release()


def has_permission(fs: FileSystem, path: str) -> bool:
    """Return whether a data directory contains the permission."""
    return file_exists(fs, f"{path}/{BOOTSTRAP_NAME}")


def remove_used_permission(fs: FileSystem, path: str, stored: JoinState) -> None:
    """Remove the permission if the durable join state has used it up. If the removal fails or is
    lost in a crash, the next start repeats it."""
    if belongs_to_cluster(stored):
        with contextlib.suppress(OSError):
            fs.remove(f"{path}/{BOOTSTRAP_NAME}")


def belongs_to_cluster(state: JoinState) -> bool:
    """Return whether a node has chosen founders, was admitted, or was restored."""
    return bool(state.founders or state.origin) or state.standing is not Standing.SILENT


def _has_data(fs: FileSystem, path: str) -> bool:
    names = set(list_directory(fs, path))
    if names & _UNFINISHED:
        return True
    vote = VoteFile(fs, f"{path}/vote").load()
    if vote is None:
        return bool(names & _STORES)
    return vote.term > 0 or belongs_to_cluster(vote.join_state)
