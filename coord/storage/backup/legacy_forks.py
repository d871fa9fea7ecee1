"""Reads stored data: backup files from below feature level 14, which do not name their branch. This
module finds the forks among them.

Such a copy began a new chain with a full backup, so the sides of a fork are separate periods."""

from __future__ import annotations

import time
from contextlib import suppress
from itertools import combinations
from typing import Final

from coord.storage.backup.destination import Destination
from coord.storage.backup.encryption import BackupKey
from coord.storage.backup.errors import BackupError
from coord.storage.backup.format import read_header
from coord.storage.backup.histories import History, SeriesFiles
from coord.storage.backup.periods import Period
from coord.storage.backup.pieces import Piece, read_piece

_COMPARED_PIECES: Final = 4


def split_legacy(
    history: History, stored: SeriesFiles, place: Destination, key: BackupKey | None
) -> list[History]:
    """Return the sides of the forks within a history, or only itself. Blocks."""
    periods = history.periods
    logged = [at for at, period in enumerate(periods) if period.pieces]
    conflicts = _rollbacks(history) | {
        (one, other)
        for one, other in combinations(logged, 2)
        if _entries_differ(periods[one], periods[other], place, key)
    }
    if not conflicts:
        return [history]
    sides: list[list[int]] = []
    for at in reversed(range(len(periods))):
        fitting = [side for side in sides if all((at, later) not in conflicts for later in side)]
        for side in fitting:
            side.append(at)
        if not fitting:
            sides.append([at])
    found = []
    for side in sides:
        names = {name for at in side for name in periods[at].backups}
        names |= {piece.name for at in side for piece in periods[at].pieces}
        files, manifest = [one for one in history.files if one.name in names], history.manifest
        with suppress(BackupError), place.reading(files[-1].name) as read:
            manifest = read_header(read, files[-1].name).manifest
        found.append(stored.history(files, manifest))
    return found


def _rollbacks(history: History) -> set[tuple[int, int]]:
    """If the backup with the last date holds less than others, either the cluster was rolled back
    or its clock was wrong. Only a date in the future proves that it was the clock."""
    if history.tip.branch or not history.backups:
        return set()
    name = max(history.backups)
    if history.backups[name].manifest.created_unix_ms > time.time() * 1000:
        return set()
    own = next(at for at, period in enumerate(history.periods) if name in period.backups)
    index = history.backups[name].manifest.applied_index
    return {
        (min(own, at), max(own, at))
        for at, period in enumerate(history.periods)
        if at != own and any(one.manifest.applied_index > index for one in period.backups.values())
    }


def _entries_differ(one: Period, other: Period, place: Destination, key: BackupKey | None) -> bool:
    """Two chains of one history can overlap too, so only their content proves a fork."""
    start = max(one.pieces[0].after, other.pieces[0].after)
    end = min(one.last_index, other.last_index)
    if start >= end:
        return False

    def entries(pieces: list[Piece]) -> dict[int, bytes]:
        overlapping = [
            piece
            for piece in pieces
            if not piece.branch and max(piece.after, start) < min(piece.last, end)
        ]
        found: dict[int, bytes] = {}
        for piece in overlapping[-_COMPARED_PIECES:]:
            with suppress(BackupError):  # damaged, or encrypted with another key
                found.update(read_piece(place, piece, key)[1])
        return found

    first, second = entries(one.pieces), entries(other.pieces)
    return any(second.get(index, data) != data for index, data in first.items())
