"""The context that the roles of one replica share."""

from __future__ import annotations

from collections.abc import Sequence
from random import Random

from coord.replication.election import Election
from coord.replication.engine.log import EngineLog
from coord.replication.engine.pysyncobj import EnginePort, EngineSettings, HardenedEngine
from coord.replication.membership import Electorate, Membership, membership
from coord.replication.port import Member, Role
from coord.replication.raft.health import Health
from coord.replication.raft.levels import Levels
from coord.replication.raft.membership.own_join import OwnJoin
from coord.replication.raft.outbox import Outbox
from coord.replication.raft.progress import LeaderAccount
from coord.replication.raft.replica_ports import Boot, ReplicaPorts
from coord.replication.raft.snapshots.turns import SnapshotTurns
from coord.replication.raft.vitals.exchange import Vitals
from coord.replication.recovery import first_membership, membership_of
from coord.replication.settings import ReplicaSettings


class ReplicaContext:
    """The log, the engine, the members and the outgoing messages of one replica.

    `members` is the list in the configuration, and `engine_port` the interface of the engine to its
    owner. `connected` has the peers that messages can be sent to. `write_block_reason` is the
    reason why this node's own disk takes no writes. `seeds` is the configuration as a membership,
    and `first` the membership before the first change."""

    def __init__(
        self,
        self_id: str,
        members: Sequence[Member],
        settings: ReplicaSettings,
        boot: Boot,
        ports: ReplicaPorts,
        engine_port: EnginePort,
        rng: Random,
        levels: Levels | None,
    ) -> None:
        self.self_id = self_id
        self.settings = settings
        self.ports = ports
        self.now = ports.now
        self.levels = levels or Levels(settings.highest_level)
        self.connected: set[str] = set()
        self.write_block_reason: str | None = None
        self.seeds = membership(0, members)
        self.first = first_membership(self.seeds.members, boot.join_state.founders)
        self.log = _open_log(boot, ports, membership_of(boot.snapshot, self.first))
        self.electorate = Electorate(self_id, self.log.memberships.latest)
        self.own_join = OwnJoin(boot.join_state, may_found=boot.may_found)
        self.outbox = Outbox(ports.send, boot.boot_id, self.log, self.own_join)
        self.election = Election(settings.election, rng, ports.now())
        self.engine = HardenedEngine(
            self.electorate,
            self.log,
            engine_port,
            EngineSettings(settings.heartbeat_s, settings.election.max_s, settings.batch_bytes),
        )
        self.vitals = Vitals(self.electorate, self.connected, self.outbox, ports)
        self.health = Health(self.log, self.engine, self.vitals, settings)
        self.turns = SnapshotTurns(self_id, max(settings.heartbeat_s, settings.idle_heartbeat_s))
        self.account = LeaderAccount(
            self.electorate, self.engine, self.connected, settings, ports.real_now
        )

    @property
    def role(self) -> Role:
        """The role of the engine; LEARNER unless this node may vote."""
        may_vote = self.own_join.votes and self.electorate.votes
        return self.engine.role if may_vote else Role.LEARNER

    def count_by_founders(self, told: Membership) -> None:
        """Derive `first` from the stored founders again. `told` is the membership of a peer, which
        supplies the addresses that the configuration lacks."""
        if founders := self.own_join.stored.founders:
            rows = (*told.members, *self.first.members)
            self.first = first_membership([one for one in rows if one.peer_address], founders)
            self.log.memberships.replace_first(self.first)


def _open_log(boot: Boot, ports: ReplicaPorts, start: Membership) -> EngineLog:
    log = EngineLog(boot.entries, boot.term, boot.voted_for, boot.commit_index, ports.write, start)
    if boot.reset:
        log.reset_to(boot.entries[0], start)
    if boot.entries and log.last_term > boot.term:  # a snapshot can be durable before its term
        log.setCurrentTerm(log.last_term, None)
    return log
