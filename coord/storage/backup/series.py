"""The scheduled backups of one cluster in a destination. All methods block.

A file belongs to the series only if its name has the series' random ID. So manual backups, other
clusters and restored copies of this cluster can share the destination. A copy of the cluster's
disks has the same series, so a file is only deleted if no other history includes it, and if it
is not from before an unconfirmed move."""

from __future__ import annotations

import re
from contextlib import suppress

from coord.storage.backup.ancestry import Ancestry, Position, branch_of
from coord.storage.backup.deleting import delete_each
from coord.storage.backup.destination import SUFFIX, Destination
from coord.storage.backup.encryption import BackupKey
from coord.storage.backup.errors import BackupError, DamagedBackupError
from coord.storage.backup.format import BackupReader
from coord.storage.backup.listing import Headers, list_destination
from coord.storage.backup.manifest import Manifest
from coord.storage.backup.pieces import pieces_among
from coord.storage.backup.saving import file_name


class Series:
    """The files of a series, for the leader that has this `ancestry`. Methods raise BackupError,
    except for a file that cannot be deleted: pruning continues, and `prune_error` says why the
    first one remains."""

    def __init__(
        self,
        destination: Destination,
        cluster_id: str,
        series_id: str,
        ancestry: Ancestry | None = None,
        known: Headers | None = None,
    ) -> None:
        self.prune_error = ""
        self.ancestry = ancestry or Ancestry()
        self._destination = destination
        self._cluster_id = cluster_id
        self._id = series_id
        self._known = {} if known is None else known
        before, _, after = self.name_of(0, "").removesuffix(SUFFIX).rpartition("19700101T000000Z")
        self._names = re.compile(
            rf"{re.escape(before)}\d{{8}}T\d{{6}}Z{re.escape(after)}(\.\d+)?{re.escape(SUFFIX)}"
        )
        self._with_history: set[str] = set()  # among the files that were read back
        self._locked: list[str] = []  # the backups just before the kept ones that `prune` left

    def name_of(self, slot_unix_ms: int, branch: str | None = None) -> str:
        """Return the name of a slot's backup in a branch, by default this leader's."""
        branch = self.ancestry.branch if branch is None else branch
        tag = f"scheduled-{self._id}.{branch}".removesuffix(".")
        return file_name(self._cluster_id, slot_unix_ms, tag)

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
        """Remove what crashed nodes left of earlier slots, and what this leader left of this one.
        If this cluster is a copy, an earlier branch may be writing this slot right now."""
        own_slot = up_to.removesuffix(f".{self.ancestry.branch}{SUFFIX}")
        self._destination.discard_unfinished(
            lambda name: self._is_ours(name) and (name == up_to or name < own_slot)
        )

    def prune(
        self, good: str, keep: int, key: BackupKey | None = None, *, history: bool = False
    ) -> list[str]:
        """Keep the file `good`, which was read back, and the newest `keep` - 1 before it. Delete
        the older ones and return their names. If `history` is wanted but `good` lacks it, the
        newest of these that has a run history stays too."""
        own, shared, broken = self._files()
        backups = [one.name for one in own if one.name.endswith(SUFFIX)]
        readable = backups[: backups.index(good)] if good in backups else []
        older = [name for name in broken if name < good and not _is_piece(name)] + readable
        cut = max(0, len(older) - (keep - 1))
        # Only its date says where an unreadable file belongs.
        oldest_kept = min([good, *older[cut:]])
        pruned = [
            name
            for name in older[:cut]
            if name not in shared and (name not in broken or (not shared and name < oldest_kept))
        ]
        if history and good not in self._with_history:
            pruned = self._except_last_history(pruned, key)
        deleted = self._delete(pruned)
        # A retention lock extends the period that can be restored. A backup that is held alone
        # does not, or it would keep the whole log after it.
        self._locked = pruned[max(map(pruned.index, deleted), default=-1) + 1 :]
        return deleted

    def prune_log(self, good: str, keep: int) -> None:
        """Delete the pieces that precede the backups which `prune` has kept."""
        own, shared, broken = self._files()
        backups = [one for one in own if one.name.endswith(SUFFIX)]
        names = [one.name for one in backups]
        if good not in names:
            return
        kept = {*self._locked, *names[: names.index(good) + 1][-keep:]}
        index = min(one.last for one in backups if one.name in kept)

        def is_obsolete(name: str) -> bool:
            return name not in shared and any(
                self._names.fullmatch(one.chain)
                and one.last < index
                and self.ancestry.continues(Position(one.last, one.branch, name))
                for one in pieces_among([name])
            )

        names = [name for name in (*[one.name for one in own], *broken) if is_obsolete(name)]
        self._delete(names)
        with suppress(BackupError):  # the credentials may lack this permission
            self._destination.discard_unfinished(is_obsolete)

    def _files(self) -> tuple[list[Position], set[str], list[str]]:
        """Return the files of this leader's history in order, the names of all files of the other
        histories, and the names of this leader's files that cannot be read."""
        listing = list_destination(self._destination, self._id, self._known)
        stored = listing.series.get(self._id)
        own = [
            one
            for one in (stored.positions() if stored else ())
            if self.ancestry.includes(one)
            if self._names.fullmatch(one.name) or _is_piece(one.name)
        ]
        others = [one for one in listing.histories if not self.ancestry.includes(one.tip)]
        shared = {file.name for one in others for file in one.files}
        shared.update(one.name for one in own if self.ancestry.precedes_move(one))
        if any(one.error for one in others):  # what it needs is unknown
            shared.update(one.name for one in own if one.branch != self.ancestry.branch)
        broken = sorted([*listing.damaged, *listing.unreadable])
        return own, shared, [name for name in broken if self._is_ours(name) or _is_piece(name)]

    def _is_ours(self, backup: str) -> bool:
        branches = (self.ancestry.branch, *self.ancestry.ended)
        return self._names.fullmatch(backup) is not None and branch_of(backup) in branches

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


def _is_piece(name: str) -> bool:
    return not name.endswith(SUFFIX)
