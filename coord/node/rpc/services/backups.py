"""coord.v1.Backups: the barrier, and the copy of a node's state that streams and schedules use."""

from __future__ import annotations

import time
from collections.abc import AsyncGenerator, Iterable, Sequence
from contextlib import aclosing, closing
from functools import partial
from typing import Final

from coord.core.backups.commands import TAKES_BACKUPS
from coord.core.backups.state import backups_of
from coord.core.base.table import ViewGivenUpError
from coord.node.history.archive import ArchiveWriter
from coord.node.rpc.call import Call, Method
from coord.node.rpc.services.context import Backend
from coord.node.rpc.version import VERSION
from coord.node.runtime import errors
from coord.node.runtime.state_copy import Pace, StateCopy
from coord.pb import backup_pb2 as pb
from coord.pb import cluster_pb2
from coord.replication.membership import voters_setting
from coord.storage.values.errors import ValueUnavailableError
from coord.storage.values.front import Values

BARRIER: Final = "/coord.v1.Backups/BackupBarrier"
MAX_RUNNING: Final = 2  # each can hold the old versions of many rows
_RETRY_MS: Final = 5_000


class BackupService:
    """The unary methods of backups."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        backend.backups.pace = Pace(lambda: backend.state.revision + backend.reads)

    def methods(self) -> Iterable[Method]:
        """Yield the methods of this service."""
        yield Method(BARRIER, self.barrier, needs=TAKES_BACKUPS)

    async def barrier(self, call: Call) -> bytes:
        """Return an index that covers every write acknowledged before the call."""
        call.parse(pb.BackupBarrierRequest)
        index = await self._backend.replicator.read_barrier()
        return pb.BackupBarrierResponse(index=index).SerializeToString()


async def backup_parts(
    backend: Backend,
    *,
    is_current: bool,
    unix_ms: int = 0,
    skip_missing: bool = False,
    history: bool = False,
) -> AsyncGenerator[pb.BackupPart]:
    """Yield a backup of this node's applied state. `is_current` means that the caller has passed a
    read barrier. Close the generator when done. Raises CallError."""
    activity, state, values = backend.backups, backend.state, backend.state_machine.values
    if activity.running >= MAX_RUNNING:
        raise errors.busy(_RETRY_MS, f"node {backend.node_id} is taking {MAX_RUNNING} backups")
    archive = ArchiveWriter(backend.history, state, values) if history else None
    saved: set[bytes] = set()
    manifest = pb.BackupManifest(
        cluster_id=backend.cluster_id,
        node_id=backend.node_id,
        revision=state.revision,
        level=state.level,
        applied_index=backend.replicator.status().applied_index,
        created_unix_ms=unix_ms or backend.clock.wall_ms(),
        state_unix_ms=state.wall_ms,
        source="quorum" if is_current else "survivor",
        max_age_ms=0 if is_current else backend.replicator.age_ms(),
        version=VERSION,
        voters=voters_setting(backend.replicator.status().members),
        needs_key=backups_of(state).policy.is_encrypted,
    )
    read = partial(_read_available, values) if skip_missing else values.read
    activity.running += 1
    try:
        with values.pin(), closing(StateCopy(state)) as copy:
            yield pb.BackupPart(manifest=manifest)
            async with aclosing(copy.parts(read, activity.pace)) as parts:
                async for part in parts:
                    if archive is not None:
                        saved.update([value.key for value in part.values])
                    if not part.digest:
                        yield part
        if archive is not None:  # a value that only the history has lost must not prevent backups
            async with aclosing(archive.items(saved, partial(_read_available, values))) as batches:
                async for items in batches:
                    yield pb.BackupPart(history=items)
        yield part  # the digest
    except ViewGivenUpError as error:
        cause = "the state changed faster than the backup could be written"
        raise errors.busy(_RETRY_MS, cause) from error
    except ValueUnavailableError as error:
        raise errors.value_lost(
            f"no reachable node has an intact copy of value {error.key[:8].hex()}; start any nodes "
            "that are down, or back up the rest with 'coord backup create --skip-missing-values'",
            definite=True,
        ) from error
    finally:
        activity.running -= 1


async def _read_available(values: Values, keys: Sequence[bytes]) -> list[bytes]:
    """Return the stored form of each value, or b"" for one that no reachable node has."""
    try:
        return await values.read(keys)
    except ValueUnavailableError:
        if len(keys) == 1:
            return [b""]
    return [(await _read_available(values, [key]))[0] for key in keys]


def backup_status(backend: Backend) -> cluster_pb2.BackupStatus:
    """Return the last backup that this node knows of, and the state of its own schedule."""
    last, activity = backups_of(backend.state), backend.backups
    return cluster_pb2.BackupStatus(
        last_unix_ms=last.created_unix_ms,
        last_revision=last.revision,
        last_node_id=last.node_id,
        interval_ms=activity.interval_ms,
        failed_unix_ms=activity.failure.unix_ms,
        error=activity.failure.error,
        log_interval_ms=activity.log_interval_ms,
        restorable_from_unix_ms=activity.restorable_from_ms,
        restorable_until_unix_ms=activity.restorable_until_ms,
        has_key=activity.has_key,
        site=activity.site,
    )


def cluster_backup_status(
    nodes: Iterable[cluster_pb2.NodeStatusResponse], leader: str
) -> cluster_pb2.BackupStatus:
    """Return the leader's view or, without a leader, that of the most current node."""
    ranked = sorted(nodes, key=lambda node: (node.member.id == leader, node.member.applied_index))
    status = cluster_pb2.BackupStatus()
    if not ranked:
        return status
    status.CopyFrom(ranked[-1].backup)
    for interval, setting in (
        ("log_interval_ms", "backup_log_interval_ms"),
        ("interval_ms", "backup_destination"),
    ):
        longest_ms = max(getattr(node.backup, interval) for node in ranked)
        if longest_ms and not getattr(status, interval):
            setattr(status, interval, longest_ms)
            if ranked[-1].member.id == leader:
                status.failed_unix_ms = time.time_ns() // 1_000_000
                status.error = (
                    f"only the leader takes scheduled backups, but {leader} has no {setting}; "
                    "set it on every node"
                )
    return status
