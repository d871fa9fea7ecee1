"""Rebuilds a past state from a scheduled backup and the log after it, and saves it as a backup."""

from __future__ import annotations

import asyncio
import gc
import tempfile
from collections.abc import Callable
from contextlib import aclosing, closing
from importlib.metadata import version
from pathlib import Path

from coord.core.base.levels import HIGHEST_LEVEL, HISTORY_COPY_LEVEL
from coord.node.codec.envelope import to_batch
from coord.node.history.store import ERRORS
from coord.node.recovery.moments import NO_LIMIT, Moment, Route, find_route, iso_time
from coord.node.recovery.offline_backup import parts_of
from coord.node.recovery.replay import Replay
from coord.node.runtime.failed_entry import describe_failed_entry
from coord.pb import backup_pb2 as pb
from coord.storage.backup.ancestry import series_of
from coord.storage.backup.destination import PIECE_SUFFIX, SUFFIX, Destination
from coord.storage.backup.encryption import BackupKey
from coord.storage.backup.errors import BackupError, DamagedBackupError, WrongKeyError
from coord.storage.backup.format import BackupReader
from coord.storage.backup.listing import list_for_restore
from coord.storage.backup.locations import Location, open_destination, split_file
from coord.storage.backup.manifest import QUORUM, BackupInfo, Manifest
from coord.storage.backup.pieces import LogEntry, Piece, read_piece
from coord.storage.backup.saving import save

Progress = Callable[[int, str, int], None]
"""Takes the work that is done, a description of the current step, and the total work."""


async def roll_forward(
    source: str,
    location: Location,
    key: BackupKey | None,
    moment: Moment,
    progress: Progress,
    warn: Callable[[str], None],
) -> tuple[BackupInfo, int]:
    """Write a backup whose `created_unix_ms` is the moment that was reached. Return it, and the
    number of later entries. `source` is a destination, or a file there that selects a history.
    Blocks the event loop for long stretches. Raises BackupError."""
    is_file = source.endswith((SUFFIX, PIECE_SUFFIX))
    folder, chosen = split_file(source) if is_file else (source, "")
    with closing(open_destination(folder)) as place, closing(open_destination(location)) as out:
        listing = list_for_restore(place, series_of(chosen), key)
        for path, problem in listing.problems.items():
            if series_of(path):
                warn(problem)
        route = find_route(listing, moment, folder, chosen)
        if chosen and len(listing.histories) > 1:
            last = route.last.pieces[-1].name if route.last.pieces else max(route.last.backups)
            warn(f"the backups in {folder} have forked; using the history that ends with {last}")
        route.check(moment)
        out.upload(route.backups[0]).abort()  # a wrong path must fail before the long part
        # A new key reaches a full backup before it reaches the log.
        key_id, backups = key.id if key else "", route.period.backups
        readable = [name for name in route.backups if backups[name].key_id == key_id]
        for name in readable or route.backups:
            try:
                info = await _RollForward(place, key, route, name, moment, progress).save(out)
            except DamagedBackupError as error:
                warn(str(error))
            else:
                return info, max(0, route.last.last_index - info.manifest.applied_index)
        raise _no_intact_backup(route, moment)


def _no_intact_backup(route: Route, moment: Moment) -> BackupError:
    cause = "the backup that it needs is damaged"
    if earlier := [one for one in route.earlier if one.backups]:
        return route.unreachable(moment, cause, earlier[-1].until_ms)
    return BackupError(f"cannot restore {moment}: {cause}; use another copy or another backup")


