"""The gate that holds back calls while a node's state is incomplete.

Authentication, the feature level, quotas and many checks of requests read the applied state without
a read barrier. That state must not decide anything:

- before the node has caught up with a leader after its start, because it is only a snapshot and a
  part of the log;
- before a leader has raised the feature level to the lowest one at which nodes serve;
- before the first leader of a restored cluster has completed the restore, because it has the
  revision, the sessions and the leases of the backup (see `coord.core.restore`).

A call waits here as it would for a leader, and then fails with NO_LEADER, which clients
retry. For the same rule on a newly elected leader, see `LeaderView.is_ready_leader`."""

from __future__ import annotations

import asyncio
from math import inf, isinf
from typing import Final

from coord.node.rpc.call import Call
from coord.node.runtime import errors
from coord.node.runtime.errors import CallError, Code, ServiceReason
from coord.node.runtime.leader_view import LeaderView
from coord.node.runtime.state_machine import ReplicatedStateMachine

_ALWAYS_SERVED: Final = frozenset(
    {
        # These describe the node itself, and an operator needs them during an outage.
        "/coord.v1.Auth/GetRoots",
        "/coord.v1.Cluster/Diagnose",
        "/coord.v1.Cluster/NodeDigest",
        "/coord.v1.Cluster/NodeStatus",
        "/coord.v1.Cluster/Status",
        "/etcdserverpb.Maintenance/Status",
        # Each call in the stream is gated. A client would report a refused stream as a broken one.
        "/coord.v1.Stream/Calls",
    }
)
# This method has its own check, whose error explains how to back up a node without a quorum.
_BACKUP: Final = "/coord.v1.Backups/CreateBackup"
_RESTORE_POLL_S: Final = 0.02


class Gate:
    """A call must `wait` unless `is_open`, for up to `wait_ms`. The first call that finds the state
    complete opens the gate."""

    def __init__(
        self, state_machine: ReplicatedStateMachine, leadership: LeaderView, wait_ms: int
    ) -> None:
        self.is_open = False
        self._state_machine = state_machine
        self._leadership = leadership
        self._wait_s = wait_ms / 1000
        self._is_closing = False
        state_machine.on_restored(self._look)  # only a snapshot can begin a restore

    async def wait(self, call: Call) -> bool:
        """Return True once the gate is open, or False immediately if the call's method is exempt.
        Raises CallError."""
        is_restoring = self._state_machine.state.ctx.restoring
        if call.path in _ALWAYS_SERVED or (call.path == _BACKUP and not is_restoring):
            return False
        self._leadership.check_progress()
        self._look()
        now = asyncio.get_running_loop().time
        # The client of a stale read asks the next node.
        wait_s = 0 if call.asks_stale else self._wait_s
        give_up_at = min(call.last_word_at(now()), now() + wait_s)
        while not self.is_open:
            if self._is_closing or now() >= give_up_at:
                raise self._refusal(call)
            pause_s = _RESTORE_POLL_S if self._leadership.has_caught_up else inf
            await self._leadership.wait_for_change(min(pause_s, give_up_at - now()))
            self._look()
        return True

    def close(self) -> None:
        """End the waits, because the node is shutting down."""
        self._is_closing = True
        self._leadership.wake_all()

    def _look(self) -> None:
        state = self._state_machine.state
        self.is_open = self._leadership.has_caught_up and not state.ctx.restoring

    def _refusal(self, call: Call) -> CallError:
        if self._is_closing:
            return errors.shutting_down()
        if self._state_machine.state.ctx.restoring:
            return CallError(
                Code.UNAVAILABLE,
                ServiceReason.NO_LEADER,
                "the cluster is still being restored and has no quorum yet; "
                "restore and start all of its members",
                metadata={"why": "restoring"},
            )
        if not isinf(call.max_stale_ms):
            return errors.too_stale(None, int(call.max_stale_ms))
        return self._leadership.why_not_serving()
