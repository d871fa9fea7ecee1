"""The state in the data directory of a stopped node. Nothing in the directory is changed.

A node does not store which entries were committed, so the state includes its whole log. Compared
with what clients were told, it can lack writes that only other nodes had stored, and it can include
writes that were never acknowledged."""

from __future__ import annotations

import contextlib
import gc
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from coord.core.base.table import SnapshotFormatError
from coord.core.batch import Applied
from coord.core.machine import Machine
from coord.node.codec.envelope import to_batch
from coord.node.codec.errors import CodecError
from coord.node.codec.snapshot import decode_snapshot
from coord.node.history.capture import Capture
from coord.node.history.values import HeldValues
from coord.node.recovery.errors import RecoveryError
from coord.node.runtime.failed_entry import NOT_BUGS, describe_failed_entry, remedy_for
from coord.node.runtime.gc import building
from coord.replication.entry_kinds import MEMBERS, REGULAR
from coord.replication.membership import decode_members
from coord.replication.port import Member
from coord.replication.recovery import recover_log
from coord.storage.values.front import Values
from coord.storage.values.node_store import NodeStore
from coord.storage.wal import (
    CleanStop,
    DataDirectory,
    Entry,
    SnapshotMeta,
    SnapshotStore,
    Standing,
    StorageDamagedError,
    StorageError,
    Vote,
    VoteFile,
)
from coord.storage.wal.read_only import ReadOnlyFileSystem
from coord.storage.wal.recovery import recover


class _ReplayError(RecoveryError):
    """An entry of the log raised an exception."""


@dataclass(slots=True)
class StoppedNode:
    """What a data directory holds.

    `machine` has applied the log up to `index`, an entry of `term`. Its `state.wall_ms` is the Unix
    time of the last write that this node received. `voters` are the voting members at that point,
    or () if the directory does not record them. `was_voting` is False for a node that was still
    copying the state from the others. `logged_runs` has the runs recorded since the snapshot.
    `dropped_entries` counts the log entries after `index`, which `before_index` left out."""

    path: Path
    cluster_id: str
    node_id: str
    machine: Machine
    index: int
    term: int
    voters: tuple[str, ...]
    was_voting: bool
    dropped_entries: int
    logged_runs: Capture = field(repr=False)
    _store: NodeStore = field(repr=False)
    _logged_values: dict[bytes, bytes] = field(repr=False)  # these may not be in the store yet
    members: tuple[Member, ...] = ()  # with addresses; () if only the configuration has them

    @property
    def is_complete(self) -> bool:
        """True if the state certainly has every acknowledged write: this was the only voter, and no
        entry was dropped. The directory does not show whether a dropped entry was acknowledged. A
        node that was still copying the log may lack the entries that added other voters."""
        return self.was_voting and self.voters == (self.node_id,) and not self.dropped_entries

    def read_values(self, keys: Sequence[bytes]) -> list[bytes | None]:
        """Return the stored form of each value, or None for one that is missing or damaged."""
        stored = zip(keys, self._store.read(keys), strict=True)
        return [self._logged_values.get(key, value) for key, value in stored]

    def close_values(self) -> None:
        """Close the files of the values. Idempotent."""
        self._store.close()


@contextlib.contextmanager
def open_stopped(path: Path | str, before_index: int | None = None) -> Iterator[StoppedNode]:
    """Load the state of a stopped node. The node cannot start until the block ends.

    With `before_index`, that log entry and all later ones are left out. The log may end earlier.
    Blocks for as long as the node would take to start. Raises RecoveryError."""
    fs = ReadOnlyFileSystem()
    with _explained(path):
        directory = DataDirectory.inspect(str(path), fs)
    with contextlib.closing(directory):
        with _explained(path), building():
            node = _load(directory, fs, before_index)
        try:
            yield node
        finally:
            node.close_values()


def fails_up_to(path: Path | str, index: int) -> bool:
    """Return whether the entry at `index`, or an earlier one, raises an exception in this build.
    This loads the state. Other problems are left for `open_stopped` to report."""
    try:
        with open_stopped(path, index + 1):
            return False
    except RecoveryError as error:
        return isinstance(error, _ReplayError)
    finally:  # the state has cycles, and the caller is about to load another one
        gc.unfreeze()
        gc.collect()


