"""The node of an embedded store: the usual server, log and syncs, without a network.

It does not use `coord.node.node`, whose settings, TLS and metrics take long to import."""

from __future__ import annotations

import asyncio
import contextlib
import os
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final

from coord.core.base.levels import DRAWN_ID_LEVEL, HIGHEST_LEVEL, LOWEST_LEVEL
from coord.core.sessions.commands import CloseSession
from coord.core.sessions.state import Session
from coord.embedded.directory import DATA, api_socket
from coord.embedded.owners import live_owners, owner_in
from coord.embedded.sockets import SCHEME, socket_directory
from coord.node.codec.sessions import SessionKind
from coord.node.connections import max_client_connections
from coord.node.diagnosis import MachineInspector
from coord.node.rpc.server import RpcServer, ServerSettings
from coord.node.runtime.cluster_clock import ClusterClock
from coord.node.runtime.errors import CallError
from coord.node.runtime.gc import ScheduledGc
from coord.node.runtime.state_quota import DiskSpace
from coord.node.wiping import attach_wiper
from coord.pb.session_pb2 import CloseSessionRequest
from coord.replication.election import ElectionTimes
from coord.replication.host.replicator import PySyncObjReplicator
from coord.replication.port import Member, ReplicationError, StateMachine, WriteBlock
from coord.replication.settings import MEBIBYTE, ReplicaSettings, ReplicationConfig
from coord.storage.wal.filesystem import OsFileSystem

_CLUSTER_ID: Final = "coord"
_NODE_ID: Final = "embedded"
_FINISH_S: Final = 5.0
_POLL_S: Final = 0.02

# Every start reads the log, and no follower needs it, so it is kept short.
_REPLICATION: Final = ReplicationConfig(
    self_id=_NODE_ID,
    cluster_id=_CLUSTER_ID,
    members=(Member(_NODE_ID, peer_address="", client_address=""),),
    data_dir=DATA,
    segment_bytes=MEBIBYTE,
    replica=ReplicaSettings(
        election=ElectionTimes(fast_min_s=0, fast_max_s=0),
        max_entry_bytes=9 * MEBIBYTE,
        cheap_snapshot_entries=500,
        snapshot_bytes=64 * MEBIBYTE,
        log_memory_bytes=16 * MEBIBYTE,
        keep_entries=1,
        state_check_s=0,
        highest_level=HIGHEST_LEVEL,
        lowest_level=LOWEST_LEVEL,
        drawn_id_level=DRAWN_ID_LEVEL,
    ),
)


class EmbeddedNode:
    """The node of the store in the working directory."""

    def __init__(self, on_fatal: Callable[[BaseException], None]) -> None:
        self._has_caught_up = False
        settings = ServerSettings(
            cluster_id=_CLUSTER_ID,
            node_id=_NODE_ID,
            listen=f"{SCHEME}{socket_directory(Path())}/{api_socket(Path().stat().st_ino)}",
            max_connections=max_client_connections(),
            inspect=MachineInspector(Path(DATA), 600, OsFileSystem(), None),
            free_disk_bytes=DiskSpace(Path(DATA)).free_bytes,
            history_directory=Path(DATA, "history"),
            records_time=False,  # `_catch_up` adds all time since the last entry
        )
        clock = ClusterClock(wall_ns=self._wall_ns)
        self._server: RpcServer = RpcServer(settings, self._make_replicator, clock)
        self._replicator.on_fatal(on_fatal)

    def _make_replicator(self, machine: StateMachine) -> PySyncObjReplicator:
        self._replicator = PySyncObjReplicator(_REPLICATION, machine)
        return self._replicator

    def _wall_ns(self) -> int:
        """Until cluster time has caught up, wall time stays at the last entry's. Otherwise the
        first new entry would erase the record of how long the store was stopped."""
        last_ms = 0 if self._has_caught_up else self._server.state_machine.state.wall_ms
        return last_ms * 1_000_000 or time.time_ns()

    async def start(self, launched_ms: int) -> None:
        """Recover and serve. `launched_ms` is the Unix time at which this process started."""
        server = self._server
        if not os.path.exists(DATA):  # noqa: ASYNC240 - nothing is served yet
            with contextlib.suppress(OSError):  # the parent may be unreadable
                OsFileSystem().fsync_dir("..")
        await self._replicator.start()
        await server.history.start()
        self._wiper = attach_wiper(server, self._replicator, Path(DATA))
        self._wiping = asyncio.create_task(self._wiper.run(), name="wiper")
        server.leadership.refresh()
        while not server.leadership.is_leader:
            await server.leadership.wait_for_change(1)
        await self._replicator.read_barrier()
        if (raised := server.levels.raise_to(HIGHEST_LEVEL)) is not None:
            await raised
        # First, or the attempts of a killed process would time out and count as failures.
        await self.close_dead_sessions()
        await self._catch_up(launched_ms)
        await server.start()
        ScheduledGc().start()

    async def _catch_up(self, launched_ms: int) -> None:
        """Add the time during which the store was stopped to cluster time. If clients have survived
        a crash, the startup does not count, because they could not renew their leases during it."""
        server = self._server
        state = server.state_machine.state
        until_ms = launched_ms if len(state.sessions) else time.time_ns() // 1_000_000
        server.clock.skip(max(0, until_ms - state.wall_ms))
        self._has_caught_up = True
        await self._close(0, "")  # no such session exists; the entry applies the new time

    async def close_dead_sessions(self) -> None:
        """Close the sessions whose processes have ended, which releases their tasks and locks."""
        # Listed before the locks are checked, because a newer session's lock could be missed.
        sessions: list[Session] = list(self._server.state_machine.state.sessions.values())
        alive = await asyncio.to_thread(live_owners, Path())
        dead = [one for one in sessions if one.is_embedded and owner_in(one.nonce) not in alive]
        await asyncio.gather(*(self._close(one.session_id, one.namespace) for one in dead))

    async def _close(self, session_id: int, namespace: str) -> None:
        raw = CloseSessionRequest(session_id=session_id).SerializeToString()
        with contextlib.suppress(CallError, ReplicationError):  # the next check tries again
            await self._server.proposer.submit(
                SessionKind.CLOSE_SESSION, raw, CloseSession(session_id), namespace=namespace
            )

    @property
    def is_disk_full(self) -> bool:
        return self._replicator.write_block_reason == WriteBlock.DISK_FULL

    def _is_busy(self) -> bool:
        _, wiping, problem = self._wiper.status()
        return self._replicator.is_taking_snapshot or bool(wiping and not problem)

    async def stop(self) -> None:
        """Close the files. The gRPC server ends with the process: stopping it would make a
        client with an open connection print a GOAWAY message."""
        await self.close_dead_sessions()
        # Otherwise, a store with only short-lived users would never finish a snapshot or a wipe.
        until_s = time.monotonic() + _FINISH_S
        while self._is_busy() and time.monotonic() < until_s:  # noqa: ASYNC110 - has no event
            await asyncio.sleep(_POLL_S)
        self._wiping.cancel()
        self._server.refuse_calls()
        await self._server.history.stop()
        await self._replicator.stop()
