"""Holds each leader to what the cluster remembers: that its backups are on, and encrypted.

A leader whose settings fall short raises an alarm, and hands over to a node that has them. Every
node runs this job, because a node without backup settings runs no other backup job."""

from __future__ import annotations

import asyncio
from typing import Final

import structlog

from coord.common.durations import backoff
from coord.core.backups.state import backups_of
from coord.node.backup_history import NO_KEY, lacks_key, needs_key, update_policy
from coord.node.config import ServerConfig
from coord.node.rpc.backup_peers import ask_peers
from coord.node.rpc.services.context import Backend
from coord.node.runtime.errors import CallError
from coord.replication.port import ReplicationError
from coord.storage.backup.errors import BackupError
from coord.storage.backup.store import BackupStore

_POLL_S: Final = 1.0
_IDLE_S: Final = 3_600.0
_HAND_OVER_PAUSES_S: Final = 1.0, 30.0  # the first and the longest
_NO_DESTINATION: Final = (
    "this cluster has scheduled backups, but {} has no backup_destination; set it on every node, "
    "or set backup_disabled = true to turn backups off"
)

log = structlog.get_logger("coord.backup")


class BackupPolicy:
    """The job of one node. `store` is None if the node has no destination."""

    def __init__(self, config: ServerConfig, backend: Backend, store: BackupStore | None) -> None:
        self._config = config
        self._backend = backend
        self._store = store
        self._key_error = ""
        self._hand_overs = 0
        self._hand_over_at = 0.0
        backend.backups.has_key = config.backup_key_file is not None

    async def run(self) -> None:
        """Check the settings until cancelled."""
        backend, leadership = self._backend, self._backend.leadership
        while True:
            before = leadership.term, leadership.is_ready_leader
            try:
                await self._step()
                # Without a destination, only an election can bring a new requirement.
                is_idle = self._store is None and not backend.backups.settings_failure.error
            except CallError, ReplicationError:
                is_idle = False
            if before == (leadership.term, leadership.is_ready_leader):
                await leadership.wait_for_change(_IDLE_S if is_idle else _POLL_S)

    async def _step(self) -> None:
        backend, activity = self._backend, self._backend.backups
        await self._check_key()
        is_leader = backend.leadership.is_ready_leader and not backend.state.ctx.restoring
        if is_leader:
            await self._apply_opt_outs()
        # A former leader keeps its alarm, or the hand-over would hide the fault.
        why = self._shortfall() if is_leader or activity.settings_failure.error else ""
        activity.settings_failure.set(why, backend.clock.wall_ms())
        activity.lacks_key = bool(why) and lacks_key(self._config, backend)
        if is_leader and why:
            await self._hand_over(why)
        else:
            self._hand_overs, self._hand_over_at = 0, 0.0

    async def _check_key(self) -> None:
        """After a failed backup, find out whether the key file is the cause."""
        activity = self._backend.backups
        if self._store and self._config.backup_key_file and activity.failure.error:
            try:
                await self._store.key()
                self._key_error = ""
            except BackupError as error:
                self._key_error = str(error)
            activity.has_key = not self._key_error
        elif self._key_error:
            self._key_error, activity.has_key = "", True

    async def _apply_opt_outs(self) -> None:
        config, backend = self._config, self._backend
        policy = backups_of(backend.state).policy
        if config.backup_disabled and policy.is_scheduled:
            await update_policy(backend, is_scheduled=False)
            log.warning("backup.disabled")
        if config.backup_unencrypted and policy.is_encrypted:
            await update_policy(backend, is_encrypted=False)
            log.warning("backup.encryption_disabled")

    def _shortfall(self) -> str:
        """Return why this node cannot take the backups that the cluster needs, or ""."""
        config, backend = self._config, self._backend
        if not config.backup_destination:
            is_missed = backups_of(backend.state).policy.is_scheduled and not config.backup_disabled
            return _NO_DESTINATION.format(backend.node_id) if is_missed else ""
        return NO_KEY.format(backend.node_id) if lacks_key(config, backend) else self._key_error

    async def _hand_over(self, why: str) -> None:
        backend, now = self._backend, asyncio.get_running_loop().time()
        if now < self._hand_over_at:
            return
        self._hand_over_at = now + backoff(*_HAND_OVER_PAUSES_S, min(self._hand_overs, 10))
        self._hand_overs += 1
        is_keyed = needs_key(backend) or self._config.backup_key_file is not None
        voters = [one for one in backend.replicator.status().members if not one.learner]
        able = [
            node_id
            for node_id, status in sorted((await ask_peers(backend, voters)).items())
            if status.interval_ms and (status.has_key or not is_keyed)
        ]
        if able:
            log.warning("backup.handing_over", why=why)
            await backend.replicator.transfer_leadership(able[self._hand_overs % len(able)])
