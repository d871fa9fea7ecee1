"""A leader's own history in the backup destination, and the forks from it.

The leader commits a branch ID before it writes its first file (`coord.storage.backup.ancestry`).
The replicated state then says which files lead to this cluster, and which a copy has written."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from typing import Any, Final

import structlog
from google.protobuf.message import Message

from coord.common.records import dataclass
from coord.core.backups.commands import MAX_BRANCHES
from coord.core.backups.state import backups_of
from coord.core.base.levels import BACKUP_POLICY_LEVEL
from coord.core.cluster.hold import revision_after_restore
from coord.node.backup_presence import Presence
from coord.node.backup_sites import digest_of, find_sites
from coord.node.codec.backups import BackupKind
from coord.node.codec.commands import decode
from coord.node.config import ServerConfig
from coord.node.rpc.services.context import Backend, accepted
from coord.node.runtime.errors import CallError
from coord.pb import backup_pb2 as pb
from coord.replication.port import KeepsLog, NotLeaderError, ReplicationError
from coord.storage.backup.ancestry import Ancestry, Position, new_branch, series_of
from coord.storage.backup.destination import SUFFIX, Destination
from coord.storage.backup.errors import BackupError
from coord.storage.backup.histories import History, SeriesFiles, current_among, record_of
from coord.storage.backup.listing import Headers, Listing, list_destination
from coord.storage.backup.store import BackupStore

_RETRY_S: Final = 1.0
_IDLE_S: Final = 3_600.0
# Between two listings. It grows with their length: five minutes for a day of 10-second pieces.
_WATCH_S: Final = 15.0
_WATCH_S_PER_FILE: Final = 0.03
NO_KEY: Final = (
    "this cluster's backups are encrypted, but {} has no backup_key_file, so it stores none; give "
    "it the key, or set backup_unencrypted = true to stop encrypting"
)

log = structlog.get_logger("coord.backup")


@dataclass(frozen=True, slots=True)
class Survey:
    """What the leader of `term` found in the destination.

    Attributes:
        own: The files that lead to this cluster's state.
        shared: The names of the files in the other histories of the series, and of those from
            before an unconfirmed move.
        taken: The names of all backups of the series, whether readable or not.
        ancestry: For the header of the next backup.
    """

    term: int
    own: History
    shared: set[str]
    taken: set[str]
    ancestry: Ancestry


class BackupHistory:
    """`needs_backup` is set while the destination does not show that this cluster has continued
    alongside another one. A restore would then choose the other. It is also set until the
    destination shows that a move was confirmed."""

    def __init__(self, config: ServerConfig, backend: Backend, store: BackupStore) -> None:
        self.needs_backup = False
        self.headers: Headers = {}
        self.presence = Presence(backend, digest_of(store.path("_")))
        self._config = config
        self._backend = backend
        self._store = store
        self._opened: dict[int, Ancestry] = {}  # by term, only the last one
        self._watched = 0, 0  # the level and `moved_at`: a change to them must not wait
        self._watch_at = 0.0

    def ancestry(self, term: int) -> Ancestry | None:
        """Return the ancestry of the files that this node writes for its leadership in a term, or
        None until a survey has begun its branch."""
        return self._opened.get(term)

    def reset(self) -> None:
        """Drop what only a leader knows."""
        activity = self._backend.backups
        activity.is_forked = activity.is_moved = self.needs_backup = False
        self.presence.reset()
        self._watch_at = 0.0

    def backup_stored(self) -> None:
        self.needs_backup, self._watch_at = False, 0.0

    async def watch(self) -> None:
        """Survey the destination if that is due. The backups themselves report store errors."""
        now = asyncio.get_running_loop().time()
        backups = backups_of(self._backend.state)
        watched = self._backend.state.level, backups.policy.moved_at
        if backups.series and (now >= self._watch_at or watched != self._watched):
            self._watch_at, self._watched = now + _WATCH_S, watched
            try:
                await self.survey(to_write=False)
            except (BackupError, CallError, ReplicationError) as error:
                log.debug("backup.watch_failed", why=str(error))
            except Exception:  # the schedule must outlive a bug in a library
                log.exception("backup.crashed")

    async def survey(self, *, to_write: bool = True) -> Survey:
        """List the destination, report a fork or a missing file, and update the cluster's policy.
        With `to_write`, also begin this leader's branch, without which it stores nothing. Raises
        BackupError, CallError and ReplicationError."""
        backend, term = self._backend, self._backend.leadership.term
        await self._record_sites(term, ask_anyway=not to_write)
        expected = self.presence.expected()
        listing = await self._store.run(self._list)
        await _confirm(backend, term)  # so no file in the listing is from a later leader
        await end_previous_branch(backend)
        self.presence.check(expected, listing)
        series, applied = backups_of(backend.state).series, _applied_index(backend)
        ancestry = self._ancestry_in_state(term, applied)

        def is_own(file: Position) -> bool:
            return ancestry.includes(file) and file.last <= applied

        stored = listing.series.get(series) or SeriesFiles(series, {}, {}, [])
        own = await self._store.in_thread(
            lambda: stored.history(list(filter(is_own, stored.positions())), None)
        )
        others = [one for one in listing.histories if one.series == series and not is_own(one.tip)]
        shared = {file.name for one in others for file in one.files}
        before_move = {one.name for one in own.files if ancestry.precedes_move(one)}
        shared |= before_move
        self._report(listing, own, others, shared)
        self._report_move(bool(before_move))
        if not ancestry.moved_at:
            self.needs_backup |= any(
                one.is_moved and one.series == series and is_own(one.tip)
                for one in listing.histories
            )
        broken = [one for one in (*listing.damaged, *listing.unreadable) if one.endswith(SUFFIX)]
        taken = {*stored.backups, *[name for name in broken if series_of(name) == series]}
        replaces = self._replaces(listing, own, is_first=not taken)
        earlier = [one for one in listing.histories if one.tip_key in (replaces or ())]
        backend.backups.found_encrypted = any(
            info.key_id for one in (own, *earlier) for info in one.backups.values()
        )
        await self._record_settings()
        files = sum(len(one.files) for one in listing.histories)
        self._watch_at = asyncio.get_running_loop().time() + _WATCH_S + files * _WATCH_S_PER_FILE
        if to_write:
            if lacks_key(self._config, backend):
                raise BackupError(NO_KEY.format(backend.node_id))
            if backups_of(backend.state).branches.current != ancestry.branch:
                is_complete = series not in map(series_of, listing.unreadable)
                floor = await self._store.in_thread(
                    lambda: ancestry.next_floor(
                        stored.positions(), MAX_BRANCHES, is_complete=is_complete
                    )
                )
                await _switch(backend, term, ancestry.branch, floor)
            await _confirm(backend, term)
            # The other kind of backup may have begun the branch first.
            ancestry = self._ancestry_in_state(term, applied)
            self._opened = {term: ancestry}
        return Survey(term, own, shared, taken, replace(ancestry, replaces=replaces))

    async def _record_sites(self, term: int, *, ask_anyway: bool) -> None:
        backend = self._backend
        if backend.state.level < BACKUP_POLICY_LEVEL:
            return
        recorded = backups_of(backend.state).policy.sites
        sites, has_moved = await find_sites(backend, ask_anyway=ask_anyway)
        if sites and sites != dict(recorded):
            await _confirm(backend, term)
            moved_at = _applied_index(backend) if has_moved else 0
            await update_policy(backend, sites=sites, moved_at=moved_at)

    async def _record_settings(self) -> None:
        """This precedes the first file, so that every backup of the state includes it."""
        config, backend = self._config, self._backend
        policy = backups_of(backend.state).policy
        is_encrypted = config.backup_key_file is not None or lacks_key(config, backend)
        if (policy.is_scheduled, policy.is_encrypted) != (True, is_encrypted):
            await update_policy(backend, is_scheduled=True, is_encrypted=is_encrypted)

    def _report_move(self, is_moved: bool) -> None:
        if is_moved and not self._backend.backups.is_moved:
            log.warning(
                "backup.moved", advice="unless this is a copy, run coord backup confirm-move"
            )
        self._backend.backups.is_moved = is_moved

    def _list(self, place: Destination) -> Listing:
        try:
            return list_destination(place, known=self.headers)
        except BackupError as error:
            # The first upload creates the directory, or says what is wrong with the path.
            if isinstance(error.__cause__, FileNotFoundError | NotADirectoryError):
                return Listing()
            raise

    def _ancestry_in_state(self, term: int, applied: int) -> Ancestry:
        """Return this leader's ancestry, with a new branch ID if it has none yet."""
        backups = backups_of(self._backend.state)
        branches = backups.branches
        branch = branches.current if branches.term == term else ""
        ended = dict(branches.ended) or {"": applied}
        return Ancestry(
            branch or new_branch(), ended, branches.floor, moved_at=backups.policy.moved_at
        )

    def _report(
        self, listing: Listing, own: History, others: list[History], shared: set[str]
    ) -> None:
        kin = [one for one in listing.histories if one.series == own.series and one.backups]
        other_series = [one for one in listing.histories if one.series != own.series]
        current = current_among(listing.histories)
        rivals = [one for one in others if one in current] + [
            one
            for one in other_series
            if one in current and one.backups and any(map(one.is_related, kin))
        ]
        is_replaced = any(
            rival.succeeds(one) for rival in rivals for one in kin if one not in others
        )
        self.needs_backup = is_replaced or (bool(others) and shared.issuperset(own.backups))
        activity = self._backend.backups
        if rivals and not activity.is_forked:
            log.warning("backup.forked", other_files=[one.tip.name for one in rivals])
        activity.is_forked = bool(rivals)

    def _replaces(self, listing: Listing, own: History, *, is_first: bool) -> dict[str, int] | None:
        """A restored cluster succeeds what it finds at its first backup in a destination. Its later
        backups repeat that record."""
        backend = self._backend
        if not revision_after_restore(backend.state.settings):
            return None
        if own.replaces is not None:
            return dict(own.replaces)
        others = [one for one in listing.histories if one.series != own.series]
        if is_first:
            unreadable = [name for name in listing.unreadable if series_of(name) != own.series]
            replaced = [one for one in others if one.cluster_id in ("", backend.cluster_id)]
            return record_of(replaced, unreadable)
        kin = [one for one in listing.histories if one.series == own.series]
        # Stored backups that have no branch lack that record, so it is derived from them.
        if any(one.backups for one in kin) and not listing.unreadable:
            return record_of([other for other in others if any(one.succeeds(other) for one in kin)])
        return None


