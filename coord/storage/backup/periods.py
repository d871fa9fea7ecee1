"""Works out which periods can be restored from scheduled backups and the pieces of their log."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import field

from coord.common.records import dataclass
from coord.storage.backup.ancestry import branch_of
from coord.storage.backup.manifest import BackupInfo
from coord.storage.backup.pieces import Piece


@dataclass(frozen=True, slots=True)
class Period:
    """Pieces without a gap between them, and the backups that they continue, by file name. Both are
    in order, and either can be empty. A backup without pieces restores a single moment. Pieces
    without a backup restore nothing, but show that the cluster kept running."""

    pieces: list[Piece] = field(default_factory=list)
    backups: dict[str, BackupInfo] = field(default_factory=dict)

    @property
    def from_ms(self) -> int:
        """The first moment that can be restored. The period must have a backup."""
        return next(iter(self.backups.values())).manifest.created_unix_ms

    @property
    def until_ms(self) -> int:
        """The last moment."""
        ends = [piece.until_ms for piece in self.pieces[-1:]]
        # Earlier backups add nothing, and may have been dated by a wrong clock.
        newest = [info.manifest for info in self.backups.values()][-1:]
        return max(ends + [m.created_unix_ms for m in newest if m.applied_index >= self.last_index])

    @property
    def last_index(self) -> int:
        """The index of the last entry."""
        applied = [info.manifest.applied_index for info in self.backups.values()]
        return self.pieces[-1].last if self.pieces else applied[-1]


def periods_of(backups: Mapping[str, BackupInfo], pieces: Sequence[Piece]) -> list[Period]:
    """Return the periods of one history in the order of its log. `backups` must be in that order,
    and `pieces` must be sorted."""
    periods: list[Period] = []
    run: list[Piece] = []
    for piece in pieces:
        if not run or piece.chain != run[-1].chain or piece.after > run[-1].last:
            run = [piece]
            periods.append(Period(run))
        elif (piece.last, piece.until_ms) > (run[-1].last, run[-1].until_ms):
            run.append(piece)
    logged = list(periods)
    for name, info in backups.items():
        index = info.manifest.applied_index
        within = [one for one in logged if one.pieces[0].after <= index <= one.last_index]
        if within:  # several if one chain ends where the next begins
            period = max(within, key=lambda one: _affinity(one.pieces[0], name))
        else:
            periods.append(period := Period())
        period.backups[name] = info
    return sorted(periods, key=_extent)


def _affinity(first: Piece, backup: str) -> tuple[bool, bool, str, int]:
    """Rank a period by its first piece. Without branches, it may be from the other side of a
    rollback, and only the dates show which chain was being written when the backup was taken."""
    date = "" if branch_of(backup) else first.chain
    return first.chain == backup, first.chain <= backup, date, first.after


def _extent(period: Period) -> tuple[int, int]:
    return period.last_index, period.pieces[0].after if period.pieces else period.last_index
