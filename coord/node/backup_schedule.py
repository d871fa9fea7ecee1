"""Scheduled backups. Only the leader takes them.

Time is divided into slots of one interval. The log records the last completed slot, so a new or
restarted leader neither repeats nor skips the current one. A leader confirms its leadership before
it publishes a file. If it fails between publishing and recording, its successor finds the file
under the slot's name and records it.

If continuous backup needs a full backup between two slots, the current second is an extra slot."""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing, closing, suppress
from typing import Final

import structlog
from google.protobuf.message import Message

from coord.common.durations import backoff
from coord.core.backups.state import backups_of
from coord.core.base.levels import BACKUPS_LEVEL, HISTORY_COPY_LEVEL
from coord.node.backup_log import LogBackup
from coord.node.codec.backups import BackupKind
from coord.node.codec.commands import decode
from coord.node.config import ServerConfig
from coord.node.rpc.services.backups import backup_parts
from coord.node.rpc.services.context import Backend, accepted
from coord.node.runtime.errors import CallError
from coord.pb import backup_pb2 as pb
from coord.replication.port import NotLeaderError, ReplicationError
from coord.storage.backup.destination import Destination
from coord.storage.backup.encryption import BackupKey, read_key
from coord.storage.backup.errors import BackupError, BackupExistsError
from coord.storage.backup.locations import open_destination
from coord.storage.backup.saving import save
from coord.storage.backup.series import Series

_POLL_S: Final = 0.5
_FIRST_RETRY_MS: Final = 10_000
# A completed slot that lies further ahead than this came from a wrong clock.
_MAX_CLOCK_SKEW_MS: Final = 600_000
_LEVEL_TOO_LOW: Final = (
    "the cluster's upgrade is not complete; run 'coord cluster level raise', and until then use "
    "'coord backup create'"
)


class _HistoryError(Exception):
    """A backup failed after the state, while it read the run history."""


def check_backup_settings(config: ServerConfig) -> None:
    """Raise BackupError if the destination or the key file can never work."""
    if config.backup_destination:
        _key(config)
        open_destination(config.backup_destination).close()


def _key(config: ServerConfig) -> BackupKey | None:
    return None if config.backup_key_file is None else read_key(config.backup_key_file)


