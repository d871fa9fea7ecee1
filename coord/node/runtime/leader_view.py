"""The local view of who leads, so that calls need not ask replication."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from coord.common.durations import backoff
from coord.core.base.levels import HIGHEST_LEVEL, LOWEST_LEVEL
from coord.node.runtime import errors
from coord.node.runtime.errors import CallError, Code, ServiceReason
from coord.node.runtime.sliced_calls import SlicedCalls
from coord.replication.port import Member, ReplicaStatus, Replicator, Role, WriteBlock

# The pauses between checks of a node that is catching up.
_MIN_CHECK_S: Final = 0.002
_MAX_CHECK_S: Final = 0.05


class LeaderView:
    """A view that follows the role changes of a `Replicator`. Callbacks run after the fields are
    updated.

    `has_caught_up` is True once this node has applied everything that was committed before it
    started. `is_ready_leader` is True if it leads, and has applied everything that was committed
    before its election. Only then may its state decide about a call. Both are False while
    `level()`, the feature level of that state, is below LOWEST_LEVEL."""

    def __init__(
        self, replicator: Replicator, level: Callable[[], int] = lambda: LOWEST_LEVEL
    ) -> None:
        self._level = level
        self._replicator = replicator
        self._waiting: dict[asyncio.Future[None], None] = {}
        # Very many calls may wait for a leader, so they are woken in slices.
        self._waking: SlicedCalls[asyncio.Future[None]] = SlicedCalls(
            asyncio.get_running_loop().call_soon, _wake
        )
        self._callbacks: list[Callable[[LeaderView], None]] = []
        self._caught_up_callbacks: list[Callable[[], None]] = []
        self._next_check: asyncio.TimerHandle | None = None
        self.has_caught_up = False
        self.is_ready_leader = False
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

    def on_caught_up(self, callback: Callable[[], None]) -> None:
        """Register a callback for the moment when `has_caught_up` becomes True."""
        self._caught_up_callbacks.append(callback)

    def check_progress(self) -> None:
        """Find out now whether this node has caught up, instead of at the next periodic check."""
        self._note_progress(self._replicator.status())

    def leader_address(self) -> str:
        """Return the leader's address for clients, or an empty text if there is none."""
        member = self.members.get(self.leader_id or "")
        return member.client_address if member else ""

    def why_not_serving(self) -> CallError:
        """Return the error for a call that found no leader, or a node that is catching up."""
        if why := self.why_not_upgraded():
            return CallError(Code.UNAVAILABLE, ServiceReason.NO_LEADER, why)
        if self.leader_id is None or (self.has_caught_up and not self.is_leader):
            return errors.no_leader()
        # A leader catches up only by committing an entry.
        if self.is_leader and self._replicator.write_block_reason == WriteBlock.DISK_FULL:
            return errors.disk_full()
        return errors.catching_up()

    def older_members(self) -> dict[str, int]:
        """Return the members that are running an older release, with its highest level."""
        builds = self._replicator.member_levels.items()
        return {node: top for node, top in builds if top is not None and top < HIGHEST_LEVEL}

    def why_not_upgraded(self) -> str:
        """Return what to do if nodes of an older release keep this one from serving, or ""."""
        if (level := self._level()) >= LOWEST_LEVEL:
            return ""
        older = self.older_members()
        refused = sorted(node for node, top in older.items() if top < LOWEST_LEVEL)
        if refused:
            return (
                f"the release on {', '.join(refused)} is too old to run alongside this one: stop "
                "all nodes and start the new release on each, or start the old release on this "
                "node again (docs/operations/upgrading.md)"
            )
        if older and self.leader_id is not None and not self._replicator.status().catching_up:
            return (
                f"the cluster is at feature level {level}, but this release needs level "
                f"{LOWEST_LEVEL}: run `coord cluster level raise`, or stop all nodes "
                "and start the new release on each (docs/operations/upgrading.md)"
            )
        return ""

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
        self.is_ready_leader = False
        self._keep_checking(_MIN_CHECK_S, status)
        self.wake_all()
        for callback in self._callbacks:
            callback(self)

    def _keep_checking(self, pause_s: float, status: ReplicaStatus | None = None) -> None:
        """Check the progress until this node has caught up. It makes none without a leader."""
        if self._next_check is not None:
            self._next_check.cancel()
            self._next_check = None
        status = status or self._replicator.status()
        self._note_progress(status)
        if self._is_behind(status) and status.leader_id is not None:
            self._next_check = asyncio.get_running_loop().call_later(
                pause_s, self._keep_checking, backoff(pause_s, _MAX_CHECK_S)
            )

    def _is_behind(self, status: ReplicaStatus) -> bool:
        return status.catching_up or self._level() < LOWEST_LEVEL

    def _note_progress(self, status: ReplicaStatus) -> None:
        if self._is_behind(status):
            return
        if self.is_leader and not self.is_ready_leader:
            self.is_ready_leader = True
            self.wake_all()
        if not self.has_caught_up:
            self.has_caught_up = True
            self.wake_all()
            for callback in self._caught_up_callbacks:
                callback()


def _wake(waiting: asyncio.Future[None]) -> None:
    if not waiting.done():
        waiting.set_result(None)
