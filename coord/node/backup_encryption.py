"""Notices that scheduled backups are no longer encrypted.

The evidence is in the destination, so it does not matter which leader or release wrote the
encrypted backups, or whether this node has restarted since."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from coord.storage.backup.destination import Destination
from coord.storage.backup.errors import BackupError, UnreachableError
from coord.storage.backup.format import read_header

_MAX_FILES: Final = 1_000


class EncryptedBackups:
    """Searches a cluster's backups for an encrypted one. It reads each header only once."""

    def __init__(self) -> None:
        self._unencrypted: set[str] = set()

    def are_among(self, place: Destination, names: Callable[[], list[str]]) -> bool:
        """Return whether one of the backups that `names` lists, oldest first, is encrypted. Blocks.
        An error ends the search, and must not make the backup that was just stored fail."""
        try:
            return self._search(place, names()[-_MAX_FILES:])
        except BackupError:
            return False

    def _search(self, place: Destination, recent: list[str]) -> bool:
        self._unencrypted.intersection_update(recent)
        for name in reversed(recent):
            if name in self._unencrypted:
                continue
            try:
                with place.reading(name) as read:
                    if read_header(read, place.path(name)).key_id:
                        return True
            except UnreachableError:
                raise
            except BackupError:  # damaged, or pruned meanwhile
                continue
            self._unencrypted.add(name)
        return False
