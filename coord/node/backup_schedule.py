"""Scheduled backups. Only the leader takes them.

Time is divided into slots of one interval. The log records the last completed slot, so a new or
restarted leader neither repeats nor skips the current one. A leader confirms its leadership before
it publishes a file. If it fails between publishing and recording, its successor finds the file
of that slot and records it.

If continuous backup or a fork needs a backup between two slots, the current second becomes an extra
slot."""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing, suppress
from typing import Final

import structlog

from coord.common.durations import backoff
from coord.core.backups.state import backups_of
from coord.node.backup_history import BackupHistory, Survey, submit, update_policy
from coord.node.backup_log import LogBackup
from coord.node.backup_settings import store_of
from coord.node.codec.backups import BackupKind
from coord.node.config import ServerConfig
from coord.node.rpc.services.backups import backup_parts
from coord.node.rpc.services.context import Backend
from coord.node.runtime.errors import CallError
from coord.pb import backup_pb2 as pb
from coord.replication.port import CLOCK_ALARM, NotLeaderError, ReplicationError
from coord.storage.backup.ancestry import branch_of
from coord.storage.backup.destination import Destination
from coord.storage.backup.encryption import BackupKey
from coord.storage.backup.errors import BackupError, BackupExistsError
from coord.storage.backup.saving import save
from coord.storage.backup.series import Series
from coord.storage.backup.store import BackupStore

_POLL_S: Final = 0.5
_FIRST_RETRY_MS: Final = 10_000
_HAND_OVER_PAUSES_S: Final = 30.0, 3_600.0  # the first and the longest: every clock may be wrong
# S3's error code. It also shows a wrong clock that no majority of the voters can overrule.
_S3_REJECTS_TIME: Final = "RequestTimeTooSkewed"
# A completed slot that lies further ahead than this came from a wrong clock.
_MAX_CLOCK_SKEW_MS: Final = 600_000
_NOT_PRUNED: Final = (
    "the backup was stored, but some old files remain: {}. If a retention lock protects them, "
    "raise backup_keep until it covers the lock's period"
)


class _HistoryError(Exception):
    """A backup failed after the state, while it read the run history."""


