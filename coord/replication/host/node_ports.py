"""The ports of a replica on a real node."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from coord.replication.host.callers import Callers
from coord.replication.host.driver import ReplicaDriver
from coord.replication.peers.transport import PeerTransport
from coord.replication.port import Role
from coord.replication.storage.storage import LogStorage


class NodePorts:
    """A `ReplicaPorts`.

    `role_changed()` informs the callers that registered for role changes. `talk_to(addresses)`
    adapts the connections. `failed(error)` stops the node."""

    def __init__(
        self,
        driver: ReplicaDriver,
        callers: Callers,
        transport: PeerTransport,
        storage: LogStorage,
        real_now: Callable[[], float],
        wall_ms: Callable[[], int],
        role_changed: Callable[[], None],
        talk_to: Callable[[dict[str, str]], None],
        failed: Callable[[BaseException], None],
    ) -> None:
        self._driver = driver
        self._callers = callers
        self._role_changed = role_changed
        self._talk_to = talk_to
        self.now = driver.now
        self.real_now = real_now
        self.wall_ms = wall_ms
        self.send = transport.send
        self.write = storage.write
        self.applied = callers.applied
        self.failed = failed

    def applied_by_snapshot(self, index: int) -> None:
        """Give up the proposals that the snapshot covers: their results will not be known."""
        self._callers.give_up_proposers("a snapshot replaced the log")

    def changed(self) -> None:
        """React to a change of role, term or leader. When leadership is lost, this node no longer
        learns the outcome of its pending proposals."""
        replica = self._driver.replica
        if replica is None:
            return
        self._callers.leads(replica.engine.term if replica.engine.role is Role.LEADER else -1)
        self._role_changed()

    def peers_changed(self, addresses: Mapping[str, str]) -> None:
        """Adapt the connections later: closing one calls the replica, which is at work now."""
        self._driver.running_loop().call_soon(self._talk_to, dict(addresses))
