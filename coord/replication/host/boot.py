"""The opening of a data directory: it turns the data on disk into a `Boot`. Blocking."""

from __future__ import annotations

import contextlib
from collections.abc import Mapping
from dataclasses import replace
from functools import partial

import structlog

from coord.common.records import dataclass
from coord.replication.engine.evicted import RecoveryBudget
from coord.replication.raft.replica_ports import Boot
from coord.replication.recovery import recover_log
from coord.replication.storage.operations import LogWriter
from coord.storage.wal import (
    DEFAULT_SEGMENT_BYTES,
    MAX_OWN_RUNS,
    CleanStop,
    DataDirectory,
    FileSystem,
    JoinState,
    PeerRun,
    PeerRunsFile,
    SnapshotStore,
    Standing,
    StorageError,
    Vote,
    VoteFile,
    WriteAheadLog,
    is_failed_sync,
)
from coord.storage.wal.bootstrap import has_permission, remove_used_permission
from coord.storage.wal.recovery import Keep

logger = structlog.get_logger(__name__)


@dataclass(frozen=True, slots=True)
class OpenStorage:
    """The storage of a node, locked for this process until `close`."""

    directory: DataDirectory
    writer: LogWriter
    snapshots: SnapshotStore
    boot: Boot
    peer_runs: PeerRunsFile
    clean_stop: CleanStop

    def check_in_place(self) -> None:
        """Raise DataDirectoryLostError if the directory is gone, or OSError if that is unclear."""
        self.directory.check_in_place(lambda: self.writer.active_segment)

    def store_peer_runs(self, runs: Mapping[str, PeerRun]) -> None:
        """See `PeerRunsFile.store`. Raises DataDirectoryLostError if that is why it fails."""
        try:
            self.peer_runs.store(runs)
        except StorageError:
            with contextlib.suppress(OSError):
                self.check_in_place()
            raise

    def note_clean_stop(self) -> None:
        """Record where the WAL ends, if no write to it is pending. Nothing may be written to
        the WAL afterwards. If the record cannot be written, it is left out."""
        if (end := self.writer.durable_end) is not None:
            with contextlib.suppress(StorageError):
                self.clean_stop.write(end)

    def note_run(self, run_id: str) -> None:
        """Add the id of this run to the recorded ones, if the disk has room."""
        if run_id:
            file = self.peer_runs
            file.own = (*file.own, (self.boot.boot_id, run_id))[-MAX_OWN_RUNS:]
            try:
                file.store(self.boot.peer_runs)
            except StorageError as error:
                if is_failed_sync(error):
                    raise

    def mark_copied(self, why: str) -> None:
        """Make later starts fail. If the mark cannot be written, it is left out."""
        with contextlib.suppress(StorageError):
            self.directory.mark_copied(why)

    def close(self) -> None:
        """Close the files and release the lock. Idempotent."""
        self.writer.close()
        self.directory.close()


def open_storage(
    path: str,
    cluster_id: str,
    node_id: str,
    *,
    wall_ms: int,
    incarnation: int,
    fs: FileSystem,
    segment_bytes: int = DEFAULT_SEGMENT_BYTES,
    reserve_bytes: int = 0,
    run_id: str = "",
    memory_bytes: int | None = None,
) -> OpenStorage:
    """Lock the directory, recover its data, and durably record the start of a new run.

    The caller draws `incarnation`, which a new directory gets, and `run_id`, which each run gets,
    at random. Commands beyond `memory_bytes` stay on disk.

    Raises DataDirectoryError, StorageDamagedError, DiskFullError, SyncFailedError."""
    directory = DataDirectory.open(path, cluster_id, node_id, wall_ms=wall_ms, fs=fs)
    keep: Keep = bytes if memory_bytes is None else RecoveryBudget(memory_bytes)
    try:
        storage = _open(
            directory, fs, segment_bytes, reserve_bytes, _first_vote(wall_ms, incarnation), keep
        )
    except BaseException:
        directory.close()
        raise
    try:
        storage.note_run(run_id)
    except BaseException:
        storage.close()
        raise
    return storage


def _first_vote(wall_ms: int, incarnation: int) -> Vote:
    """Return the vote record of a new directory.

    Peers ignore runs that are older than the last one they knew. So the first run must count from a
    number above all runs of a directory that was lost before. If the clock is wrong, peers say so
    (`JoinProtocol`)."""
    return Vote(0, boot_count=wall_ms, join_state=JoinState(incarnation, Standing.SILENT))


def _open(
    directory: DataDirectory,
    fs: FileSystem,
    segment_bytes: int,
    reserve_bytes: int,
    first: Vote,
    keep: Keep,
) -> OpenStorage:
    known = directory.initialized
    votes = VoteFile(fs, directory.vote_path, must_exist=known)
    last = votes.load() or first
    vote = replace(last, boot_count=last.boot_count + 1)
    if votes.repaired:
        why = "one copy is incomplete or corrupt; the other one is intact"
        logger.warning("vote_copy_repaired", why=why, path=directory.vote_path)
    clean_stop = CleanStop(fs, directory.clean_stop_path)
    wal = WriteAheadLog.open(
        fs,
        directory.wal_directory,
        segment_bytes,
        reserve_bytes=reserve_bytes,
        must_exist=known,
        stopped_at=clean_stop.read(),
        keep=keep,
    )
    found = wal.recovery
    if found.torn_bytes:
        logger.warning(
            "journal_tail_cut",
            why="the last write was incomplete",
            path=found.torn_path,
            offset=found.torn_offset,
            bytes=found.torn_bytes,
        )
    try:
        store = SnapshotStore(fs, directory.snapshot_directory)
        meta = store.latest()
        if meta is not None:
            store.confirm(meta)
        snapshot_bytes = store.size(meta) if meta else 0
        log = recover_log(
            directory.wal_directory,
            wal.take_recovered(),
            (meta.index, meta.term) if meta else None,
        )
        peer_runs = PeerRunsFile(fs, directory.peers_path)
        known_runs = peer_runs.load()
        if peer_runs.damage:
            why = (
                f"{peer_runs.damage}; a peer that was restored from an older copy may go "
                "undetected once"
            )
            logger.warning("peer_runs_forgotten", path=peer_runs.path, why=why)
        clean_stop.remove()
        votes.store(vote)
        directory.mark_initialized()
        may_found = has_permission(fs, directory.path)
    except BaseException:
        wal.close()
        raise
    boot = Boot(
        boot_id=vote.boot_count,
        entries=log.entries,
        reset=log.reset,
        commit_index=log.commit_index,
        snapshot_bytes=snapshot_bytes,
        term=vote.term,
        voted_for=vote.voted_for,
        snapshot=meta,
        join_state=vote.join_state,
        peer_runs=known_runs,
        read_log=wal.read,
        may_found=may_found,
    )
    remove_if_used = partial(remove_used_permission, fs, directory.path)
    if may_found:
        remove_if_used(vote.join_state)
    writer = LogWriter(wal, votes, vote, remove_if_used if may_found else lambda _: None)
    return OpenStorage(directory, writer, store, boot, peer_runs, clean_stop)
