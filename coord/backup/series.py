"""The scheduled backups of one cluster in a destination. All methods block.

A file belongs to the series only if its name has the series' random ID. So manual backups, other
clusters and restored copies of this cluster can share the destination."""

from __future__ import annotations

import re

from coord.backup.destination import Destination
from coord.backup.encryption import BackupKey
from coord.backup.errors import DamagedBackupError
from coord.backup.format import BackupReader
from coord.backup.manifest import Manifest
from coord.backup.saving import file_name


class Series:
    """The files of a series. Methods raise BackupError."""

    def __init__(self, destination: Destination, cluster_id: str, series_id: str) -> None:
        self._destination = destination
        self._cluster_id = cluster_id
        self._tag = f"scheduled-{series_id}"
        before, _, after = self.name_of(0).rpartition("19700101T000000Z")
        self._names = re.compile(re.escape(before) + r"\d{8}T\d{6}Z" + re.escape(after))

    def name_of(self, slot_unix_ms: int) -> str:
        """Return the name of a slot's backup, which is the same whichever node takes it."""
        return file_name(self._cluster_id, slot_unix_ms, self._tag)

    def names(self) -> list[str]:
        """Return the files of this series, oldest first."""
        files = self._destination.files()
        return sorted(file.name for file in files if self._names.fullmatch(file.name))

    def read_back(self, name: str, key: BackupKey | None) -> Manifest:
        """Check all checksums of a stored file and return its manifest. Deletes a damaged file, so
        that retention does not count it."""
        try:
            with self._destination.reading(name) as read:
                reader = BackupReader(read, self._destination.path(name), key)
                reader.finish()
        except DamagedBackupError:
            self._destination.delete(name)
            raise
        return reader.manifest

    def discard_unfinished(self, up_to: str) -> None:
        """Remove what crashed nodes left of this slot and earlier ones."""
        self._destination.discard_unfinished(
            lambda name: self._names.fullmatch(name) is not None and name <= up_to
        )

    def prune(self, good: str, keep: int) -> list[str]:
        """Keep the file `good`, which was read back, and the newest `keep` - 1 before it. Delete
        the older ones and return their names."""
        older = [name for name in self.names() if name < good]
        pruned = older[: max(0, len(older) - (keep - 1))]
        for name in pruned:
            self._destination.delete(name)
        return pruned
