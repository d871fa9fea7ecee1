"""Holds back calls until the first leader of a restored cluster has completed the restore.

Before that, the state has the revision, the sessions and the leases of the backup, which no caller
may see or use. See `coord.core.restore`."""

from __future__ import annotations

import asyncio
from typing import Final

from coord.node.rpc.call import Call
from coord.node.rpc.dispatcher import Dispatcher
from coord.node.runtime.errors import CallError, Code, ServiceReason
from coord.node.runtime.state_machine import ReplicatedStateMachine

_ALWAYS_SERVED: Final = frozenset(
    {
        "/coord.v1.Cluster/Status",
        "/coord.v1.Cluster/NodeStatus",
        # Each call in the stream is gated. A client would report a refused stream as a broken one.
        "/coord.v1.Stream/Calls",
    }
)
_POLL_S: Final = 0.02


class RestoreGate:
    """An interceptor that is installed only while it is needed. A call waits for up to `wait_ms`,
    as it would for a leader."""

    def __init__(
        self, state_machine: ReplicatedStateMachine, dispatcher: Dispatcher, wait_ms: int
    ) -> None:
        self._state_machine = state_machine
        self._dispatcher = dispatcher
        self._wait_s = wait_ms / 1000

    def on_restored(self) -> None:
        """Look at a state that was loaded from a snapshot. Only that can begin a restore."""
        if self._state_machine.state.ctx.restoring:
            self._dispatcher.add_interceptor(self)

    async def __call__(self, path: str, call: Call) -> None:
        if path in _ALWAYS_SERVED:
            return
        loop = asyncio.get_running_loop()
        give_up_at = min(call.last_word_at(loop.time()), loop.time() + self._wait_s)
        while self._state_machine.state.ctx.restoring:
            if loop.time() >= give_up_at:
                raise CallError(
                    Code.UNAVAILABLE,
                    ServiceReason.NO_LEADER,  # clients of every release retry this reason
                    "the cluster is still being restored and has no quorum yet; "
                    "restore and start all of its members",
                )
            await asyncio.sleep(_POLL_S)
        self._dispatcher.remove_interceptor(self)
