"""Works out which periods can be restored from scheduled backups and the pieces of their log."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import field

from coord.common.records import dataclass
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
        created = [info.manifest.created_unix_ms for info in self.backups.values()]
        return max([*created, *[piece.until_ms for piece in self.pieces[-1:]]])

    @property
    def last_index(self) -> int:
        """The index of the last entry."""
        applied = [info.manifest.applied_index for info in self.backups.values()]
        return self.pieces[-1].last if self.pieces else applied[-1]


def periods_of(backups: Mapping[str, BackupInfo], pieces: Sequence[Piece]) -> list[Period]:
    """Return the periods of one series, oldest first. `pieces` must be sorted."""
    periods: dict[tuple[str, int], Period] = {}  # by chain and first index
    run: list[Piece] = []
    for piece in pieces:
        if not run or piece.chain != run[-1].chain or piece.after > run[-1].last:
            run = [piece]
            periods[piece.chain, piece.after] = Period(run)
        elif (piece.last, piece.until_ms) > (run[-1].last, run[-1].until_ms):
            run.append(piece)
    logged = dict(periods)
    for name, info in sorted(backups.items()):
        index = info.manifest.applied_index
        chain = max([chain for chain, _ in logged if chain <= name], default="")
        within = (
            period
            for (own, after), period in logged.items()
            if own == chain and after <= index <= period.pieces[-1].last
        )
        if (period := next(within, None)) is None:
            is_in_gap = any(own == chain and after > index for own, after in logged)
            period = periods.setdefault((chain if is_in_gap else name, index), Period())
        period.backups[name] = info
    return [periods[start] for start in sorted(periods)]
