"""The `vitals` message, which each node sends to every peer once a second, and its conclusions."""

from __future__ import annotations

import math
from collections.abc import Callable, Collection
from typing import Final

from coord.common.records import NamedTuple
from coord.replication.membership import Electorate
from coord.replication.messages import Message
from coord.replication.raft.outbox import Outbox
from coord.replication.raft.replica_ports import ReplicaPorts
from coord.replication.raft.vitals.clock import MajorityClock
from coord.replication.raft.vitals.syncs import SyncTimes

INTERVAL_S: Final = 1.0
FAILED_PROBES: Final = 3  # in a row, after which a client port counts as blocked
_FRESH_S: Final = 3.0


class Report(NamedTuple):
    """The last `vitals` of a peer."""

    heard_at: float
    sync_s: float
    reached: list[str]
    blocked: list[str]
    callers: list[str]


class _Probe(NamedTuple):
    ended_at: float
    failures: int


class Vitals:
    """What one node has measured, and what its peers have reported. Its host measures the syncs and
    probes the peers' client ports. `connected` has the peers that messages can be sent to, and
    `callers()` returns those that can send messages to this node."""

    def __init__(
        self,
        electorate: Electorate,
        connected: Collection[str],
        outbox: Outbox,
        ports: ReplicaPorts,
    ) -> None:
        self._electorate = electorate
        self._connected = connected
        self._outbox = outbox
        self._ports = ports
        self._reports: dict[str, Report] = {}
        self._probes: dict[str, _Probe] = {}
        self._send_at = -math.inf
        self.syncs = SyncTimes()
        self.clock = MajorityClock(electorate, ports.real_now)
        self.is_backing_up: Callable[[], bool] = lambda: False
        self.is_stopping: Callable[[], bool] = lambda: False
        self.callers: Callable[[], Collection[str]] = lambda: connected

    def tick(self, now: float) -> None:
        """Report to the peers if that is due."""
        self.clock.tick()
        if now >= self._send_at:
            self._send_at = now + INTERVAL_S
            self.syncs.end_interval(now)
            for peer_id in sorted(self._connected):
                self._send(peer_id)

    def connected(self, peer_id: str) -> None:
        """Report immediately, because the peer may have started with a wrong clock."""
        self._probes.pop(peer_id, None)
        self._send(peer_id)

    def probed(self, peer_id: str, *, reached: bool) -> None:
        """Note the outcome of an attempt to connect to a peer's client port."""
        failures = self._probes[peer_id].failures if peer_id in self._probes else 0
        self._probes[peer_id] = _Probe(self._ports.now(), 0 if reached else failures + 1)

    def receive(self, peer_id: str, message: Message) -> None:
        """Handle a peer's `vitals`."""
        self.clock.heard(peer_id, message["wall_ms"], self._ports.wall_ms())
        self._reports[peer_id] = Report(
            self._ports.now(),
            message["sync_us"] / 1e6,
            message["reached"],
            message["blocked"],
            message["callers"],
        )

    def fresh_reports(self) -> dict[str, Report]:
        """Return the reports of the voters that have just sent one."""
        since, voters = self._ports.now() - _FRESH_S, self._electorate.voting_peers
        return {p: one for p, one in self._reports.items() if one.heard_at >= since and p in voters}

    def are_linked(self, one: str, other: str) -> bool:
        """Return False if either of two voters reports that the other is not connected to it."""
        heard = {peer: report.callers for peer, report in self.fresh_reports().items()}
        pairs = (one, heard.get(other)), (other, heard.get(one))
        return all(callers is None or peer in callers for peer, callers in pairs)

    def faster_peers(self) -> set[str]:
        """Return the voters that have reported clearly faster syncs."""
        is_slower = self.syncs.is_slower_than
        return {peer for peer, report in self.fresh_reports().items() if is_slower(report.sync_s)}

    def reachable_peers(self) -> set[str]:
        """Return the voters whose client port some node has just reached."""
        reached = set(self._reached()).union(
            *(one.reached for one in self.fresh_reports().values())
        )
        return reached.intersection(self._electorate.voting_peers)

    @property
    def is_unreachable(self) -> bool:
        """True if a majority cannot connect to this node's client port. If no node can connect to
        any other, that says nothing about this one, and clients may well reach it."""
        own_id = self._electorate.self_id
        witnesses = sum(own_id in report.blocked for report in self.fresh_reports().values())
        return witnesses >= self._electorate.quorum and bool(self.reachable_peers())

    @property
    def clock_error_ms(self) -> int:
        """How far this node's clock is ahead of the time that replaces it, or 0 if none does."""
        own_ms = self._ports.wall_ms()
        return own_ms - self.clock.correct(own_ms)

    def blocked_peers(self) -> list[str]:
        """Return the connected peers whose client port this node cannot reach."""
        probes = self._probes.items()
        return [
            p for p, probe in probes if probe.failures >= FAILED_PROBES and p in self._connected
        ]

    def _reached(self) -> list[str]:
        since, probes = self._ports.now() - _FRESH_S, self._probes.items()
        return [peer for peer, probe in probes if not probe.failures and probe.ended_at >= since]

    def _send(self, peer_id: str) -> None:
        callers = self.callers()
        message = self._outbox.make(
            "vitals",
            wall_ms=max(0, self._ports.wall_ms()),
            sync_us=math.ceil(self.syncs.at_most_s * 1e6),
            reached=self._reached(),
            blocked=self.blocked_peers(),
            callers=[peer for peer in self._electorate.peers if peer in callers],
        )
        self._outbox.transmit(peer_id, message)
