"""A backup of the data directory of a stopped node."""

from __future__ import annotations

import time
from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing, closing
from importlib.metadata import version
from pathlib import Path

from coord.node.history.copier import COPY_LEVEL
from coord.node.recovery.errors import RecoveryError
from coord.node.recovery.history import history_items
from coord.node.recovery.stopped import StoppedNode, open_stopped
from coord.node.runtime.state_copy import StateCopy
from coord.pb import backup_pb2 as pb
from coord.storage.backup.encryption import BackupKey
from coord.storage.backup.errors import BackupError
from coord.storage.backup.locations import Location, open_destination
from coord.storage.backup.manifest import DIRECTORY, BackupInfo
from coord.storage.backup.saving import save


async def back_up_directory(
    data_dir: Path,
    location: Location,
    key: BackupKey | None,
    max_stale_ms: int | None = None,
    *,
    skip_missing: bool = False,
    history: bool = False,
) -> BackupInfo:
    """Back up a stopped node without changing its directory. This blocks the event loop while the
    state loads. Raises BackupError."""
    try:
        with closing(open_destination(location)) as destination, open_stopped(data_dir) as node:
            if max_stale_ms is not None and not node.is_complete:
                raise BackupError(
                    f"the age of the state in {data_dir} is unknown, because other nodes may have "
                    "accepted writes; omit --max-stale-ms"
                )
            if history and node.machine.state.level < COPY_LEVEL:
                raise BackupError(
                    f"the cluster in {data_dir} has not completed its upgrade, so its backups "
                    "cannot include the run history; omit --history"
                )
            async with aclosing(_parts(node, skip_missing, history)) as parts:
                return await save(parts, destination, key)
    except RecoveryError as error:
        raise BackupError(str(error)) from error


async def _parts(
    node: StoppedNode, skip_missing: bool, history: bool
) -> AsyncGenerator[pb.BackupPart]:
    saved: set[bytes] = set()

    async def read_values(keys: Sequence[bytes]) -> list[bytes]:
        saved.update(keys)
        found = []
        for key, stored in zip(keys, node.read_values(keys), strict=True):
            if stored is None and not skip_missing:
                raise BackupError(
                    f"value {key[:8].hex()} is missing or damaged in {node.path}; use another "
                    "node's data directory, or back up the rest with --skip-missing-values"
                )
            found.append(stored or b"")
        return found

    state = node.machine.state
    manifest = pb.BackupManifest(
        cluster_id=node.cluster_id,
        node_id=node.node_id,
        revision=state.revision,
        level=state.level,
        applied_index=node.index,
        created_unix_ms=time.time_ns() // 1_000_000,
        state_unix_ms=state.wall_ms,
        source=DIRECTORY,
        max_age_ms=0 if node.is_complete else None,
        version=version("coord-store"),
    )
    yield pb.BackupPart(manifest=manifest)
    with closing(StateCopy(state)) as copy:
        async for part in copy.parts(read_values):
            if part.digest and history:  # the digest ends the backup
                with closing(history_items(node, saved)) as items:
                    for item in items:
                        yield pb.BackupPart(history=[item])
            yield part
