"""The files with which a node of a restored cluster starts.

The state is copied as it is, chunk by chunk, with one more row that marks it as restored. So every
member writes the same snapshot, and none has to load it. The cluster's first log entries do the
rest (`coord.core.restore`)."""

from __future__ import annotations

import contextlib
import hashlib
import secrets
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final, Protocol

from coord.core.base.table import SnapshotFormatError
from coord.core.base.values import Ref
from coord.core.cluster.hold import RESTORED
from coord.core.cluster.state import GUARDED
from coord.core.machine import Machine
from coord.core.snapshot import META
from coord.node.codec.errors import CodecError
from coord.node.codec.snapshot import decode_snapshot, with_row
from coord.node.codec.values import each_ref
from coord.node.recovery.errors import RecoveryError
from coord.replication.epoch import RANDOM_BITS, epoch_of, restored_incarnation
from coord.replication.membership import encode_members
from coord.replication.port import Member
from coord.storage.values.port import ValueStore
from coord.storage.values.segments.store import SegmentStore
from coord.storage.wal import (
    FileSystem,
    Identity,
    JoinState,
    SnapshotMeta,
    SnapshotStore,
    SnapshotWriter,
    Standing,
    Vote,
    VoteFile,
    WriteAheadLog,
)
from coord.storage.wal.datadir import write_identity

# The log of an empty node has entry 1, so it would not be sent a snapshot at that index.
_INDEX: Final = 2
BATCH_BYTES: Final = 8 * 1024 * 1024  # of values in memory


class Source(Protocol):
    """A state to copy, which is read in this order."""

    name: str

    def chunks(self) -> Iterator[bytes]:
        """Yield the chunks of the snapshot."""
        ...

    def values(self, refs: set[Ref]) -> Iterator[tuple[bytes, bytes]]:
        """Yield the key and the stored form of each value that the snapshot refers to. In the end,
        raise an error unless everything that was read is authentic."""
        ...


@dataclass(frozen=True, slots=True)
class Target:
    """The node that gets the state. `secured`: it has TLS."""

    data_dir: Path
    cluster_id: str
    node_id: str
    secured: bool


def write_seed(
    fs: FileSystem,
    path: Path,
    target: Target,
    source: Source,
    wall_ms: int,
    alone: Member | None = None,
) -> None:
    """Write the files of `target` into `path`, the identity last.

    The node founds a cluster with the members in its configuration or, with `alone`, is its only
    member. Raises RecoveryError, StorageError and the errors of `source`."""
    members = encode_members([alone]) if alone else b""
    meta = SnapshotMeta(_INDEX, 1, _INDEX - 1, 0, members, wall_ms)
    writer = SnapshotStore(fs, f"{path}/snapshots").begin(meta)
    identity = Identity(target.cluster_id, target.node_id, wall_ms, True)
    try:
        origin, refs = _copy_state(source, target, writer)
        _copy_values(source.values(refs), SegmentStore(fs, f"{path}/values"))
        writer.commit()
    finally:
        writer.abort()
    WriteAheadLog.open(fs, f"{path}/journal").close()
    VoteFile(fs, f"{path}/vote").store(_first_vote(origin, wall_ms, alone))
    write_identity(fs, str(path), identity)


def _copy_state(source: Source, target: Target, writer: SnapshotWriter) -> tuple[str, set[Ref]]:
    """Copy the snapshot and check its rows. Return its hash and its references."""
    refs: set[Ref] = set()
    origin = hashlib.sha256()

    def written(chunks: Iterable[bytes]) -> Iterator[bytes]:
        for chunk in chunks:
            writer.write(chunk)
            origin.update(chunk)
            yield chunk

    chunks = written(with_row(source.chunks(), (RESTORED, ())))
    state = Machine().state
    known = {META, RESTORED, *(table.name for table in state.tables())}
    try:
        for name, row in decode_snapshot(chunks, each_ref(refs.add)):
            if name not in known:
                raise RecoveryError(
                    f"{source.name} is from a newer build: it has an unknown table {name!r}; "
                    "upgrade coord to restore it"
                )
            if name == META:
                Machine.from_rows([(name, row)])  # refuses a newer format
            if name == state.settings.name and row[:1] == (GUARDED,) and not target.secured:
                raise RecoveryError(
                    f"the cluster in {source.name} has access control, so no client could use it "
                    "without TLS; set tls_dir, or pass --secure to 'coord local up'"
                )
    except (CodecError, SnapshotFormatError) as error:
        raise RecoveryError(f"{source.name} is damaged: {error}; use another backup") from error
    return origin.hexdigest()[:32], refs


def _copy_values(values: Iterable[tuple[bytes, bytes]], store: ValueStore) -> None:
    with contextlib.closing(store):
        batch: dict[bytes, bytes] = {}
        size = 0
        for key, stored in values:
            batch[key] = stored
            size += len(stored)
            if size >= BATCH_BYTES:
                store.write(batch)
                batch, size = {}, 0
        if batch:
            store.write(batch)


def _first_vote(origin: str, wall_ms: int, alone: Member | None) -> Vote:
    """Return the vote file's content. Clients and `coord status` trust the leader with the highest
    term, so the term is the Unix time in seconds, which is above that of any earlier cluster."""
    incarnation = restored_incarnation(wall_ms, secrets.randbits(RANDOM_BITS))
    join_state = JoinState(incarnation, Standing.SILENT, origin=origin)
    if alone is not None:
        founders = ((alone.node_id, incarnation),)
        epoch = epoch_of(origin, founders)
        join_state = replace(join_state, standing=Standing.VOTES, founders=founders, epoch=epoch)
    return Vote(max(1, wall_ms // 1000), boot_count=wall_ms, join_state=join_state)
