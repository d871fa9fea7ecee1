"""Sorts scheduled backups and the pieces of their log into histories, without using their dates.

A *history* is a file that no other file continues, its *tip*, and all files that lead to it. A
series has one, unless its cluster was copied or rolled back: it has then *forked*, and the files
from before the fork are in several histories. A restored cluster starts a new series, which
*succeeds* the histories that have not grown since. A cluster that may be a copy does not continue
the files from before its move, so those form a history of their own."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Final

from coord.common.records import dataclass
from coord.storage.backup.ancestry import Ancestry, Position, branch_of
from coord.storage.backup.errors import BackupError, DamagedBackupError
from coord.storage.backup.format import Header
from coord.storage.backup.manifest import BackupInfo, Manifest
from coord.storage.backup.periods import Period, periods_of
from coord.storage.backup.pieces import Piece

RESTORED_REVISIONS: Final = 10**15  # a restore moves the revision to the time in microseconds
_MAX_REPLACED: Final = 100  # so that they fit into a header
_MAX_REPLACED_NAMES: Final = 10

HeaderOf = Callable[[str], Header]
"""Returns the header of a file. Raises BackupError."""


@dataclass(frozen=True, slots=True, eq=False)
class History:
    """`files` are in the order of the log. `manifest` is that of the newest readable one. If it is
    None, the store did not return any, and `error` says why. `is_moved` means that
    the tip follows an unconfirmed move."""

    series: str
    files: list[Position]
    backups: dict[str, BackupInfo]
    periods: list[Period]
    manifest: Manifest | None
    replaces: Mapping[str, int] | None = None
    error: str = ""
    is_moved: bool = False

    @property
    def tip(self) -> Position:
        return self.files[-1]

    @property
    def tip_key(self) -> str:
        return key_of(self.series, self.tip.branch)

    @property
    def cluster_id(self) -> str:
        return self.manifest.cluster_id if self.manifest else ""

    @property
    def is_restored(self) -> bool:
        return self.manifest is not None and self.manifest.revision >= RESTORED_REVISIONS

    def succeeds(self, other: History) -> bool:
        """Return whether this cluster was restored after the other had stored its last file. Being
        newer is not enough: nodes that restart without their disks found an empty cluster."""
        if self.series == other.series or not self.backups:
            return False
        if self.replaces is not None:
            seen = self.replaces.get(other.tip_key, -1)
            return other.tip.last <= seen or other.tip.name in self.replaces
        # Stored files without a branch have no such record, so only the dates are left.
        began_ms = next(one.from_ms for one in self.periods if one.backups)
        is_related = self.is_restored and self.cluster_id == other.cluster_id
        return is_related and began_ms > other.periods[-1].until_ms

    def is_related(self, other: History) -> bool:
        """Return whether both claim to continue one cluster, as opposed to sharing its name."""
        return (
            self.series == other.series
            or self._has_seen(other)
            or other._has_seen(self)
            or (self.is_restored and other.is_restored and self.cluster_id == other.cluster_id)
        )

    def _has_seen(self, other: History) -> bool:
        return any(key.startswith(key_of(other.series, "")) for key in self.replaces or ())


@dataclass(frozen=True, slots=True)
class SeriesFiles:
    """The complete backups of a series by name, with their ancestries, and its pieces."""

    series: str
    backups: dict[str, BackupInfo]
    ancestries: dict[str, Ancestry]
    pieces: list[Piece]

    def positions(self) -> list[Position]:
        """Return the files in the order of the log. A piece follows a backup of the same index."""
        backups = [
            Position(info.manifest.applied_index, branch_of(name), name)
            for name, info in sorted(self.backups.items())
        ]
        pieces = [Position(one.last, one.branch, one.name) for one in self.pieces]
        return sorted([*backups, *pieces], key=lambda file: file.last)

    def history(self, files: list[Position], manifest: Manifest | None, error: str = "") -> History:
        """Return the history that consists of these files."""
        names = {file.name for file in files}
        backups = {one.name: self.backups[one.name] for one in files if one.name in self.backups}
        periods = periods_of(backups, [one for one in self.pieces if one.name in names])
        recorded = (self.ancestries[name].replaces for name in reversed(backups))
        replaces = next((one for one in recorded if one is not None), None)
        return History(self.series, files, backups, periods, manifest, replaces, error)


@dataclass(frozen=True, slots=True)
class _Head:
    """The last file of a branch, and what the branch says about itself."""

    tip: Position
    ancestry: Ancestry
    manifest: Manifest | None = None
    error: str = ""


def histories_of(stored: SeriesFiles, header_of: HeaderOf) -> list[History]:
    """Return the histories of one series. This reads about one header for each."""
    files = stored.positions()
    by_branch: dict[str, list[Position]] = {}
    for file in reversed(files):
        by_branch.setdefault(file.branch, []).append(file)
    heads: list[_Head] = []
    damaged: set[str] = set()  # branches of unknown origin, which no history may skip silently
    for branch, own in by_branch.items():
        if not any(head.ancestry.continues(own[0]) for head in heads):
            if head := _head_of(own, header_of):
                # A leader that is catching up can be behind its predecessor's last piece.
                heads = [one for one in heads if not head.ancestry.continues(one.tip)] + [head]
            else:
                damaged.add(branch)
    if files and not heads:
        return [stored.history(files, None)]
    return [
        replace(
            stored.history(
                [one for one in files if head.ancestry.includes(one) or one.branch in damaged],
                head.manifest,
                head.error,
            ),
            is_moved=bool(head.ancestry.moved_at),
        )
        for head in heads
    ]


def _head_of(newest_first: list[Position], header_of: HeaderOf) -> _Head | None:
    """Return None if all files of the branch are damaged."""
    tip = newest_first[0]
    for file in newest_first:
        try:
            header = header_of(file.name)
        except DamagedBackupError:
            continue
        except BackupError as error:
            return _Head(tip, Ancestry(tip.branch), None, str(error))
        if header.ancestry.branch == tip.branch:  # otherwise the file was renamed
            return _Head(tip, header.ancestry, header.manifest)
    return None


def current_among(histories: Sequence[History]) -> list[History]:
    """Return the histories that have no successor among these."""
    current = [one for one in histories if not any(other.succeeds(one) for other in histories)]
    return current or list(histories)


def rivals_of(history: History, histories: Sequence[History]) -> list[History]:
    """Return the other sides of the forks in which a history takes part. The first piece of a
    restored cluster can precede its first backup, and is no fork."""
    current = current_among(histories)
    return [
        one
        for one in current
        if history in current and one is not history and one.is_related(history)
        if one.series == history.series or (one.backups and history.backups)
    ]


def record_of(replaced: Sequence[History], unreadable: Iterable[str] = ()) -> dict[str, int]:
    """Return the `Ancestry.replaces` of a cluster that succeeds these histories. The index of an
    unreadable backup is unknown, so its name is recorded."""
    record: dict[str, int] = {}
    tips = [(one.series, one.tip) for one in reversed(replaced)]
    # An earlier file becomes the tip if the operator deletes the later ones.
    rest = [(one.series, file) for one in reversed(replaced) for file in reversed(one.files)]
    for series, file in [*tips, *rest]:
        if (key := key_of(series, file.branch)) in record or len(record) < _MAX_REPLACED:
            record[key] = max(file.last, record.get(key, 0))
    return record | dict.fromkeys(sorted(unreadable)[-_MAX_REPLACED_NAMES:], 0)


def key_of(series: str, branch: str) -> str:
    """Return the name of a branch in `Ancestry.replaces`."""
    return f"{series}.{branch}"
