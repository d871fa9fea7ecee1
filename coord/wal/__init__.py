"""The durable storage of a node: write-ahead log, vote, snapshots and data directory."""

from coord.wal.clean_stop import CleanStop
from coord.wal.datadir import DataDirectory, Identity
from coord.wal.errors import (
    DataDirectoryError,
    DataDirectoryLostError,
    DiskFullError,
    SnapshotRejectedError,
    StorageDamagedError,
    StorageError,
    StorageUnusableError,
    SyncFailedError,
)
from coord.wal.filesystem import AppendFile, FileLock, FileSystem, OsFileSystem
from coord.wal.log import DEFAULT_SEGMENT_BYTES, WriteAheadLog
from coord.wal.peer_runs import MAX_OWN_RUNS, PeerRun, PeerRunsFile
from coord.wal.recovery import Entry, RecoveryReport
from coord.wal.snapshot_format import SnapshotMeta
from coord.wal.snapshots import RawSnapshotWriter, SnapshotStore, SnapshotWriter
from coord.wal.vote import Founders, JoinState, Standing, Vote, VoteFile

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
]
