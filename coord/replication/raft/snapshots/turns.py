"""The order in which the nodes of a cluster take their snapshots.

All nodes apply the same log, so their snapshots fall due together. If they took them together,
every quorum would be slow. So a node asks for a turn in its replies to the leader, and keeps asking
until its snapshot is written. The leader names the node whose turn it is in its appends.

Turns only affect latency. A node that gets none takes its snapshot anyway after a bounded wait."""

from __future__ import annotations

from typing import Final

SILENCE_S: Final = 1.0  # after which a request or a turn that was not repeated expires
SILENT_HEARTBEATS: Final = 3  # the same, if these take longer
MAX_WAIT_S: Final = 120.0


class SnapshotTurns:
    """One node's view of the turns. `holder` is the node whose turn it is, or empty."""

    def __init__(self, self_id: str, heartbeat_s: float) -> None:
        self._silence_s = max(SILENCE_S, SILENT_HEARTBEATS * heartbeat_s)
        self._self_id = self_id
        self._requests: dict[str, float] = {}  # the time of each node's latest, in order of arrival
        self._asking_since = 0.0
        self._named_at = 0.0
        self._is_releasing = False
        self.is_asking = False
        self.holder = ""

    def requested(self, node_id: str, now: float) -> None:
        """Note on the leader that a node asks for a turn, or still uses it."""
        self._requests[node_id] = now

    def named(self, holder: str, now: float) -> None:
        """Note whose turn it is according to the leader."""
        self.holder, self._named_at = holder, now

    def release(self) -> None:
        """Stop asking until the turn has passed on, even if another snapshot is already due."""
        self._is_releasing = True

    def tick(self, now: float, *, is_asking: bool, leads: bool) -> None:
        """Update this node's own request. On the leader, also assign the turn."""
        if self._is_releasing:
            is_asking, self._is_releasing = False, self.holder == self._self_id
        if is_asking and not self.is_asking:
            self._asking_since = now
        self.is_asking = is_asking
        if leads:
            if is_asking:
                self.requested(self._self_id, now)
            self._requests = {
                one: at for one, at in self._requests.items() if now - at < self._silence_s
            }
            self.named(next(iter(self._requests), ""), now)
        elif now - self._named_at >= self._silence_s:
            self.holder = ""

    def may_begin(self, now: float) -> bool:
        """Return whether this node is asking and has waited enough. No holder is named while
        there is no leader."""
        if not self.is_asking:
            return False
        limit_s = MAX_WAIT_S if self.holder else self._silence_s
        return self.holder == self._self_id or now - self._asking_since >= limit_s
