"""The local view of who leads, so that calls need not ask replication."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from coord.node.runtime.sliced_calls import SlicedCalls
from coord.replication.port import Member, ReplicaStatus, Replicator, Role


class LeaderView:
    """A view that follows the role changes of a `Replicator`. Callbacks run after the fields are
    updated."""

    def __init__(self, replicator: Replicator) -> None:
        self._replicator = replicator
        self._waiting: dict[asyncio.Future[None], None] = {}
        # Very many calls may wait for a leader, so they are woken in slices.
        self._waking: SlicedCalls[asyncio.Future[None]] = SlicedCalls(
            asyncio.get_running_loop().call_soon, _wake
        )
        self._callbacks: list[Callable[[LeaderView], None]] = []
        self.is_leader = False
        self.leader_id: str | None = None
        self.term = 0
        self.members: dict[str, Member] = {}
        replicator.on_role_change(self._update)

    def refresh(self) -> None:
        """Read the current status of the replicator. Role changes are followed automatically."""
        self._update(self._replicator.status())

    def on_change(self, callback: Callable[[LeaderView], None]) -> None:
        """Register a callback for each change of role, term or known leader."""
        self._callbacks.append(callback)

    def leader_address(self) -> str:
        """Return the leader's address for clients, or an empty text if there is none."""
        member = self.members.get(self.leader_id or "")
        return member.client_address if member else ""

    async def wait_for_change(self, timeout_s: float) -> None:
        """Wait for the next change, but no longer than `timeout_s`."""
        loop = asyncio.get_running_loop()
        waiting: asyncio.Future[None] = loop.create_future()
        self._waiting[waiting] = None
        timer = loop.call_later(timeout_s, self._waking.add, waiting)
        try:
            await waiting
        finally:
            timer.cancel()
            self._waiting.pop(waiting, None)

    def wake_all(self) -> None:
        """End every `wait_for_change`."""
        waiting, self._waiting = self._waiting, {}
        for one in waiting:
            self._waking.add(one)

    def _update(self, status: ReplicaStatus) -> None:
        self.is_leader = status.role is Role.LEADER
        self.leader_id = status.leader_id
        self.term = status.term
        self.members = {member.node_id: member for member in status.members}
        self.wake_all()
        for callback in self._callbacks:
            callback(self)


def _wake(waiting: asyncio.Future[None]) -> None:
    if not waiting.done():
        waiting.set_result(None)
