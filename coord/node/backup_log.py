"""Continuous backup: the leader copies committed log entries to the backups' destination.

The destination is the only record of the progress. A new leader lists it, and continues after the
last piece of its own history if its log has that entry. Otherwise it asks the schedule for a full
backup, with which a new chain begins (`coord.storage.backup.pieces`). Writes never wait for it."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import field
from typing import Final, TypeVar

import structlog

from coord.common.records import dataclass
from coord.core.backups.state import backups_of
from coord.node.backup_history import BackupHistory
from coord.node.codec.envelope import decode_envelope
from coord.node.config import ServerConfig
from coord.node.rpc.services.context import Backend
from coord.node.rpc.version import VERSION
from coord.node.runtime.errors import CallError
from coord.replication.membership import voters_setting
from coord.replication.port import AppliedEntry, KeepsLog, NotLeaderError, ReplicationError, Role
from coord.storage.backup.destination import Destination
from coord.storage.backup.encryption import BackupKey
from coord.storage.backup.errors import BackupError
from coord.storage.backup.manifest import LOG, Manifest
from coord.storage.backup.pieces import Piece, write_piece
from coord.storage.backup.store import BackupStore

T = TypeVar("T")

_POLL_S: Final = 0.1
_PIECE_BYTES: Final = 8 * 1024 * 1024  # this much is stored without waiting for the interval
_MIN_PIECE_ENTRIES: Final = 100
_MAX_PENDING_BYTES: Final = 32 * 1024 * 1024
_ENTRY_OVERHEAD_BYTES: Final = 16  # so that small entries count too
_MAX_RETRY_S: Final = 10.0
_SLOW_S: Final = 20.0
_LAST_PIECE_S: Final = 2.0  # by which a slow destination can delay a shutdown

log = structlog.get_logger("coord.backup")


@dataclass(slots=True)
class _Chain:
    """The chain that this node extends. `end` is its last stored piece, or an empty one at its
    start. The `pending` entries follow it, and stay here if the log drops them. `oldest_backup` is
    empty until the destination has been listed. This node leads in `term`."""

    end: Piece
    key: BackupKey | None
    term: int
    oldest_backup: str = ""
    pending: list[AppliedEntry] = field(default_factory=list)
    pending_bytes: int = 0
    is_cut_off: bool = False  # the log lacks what follows `pending`

    @property
    def position(self) -> tuple[int, int]:
        """The index and term of the last entry that is stored or pending."""
        if not self.pending:
            return self.end.last, self.end.term
        return self.pending[-1].at, self.pending[-1].term


class LogBackup:
    """The continuous backup of one node. The schedule takes a full backup while `needs_backup` is
    set, and reports each one with `backup_began` and `backup_stored`."""

    def __init__(
        self, config: ServerConfig, backend: Backend, raft_log: KeepsLog, store: BackupStore
    ) -> None:
        self.needs_backup = False
        self.history = BackupHistory(config, backend, store)
        self._config = config
        self._backend = backend
        self._raft_log = raft_log
        self._backup_store = store
        self._activity = backend.backups
        self._activity.log_interval_ms = config.backup_log_interval_ms
        self._chain: _Chain | None = None
        self._due = 0.0
        self._has_failed = False
        backend.state_machine.on_snapshot(self._snapshot_began)

    def backup_began(self, name: str, index: int, key: BackupKey | None) -> None:
        """Begin a chain at a backup of the current state, if one is needed."""
        backend = self._backend
        is_first = not backups_of(backend.state).slot_unix_ms
        if self.needs_backup or is_first:
            start = Piece(name, index, index, backend.leadership.term, backend.state.wall_ms)
            self._chain, self.needs_backup, self._due = _Chain(start, key, start.term), True, 0.0

    def backup_stored(self) -> None:
        """Store the entries up to the new backup, and then list the destination again."""
        self.needs_backup, self._due = False, 0.0
        if self._chain is not None:
            self._chain.oldest_backup = ""

    def _snapshot_began(self) -> None:
        """Compaction or a wipe may follow, and a wipe also empties the successor's log."""
        self._collect(self._chain)
        self._due = 0.0

    async def run(self) -> None:
        """Store the log whenever this node leads, until cancelled."""
        leadership = self._backend.leadership
        try:
            while True:
                if leadership.is_ready_leader:
                    await self._lead()
                    await self._finish()
                else:
                    await leadership.wait_for_change(_MAX_RETRY_S)
        finally:
            await self._finish()

    async def _lead(self) -> None:
        leadership = self._backend.leadership
        term, self._due = leadership.term, 0.0
        while leadership.is_leader and leadership.term == term:
            self._collect(self._chain)
            if self._is_due():
                await self._step()
            await leadership.wait_for_change(_POLL_S)

    async def _finish(self) -> None:
        """Store a last piece. After a shutdown or the loss of the others, no successor will."""
        if self._chain is not None:
            with suppress(Exception):
                async with asyncio.timeout(_LAST_PIECE_S):
                    await self._store(self._chain, 0)
        self._leave_chain("")

    def _is_due(self) -> bool:
        state, chain = self._backend.state, self._chain
        if chain is None and (state.ctx.on_hold or not backups_of(state).slot_unix_ms):
            return False  # the first scheduled backup will begin a chain
        # A successor's log must reach back to the last piece, even just after its compaction.
        is_full = chain is not None and (
            chain.pending_bytes >= _PIECE_BYTES
            or len(chain.pending) >= max(self._config.keep_entries // 2, _MIN_PIECE_ENTRIES)
        )
        return asyncio.get_running_loop().time() >= self._due or (is_full and not self._has_failed)

    async def _step(self) -> None:
        now = asyncio.get_running_loop().time
        self._due = now() + self._config.backup_log_interval_ms / 1000
        self._has_failed = True
        try:
            await self._extend()
            self._has_failed = False
        except NotLeaderError:
            pass
        except (BackupError, CallError, ReplicationError) as error:
            self._report(error.message if isinstance(error, CallError) else str(error))
        except Exception as error:  # this job must outlive a bug in a library
            log.exception("backup.crashed")
            self._report(f"unexpected {type(error).__name__}; see the leader's log")
        if self._has_failed:
            self._due = min(self._due, now() + _MAX_RETRY_S)

    async def _extend(self) -> None:
        """Store a piece, and check that it can be restored."""
        key = await self._watched(self._backup_store.key())
        if self._chain is None and not self.needs_backup:
            await self._find_chain(key)
        if (chain := self._chain) is None:
            return
        if self.history.ancestry(chain.term) is None:  # its term has no branch yet
            await self._watched(self.history.survey())
        await self._store(chain, await self._confirmed_time())
        if self.needs_backup or chain is not self._chain:
            return
        if chain.is_cut_off and not chain.pending:
            self._begin_again(f"the log no longer has the entries after index {chain.end.last}")
        elif key != chain.key:
            self._begin_again("")
        elif not (name := chain.oldest_backup) or not await self._in_thread(
            lambda place: place.exists(name)
        ):
            await self._find_chain(key)
        if chain is self._chain:
            self._activity.restorable_until_ms = chain.end.until_ms
            self._report("")

    async def _find_chain(self, key: BackupKey | None) -> None:
        """List the destination, and continue its last period if that can be restored."""
        survey = await self._watched(self.history.survey())
        periods = [one for one in survey.own.periods if one.pieces]
        # A side of a fork gets a backup of its own, with which the operator can select it.
        if not periods or (self._chain is None and periods[-1].pieces[-1].name in survey.shared):
            self._begin_again("")
            return
        end, backups = periods[-1].pieces[-1], periods[-1].backups
        chain = self._chain or _Chain(end, key, survey.term)
        if not backups or end.chain != chain.end.chain:
            self._begin_again("the destination lacks a backup or a log file")
        elif any(info.key_id != (key.id if key else "") for info in backups.values()):
            self._begin_again("")
        else:
            self._chain, chain.oldest_backup = chain, next(iter(backups))
            self._activity.restorable_from_ms = periods[-1].from_ms
            self._activity.restorable_until_ms = periods[-1].until_ms

    def _begin_again(self, fault: str) -> None:
        self._leave_chain(fault and f"{fault}; it resumes after a new full backup")
        self.needs_backup = True

    def _leave_chain(self, why: str) -> None:
        self._chain, self.needs_backup = None, False
        self._activity.restorable_from_ms = self._activity.restorable_until_ms = 0
        self._report(why)

    def _collect(self, chain: _Chain | None) -> None:
        """Add newly applied entries to the pending ones, as far as they fit."""
        while chain is not None and (space := _MAX_PENDING_BYTES - chain.pending_bytes) > 0:
            entries = self._raft_log.applied_after(*chain.position, space)
            chain.is_cut_off = entries is None
            if not entries:
                return
            chain.pending += entries
            chain.pending_bytes += _size(entries)

    async def _confirmed_time(self) -> int:
        """Return a time at which nothing was acknowledged that this node has not applied, or 0."""
        now_ms = self._backend.clock.wall_ms()
        try:
            await self._backend.replicator.read_barrier()
        except ReplicationError:
            return 0
        return now_ms

    async def _store(self, chain: _Chain, confirmed_ms: int) -> None:
        self._collect(chain)
        if (ancestry := self.history.ancestry(chain.term)) is None:
            return
        # A deposed leader may have applied entries that follow the end of its branch.
        taken = [one for one in chain.pending if one.term <= chain.term]
        index, term = (taken[-1].at, taken[-1].term) if taken else (chain.end.last, chain.end.term)
        # A replica that failed within an entry does not lead.
        status = self._backend.replicator.status()
        is_current = (
            status.role is Role.LEADER and index == status.applied_index and not chain.is_cut_off
        )
        manifest = self._manifest(index if is_current else 0)
        until_ms = max(confirmed_ms if is_current else 0, _last_time(taken))
        if not taken and not until_ms:
            return
        until_ms = until_ms or chain.end.until_ms
        piece = Piece(chain.end.chain, chain.end.last, index, term, until_ms, ancestry.branch)
        entries = [(one.at, one.data) for one in taken if one.data is not None]
        await self._in_thread(
            lambda place: write_piece(place, piece, manifest, entries, chain.key, ancestry)
        )
        chain.end = piece
        self.history.presence.piece_stored(chain.term, piece)
        del chain.pending[: len(taken)]
        chain.pending_bytes -= _size(taken)

    def _manifest(self, index: int) -> Manifest:
        backend, state = self._backend, self._backend.state
        return Manifest(
            cluster_id=backend.cluster_id,
            node_id=backend.node_id,
            revision=state.revision,
            level=state.level,
            applied_index=index,
            created_unix_ms=backend.clock.wall_ms(),
            state_unix_ms=state.wall_ms,
            source=LOG,
            max_age_ms=None,
            version=VERSION,
            voters=voters_setting(backend.replicator.status().members),
        )

    async def _in_thread(self, job: Callable[[Destination], T]) -> T:
        return await self._watched(self._backup_store.run(job))

    async def _watched(self, call: Awaitable[T]) -> T:
        """Await a call to the store, and report it if it takes too long."""
        slow = f"the destination has not responded for {_SLOW_S:g} s"
        alarm = asyncio.get_running_loop().call_later(_SLOW_S, self._report, slow)
        try:
            return await call
        finally:
            alarm.cancel()

    def _report(self, why: str) -> None:
        self._activity.log_failure.set(
            why and f"continuous backup: {why}", self._backend.clock.wall_ms()
        )


def _size(entries: list[AppliedEntry]) -> int:
    return sum([len(one.data or b"") + _ENTRY_OVERHEAD_BYTES for one in entries])


def _last_time(entries: list[AppliedEntry]) -> int:
    """Return the Unix time of the last entry that has one, or 0."""
    for one in reversed(entries):
        if one.data is not None:
            return decode_envelope(one.data).wall_ms
    return 0
