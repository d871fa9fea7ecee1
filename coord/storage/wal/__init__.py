"""The durable storage of a node: write-ahead log, vote, snapshots and data directory."""

from coord.storage.wal.clean_stop import CleanStop
from coord.storage.wal.datadir import DataDirectory, Identity
from coord.storage.wal.errors import (
    DataDirectoryError,
    DataDirectoryLostError,
    DiskFullError,
    SnapshotRejectedError,
    StorageDamagedError,
    StorageError,
    StorageUnusableError,
    SyncFailedError,
    is_failed_sync,
)
from coord.storage.wal.filesystem import AppendFile, FileLock, FileSystem, OsFileSystem
from coord.storage.wal.log import DEFAULT_SEGMENT_BYTES, WriteAheadLog
from coord.storage.wal.peer_runs import MAX_OWN_RUNS, PeerRun, PeerRunsFile
from coord.storage.wal.recovery import Entry, RecoveryReport
from coord.storage.wal.snapshot_format import SnapshotMeta
from coord.storage.wal.snapshots import RawSnapshotWriter, SnapshotStore, SnapshotWriter
from coord.storage.wal.vote import Founders, JoinState, Standing, Vote, VoteFile

__all__ = [
    "DEFAULT_SEGMENT_BYTES",
    "MAX_OWN_RUNS",
    "AppendFile",
    "CleanStop",
    "DataDirectory",
    "DataDirectoryError",
    "DataDirectoryLostError",
    "DiskFullError",
    "Entry",
    "FileLock",
    "FileSystem",
    "Founders",
    "Identity",
    "JoinState",
    "OsFileSystem",
    "PeerRun",
    "PeerRunsFile",
    "RawSnapshotWriter",
    "RecoveryReport",
    "SnapshotMeta",
    "SnapshotRejectedError",
    "SnapshotStore",
    "SnapshotWriter",
    "Standing",
    "StorageDamagedError",
    "StorageError",
    "StorageUnusableError",
    "SyncFailedError",
    "Vote",
    "VoteFile",
    "WriteAheadLog",
    "is_failed_sync",
]
