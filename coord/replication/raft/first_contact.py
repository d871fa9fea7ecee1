"""Whether a node has been in contact with the other voters since its start.

A rolling restart stops the next node as soon as this one is ready. The remaining voters must then
elect a leader, and two nodes can vote for each other only if each has dialled the other: a
connection carries messages in one direction. After a restart at a new IP address, the leader may
reach this node long before another voter's DNS cache lets that voter do so.

So a node waits until it has both connections with every voter that is up. It learns which voters
are up from *witnesses*: a follower from the leader, and a leader from its followers and its own
connections. The wait ends once per run, and only affects readiness."""

from __future__ import annotations

from typing import Final

from coord.core.base.levels import VITALS_LEVEL
from coord.replication.port import Role
from coord.replication.raft.reads.catch_up import CatchUp
from coord.replication.raft.replica_context import ReplicaContext
from coord.replication.raft.vitals.exchange import FAILED_PROBES, INTERVAL_S

# A witness before 0.8.0 reports nothing, so the wait can only outlast the usual DNS cache of 30 s.
UNREPORTED_WAIT_S: Final = 40.0


class FirstContact:
    """The wait of one replica. `awaited` has the voters with which a connection is missing."""

    def __init__(self, context: ReplicaContext, catch_up: CatchUp) -> None:
        self._context = context
        self._catch_up = catch_up
        self._began_at = context.now()
        self._up_at: dict[str, float] = {}  # when each voter last may have been up
        self.awaited = context.electorate.voting_peers
        self.is_complete = False

    def tick(self, now: float) -> None:
        """Update `awaited`. Call this until `is_complete`."""
        context = self._context
        callers, voters = context.vitals.callers(), context.electorate.voting_peers
        linked = [peer for peer in voters if peer in callers and peer in context.connected]
        missing = tuple(peer for peer in voters if peer not in linked)
        leader_id = context.engine.leader_id
        # A node that is catching up may not know all voters yet.
        if leader_id is None or context.role is Role.LEARNER or self._catch_up.is_under_way:
            self._began_at, self.awaited = now, missing
            self._up_at.clear()
            return
        if context.role is Role.LEADER:
            witnesses, known_up = linked, {*callers, *context.connected}
        else:
            witnesses, known_up = [leader_id], {leader_id}
        wait_s = 0.0
        for witness in witnesses:
            named, gap_s = self._testimony(witness)
            known_up.update(named)
            wait_s = max(wait_s, gap_s)
        self._up_at.update(dict.fromkeys(known_up, now))
        self.awaited = tuple(
            peer
            for peer in missing
            if peer in known_up or now < self._up_at.get(peer, self._began_at) + wait_s
        )
        self.is_complete = not self.awaited

    def _testimony(self, witness: str) -> tuple[tuple[str, ...], float]:
        """Return the voters that may be up according to a witness, and for how many seconds it can
        omit one that is."""
        context = self._context
        if not context.levels.supports(witness, VITALS_LEVEL):
            return (), UNREPORTED_WAIT_S
        report = context.vitals.fresh_reports().get(witness)
        if report is None:
            return context.electorate.voting_peers, 0.0
        if report.callers is not None:
            return tuple(report.callers), 0.0
        # 0.8.0 names its connected peers only by the outcome of its probes of their client ports.
        # A peer is in neither list until a probe succeeds or several have timed out.
        probe_s = max(INTERVAL_S, context.settings.election.min_s)
        return (*report.reached, *report.blocked), (FAILED_PROBES + 2) * probe_s
