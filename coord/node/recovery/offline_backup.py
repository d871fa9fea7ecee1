"""A backup of the data directory of a stopped node."""

from __future__ import annotations

import time
from collections.abc import AsyncGenerator, Callable, Generator, Iterator, Sequence
from contextlib import aclosing, closing
from functools import partial
from importlib.metadata import version
from pathlib import Path
from typing import Final

from coord.core.backups.state import backups_of
from coord.core.base.levels import HISTORY_COPY_LEVEL
from coord.core.state import State
from coord.node.recovery.errors import RecoveryError
from coord.node.recovery.history import history_items
from coord.node.recovery.stopped import StoppedNode, open_stopped
from coord.node.runtime.state_copy import StateCopy
from coord.pb import backup_pb2 as pb
from coord.replication.membership import voters_setting
from coord.storage.backup.encryption import BackupKey
from coord.storage.backup.errors import BackupError
from coord.storage.backup.locations import Location, open_destination
from coord.storage.backup.manifest import DIRECTORY, BackupInfo
from coord.storage.backup.saving import save

_PART_BYTES: Final = 1024 * 1024


async def back_up_directory(
    data_dir: Path,
    location: Location,
    key: BackupKey | None,
    max_stale_ms: int | None = None,
    *,
    skip_missing: bool = False,
    history: bool = False,
    before_index: int | None = None,
    unencrypted: bool = False,
) -> tuple[BackupInfo, int]:
    """Back up a stopped node without changing its directory. Return the backup, and the number of
    entries that `before_index` dropped. Blocks the event loop while the state loads. Raises
    BackupError."""
    try:
        with (
            closing(open_destination(location)) as destination,
            open_stopped(data_dir, before_index) as node,
        ):
            if max_stale_ms is not None and not node.is_complete:
                raise BackupError(
                    f"the age of the state in {data_dir} is unknown, because other nodes may have "
                    "accepted writes; omit --max-stale-ms"
                )
            if history and node.machine.state.level < HISTORY_COPY_LEVEL:
                raise BackupError(
                    f"the cluster in {data_dir} has not completed its upgrade, so its backups "
                    "cannot include the run history; omit --history"
                )
            read = node.read_values if skip_missing else partial(_read_all, node)
            items = partial(history_items, node) if history else None
            async with aclosing(
                parts_of(node.machine.state, _manifest(node), read, items)
            ) as parts:
                info = await save(parts, destination, key, unencrypted=unencrypted)
                return info, node.dropped_entries
    except RecoveryError as error:
        raise BackupError(str(error)) from error


def _read_all(node: StoppedNode, keys: Sequence[bytes]) -> list[bytes | None]:
    found = node.read_values(keys)
    if None in found:
        raise BackupError(
            f"value {keys[found.index(None)][:8].hex()} is missing or damaged in {node.path}; use "
            "another node's data directory, or back up the rest with --skip-missing-values"
        )
    return found


def _manifest(node: StoppedNode) -> pb.BackupManifest:
    state = node.machine.state
    return pb.BackupManifest(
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
        voters=voters_setting(node.members),
        needs_key=backups_of(state).policy.is_encrypted,
    )


async def parts_of(
    state: State,
    manifest: pb.BackupManifest,
    read: Callable[[Sequence[bytes]], list[bytes | None]],
    history: Callable[[set[bytes]], Generator[bytes]] | None,
) -> AsyncGenerator[pb.BackupPart]:
    """Yield a backup of a state that does not change. `read` returns None for a lost value.
    `history` takes the keys of the values that were saved, and yields the run history."""
    saved: set[bytes] = set()

    async def read_values(keys: Sequence[bytes]) -> list[bytes]:
        saved.update(keys)
        return [stored or b"" for stored in read(keys)]

    yield pb.BackupPart(manifest=manifest)
    with closing(StateCopy(state)) as copy:
        async for part in copy.parts(read_values):
            if part.digest and history:  # the digest ends the backup
                with closing(history(saved)) as items:
                    while batch := _next_batch(items):
                        yield pb.BackupPart(history=batch)
            yield part


def _next_batch(items: Iterator[bytes]) -> list[bytes]:
    """Return about a block of items. Each part costs a round trip to the writer's thread."""
    batch, size = [], 0
    for item in items:
        batch.append(item)
        if (size := size + len(item)) >= _PART_BYTES:
            break
    return batch
