"""Turns the data directory of one surviving node into a restored cluster of one member.

The new files are built in a subfolder, while the old ones stay valid. Then the old ones move to
another subfolder, where they are kept, and the new ones take their place. During these renames a
marker file keeps the node from starting, and `finish_interrupted` completes them after a crash."""

from __future__ import annotations

import contextlib
import itertools
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Final, NamedTuple

from coord.core.base.values import Ref
from coord.node.codec.snapshot import SnapshotEncoder
from coord.node.codec.values import each_ref
from coord.node.history.archive import ArchiveReader
from coord.node.history.store import ERRORS
from coord.node.recovery.errors import RecoveryError
from coord.node.recovery.files import IDENTITY, explaining_disk_errors, locked, node_files, remove
from coord.node.recovery.history import history_items
from coord.node.recovery.seed import BATCH_BYTES, Target, write_seed
from coord.node.recovery.stopped import StoppedNode
from coord.replication.port import Member
from coord.storage.wal import FileSystem, OsFileSystem
from coord.storage.wal.datadir import RECOVERING_NAME
from coord.storage.wal.io import MOVED_SUFFIX, replace_file

_STAGING: Final = "recovered.new"
_KEPT: Final = "before-recovery-"


class Recovered(NamedTuple):
    """`previous_files` is the folder with the old files. `missing_values` counts the values that
    were missing or damaged, and is None after `finish_interrupted`. `history_error` says why the
    run history was left behind."""

    previous_files: Path
    missing_values: int | None
    history_error: str = ""


class _Survivor:
    """The state of a stopped node, as a `Source`. Reading its values also writes its run history
    into `staging`. What cannot be read is left out, because this may be the last copy of the
    rest."""

    def __init__(self, node: StoppedNode, staging: Path, fs: FileSystem) -> None:
        self.name = str(node.path)
        self.missing_values = 0
        self.history_error = ""
        self._node = node
        self._staging = staging
        self._fs = fs

    def chunks(self) -> Iterator[bytes]:
        with contextlib.closing(SnapshotEncoder(self._node.machine.freeze())) as encoder:
            yield from iter(encoder.next_chunk, None)

    def values(self, refs: set[Ref]) -> Iterator[tuple[bytes, bytes]]:
        for keys in _batches(refs):
            for key, stored in zip(keys, self._node.read_values(keys), strict=True):
                if stored is None:
                    self.missing_values += 1
                else:
                    yield key, stored
        yield from self._history({ref.key for ref in refs})

    def _history(self, saved: set[bytes]) -> Iterator[tuple[bytes, bytes]]:
        node, folder = self._node, self._staging / "history"
        reader = ArchiveReader(node.machine.state.revision, set(saved))
        try:
            with contextlib.closing(history_items(node, saved, self._staging)) as items:
                yield from reader.read(items, folder)
        except (RecoveryError, *ERRORS) as error:
            self.history_error = str(error)
            remove(folder)
        if folder.exists():
            self._fs.fsync_dir(str(folder))


def count_missing_values(node: StoppedNode) -> int:
    """Return how many values of the state a recovery would lack. This reads all of them."""
    refs: set[Ref] = set()
    if node.machine.state.ctx.refs.count:
        with contextlib.closing(
            SnapshotEncoder(node.machine.freeze(), each_ref(refs.add))
        ) as encoder:
            while encoder.next_chunk() is not None:
                pass
    return sum(node.read_values(keys).count(None) for keys in _batches(refs))


def _batches(refs: set[Ref]) -> Iterator[list[bytes]]:
    keys: list[bytes] = []
    size = 0
    for ref in refs:
        keys.append(ref.key)
        size += ref.size
        if size >= BATCH_BYTES:
            yield keys
            keys, size = [], 0
    yield keys


def check_owner(node: StoppedNode, target: Target) -> None:
    """Raise RecoveryError unless the directory belongs to the configured node."""
    if (node.cluster_id, node.node_id) != (target.cluster_id, target.node_id):
        raise RecoveryError(
            f"{node.path} belongs to node {node.node_id!r} of cluster {node.cluster_id!r}, but the "
            f"configuration is for node {target.node_id!r} of cluster {target.cluster_id!r}; use "
            "the configuration of the surviving node"
        )


def recover(
    node: StoppedNode, target: Target, own: Member, fs: FileSystem | None = None
) -> Recovered:
    """Make `own` the only member of a new cluster with the state of `node`, which the caller keeps
    open. Raises RecoveryError."""
    fs, path = fs or OsFileSystem(), node.path
    staging = path / _STAGING
    survivor = _Survivor(node, staging, fs)
    with explaining_disk_errors(path):
        try:
            remove(staging)
            fs.mkdir(str(staging))
            write_seed(fs, staging, target, survivor, time.time_ns() // 1_000_000, own)
        except BaseException:
            with contextlib.suppress(OSError):
                remove(staging)
            raise
        node.close_values()
        folders = (path / f"{_KEPT}{number}" for number in itertools.count(1))
        kept = next(folder for folder in folders if not folder.exists())
        replace_file(fs, str(path / RECOVERING_NAME), kept.name.encode())
        _swap(fs, path, kept)
    return Recovered(kept, survivor.missing_values, survivor.history_error)


def finish_interrupted(path: Path, fs: FileSystem | None = None) -> Recovered | None:
    """Complete a recovery that was interrupted during its renames. Return None if there is no
    such recovery. Raises RecoveryError."""
    fs, marker = fs or OsFileSystem(), path / RECOVERING_NAME
    with explaining_disk_errors(path):
        if not marker.exists():
            return None
        with locked(fs, path):
            kept = path / Path(fs.read_all(str(marker)).decode()).name
            _swap(fs, path, kept)
    return Recovered(kept, None)


def _swap(fs: FileSystem, path: Path, kept: Path) -> None:
    """Replace the old files by the new ones. Repeatable: the identity moves last, so it shows
    whether the files in `path` are still the old ones."""
    fs.mkdir(str(kept))
    if not any((kept / name).exists() for name in (IDENTITY, IDENTITY + MOVED_SUFFIX)):
        _move(fs, path, kept)
    _move(fs, path / _STAGING, path)
    remove(path / _STAGING)
    fs.remove(str(path / RECOVERING_NAME))
    fs.fsync_dir(str(path))


def _move(fs: FileSystem, source: Path, target: Path) -> None:
    for entry in node_files(source):
        fs.rename(str(entry), str(target / entry.name))
        fs.fsync_dir(str(target))
        fs.fsync_dir(str(source))
