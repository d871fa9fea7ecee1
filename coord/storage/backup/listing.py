"""Lists the backups in a destination, from their headers and footers."""

from __future__ import annotations

from contextlib import closing
from dataclasses import field

from coord.common.records import dataclass
from coord.storage.backup.destination import Destination, StoredFile
from coord.storage.backup.errors import BackupError, DamagedBackupError
from coord.storage.backup.format import FOOTER_BYTES, is_footer, read_header, read_up_to
from coord.storage.backup.locations import Location, open_destination
from coord.storage.backup.manifest import BackupInfo


@dataclass(frozen=True, slots=True)
class Listing:
    """The complete backups, oldest first, and the reason why each other file is not one."""

    backups: list[BackupInfo] = field(default_factory=list)
    problems: dict[str, str] = field(default_factory=dict)


def list_backups(location: Location) -> Listing:
    """Return what a destination holds. This needs no key. Raises BackupError."""
    listing = Listing()
    with closing(open_destination(location)) as destination:
        for file in sorted(destination.files()):
            try:
                listing.backups.append(_describe(destination, file))
            except BackupError as error:
                listing.problems[destination.path(file.name)] = str(error)
    listing.backups.sort(key=lambda info: info.manifest.created_unix_ms)
    return listing


def _describe(destination: Destination, file: StoredFile) -> BackupInfo:
    path = destination.path(file.name)
    with destination.reading(file.name) as read:
        header = read_header(read, path)
    with destination.reading(file.name, max(0, file.size - FOOTER_BYTES)) as read:
        if not is_footer(read_up_to(read, FOOTER_BYTES), file.size):
            raise DamagedBackupError(path, "it is truncated, or its end is altered")
    return BackupInfo(path, file.size, header.manifest, header.key_id)
