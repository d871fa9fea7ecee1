"""The leader's knowledge about its followers, for one term."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection
from dataclasses import field

from coord.common.records import dataclass
from coord.replication.engine.pysyncobj import HardenedEngine
from coord.replication.membership import Electorate
from coord.replication.port import Role
from coord.replication.raft.health import Condition
from coord.replication.raft.message_filter import PeerFlow
from coord.replication.raft.reads.leader_lease import LeaderLease
from coord.replication.raft.reads.staleness import StalenessRounds
from coord.replication.raft.snapshots.transfer import SnapshotSender
from coord.replication.raft.thrifty import ThriftyReplication
from coord.replication.settings import ReplicaSettings

_CATCHING_UP_S = 2.0


@dataclass(slots=True)
class LeaderProgress:
    """The progress of all followers in one term of a leader. It is also created for the first
    messages of a term that was just won."""

    term: int
    staleness: StalenessRounds
    thrifty: ThriftyReplication
    lease: LeaderLease
    began_at: float  # on the clock of `real_now`
    boots: dict[str, int] = field(default_factory=dict)  # the latest run heard of each peer
    flows: dict[str, PeerFlow] = field(default_factory=lambda: defaultdict(PeerFlow))
    heard_at: dict[str, float] = field(default_factory=dict)
    # The value of `heard_at` when the last connection to a peer ended.
    heard_before_loss: dict[str, float | None] = field(default_factory=dict)
    full: set[str] = field(default_factory=set)  # peers that reported a full disk
    conditions: dict[str, int] = field(default_factory=dict)  # as last reported
    sent_at: dict[str, float] = field(default_factory=dict)
    snapshots: dict[str, SnapshotSender] = field(default_factory=dict)
    catching_up: dict[str, float] = field(default_factory=dict)  # when it last needed the WAL
    wants_snapshot: set[str] = field(default_factory=set)
    admissions: dict[str, tuple[int, int]] = field(default_factory=dict)  # nonce, index of entry

    def last_sent(self) -> dict[str, int]:
        """Return the number of the last append to each peer that was sent one."""
        return {peer_id: flow.last_sent for peer_id, flow in self.flows.items()}

    def disconnected(self, peer_id: str) -> None:
        """Forget what was in flight to the peer. Snapshot transfers go on when it is back."""
        self.flows[peer_id].lost()
        self.heard_before_loss[peer_id] = self.heard_at.get(peer_id)
        self.snapshots.pop(peer_id, None)


class LeaderAccount:
    """The `LeaderProgress` of the engine's present term. `connected` has the peers that messages
    can be sent to."""

    def __init__(
        self,
        electorate: Electorate,
        engine: HardenedEngine,
        connected: Collection[str],
        settings: ReplicaSettings,
        real_now: Callable[[], float],
    ) -> None:
        self._real_now = real_now
        self.is_in_memory: Callable[[int], bool] = lambda _: True  # see `LogCache.has`
        self._electorate = electorate
        self._engine = engine
        self._connected = connected
        self._settings = settings
        self._present = self._new(-1)

    def current(self) -> LeaderProgress:
        """Return the progress of the present term. A new term gets a new one."""
        if self._present.term != self._engine.term:
            self._present = self._new(self._engine.term)
            self.choose_quorum(self._present)
        return self._present

    def while_leading(self) -> LeaderProgress | None:
        """Return the progress of the present term, or None if this node does not lead."""
        return self.current() if self._engine.role is Role.LEADER else None

    def awaits_first_answer(self, peer_id: str) -> bool:
        """Return whether the term is so new that a connected peer may not have answered yet."""
        progress = self.current()
        is_new = self._real_now() - progress.began_at <= self._settings.election.max_s
        return is_new and peer_id in self._connected and peer_id not in progress.heard_at

    def may_send_to(self, peer_id: str) -> bool:
        """Return whether more may be in flight to the peer.

        A learner gets no entries until one of this term is committed. With a newer log than any
        voter, it would refuse every candidate that has its promotion, and never stand itself."""
        engine = self._engine
        if peer_id in self._electorate.learners and engine.commit_index < engine.own_term_index:
            return False
        progress = self.current()
        is_full = progress.flows[peer_id].in_flight_bytes >= self._settings.max_in_flight_bytes
        # Until a transfer begins, each answer would cause an empty append to all waiting peers.
        if is_full or peer_id in progress.snapshots or peer_id in progress.wants_snapshot:
            return False
        if peer_id not in self._connected or self.is_in_memory(engine.next_index(peer_id)):
            return True
        progress.catching_up[peer_id] = self._real_now()
        return False

    def catching_up(self) -> list[str]:
        """Return the peers that have recently been sent entries from the WAL."""
        since = self._real_now() - _CATCHING_UP_S
        return [peer_id for peer_id, at in self.current().catching_up.items() if at >= since]

    def choose_quorum(self, progress: LeaderProgress) -> None:
        """Choose the thrifty quorum anew, among the reachable voters whose disks have room."""
        full, voters = progress.full, self._electorate.voting_peers
        able = [p for p in voters if p in self._connected and p not in full and self.may_send_to(p)]
        unfit = [p for p in able if progress.conditions.get(p, 0) >= Condition.IMPAIRED]
        progress.thrifty.choose(able, unfit)

    def note_run(self, progress: LeaderProgress, peer_id: str, boot_id: int) -> None:
        """Note the run of a peer.

        A peer in a new run may have come back without data (repaired or replaced). What it
        acknowledged before must not count for new commits, and must not keep the leader from
        sending it the log again."""
        boots = progress.boots
        if boots.setdefault(peer_id, boot_id) != boot_id:
            boots[peer_id] = boot_id
            self._engine.forget_match(peer_id)

    def acknowledged_index(self, peer_id: str, boot_id: int) -> int:
        """Return the last committed index that this run of the peer has acknowledged to this
        leader, or 0 if none is known. Its data directory can never have less than that.

        Uncommitted entries do not count, because a newer leader may have truncated them."""
        progress = self.while_leading()
        if progress is None or progress.boots.get(peer_id) != boot_id:
            return 0
        return min(self._engine.match_index(peer_id), self._engine.commit_index)

    def stop_leading(self) -> None:
        """End the snapshot transfers of the term in which this node led."""
        self._present.snapshots.clear()

    def _new(self, term: int) -> LeaderProgress:
        enough = self._electorate.is_majority
        thrifty = ThriftyReplication(enough, self._settings.thrifty_delay_s)
        lease = LeaderLease(enough, self._settings.election.promise_s, self._real_now)
        return LeaderProgress(term, StalenessRounds(enough), thrifty, lease, self._real_now())