def needs_key(backend: Backend) -> bool:
    """Return whether the cluster's backups must be encrypted. Until it has recorded a schedule, as
    after an upgrade or a restore, the files in the destination count too."""
    policy = backups_of(backend.state).policy
    return policy.is_encrypted or (not policy.is_scheduled and backend.backups.found_encrypted)


def lacks_key(config: ServerConfig, backend: Backend) -> bool:
    """Return whether this node must store nothing, because it has no key."""
    return config.backup_key_file is None and not config.backup_unencrypted and needs_key(backend)


async def update_policy(backend: Backend, **fields: Any) -> None:
    """Commit an UpdateBackupPolicyRequest, if the cluster's level allows it. Raises CallError and
    ReplicationError."""
    if backend.state.level >= BACKUP_POLICY_LEVEL:
        request = pb.UpdateBackupPolicyRequest(**fields)
        await submit(backend, BackupKind.UPDATE_BACKUP_POLICY, request)


async def end_branches(backend: Backend) -> None:
    """Run `end_previous_branch` after each election, until cancelled. A node without backup
    settings does this too, because its log may not show the end once it has them."""
    while True:
        pause_s, term = _IDLE_S, backend.leadership.term
        if backend.leadership.is_ready_leader:
            try:
                await end_previous_branch(backend)
            except CallError, ReplicationError:
                pause_s = _RETRY_S
            if term != backend.leadership.term:
                continue
        await backend.leadership.wait_for_change(pause_s)