class BackupSchedule:
    """The schedule of one node. `wall_ms` returns Unix time."""

    def __init__(
        self,
        config: ServerConfig,
        backend: Backend,
        wall_ms: Callable[[], int],
        continuous: LogBackup | None = None,
    ) -> None:
        self._continuous = continuous
        self._extra_pause_ms = 0  # the least time between the last backup and an extra one
        self._config = config
        self._backend = backend
        self._wall_ms = wall_ms
        self._log = structlog.get_logger("coord.backup")
        self._failures = 0
        self._retry_at = 0.0
        self._done_at_failure = 0  # the last completed slot when this node last failed
        backend.backups.interval_ms = config.backup_interval_ms

    async def run(self) -> None:
        """Take backups until cancelled."""
        while True:
            await self.step()
            await self._backend.leadership.wait_for_change(_POLL_S)

    async def step(self) -> None:
        """Take the backup that is due on this node, if any, and report the outcome."""
        state, loop = self._backend.state, asyncio.get_running_loop()
        if backups_of(state).slot_unix_ms != self._done_at_failure:
            self._clear()  # some leader has completed a backup since
        if not self._backend.leadership.is_ready_leader or state.ctx.on_hold:
            self._reset_backoff()
        elif state.level < BACKUPS_LEVEL:
            if state.revision:  # a new cluster raises its level in a moment
                self._report(_LEVEL_TOO_LOW)
        elif self._due_slot() is not None and loop.time() >= self._retry_at:
            try:
                problem = await self._attempt()
            except NotLeaderError:
                self._reset_backoff()
            except (BackupError, CallError, ReplicationError) as error:
                self._failed(error.message if isinstance(error, CallError) else str(error))
            except Exception as error:  # the schedule must outlive a bug in a library
                self._log.exception("backup.crashed")
                self._failed(f"unexpected {type(error).__name__}; see the leader's log")
            else:
                self._clear()
                if problem:
                    self._report(problem)

    def _due_slot(self) -> int | None:
        now_ms = self._wall_ms()
        slot = now_ms - now_ms % self._config.backup_interval_ms
        done = backups_of(self._backend.state).slot_unix_ms
        if slot > done or done > now_ms + _MAX_CLOCK_SKEW_MS:
            return slot
        extra = now_ms - now_ms % 1_000
        is_needed = self._continuous is not None and self._continuous.needs_backup
        return extra if is_needed and extra > done + self._extra_pause_ms else None

    async def _attempt(self) -> str:
        """Take the backup that is due. Return what it lacks and why, or ""."""
        backend, config = self._backend, self._config
        await backend.replicator.read_barrier()  # a new leader may not have applied the last slot
        slot = self._due_slot()
        if slot is None or backend.state.ctx.on_hold:
            return ""
        if not backups_of(backend.state).series:
            await self._advance(secrets.token_hex(8), 0)
        series_id = backups_of(backend.state).series
        key = await asyncio.to_thread(_key, config)
        with closing(await asyncio.to_thread(open_destination, config.backup_destination)) as place:
            series = Series(place, backend.cluster_id, series_id)
            name = series.name_of(slot)
            # Until an upgrade is complete, the previous release must be able to restore the file.
            history, problem = (
                config.backup_history and backend.state.level >= HISTORY_COPY_LEVEL,
                "",
            )
            try:
                await self._store(place, series, name, key, history=history)
            except _HistoryError as error:
                await self._store(place, series, name, key, history=False)
                problem = (
                    f"the state was saved, but not the run history ({error}); check the disk of "
                    f"node {backend.node_id}, or set backup_history = false"
                )
            manifest = await asyncio.to_thread(series.read_back, name, key)
            record = pb.RecordBackupRequest(
                revision=manifest.revision,
                created_unix_ms=manifest.created_unix_ms,
                node_id=manifest.node_id,
            )
            await self._submit(BackupKind.RECORD_BACKUP, record)
            await self._advance(series_id, slot)
            self._log.info("backup.stored", path=place.path(name), revision=manifest.revision)
            self._stored(slot)
            for pruned in await asyncio.to_thread(
                series.prune, name, config.backup_keep, key, history=history
            ):
                self._log.info("backup.pruned", path=place.path(pruned))
            await asyncio.to_thread(series.prune_log, name, config.backup_keep)
        return problem

    def _stored(self, slot: int) -> None:
        """Extra backups become rarer, or a lasting fault would soon replace all the older ones."""
        is_extra = slot % self._config.backup_interval_ms
        self._extra_pause_ms = max(_FIRST_RETRY_MS, 4 * self._extra_pause_ms) if is_extra else 0
        if self._continuous is not None:
            self._continuous.backup_stored()

    async def _store(
        self, place: Destination, series: Series, name: str, key: BackupKey | None, *, history: bool
    ) -> None:
        """Write the slot's file, unless an earlier attempt has done so."""
        if await asyncio.to_thread(place.exists, name):
            return
        try:
            await asyncio.to_thread(series.discard_unfinished, name)
        except BackupError as error:  # a new directory, or credentials without this permission
            self._log.debug("backup.cleanup_failed", why=str(error))
        barrier = self._backend.replicator.read_barrier
        with suppress(BackupExistsError):
            async with aclosing(self._parts_while_leading(name, key, history)) as parts:
                await save(parts, place, key, name=name, before_commit=barrier)

    async def _parts_while_leading(
        self, name: str, key: BackupKey | None, history: bool
    ) -> AsyncGenerator[pb.BackupPart]:
        backend, leadership = self._backend, self._backend.leadership
        await backend.replicator.read_barrier()
        term, now_ms = leadership.term, self._wall_ms()
        copy = backup_parts(backend, is_current=True, unix_ms=now_ms, history=history)
        in_history = False  # its first item arrives before anything is read from the disk
        try:
            async with aclosing(copy) as parts:
                async for part in parts:
                    if not leadership.is_leader or leadership.term != term:
                        break
                    if self._continuous is not None and part.HasField("manifest"):
                        self._continuous.backup_began(name, part.manifest.applied_index, key)
                    in_history = bool(part.history)
                    yield part
                else:
                    return
        except Exception as error:
            if not in_history:
                raise
            why = error.message if isinstance(error, CallError) else repr(error)
            raise _HistoryError(why) from error
        raise NotLeaderError(leadership.leader_id)

    async def _advance(self, series_id: str, slot: int) -> None:
        request = pb.AdvanceBackupScheduleRequest(series=series_id, slot_unix_ms=slot)
        await self._submit(BackupKind.ADVANCE_BACKUP_SCHEDULE, request)

    async def _submit(self, kind: BackupKind, request: Message) -> None:
        if not self._backend.leadership.is_leader:
            raise NotLeaderError(self._backend.leadership.leader_id)
        raw = request.SerializeToString()
        accepted(await self._backend.proposer.submit(kind, raw, decode(kind, raw)))

    def _failed(self, why: str) -> None:
        wait_ms = backoff(_FIRST_RETRY_MS, self._config.backup_interval_ms, min(self._failures, 6))
        self._failures += 1
        self._retry_at = asyncio.get_running_loop().time() + wait_ms / 1000
        self._report(why)

    def _report(self, why: str) -> None:
        self._done_at_failure = backups_of(self._backend.state).slot_unix_ms
        self._backend.backups.schedule_failure.set(why, self._wall_ms())

    def _clear(self) -> None:
        self._backend.backups.schedule_failure.set("")
        self._reset_backoff()

    def _reset_backoff(self) -> None:
        self._failures, self._retry_at = 0, 0.0
