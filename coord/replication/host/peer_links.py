"""The connections of a node to its peers, as replication needs them.

This module decides which peers to keep connections to, which runs and feature levels of peers to
accept, and what a peer is told about this node."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import replace
from typing import Any

from coord.common.ratelimit import LogLimiter
from coord.replication.errors import CopiedDirectoryError, LevelTooHighError
from coord.replication.host.boot import OpenStorage
from coord.replication.host.driver import ReplicaDriver
from coord.replication.peers.runs import COPY_ADVICE, PeerRuns
from coord.replication.peers.runs_keeper import RunsKeeper
from coord.replication.peers.tls import PeerSecurity
from coord.replication.peers.transport import PeerTransport
from coord.replication.raft.levels import Levels
from coord.replication.raft.replica_ports import OwnRun
from coord.replication.settings import ReplicationConfig
from coord.storage.wal import PeerRun


class PeerLinks:
    """The connections of one node. `run_id` is that of this run. `failed(error)` stops the node."""

    def __init__(
        self,
        config: ReplicationConfig,
        storage: OpenStorage,
        driver: ReplicaDriver,
        levels: Levels,
        run_id: str,
        wall_ms: Callable[[], int],
        failed: Callable[[BaseException], None],
        log: Any,
        limiter: LogLimiter,
        security: PeerSecurity | None = None,
    ) -> None:
        self._storage = storage
        self._driver = driver
        self._levels = levels
        self._run_id = run_id
        self._failed = failed
        self._log = log
        self._limiter = limiter
        self._marking: asyncio.Future[None] | None = None
        self._closing: asyncio.Task[None] | None = None
        self._runs = PeerRuns(
            storage.boot.peer_runs,
            changed=self._peer_runs_changed,
            wall_ms=wall_ms,
            acknowledged=self._acknowledged_index,
        )
        self._keeper = RunsKeeper(storage.store_peer_runs, self._known_runs, failed, log)
        self.transport = PeerTransport(
            config.self_id,
            config.cluster_id,
            self.own_run,
            config.listen_address or config.own.peer_address,
            on_message=driver.on_message,
            on_connected=driver.on_connected,
            on_disconnected=driver.on_disconnected,
            on_refused=driver.on_refused,
            on_other_epoch=self._other_epoch,
            on_called=self._called,
            members=self._members,
            on_copied=self._copied,
            runs=self._runs,
            levels=levels,
            security=security,
        )

    async def stop(self) -> None:
        """End all connections, and store what is known about the peers. Idempotent."""
        for ending in (self._closing, self._marking):
            if ending is not None:
                await ending
        await self.transport.stop()
        await self._keeper.stop()

    def close(self) -> None:
        """Begin to end all connections, so that the others need not wait for a silent node."""
        self._closing = asyncio.get_running_loop().create_task(self.transport.stop())

    def talk_to(self, addresses: dict[str, str]) -> None:
        """Keep connections to these nodes, and to no others."""
        if self._driver.active is not None:
            self._limiter.log(self._log.info, "peers_changed", peers=sorted(addresses))
            self.transport.set_peers(addresses)

    def own_run(self) -> OwnRun:
        """Return the run that this node is in."""
        replica = self._driver.replica
        own = replica.own_run if replica is not None else OwnRun(0, is_new=True)
        return replace(own, run_id=self._run_id, runs=self._storage.peer_runs.own)

    def require_level(self, level: int) -> None:
        """Require this feature level on all connections, and of this build."""
        if self._driver.active is None or level <= self._levels.in_force:
            return
        try:
            self.transport.require_level(level)
            check_own_level(self._levels)
        except LevelTooHighError as error:
            self._failed(error)
        else:
            self._log.info("level_required_of_peers", level=level)

    def _known_runs(self) -> dict[str, PeerRun]:
        return self._runs.known

    def _acknowledged_index(self, peer_id: str, boot_id: int) -> int:
        replica = self._driver.active
        return 0 if replica is None else replica.account.acknowledged_index(peer_id, boot_id)

    def _peer_runs_changed(self) -> None:
        self._keeper.changed()

    def _members(self) -> object:
        """Return what an unknown node is told when it is refused."""
        replica = self._driver.replica
        return None if replica is None else replica.reconfiguration.farewell()

    def _called(self, peer_id: str, address: str) -> None:
        """Make a guest a peer immediately, so that this connection is accepted."""
        self._driver.on_called(peer_id, address)
        if (replica := self._driver.active) is not None:
            self.transport.set_peers(replica.known_peers.addresses)

    def _other_epoch(self, peer_id: str, epoch: str) -> None:
        """Let an empty node adopt a peer's epoch. Its connections belong to the previous one."""
        before = self.own_run().lineage
        self._driver.on_other_epoch(epoch)
        if self.own_run().lineage != before:
            self._log.info("epoch_adopted", peer_id=peer_id, epoch=epoch)
            self.transport.reconnect()

    def _copied(self, peer_id: str, what: str) -> None:
        """Stop this node: a peer has seen a run of it that contradicts this one.

        The data directory is marked as copied."""
        if self.own_run().is_new or self._driver.active is None:
            return
        why = f"{peer_id} rejected this node: {what}. {COPY_ADVICE}."
        loop = self._driver.running_loop()
        self._marking = asyncio.ensure_future(
            loop.run_in_executor(None, self._storage.mark_copied, why)
        )
        self._failed(CopiedDirectoryError(why))


def check_own_level(levels: Levels) -> None:
    """Raise LevelTooHighError if this build does not support the level in force."""
    own, required = levels.own, levels.in_force
    if required > own:
        raise LevelTooHighError(
            f"the cluster is at feature level {required}, but this build only supports up to level "
            f"{own}: install a build that supports level {required} and restart this node; its "
            "data directory is intact"
        )