@contextlib.contextmanager
def _explained(path: Path | str) -> Iterator[None]:
    try:
        yield
    except StorageDamagedError as error:
        raise RecoveryError(
            f"{error.path} is damaged: {error.what}; use another node's data directory, or a backup"
        ) from error
    except StorageError as error:
        raise RecoveryError(str(error)) from error
    except (CodecError, SnapshotFormatError) as error:
        raise RecoveryError(f"the state in {path} cannot be loaded: {error}") from error


def _load(
    directory: DataDirectory, fs: ReadOnlyFileSystem, before_index: int | None
) -> StoppedNode:
    vote = VoteFile(fs, directory.vote_path, must_exist=True).load() or Vote(0)
    stopped_at = CleanStop(fs, directory.clean_stop_path).read()
    wal = recover(fs, directory.wal_directory, stopped_at)
    if not wal.segments:
        raise StorageDamagedError(directory.wal_directory, -1, "the log is missing")
    store = SnapshotStore(fs, directory.snapshot_directory)
    meta = store.latest()
    log = recover_log(
        directory.wal_directory, wal.entries, (meta.index, meta.term) if meta else None
    )
    later = [entry for entry in log.entries if entry[1] > log.commit_index]
    if meta is None and not later:
        raise RecoveryError(
            f"{directory.path} has no state: its node never received any; use another node's data "
            "directory, or a backup"
        )
    kept = log.entries
    if before_index is not None:
        _check_cut(directory.path, before_index, meta)
        kept = [entry for entry in kept if entry[1] < before_index]
        later = [entry for entry in later if entry[1] < before_index]
    machine = Machine.from_rows(decode_snapshot(store.read_chunks(meta))) if meta else Machine()
    values: dict[bytes, bytes] = {}
    runs = Capture(Machine().state, HeldValues(Values()))
    runs.skip_to(machine.state)
    for command, index, _ in later:
        if command.startswith(REGULAR):
            applied = _apply(machine, runs, index, command[1:])
            values.update((ref.key, stored) for ref, stored in applied.values)
    _, index, term = kept[-1]
    members = _members(meta, later)
    return StoppedNode(
        Path(directory.path),
        directory.identity.cluster_id,
        directory.identity.node_id,
        machine,
        index,
        term,
        _voters(vote, members),
        members=members,
        was_voting=vote.join_state.standing is Standing.VOTES,
        dropped_entries=len(log.entries) - len(kept),
        logged_runs=runs,
        _store=NodeStore(fs, directory),
        _logged_values=values,
    )


def _check_cut(path: str, before_index: int, snapshot: SnapshotMeta | None) -> None:
    if snapshot is not None and before_index <= snapshot.index:
        raise RecoveryError(
            f"entry {before_index} cannot be dropped, because the snapshot in {path} includes all "
            f"entries up to {snapshot.index}; check --before-index, or use another node's data "
            "directory or a backup"
        )
    if before_index <= 1:
        raise RecoveryError(
            f"there is no state before entry {before_index}; pass a higher --before-index"
        )


def _apply(machine: Machine, runs: Capture, index: int, data: bytes) -> Applied:
    try:
        applied = machine.apply(to_batch(data))
        runs.entry_applied(applied.events)
    except NOT_BUGS:
        raise
    except Exception as error:
        failed = describe_failed_entry(index, data, error)
        raise _ReplayError(f"{failed.summary}. {remedy_for(index)}") from None
    runs.queued_bytes = 0  # the log's size is the bound here
    return applied


def _members(snapshot: SnapshotMeta | None, later: list[Entry]) -> tuple[Member, ...]:
    changes = [command[1:] for command, _, _ in later if command.startswith(MEMBERS)]
    encoded = changes[-1] if changes else snapshot.members if snapshot else b""
    return tuple(decode_members(encoded)) if encoded else ()


def _voters(vote: Vote, members: tuple[Member, ...]) -> tuple[str, ...]:
    if not members:
        return tuple(node_id for node_id, _ in vote.join_state.founders)
    return tuple(member.node_id for member in members if not member.learner)
