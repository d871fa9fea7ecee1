"""The scheduled backups of one cluster in a destination. All methods block.

A file belongs to the series only if its name has the series' random ID. So manual backups, other
clusters and restored copies of this cluster can share the destination."""

from __future__ import annotations

import re
from contextlib import suppress
from typing import Final

from coord.storage.backup.deleting import delete_each
from coord.storage.backup.destination import Destination
from coord.storage.backup.encryption import BackupKey
from coord.storage.backup.errors import BackupError, DamagedBackupError
from coord.storage.backup.format import BackupReader, read_header
from coord.storage.backup.manifest import Manifest
from coord.storage.backup.pieces import pieces_among
from coord.storage.backup.saving import file_name

_SERIES: Final = re.compile(r"\d{8}T\d{6}Z-scheduled-([0-9a-f]+)(\.[\d-]+)?\.\w+$")


def series_of(name: str) -> str:
    """Return the ID of the series to which a backup or a piece of its log belongs, or ""."""
    found = _SERIES.search(name)
    return found[1] if found else ""


class Series:
    """The files of a series. Methods raise BackupError, except for a file that cannot be
    deleted: pruning continues, and `prune_error` says why the first one remains."""

    def __init__(self, destination: Destination, cluster_id: str, series_id: str) -> None:
        self.prune_error = ""
        self._destination = destination
        self._cluster_id = cluster_id
        self._tag = f"scheduled-{series_id}"
        before, _, after = self.name_of(0).rpartition("19700101T000000Z")
        self._names = re.compile(re.escape(before) + r"\d{8}T\d{6}Z" + re.escape(after))
        self._with_history: set[str] = set()  # among the files that were read back
        self._locked: list[str] = []  # the backups just before the kept ones that `prune` left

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
                has_history = sum(1 for _ in reader.history()) > 0
                reader.finish()
        except DamagedBackupError:
            self._delete([name])
            raise
        if has_history:
            self._with_history.add(name)
        return reader.manifest

    def discard_unfinished(self, up_to: str) -> None:
        """Remove what crashed nodes left of this slot and earlier ones."""
        self._destination.discard_unfinished(
            lambda name: self._names.fullmatch(name) is not None and name <= up_to
        )

    def prune(
        self, good: str, keep: int, key: BackupKey | None = None, *, history: bool = False
    ) -> list[str]:
        """Keep the file `good`, which was read back, and the newest `keep` - 1 before it. Delete
        the older ones and return their names. If `history` is wanted but `good` lacks it, the
        newest of these that has a run history stays too."""
        older = [name for name in self.names() if name < good]
        pruned = older[: max(0, len(older) - (keep - 1))]
        if history and good not in self._with_history:
            pruned = self._except_last_history(pruned, key)
        deleted = self._delete(pruned)
        # A retention lock extends the period that can be restored. A backup that is held alone
        # does not, or it would keep the whole log after it.
        last_deleted = max(deleted, default="")
        self._locked = [name for name in pruned if name > last_deleted]
        return deleted

    def prune_log(self, good: str, keep: int) -> None:
        """Delete the pieces that precede the backups which `prune` has kept."""
        names = sorted(file.name for file in self._destination.files())
        pieces = [one for one in pieces_among(names) if self._names.fullmatch(one.chain)]
        kept = [name for name in names if self._names.fullmatch(name) and name <= good][-keep:]
        kept = self._locked + kept
        if not pieces or not kept:
            return
        with self._destination.reading(kept[0]) as read:
            index = read_header(read, self._destination.path(kept[0])).manifest.applied_index
        chain = max([one.chain for one in pieces if one.chain <= kept[0]], default="")

        def is_obsolete(name: str) -> bool:
            return any(
                self._names.fullmatch(one.chain) and (one.chain, one.last) < (chain, index)
                for one in pieces_among([name])
            )

        self._delete([name for name in names if is_obsolete(name)])
        with suppress(BackupError):  # the credentials may lack this permission
            self._destination.discard_unfinished(is_obsolete)

    def _delete(self, names: list[str]) -> list[str]:
        deleted, error = delete_each(self._destination.delete, names)
        self.prune_error = self.prune_error or str(error or "")
        return deleted

    def _except_last_history(self, names: list[str], key: BackupKey | None) -> list[str]:
        rest = list(names)
        for name in reversed(names):
            try:
                self.read_back(name, key)
            except BackupError:  # deleted as damaged, or of unknown content, as with an earlier key
                rest.remove(name)
            if name in self._with_history:
                rest.remove(name)
                break
        return rest
