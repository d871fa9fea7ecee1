"""The disk faults that replication cannot see by itself: the run history's, and low free space."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Final

from coord.node.rpc.server import RpcServer
from coord.replication.port import DiskFault
from coord.replication.raft.health import StoreState

_MEASURE_S: Final = 0.5
_FULL_BYTES: Final = 64 * 1024
_FAILURE_S: Final = 10.0


class DiskReports:
    """Reports for `Health.watch`."""

    def __init__(self, server: RpcServer, free_bytes: Callable[[], int]) -> None:
        self._server = server
        self._free_bytes = free_bytes
        self._space = StoreState()
        self._measure_at = 0.0
        self._history_jobs = 0
        self._history_used_at = 0.0

    def history(self) -> StoreState:
        """Report on the run history. It does not retry a failed write, so a failure expires:
        otherwise an idle node would never become ready again."""
        history, now = self._server.history, time.monotonic()
        if (thread := history.thread) is None:
            return StoreState()
        if thread.finished != self._history_jobs:
            self._history_jobs, self._history_used_at = thread.finished, now
        fails = history.usage.problem and now < self._history_used_at + _FAILURE_S
        return StoreState(thread.progress, DiskFault.FAILING if fails else None)

    def space(self) -> StoreState:
        """Report on the free space. The disk quota follows the leader's free space, so a leader can
        reject all new work without ever seeing a write fail."""
        if (now := time.monotonic()) >= self._measure_at:
            self._measure_at, self._space = now + _MEASURE_S, StoreState(fault=self._lack())
        return self._space

    def _lack(self) -> DiskFault | None:
        if self._free_bytes() < _FULL_BYTES:
            return DiskFault.FULL
        server = self._server
        members = server.leadership.members.values()
        _, disk = server.backend.quota.usage(server.state_machine.state, members)
        return DiskFault.LOW if disk.automatic and disk.alarm else None
