"""Lists the backups in a destination, from their headers and footers."""

from __future__ import annotations

from collections.abc import Hashable
from contextlib import closing
from dataclasses import field
from functools import partial

from coord.common.records import dataclass
from coord.storage.backup.ancestry import series_of
from coord.storage.backup.destination import SUFFIX, Destination, StoredFile
from coord.storage.backup.encryption import BackupKey
from coord.storage.backup.errors import BackupError, DamagedBackupError
from coord.storage.backup.format import FOOTER_BYTES, Header, is_footer, read_header, read_up_to
from coord.storage.backup.histories import History, SeriesFiles, histories_of
from coord.storage.backup.legacy_forks import split_legacy
from coord.storage.backup.locations import Location, open_destination
from coord.storage.backup.manifest import BackupInfo
from coord.storage.backup.periods import Period
from coord.storage.backup.pieces import pieces_among

Headers = dict[StoredFile, Header]
"""The headers of complete backups. A file never changes, so later listings can use them."""


@dataclass(frozen=True, slots=True)
class Listing:
    """The complete backups, oldest first, and the reason why each other file is not one, by its
    path. `unreadable` has the names of those that the store failed to return, and `damaged` the
    names of the rest. `series` has the scheduled backups and the pieces by the ID of their series.
    `histories` precede their successors. `prefix` is a file's path without its name."""

    prefix: str = ""
    backups: list[BackupInfo] = field(default_factory=list)
    problems: dict[str, str] = field(default_factory=dict)
    unreadable: list[str] = field(default_factory=list)
    damaged: list[str] = field(default_factory=list)
    series: dict[str, SeriesFiles] = field(default_factory=dict)
    histories: list[History] = field(default_factory=list)

    @property
    def periods(self) -> dict[str, list[Period]]:
        """The periods of the histories of each series."""
        return {
            series: [p for one in self.histories if one.series == series for p in one.periods]
            for series in self.series
        }


def list_backups(location: Location) -> Listing:
    """Return what a destination holds. This needs no key. Raises BackupError."""
    with closing(open_destination(location)) as destination:
        return list_for_restore(destination)


def list_for_restore(
    destination: Destination, series: str = "", key: BackupKey | None = None
) -> Listing:
    """Like `list_destination`, but this also looks for forks among the files that name no branch.
    If they are encrypted, it needs their key to find all."""
    listing = list_destination(destination, series)
    listing.histories[:] = [
        side
        for one in listing.histories
        for side in split_legacy(one, listing.series[one.series], destination, key)
    ]
    return listing


def list_destination(
    destination: Destination, series: str = "", known: Headers | None = None
) -> Listing:
    """Return what an open destination holds, or only one series. With `known`, which this updates,
    manual backups are omitted. Raises BackupError."""
    by_series: dict[str, list[StoredFile]] = {}
    found = destination.files()
    for file in sorted(found):
        # macOS puts a ._ file next to each file that it copies to a share.
        if series in ("", own := series_of(file.name)) and not file.name.startswith("._"):
            by_series.setdefault(own, []).append(file)
    if known is None:
        known = {}
    else:
        by_series.pop("", None)
        for gone in known.copy().keys() - found:
            known.pop(gone, None)
    listing = Listing(destination.path("_").removesuffix("_"))
    for own, files in by_series.items():
        _add_series(listing, destination, own, files, known)
    histories = list(listing.histories)
    listing.histories.sort(key=lambda one: one.periods[-1].until_ms)  # only for display
    listing.histories.sort(key=lambda one: -sum(other.succeeds(one) for other in histories))
    _sort_backups(listing)
    return listing


def _add_series(
    listing: Listing, place: Destination, series: str, files: list[StoredFile], known: Headers
) -> None:
    headers, backups = {}, {}
    for file in [one for one in files if one.name.endswith(SUFFIX) or not one.size]:
        path = place.path(file.name)
        try:
            header = known[file] = known.get(file) or _complete_header(place, file)
        except BackupError as error:
            listing.problems[path] = str(error)
            is_damaged = isinstance(error, DamagedBackupError)
            (listing.damaged if is_damaged else listing.unreadable).append(file.name)
        else:
            headers[file.name] = header
            backups[file.name] = BackupInfo(path, file.size, header.manifest, header.key_id)
    listing.backups.extend(backups.values())
    if series:
        ancestries = {name: header.ancestry for name, header in headers.items()}
        pieces = pieces_among(one.name for one in files if one.size)
        stored = listing.series[series] = SeriesFiles(series, backups, ancestries, pieces)
        read = partial(_header, place)
        listing.histories.extend(histories_of(stored, lambda one: headers.get(one) or read(one)))


def _sort_backups(listing: Listing) -> None:
    """The dates only decide how the backups of different clusters are interleaved."""
    backups = listing.backups
    backups.sort(key=lambda info: (info.manifest.created_unix_ms, info.path))
    ranks: dict[str, int] = {}
    for at, history in enumerate(listing.histories):
        for info in history.backups.values():
            ranks.setdefault(info.path, at)
    kin: dict[str, Hashable] = {}  # a history and its successors have the same value
    for history in reversed(listing.histories):
        last = next((one for one in listing.histories[::-1] if one.succeeds(history)), history)
        kin[history.series] = kin.get(last.series, last.series)

    def position(info: BackupInfo) -> tuple[int, int, int]:
        return ranks.get(info.path, 0), info.manifest.revision, info.manifest.applied_index

    places: dict[Hashable, list[int]] = {}
    for at, info in enumerate(backups):
        places.setdefault(kin.get(series_of(info.path), (info.manifest.cluster_id,)), []).append(at)
    for own in places.values():
        for at, info in zip(own, sorted([backups[at] for at in own], key=position), strict=True):
            backups[at] = info


def _header(destination: Destination, name: str) -> Header:
    with destination.reading(name) as read:
        return read_header(read, destination.path(name))


def _complete_header(destination: Destination, file: StoredFile) -> Header:
    header = _header(destination, file.name)
    with destination.reading(file.name, max(0, file.size - FOOTER_BYTES)) as read:
        if not is_footer(read_up_to(read, FOOTER_BYTES), file.size):
            path = destination.path(file.name)
            raise DamagedBackupError(path, "it is truncated, or its end is altered")
    return header
