"""The data directory of a node: it belongs to one node of one cluster, and to one process.

LOCK         a file that is locked while a node runs
IDENTITY     the owner of the directory (JSON with a checksum)
vote         term and vote
peers        the last seen runs of the other nodes
stopped      where the WAL ended at the last clean stop
copied       the reason why this directory must not be used any more: the other nodes know a later
             one
BOOTSTRAP    the permission to found a cluster, until the node belongs to one
RESTORING    present only until `coord backup restore` has finished
RECOVERING   present only while `coord recover` replaces the files
journal/     the write-ahead log
snapshots/   snapshots
values/      the values that the state refers to
history/     the run history
"""

from __future__ import annotations

import json
from collections.abc import Callable
from dataclasses import asdict, replace
from zlib import crc32

from coord.common.records import dataclass
from coord.storage.wal.advice import advice_on
from coord.storage.wal.errors import DataDirectoryError, DataDirectoryLostError, StorageDamagedError
from coord.storage.wal.filesystem import FileLock, FileSystem, OsFileSystem
from coord.storage.wal.io import (
    file_exists,
    list_directory,
    put_back,
    read_file,
    replace_file,
    rewrite,
    sync_directory,
)

FIRST_FORMAT = 1  # values/ has no segments
SEGMENTS_FORMAT = 2
LOCK_NAME = "LOCK"
COPIED_NAME = "copied"
RESTORING_NAME = "RESTORING"
RECOVERING_NAME = "RECOVERING"
_MAX_REASON_BYTES = 4096
_OWN_NAMES = frozenset({"vote", "journal", "snapshots", "values"})


@dataclass(frozen=True, slots=True)
class Identity:
    """The owner of a data directory. `initialized`: vote and WAL have to exist."""

    cluster_id: str
    node_id: str
    created_wall_ms: int
    initialized: bool = False
    format: int = SEGMENTS_FORMAT


class DataDirectory:
    """A locked data directory. Use `DataDirectory.open`."""

    def __init__(self, fs: FileSystem, path: str, lock: FileLock, identity: Identity) -> None:
        self._fs = fs
        self._lock = lock
        self.path = path
        self.identity = identity

    @classmethod
    def open(
        cls,
        path: str,
        cluster_id: str,
        node_id: str,
        *,
        wall_ms: int = 0,
        fs: FileSystem | None = None,
    ) -> DataDirectory:
        """Lock the directory and check its owner. In an empty directory, record the owner instead.

        `wall_ms` is recorded as the time of creation. Raises DataDirectoryError if the directory is
        in use, belongs to another node or has a newer format. Also raises StorageDamagedError,
        StorageUnusableError, DiskFullError, SyncFailedError."""
        fs = fs or OsFileSystem()
        path = path.rstrip("/") or "/"
        in_use = "another running node; stop that node, or give this one its own directory"
        lock = lock_directory(fs, path, in_use)
        try:
            _check_finished(fs, path)
            identity = _claim(fs, path, cluster_id, node_id, wall_ms)
            _check_not_copied(fs, f"{path}/{COPIED_NAME}")
        except BaseException:
            lock.release()
            raise
        return cls(fs, path, lock, identity)

    @classmethod
    def inspect(cls, path: str, fs: FileSystem) -> DataDirectory:
        """Lock an existing directory for reading, whoever owns it. Raises DataDirectoryError,
        StorageDamagedError, StorageUnusableError."""
        path = path.rstrip("/") or "/"
        try:
            lock = fs.lock(f"{path}/{LOCK_NAME}")
        except BlockingIOError as error:
            raise DataDirectoryError(
                f"data directory {path} is in use by a running node; stop that node first"
            ) from error
        except OSError as error:
            raise DataDirectoryError(f"{path} cannot be read: {error.strerror}") from error
        try:
            return cls(fs, path, lock, _read_identity(fs, path))
        except BaseException:
            lock.release()
            raise

    @property
    def wal_directory(self) -> str:
        return f"{self.path}/journal"

    @property
    def vote_path(self) -> str:
        return f"{self.path}/vote"

    @property
    def clean_stop_path(self) -> str:
        return f"{self.path}/stopped"

    @property
    def peers_path(self) -> str:
        return f"{self.path}/peers"

    @property
    def snapshot_directory(self) -> str:
        return f"{self.path}/snapshots"

    @property
    def value_directory(self) -> str:
        return f"{self.path}/values"

    @property
    def initialized(self) -> bool:
        """True if vote and WAL have to exist (`must_exist`)."""
        return self.identity.initialized

    def mark_initialized(self) -> None:
        """Record durably that vote and WAL exist. Idempotent.

        To be called once the first vote is stored and the WAL is open, before the node takes
        part in anything. Raises DiskFullError, SyncFailedError."""
        if not self.identity.initialized:
            identity = replace(self.identity, initialized=True)
            write_identity(self._fs, self.path, identity)
            self.identity = identity

    @property
    def has_segments(self) -> bool:
        """True if values are stored in segments."""
        return self.identity.format >= SEGMENTS_FORMAT

    def mark_segments(self) -> None:
        """Durably raise the format, so that a build that cannot read segments refuses the
        directory. Idempotent. Raises DiskFullError, SyncFailedError, DataDirectoryLostError."""
        if self.has_segments:
            return
        self.check_locked()
        identity = replace(self.identity, format=SEGMENTS_FORMAT)
        write_identity(self._fs, self.path, identity)
        self.identity = identity

    def mark_copied(self, why: str) -> None:
        """Make every later start with this directory fail until an operator has looked into it.

        Each start counts as a run. So after a number of starts, the copy would pass for a later run
        of the node. Raises DiskFullError, SyncFailedError."""
        text = why.encode()[:_MAX_REASON_BYTES]
        replace_file(self._fs, f"{self.path}/{COPIED_NAME}", text)

    def check_locked(self) -> None:
        """Raise DataDirectoryLostError if this is no longer the directory that was locked."""
        if not self._lock.is_in_place():
            raise DataDirectoryLostError(self.path, "it was removed, moved or replaced")

    def check_in_place(self, active_segment: Callable[[], str]) -> None:
        """Raise DataDirectoryLostError if this is no longer the directory that was opened, or if a
        file in use is gone.

        `active_segment()` returns the present segment of the WAL, which can change at any
        moment. Callable from any thread. An OSError means that the check was inconclusive."""
        self.check_locked()
        used = [f"{self.path}/IDENTITY", self.vote_path] if self.initialized else []
        missing = [path for path in used if not self._fs.exists(path)]
        segment = active_segment()
        if not self._fs.exists(segment) and segment == active_segment():
            missing.append(segment)
        if missing and self._lock.is_in_place():
            raise DataDirectoryLostError(self.path, f"{', '.join(missing)} was removed")

    def close(self) -> None:
        """Release the lock. Idempotent."""
        self._lock.release()