async def end_previous_branch(backend: Backend) -> None:
    """Record where an earlier leader's branch ended. Raises CallError and ReplicationError."""
    branches, term = backups_of(backend.state).branches, backend.leadership.term
    # A restore is about to clear the branches of the old cluster.
    if branches.current and branches.term < term and not backend.state.ctx.restoring:
        await _switch(backend, term, "")


async def submit(backend: Backend, kind: BackupKind, request: Message) -> None:
    """Commit a command about backups. Raises CallError and ReplicationError."""
    if not backend.leadership.is_leader:
        raise NotLeaderError(backend.leadership.leader_id)
    raw = request.SerializeToString()
    accepted(await backend.proposer.submit(kind, raw, decode(kind, raw)))


async def _switch(backend: Backend, term: int, branch: str, floor: int = 0) -> None:
    await _confirm(backend, term)
    previous, raft_log = backups_of(backend.state).branches, backend.replicator
    # Not the current index: a copy's own entries already follow the last one of that leader.
    if previous.current and isinstance(raft_log, KeepsLog):
        end = raft_log.end_of_term(previous.term)
    else:
        end = _applied_index(backend)
    request = pb.SwitchBackupBranchRequest(branch=branch, term=term, previous_end=end, floor=floor)
    await submit(backend, BackupKind.SWITCH_BACKUP_BRANCH, request)


async def _confirm(backend: Backend, term: int) -> None:
    await backend.replicator.read_barrier()
    if backend.replicator.status().term != term:
        raise NotLeaderError(backend.leadership.leader_id)


def _applied_index(backend: Backend) -> int:
    return backend.replicator.status().applied_index