class BackupSchedule:
    """The schedule of one node. `wall_ms` returns Unix time. `store` defaults to a client of the
    configured destination."""

    def __init__(
        self,
        config: ServerConfig,
        backend: Backend,
        wall_ms: Callable[[], int],
        continuous: LogBackup | None = None,
        store: BackupStore | None = None,
    ) -> None:
        self._backup_store = store or store_of(config)
        self._continuous = continuous
        self._history = (
            continuous.history if continuous else BackupHistory(config, backend, self._backup_store)
        )
        self._pruned_in_branch = ""
        self._hand_overs = 0
        self._hand_over_at = 0.0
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
            await self._hand_over_if_clock_is_wrong()
            await self._backend.leadership.wait_for_change(_POLL_S)

    async def step(self) -> None:
        """Take the backup that is due on this node, if any, and report the outcome."""
        state, loop = self._backend.state, asyncio.get_running_loop()
        self._drop_outdated_alarms()
        if not self._backend.leadership.is_ready_leader or state.ctx.on_hold:
            self._reset_backoff()
            self._history.reset()
        elif self._due_slot() is None:
            await self._history.watch()
        elif loop.time() >= self._retry_at:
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

    def _drop_outdated_alarms(self) -> None:
        """Some leader may have completed a backup since they were raised."""
        if backups_of(self._backend.state).slot_unix_ms != self._done_at_failure:
            self._clear()

    async def _hand_over_if_clock_is_wrong(self) -> None:
        """A store checks the time of a request, and TLS that of a certificate. Both use the
        machine's clock, even if the majority's time has replaced it elsewhere."""
        backend, now = self._backend, asyncio.get_running_loop().time()
        error = backend.backups.failure.error
        if not error or not backend.leadership.is_leader or now < self._hand_over_at:
            return
        status = backend.replicator.status()
        peers = [m.node_id for m in status.members if not m.learner and m.node_id != status.node_id]
        if peers and (CLOCK_ALARM in status.alarms or _S3_REJECTS_TIME in error):
            # The usual choice may have a wrong clock too, and would then hand back each time.
            targets = [None, *sorted(peers)]
            target = targets[self._hand_overs % len(targets)]
            self._hand_over_at = now + backoff(*_HAND_OVER_PAUSES_S, min(self._hand_overs, 10))
            self._hand_overs += 1
            self._log.warning("backup.handing_over", why="backups fail, and the clock is wrong")
            with suppress(ReplicationError):
                await backend.replicator.transfer_leadership(target)

    def _due_slot(self) -> int | None:
        now_ms = self._wall_ms()
        slot = now_ms - now_ms % self._config.backup_interval_ms
        done = backups_of(self._backend.state).slot_unix_ms
        if slot > done or done > now_ms + _MAX_CLOCK_SKEW_MS:
            return slot
        extra = now_ms - now_ms % 1_000
        is_needed = any(one and one.needs_backup for one in (self._continuous, self._history))
        return extra if is_needed and extra > done + self._extra_pause_ms else None

    async def _attempt(self) -> str:
        """Take the backup that is due. Return what it lacks and why, or ""."""
        backend = self._backend
        await backend.replicator.read_barrier()  # a new leader may not have applied the last slot
        slot = self._due_slot()
        if slot is None or backend.state.ctx.on_hold:
            return ""
        if not backups_of(backend.state).series:
            await self._advance(secrets.token_hex(8), 0)
        key = await self._backup_store.key()
        survey = await self._history.survey()
        if self._history.needs_backup:  # only an entry that the other side lacks shows the fork
            last = backups_of(backend.state)
            await self._advance(last.series, last.slot_unix_ms)
        return await self._backup_store.use(lambda place: self._take(place, survey, slot, key))

    async def _take(
        self, place: Destination, survey: Survey, slot: int, key: BackupKey | None
    ) -> str:
        backend, config, in_thread = self._backend, self._config, self._backup_store.in_thread
        series_id = backups_of(backend.state).series
        series = Series(
            place, backend.cluster_id, series_id, survey.ancestry, self._history.headers
        )
        name, problem = _name_for(slot, series, survey), ""
        history = config.backup_history
        try:
            await self._store(place, series, survey.term, name, key, history=history)
        except _HistoryError as error:
            await self._store(place, series, survey.term, name, key, history=False)
            problem = (
                f"the state was saved, but not the run history ({error}); check the disk of "
                f"node {backend.node_id}, or set backup_history = false"
            )
        manifest = await in_thread(lambda: series.read_back(name, key))
        presence = self._history.presence
        presence.backup_stored(survey.term, name)
        await update_policy(backend, last_file=name, destination=presence.destination)
        record = pb.RecordBackupRequest(
            revision=manifest.revision,
            created_unix_ms=manifest.created_unix_ms,
            node_id=manifest.node_id,
        )
        await submit(backend, BackupKind.RECORD_BACKUP, record)
        await self._advance(series_id, slot)
        self._log.info("backup.stored", path=place.path(name), revision=manifest.revision)
        self._stored(slot)
        # A new leader may be a copy. It spares all backups of the original until that has had an
        # interval in which to show the fork.
        keep = config.backup_keep + (survey.ancestry.branch != self._pruned_in_branch)
        self._pruned_in_branch = survey.ancestry.branch
        for pruned in await in_thread(lambda: series.prune(name, keep, key, history=history)):
            self._log.info("backup.pruned", path=place.path(pruned))
        await in_thread(lambda: series.prune_log(name, keep))
        return problem or (series.prune_error and _NOT_PRUNED.format(series.prune_error))

    def _stored(self, slot: int) -> None:
        """Extra backups become rarer, or a lasting fault would soon replace all the older ones."""
        is_extra = slot % self._config.backup_interval_ms
        self._extra_pause_ms = max(_FIRST_RETRY_MS, 4 * self._extra_pause_ms) if is_extra else 0
        self._hand_overs = 0
        self._history.backup_stored()
        if self._continuous is not None:
            self._continuous.backup_stored()

    async def _store(
        self,
        place: Destination,
        series: Series,
        term: int,
        name: str,
        key: BackupKey | None,
        *,
        history: bool,
    ) -> None:
        """Write the slot's file, unless an earlier attempt has done so."""
        store = self._backup_store
        if await store.in_thread(lambda: place.exists(name)):
            return
        try:
            await store.in_thread(lambda: series.discard_unfinished(name))
        except BackupError as error:  # a new directory, or credentials without this permission
            self._log.debug("backup.cleanup_failed", why=str(error))
        barrier = self._backend.replicator.read_barrier
        with suppress(BackupExistsError):
            async with aclosing(self._parts_while_leading(term, name, key, history)) as parts:
                await save(
                    parts,
                    place,
                    key,
                    name=name,
                    ancestry=series.ancestry,
                    before_commit=barrier,
                    thread=store.new_thread(),
                )

    async def _parts_while_leading(
        self, term: int, name: str, key: BackupKey | None, history: bool
    ) -> AsyncGenerator[pb.BackupPart]:
        backend, leadership = self._backend, self._backend.leadership
        await backend.replicator.read_barrier()
        # The state is taken right now, and must lie within the branch that the name gives.
        ancestry = self._history.ancestry(term)
        is_same_term = backend.replicator.status().term == term
        if not is_same_term or not ancestry or ancestry.branch != branch_of(name):
            raise NotLeaderError(leadership.leader_id)
        copy = backup_parts(backend, is_current=True, unix_ms=self._wall_ms(), history=history)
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
        await submit(self._backend, BackupKind.ADVANCE_BACKUP_SCHEDULE, request)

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


def _name_for(slot: int, series: Series, survey: Survey) -> str:
    """Return the newest backup if it is that of this slot, and otherwise a free name. A clock that
    was wrong reaches a slot twice, and the file from the first time holds an old state."""
    for newest in list(survey.own.backups)[-1:]:
        if newest == series.name_of(slot, branch_of(newest)) and newest not in survey.shared:
            return newest
    while (name := series.name_of(slot)) in survey.taken:
        slot += 1_000
    return name
