"""Whether a node has been in contact with the other voters since its start.

A rolling restart stops the next node as soon as this one is ready. The remaining voters must then
elect a leader, and two nodes can vote for each other only if each has dialled the other: a
connection carries messages in one direction. After a restart at a new IP address, the leader may
reach this node long before another voter's DNS cache lets that voter do so.

So a node waits until it has both connections with every voter that is up. It learns which voters
are up from *witnesses*: a follower from the leader, and a leader from its followers and its own
connections. The wait ends once per run, and only affects readiness."""

from __future__ import annotations

from coord.replication.port import Role
from coord.replication.raft.reads.catch_up import CatchUp
from coord.replication.raft.replica_context import ReplicaContext


class FirstContact:
    """The wait of one replica. `awaited` has the voters with which a connection is missing."""

    def __init__(self, context: ReplicaContext, catch_up: CatchUp) -> None:
        self._context = context
        self._catch_up = catch_up
        self.awaited = context.electorate.voting_peers
        self.is_complete = False

    def tick(self) -> None:
        """Update `awaited`. Call this until `is_complete`."""
        context = self._context
        callers, voters = context.vitals.callers(), context.electorate.voting_peers
        linked = [peer for peer in voters if peer in callers and peer in context.connected]
        missing = tuple(peer for peer in voters if peer not in linked)
        leader_id = context.engine.leader_id
        # A node that is catching up may not know all voters yet.
        if leader_id is None or context.role is Role.LEARNER or self._catch_up.is_under_way:
            self.awaited = missing
            return
        if context.role is Role.LEADER:
            witnesses, known_up = linked, {*callers, *context.connected}
        else:
            witnesses, known_up = [leader_id], {leader_id}
        reports = context.vitals.fresh_reports()
        for witness in witnesses:
            # Until a witness has reported, every voter may be up.
            known_up.update(reports[witness].callers if witness in reports else voters)
        self.awaited = tuple(peer for peer in missing if peer in known_up)
        self.is_complete = not self.awaited
