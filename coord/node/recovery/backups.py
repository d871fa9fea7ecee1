"""Restores a backup file into the data directory of one node."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from pathlib import Path

from coord.core.base.levels import LOWEST_LEVEL
from coord.core.base.values import Ref
from coord.node.recovery.restore import restore
from coord.node.recovery.seed import Target
from coord.node.recovery.verify import check_level, checked_history, checked_values
from coord.replication.membership import voters_setting
from coord.replication.port import Member
from coord.storage.backup.encryption import BackupKey
from coord.storage.backup.errors import BackupError
from coord.storage.backup.format import BackupReader
from coord.storage.backup.locations import Location, open_backup
from coord.storage.backup.manifest import BackupInfo, Manifest
from coord.storage.wal import FileSystem, OsFileSystem


class _Backup:
    """An open backup, as a `coord.node.recovery.seed.Source`. Reading its values also restores its
    run history into the directory `history`."""

    def __init__(self, reader: BackupReader, history: Path, fs: FileSystem) -> None:
        self.name = reader.name
        self._reader = reader
        self._history = history
        self._fs = fs

    def chunks(self) -> Iterator[bytes]:
        return self._reader.chunks()

    def values(self, refs: set[Ref]) -> Iterator[tuple[bytes, bytes]]:
        yield from checked_values(self._reader, refs)
        yield from checked_history(self._reader, refs, self._history)
        self._reader.finish()
        if self._history.exists():
            self._fs.fsync_dir(str(self._history))


def level_after(manifest: Manifest) -> int:
    """Return the feature level of a cluster that is restored from this backup."""
    return max(manifest.level, LOWEST_LEVEL)


def has_other_voters(manifest: Manifest, members: Iterable[Member]) -> bool:
    """Return whether the backup records voters whose IDs or addresses differ from `members`."""
    return manifest.voters not in ("", voters_setting(members))


def restore_file(
    file: Location, key: BackupKey | None, target: Target, fs: FileSystem | None = None
) -> BackupInfo:
    """Restore a backup for one node. Raises BackupError and RecoveryError."""
    with open_backup(file, key) as reader:
        check_level(reader)
        name = reader.manifest.cluster_id
        if name != target.cluster_id:
            raise BackupError(
                f"{reader.name} is a backup of cluster {name!r}, but this node is configured for "
                f"cluster {target.cluster_id!r}; choose another backup, or set cluster_id to "
                f"{name!r}: a restored cluster keeps its name"
            )
        fs = fs or OsFileSystem()
        restore(_Backup(reader, target.data_dir / "history", fs), target, fs)
    return reader.info()
