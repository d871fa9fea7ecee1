"""The read rounds of a leader: when a round begins, and which followers it asks."""

from __future__ import annotations

from coord.replication.port import Role
from coord.replication.raft.reads.read_index import ReadDone, ReadIndex
from coord.replication.raft.replica_context import ReplicaContext

# A round takes as much processor time as a unary read. While reads never let up, each waits longer
# for the processor than for this.
CROWDED_ROUND_S = 0.004


class Reading:
    """The read rounds of one replica."""

    def __init__(self, context: ReplicaContext, reads: ReadIndex) -> None:
        self._context = context
        self._reads = reads
        self._engine = context.engine
        self._electorate = context.electorate
        self._progress = context.account.current
        self._now = context.now
        self._begun_at = 0.0

    @property
    def wait_for_room(self) -> bool:
        """True if reads would have to wait until disks have room again.

        As far as this leader knows, the reachable nodes with room for its first entry are no
        majority."""
        engine = self._engine
        if engine.role is not Role.LEADER or engine.commit_index >= engine.own_term_index:
            return False
        own, full = self._context.write_block_reason is not None, self._progress().full
        if not own and not full:
            return False
        voters = self._electorate.voting_peers
        able = sum(peer in self._context.connected and peer not in full for peer in voters)
        return able + (not own and self._electorate.votes) < self._electorate.quorum

    def ask(self, done: ReadDone) -> None:
        """Answer a read at once if this leader has its lease. Otherwise it waits for a round."""
        lease, reads = self._progress().lease, self._reads
        if not lease.holds():
            reads.ask(done)
            return
        if not reads.rounds and lease.needs_renewal():
            reads.ask(lambda _: None)
            self.begin()
        done(self._engine.commit_index)

    def begin(self) -> None:
        """Begin a round of reads if some are waiting. An entry of this term has to be committed
        first (Raft section 8)."""
        engine, reads = self._engine, self._reads
        if not reads.waiting or reads.rounds or engine.role is not Role.LEADER:
            return
        if engine.commit_index < engine.own_term_index:
            if self.wait_for_room:
                reads.fail_waiting()
            return
        if reads.is_crowded and self._now() < self._begun_at + CROWDED_ROUND_S:
            return
        self._begun_at = self._now()
        reads.begin_round(engine.commit_index)
        self._progress().lease.round_begins(reads.number)
        reads.finish()
        if reads.rounds:
            thrifty = self._progress().thrifty
            thrifty.note_read(self._now())
            engine.send_now(thrifty.quorum)

    def ask_all_if_late(self) -> None:
        """Ask all followers to confirm this leader if the quorum takes long over a round."""
        if self._engine.role is not Role.LEADER:
            return
        thrifty, now = self._progress().thrifty, self._now()
        if thrifty.read_is_late(now):
            thrifty.note_read(now)
            self._engine.send_now()
