"""The feature level, as far as replication is concerned: the levels that the builds of the nodes
support, and the level in force. A build that does not support the level in force may not take part.
Pure.

The state machine defines what a level means.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import Final

MAX_LEVEL: Final = 2**31 - 1


class Levels:
    """The feature levels of this node's build and of its peers. `own` is the highest level that
    this build supports, and `in_force` is the level of the applied state. Peers must support
    that level, and at least `lowest`."""

    def __init__(self, own: int = 0, lowest: int = 0) -> None:
        self.own = own
        self.in_force = 0
        self._lowest = lowest
        self._heard: dict[str, int] = {}

    @property
    def required(self) -> int:
        """The level that the build of a peer must support."""
        return max(self.in_force, self._lowest)

    def heard(self, peer_id: str, level: int) -> None:
        """Note the level that a peer advertised on a new connection."""
        self._heard[peer_id] = level

    def unreachable(self, peer_id: str) -> None:
        """Forget the level of an older build that no longer runs. It may come back upgraded."""
        if self._heard.get(peer_id, self.own) < self.own:
            del self._heard[peer_id]

    @property
    def forbids_election(self) -> bool:
        """True while a refused build runs whose data this node has not upgraded yet. A leader would
        apply the log, and store its values in a format that such a build cannot read."""
        return self.in_force < self._lowest and bool(self.behind())

    def require(self, level: int) -> bool:
        """Put this level in force. Return True if it is higher than the one before."""
        raised = level > self.in_force
        self.in_force = max(self.in_force, level)
        return raised

    def is_too_low(self, level: int) -> bool:
        """Return whether a build that supports at most `level` may not take part."""
        return level < self.required

    def behind(self) -> Collection[str]:
        """Return the peers whose builds are known to be too old."""
        return {peer for peer, level in self._heard.items() if level < self.required}

    def of(self, self_id: str, node_ids: Iterable[str]) -> dict[str, int | None]:
        """Return the last advertised level of each node, or None for a node not heard from yet."""
        return {
            node_id: self.own if node_id == self_id else self._heard.get(node_id)
            for node_id in node_ids
        }

    def keep(self, peer_ids: Collection[str]) -> None:
        """Forget all peers but these."""
        self._heard = {peer: level for peer, level in self._heard.items() if peer in peer_ids}


def too_low(node_id: str, level: int, required: int) -> str:
    """Return what is wrong with the build of a node, and what to do about it."""
    return (
        f"node {node_id!r} supports feature level {level}, but the cluster needs level {required}: "
        "stop every node of that release, and start the new release on its data directory"
    )