def lock_directory(fs: FileSystem, path: str, in_use: str) -> FileLock:
    """Create a data directory if it is missing, and lock it. Raises DataDirectoryError, whose
    message ends with `in_use` if another process has the lock."""
    try:
        fs.mkdir(path)
        return fs.lock(f"{path}/{LOCK_NAME}")
    except BlockingIOError as error:
        raise DataDirectoryError(f"data directory {path} is in use by {in_use}") from error
    except OSError as error:
        reason = error.strerror or str(error)
        raise DataDirectoryError(
            f"data directory {path} cannot be used: {reason}. What to do: {advice_on(error)}"
        ) from error


def write_identity(fs: FileSystem, path: str, identity: Identity) -> None:
    """Record the owner of a directory durably. Raises DiskFullError, SyncFailedError."""
    replace_file(fs, f"{path}/IDENTITY", _encode(identity))


def _read_identity(fs: FileSystem, path: str) -> Identity:
    _check_finished(fs, path)
    file = f"{path}/IDENTITY"
    if not file_exists(fs, file):
        raise DataDirectoryError(
            f"{path} is not a data directory: it has no IDENTITY file; check the path"
        )
    return _decode(file, read_file(fs, file))


def _check_finished(fs: FileSystem, path: str) -> None:
    commands = {RESTORING_NAME: "coord backup restore", RECOVERING_NAME: "coord recover"}
    for name, command in commands.items():
        if file_exists(fs, f"{path}/{name}"):
            raise DataDirectoryError(
                f"data directory {path} is incomplete because '{command}' was interrupted; "
                "run that command again"
            )


def _check_not_copied(fs: FileSystem, file: str) -> None:
    if fs.exists(file):
        why = fs.read_at(file, 0, _MAX_REASON_BYTES).decode(errors="replace").strip()
        raise DataDirectoryError(
            f"the other nodes have seen a newer data directory for this node: {why} If you are "
            "sure that this one is right and no other process is running as this node, remove "
            f"{file} and restart the node"
        )


def _claim(fs: FileSystem, path: str, cluster_id: str, node_id: str, wall_ms: int) -> Identity:
    file = f"{path}/IDENTITY"
    put_back(fs, path)
    if file_exists(fs, file):
        sync_directory(fs, path)
        data = read_file(fs, file)
        identity = _decode(file, data)
        _check_owner(path, identity, cluster_id, node_id)
        rewrite(fs, file, data)
        return identity
    found = sorted(_OWN_NAMES.intersection(list_directory(fs, path)))
    if found:
        what = f"the identity file is missing, although the directory contains {', '.join(found)}"
        raise StorageDamagedError(file, -1, what)
    identity = Identity(cluster_id, node_id, wall_ms)
    replace_file(fs, file, _encode(identity))
    return identity


def _check_owner(path: str, identity: Identity, cluster_id: str, node_id: str) -> None:
    if identity.cluster_id != cluster_id:
        raise DataDirectoryError(
            f"data directory {path} belongs to cluster {identity.cluster_id!r}, but this node is "
            f"configured for cluster {cluster_id!r}; correct the cluster id, or use an empty "
            "directory"
        )
    if identity.node_id != node_id:
        raise DataDirectoryError(
            f"data directory {path} belongs to node {identity.node_id!r}, but this is node "
            f"{node_id!r}; correct the node id, or use an empty directory"
        )


def _encode(identity: Identity) -> bytes:
    values = asdict(identity)
    values["crc32"] = _checksum(values)
    return (json.dumps(values, indent=2) + "\n").encode()


def _decode(path: str, data: bytes) -> Identity:
    try:
        values = json.loads(data)
        crc = values.pop("crc32")
        intact = crc == _checksum(values)
        found = int(values["format"])
    except (ValueError, KeyError, TypeError, AttributeError) as error:
        raise StorageDamagedError(path, 0, "it is corrupt") from error
    if not intact:
        raise StorageDamagedError(path, 0, "checksum mismatch")
    if not FIRST_FORMAT <= found <= SEGMENTS_FORMAT:
        raise DataDirectoryError(
            f"{path} has format {found}, but this build supports {SEGMENTS_FORMAT}; run the "
            "version that wrote it, or a newer one"
        )
    return Identity(**values)


def _checksum(values: dict[str, object]) -> int:
    return crc32(json.dumps(values, sort_keys=True).encode())
