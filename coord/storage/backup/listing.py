"""Lists the backups in a destination, from their headers and footers."""

from __future__ import annotations

from contextlib import closing
from dataclasses import field

from coord.common.records import dataclass
from coord.storage.backup.destination import SUFFIX, Destination, StoredFile
from coord.storage.backup.errors import BackupError, DamagedBackupError
from coord.storage.backup.format import FOOTER_BYTES, is_footer, read_header, read_up_to
from coord.storage.backup.locations import Location, open_destination
from coord.storage.backup.manifest import BackupInfo
from coord.storage.backup.periods import Period, periods_of
from coord.storage.backup.pieces import pieces_among
from coord.storage.backup.series import series_of


@dataclass(frozen=True, slots=True)
class Listing:
    """The complete backups, oldest first, and the reason why each other file is not one.
    `periods` has those of each series of scheduled backups, by its ID."""

    backups: list[BackupInfo] = field(default_factory=list)
    problems: dict[str, str] = field(default_factory=dict)
    periods: dict[str, list[Period]] = field(default_factory=dict)


def list_backups(location: Location) -> Listing:
    """Return what a destination holds. This needs no key. Raises BackupError."""
    with closing(open_destination(location)) as destination:
        return list_destination(destination)


def list_destination(destination: Destination, series: str = "") -> Listing:
    """Return what an open destination holds, or only one series. Raises BackupError."""
    by_series: dict[str, list[StoredFile]] = {}
    for file in sorted(destination.files()):
        # macOS puts a ._ file next to each file that it copies to a share.
        if series in ("", own := series_of(file.name)) and not file.name.startswith("._"):
            by_series.setdefault(own, []).append(file)
    listing = Listing()
    for own, files in by_series.items():
        backups = {}
        for file in [one for one in files if one.name.endswith(SUFFIX) or not one.size]:
            try:
                backups[file.name] = _describe(destination, file)
            except BackupError as error:
                listing.problems[destination.path(file.name)] = str(error)
        listing.backups.extend(backups.values())
        if own:
            pieces = pieces_among(one.name for one in files if one.size)
            listing.periods[own] = periods_of(backups, pieces)
    listing.backups.sort(key=lambda info: (info.manifest.created_unix_ms, info.path))
    return listing


def _describe(destination: Destination, file: StoredFile) -> BackupInfo:
    path = destination.path(file.name)
    with destination.reading(file.name) as read:
        header = read_header(read, path)
    with destination.reading(file.name, max(0, file.size - FOOTER_BYTES)) as read:
        if not is_footer(read_up_to(read, FOOTER_BYTES), file.size):
            raise DamagedBackupError(path, "it is truncated, or its end is altered")
    return BackupInfo(path, file.size, header.manifest, header.key_id)