class _RollForward:
    """The replay from the backup `name`. Raises DamagedBackupError only if that file is damaged."""

    def __init__(
        self,
        place: Destination,
        key: BackupKey | None,
        route: Route,
        name: str,
        moment: Moment,
        progress: Progress,
    ) -> None:
        self._place = place
        self._key = key
        self._route = route
        self._name = name
        self._base = route.period.backups[name].manifest
        self._voters = self._base.voters  # as of the last piece that was read
        self._moment = moment
        self._progress = progress
        self._before_index = moment.before_index
        self._index = 0  # of the last entry that was applied or skipped
        self._reached_ms = 0  # the end of the last piece that was applied whole

    async def save(self, out: Destination) -> BackupInfo:
        """An entry's revisions are only known once it is applied, and that cannot be undone. So
        with `before_revision`, a first pass finds the index at which the second one stops."""
        try:
            while (info := await self._pass(out)) is None:
                self._before_index = self._index
                gc.collect()  # the first state
        except ERRORS as error:
            raise BackupError(
                f"cannot use the temporary directory {tempfile.gettempdir()}: {error}; free up "
                "space there, or set TMPDIR"
            ) from error
        return info

    async def _pass(self, out: Destination) -> BackupInfo | None:
        with (
            tempfile.TemporaryDirectory(prefix="coord-replay-") as scratch,
            closing(Replay(Path(scratch))) as replay,
        ):
            self._progress(0, f"loading {self._name}", 1)
            with self._place.reading(self._name) as read:
                replay.load(BackupReader(read, self._place.path(self._name), self._key))
            await self._apply_log(replay)
            state = replay.machine.state
            if state.revision >= self._moment.before_revision:
                return None
            self._progress(0, "writing the backup", 1)
            replay.flush()
            history = replay.history_items if state.level >= HISTORY_COPY_LEVEL else None
            parts = parts_of(state, self._manifest(replay), replay.read_values, history)
            async with aclosing(parts):
                return await save(parts, out, self._key)

    async def _apply_log(self, replay: Replay) -> None:
        moment, first = self._moment, self._base.applied_index
        self._index, self._reached_ms = first, self._base.created_unix_ms
        pieces = [one for one in self._route.period.pieces if one.last >= first]
        cause = ""
        for piece in pieces:
            total = min(pieces[-1].last, self._before_index) - first
            step = f"applying the log at {iso_time(self._reached_ms)}"
            self._progress(self._index - first, step, total)
            await asyncio.sleep(0)  # lets Ctrl-C through
            try:
                manifest, entries = read_piece(self._place, piece, self._key)
            except DamagedBackupError as error:
                if piece.last <= self._index:  # none of its entries is needed
                    continue
                cause = f"{self._place.path(piece.name)} is damaged ({error.cause})"
                break
            except WrongKeyError as error:
                if piece.last <= self._index:
                    continue
                cause = f"the key was changed ({error})"
                break
            except BackupError as error:
                if not isinstance(error.__cause__, FileNotFoundError):
                    raise
                raise BackupError(
                    f"{error}; the cluster may have pruned it, so try again"
                ) from None
            if manifest.level > HIGHEST_LEVEL:
                cause = f"the log continues with the newer rules of coord {manifest.version}"
                break
            self._voters = manifest.voters
            until_ms = moment.until_ms if piece.until_ms > moment.until_ms else NO_LIMIT
            if not self._apply_entries(replay, entries, until_ms):
                return
            self._finish_piece(replay, piece, manifest)
        is_reached = self._reached_ms >= moment.until_ms or self._index + 1 >= self._before_index
        if not is_reached and (cause or moment != Moment()):
            raise self._route.unreachable(moment, cause, self._reached_ms)

    def _apply_entries(self, replay: Replay, entries: list[LogEntry], until_ms: int) -> bool:
        """Return False once the moment is reached, or its revision has been passed."""
        for index, data in entries:
            if index <= self._index:
                continue
            if index >= self._before_index:
                return False
            try:
                batch = to_batch(data)
                if batch.wall_ms > until_ms:
                    return False
                replay.apply(batch)
            except MemoryError:
                raise
            except Exception as error:
                failed = describe_failed_entry(index, data, error)
                raise BackupError(
                    f"{failed.summary}; use the version of coord that the cluster ran, or pass "
                    f"--before-index {index}"
                ) from None
            self._index = index
            if replay.machine.revision >= self._moment.before_revision:
                return False
            if replay.is_full:
                replay.flush()
        return True

    def _finish_piece(self, replay: Replay, piece: Piece, manifest: Manifest) -> None:
        revision = replay.machine.revision
        if manifest.applied_index == piece.last and manifest.revision != revision:
            cause = (
                f"the log up to entry {piece.last} leads to revision {revision} here, but led to "
                f"{manifest.revision} in the cluster, which ran coord {manifest.version}"
            )
            raise self._route.unreachable(self._moment, cause, self._reached_ms)
        self._index = min(piece.last, self._before_index - 1)
        is_later = piece.last > self._base.applied_index  # then even if its date is not
        self._reached_ms = max(0 if is_later else self._base.created_unix_ms, piece.until_ms)
        replay.flush()

    def _manifest(self, replay: Replay) -> pb.BackupManifest:
        """Only committed entries were applied, so this equals a backup taken at that time."""
        state, until_ms = replay.machine.state, self._moment.until_ms
        reached_ms = max(self._reached_ms, state.wall_ms)
        return pb.BackupManifest(
            cluster_id=self._base.cluster_id,
            node_id=self._base.node_id,
            revision=state.revision,
            level=state.level,
            applied_index=self._index,
            created_unix_ms=reached_ms if until_ms == NO_LIMIT else until_ms,
            state_unix_ms=state.wall_ms,
            source=QUORUM,
            max_age_ms=0,
            version=version("coord-store"),
            voters=self._voters,
        )
