"""A cluster whose nodes run the real state machine and the real backup jobs.

Raft is reduced to what the jobs can observe: one committed log, terms, a leader that may not know
yet that it was deposed, and compaction. Each cluster also keeps a ledger of its states."""

from __future__ import annotations

import asyncio
import contextvars
from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, NamedTuple

from coord.core.backups.commands import RecordBackup
from coord.core.base.refusal import Rejected
from coord.node.backup_history import end_branches
from coord.node.backup_log import LogBackup
from coord.node.backup_policy import BackupPolicy
from coord.node.backup_schedule import BackupSchedule
from coord.node.backup_settings import store_of
from coord.node.codec.envelope import EnvelopeItem, encode_envelope
from coord.node.codec.kinds import CommandKind
from coord.node.config import ServerConfig
from coord.node.rpc.services.backups import backup_status
from coord.node.runtime.backup_activity import BackupActivity
from coord.node.runtime.cluster_clock import ClusterClock
from coord.node.runtime.leader_view import LeaderView
from coord.node.runtime.state_copy import Pace
from coord.node.runtime.state_machine import ReplicatedStateMachine
from coord.pb import cluster_pb2, etcd_rpc_pb2
from coord.replication.port import (
    CLOCK_ALARM,
    AppliedEntry,
    Member,
    NotLeaderError,
    ReplicaStatus,
    ReplicationError,
    Role,
)
from tests.support.backup_files import chunks_of
from tests.support.backup_year.world import (
    DESTINATION,
    HOUR_MS,
    POLL_MS,
    Thread,
    World,
    current_node,
    current_random,
)

if TYPE_CHECKING:
    from tests.support.backup_year.bucket import File

NODE_IDS = ("n1", "n2", "n3")
_MEMBERS = tuple(Member(one, f"{one}:1", f"{one}:2") for one in NODE_IDS)
_KEYS = 4


class Write(NamedTuple):
    """A client's write, and the true time at which it was acknowledged."""

    at_ms: int
    revision: int


@dataclass(frozen=True)
class Disk:
    """What a cluster starts from: a snapshot as of the last entry of `log`. A copy also inherits
    the ledger and the files of its `origin`."""

    chunks: list[bytes]
    log: list[AppliedEntry]
    term: int
    origin: Cluster | None = None
    taken_ms: int = 0
    states: tuple[tuple[str, int], ...] = ()
    writes: tuple[Write, ...] = ()


class _SlowPolling(LeaderView):
    """Waits three times longer at each poll since the last change of leader, up to POLL_MS."""

    changed_s = 0.0

    async def wait_for_change(self, timeout_s: float) -> None:
        quiet_s = asyncio.get_running_loop().time() - self.changed_s
        longest_s = POLL_MS / 1000 * (1 if self.is_leader else 8)
        await super().wait_for_change(max(timeout_s, min(2 * quiet_s, longest_s)))


class Node:
    """One run of a node's process. It is the backend, the replicator, the proposer and the
    forwarder of its jobs. `lacks` is "key" or "destination" if it started without that setting."""

    cluster_id = "prod"

    def __init__(self, cluster: Cluster, node_id: str, chunks: list[bytes]) -> None:
        self.cluster, self.node_id, self._world = cluster, node_id, cluster.world
        self.replicator = self.proposer = self.forwarder = self
        self.lacks = cluster.lacking.get(node_id, "")
        self.is_dead = False
        self.requests_until_crash = 0
        self.applied_index = cluster.log[-1].at
        self._role, self._term = Role.FOLLOWER, cluster.term
        self._on_role_change: list[Callable[[ReplicaStatus], None]] = []
        self.clock = ClusterClock(lambda: self._world.age_ms * 1_000_000, self._machine_ns)
        self.clock.peers = cluster
        self.state_machine = ReplicatedStateMachine(self.clock)
        self.state_machine.restore(chunks)
        self.backups = BackupActivity(pace=Pace(clock=asyncio.get_running_loop().time))
        self.leadership = _SlowPolling(self)
        context = contextvars.copy_context()
        context.run(current_node.set, self)
        context.run(current_random.set, self._world.noise)
        self._jobs = context.run(self._start_jobs)

    def __str__(self) -> str:
        return self.node_id

    def _start_jobs(self) -> list[asyncio.Task[None]]:
        settings, folder = self._world.settings, self._world.folder / "unused"
        if self.lacks == "destination":
            policy = BackupPolicy(ServerConfig(data_dir=folder), self, None)
            return list(map(asyncio.create_task, [end_branches(self), policy.run()]))
        self.backups.site = self.cluster.sites[self.node_id]
        config = ServerConfig(
            data_dir=folder,
            backup_destination=DESTINATION,
            backup_interval_ms=settings.interval_ms,
            backup_log_interval_ms=HOUR_MS if settings.is_continuous else 0,
            backup_keep=settings.keep,
            backup_history=False,
            backup_key_file=None if self.lacks else self.cluster.key_files[self.node_id],
        )
        store = store_of(config)
        store.new_thread = Thread
        continuous = LogBackup(config, self, self, store) if settings.is_continuous else None
        schedule = BackupSchedule(config, self, self.clock.wall_ms, continuous, store)
        policy = BackupPolicy(config, self, store)
        jobs = [end_branches(self), *[job.run() for job in (policy, schedule, continuous) if job]]
        return list(map(asyncio.create_task, jobs))

    def _machine_ns(self) -> int:
        error_ms = self.cluster.clock_errors_ms.get(self.node_id, self.cluster.clock_error_ms)
        return (self._world.now_ms + error_ms) * 1_000_000

    @property
    def state(self) -> Any:
        return self.state_machine.state

    def become(self, role: Role) -> None:
        self._role, self._term = role, self.cluster.term
        self.leadership.changed_s = asyncio.get_running_loop().time()
        (self.clock.start if role is Role.LEADER else self.clock.stop)()
        for callback in self._on_role_change:
            callback(self.status())

    def catch_up(self) -> Any:
        applied = None
        for entry in self.cluster.entries_after(self.applied_index):
            if entry.data is not None:
                applied = self.state_machine.apply(*entry)
            self.applied_index = entry.at
        return applied

    def before_request(self) -> None:
        self.requests_until_crash -= 1
        if self.requests_until_crash == 0:
            self._world.reach("a leader crashes between two requests to the store")
            self.is_dead = True
            self.cluster.depose(self)

    async def stop(self, *, crash: bool) -> None:
        self.is_dead |= crash
        self.cluster.depose(self)
        for job in self._jobs:
            job.cancel()
            await asyncio.wait([job])
            if not job.cancelled():
                job.result()
        self.is_dead = True

    # The replicator

    def on_role_change(self, callback: Callable[[ReplicaStatus], None]) -> None:
        self._on_role_change.append(callback)

    def status(self) -> ReplicaStatus:
        at, first = self.applied_index, self.cluster.log[0].at
        alarms = (CLOCK_ALARM,) if self.node_id in self.cluster.clock_errors_ms else ()
        indexes = at, at, at, at, first, first
        return ReplicaStatus(
            self.node_id, self._role, self._term, None, *indexes, None, _MEMBERS, alarms=alarms
        )

    async def read_barrier(self) -> int:
        await asyncio.sleep(0.002)
        if self.cluster.leader is not self:
            raise NotLeaderError(None)
        return self.applied_index

    def applied_after(self, index: int, term: int, max_bytes: int) -> list[AppliedEntry] | None:
        log = self.cluster.log
        if not log[0].at <= index <= self.applied_index or log[index - log[0].at].term != term:
            return None
        return self.cluster.entries_after(index)[: self.applied_index - index]

    def end_of_term(self, term: int) -> int:
        log = self.cluster.log
        return next((one.at for one in reversed(log) if one.term <= term), log[0].at - 1)

    async def transfer_leadership(self, target: str | None = None) -> None:
        await self.read_barrier()
        if self.lacks:
            self._world.reach(f"a leader without the {self.lacks} hands over")
        elif self.node_id not in self.cluster.clock_errors_ms and self._world.chance(0.9):
            raise ReplicationError("no node took over")  # hourly elections would cost too much
        else:
            self._world.reach("a leader hands over because of its clock")
        self.cluster.elect(target, is_drawn=False)
        self.become(Role.FOLLOWER)

    # The forwarder

    async def ask(self, address: str, *_: object) -> bytes | None:
        await asyncio.sleep(0.002)
        peer = self.cluster.nodes.get(address.partition(":")[0])
        if peer is None or peer.is_dead:
            return None
        return cluster_pb2.NodeStatusResponse(backup=backup_status(peer)).SerializeToString()

    # The proposer

    async def submit(self, kind: int, raw: bytes, command: object) -> Any:
        await self.read_barrier()
        cluster = self.cluster
        if isinstance(command, RecordBackup):
            if command.revision < cluster.reported_revision:
                self._world.report("stale", f"{cluster} took an old backup for a new one")
            cluster.reported_revision = command.revision
        return cluster.commit(kind, raw)


class Cluster:
    """The ledger: `states` has the revision of every state that the cluster has had, by its digest,
    and `writes` what its clients were told. `undisturbed_ms` is the time of the last event that may
    delay a backup. `may_be_copy` is set from a start at other sites until an operator's
    confirmation."""

    def __init__(self, world: World, name: str, disk: Disk, key_files: dict[str, Any]) -> None:
        self.world, self.name, self.disk = world, name, disk
        self.key_files = key_files
        self.lacking: dict[str, str] = {}  # see `Node.lacks`
        self.sites = {one: f"{name}/{one}" for one in NODE_IDS}
        self.may_be_copy = False
        self.unlisted_since_ms = 0  # the store hides its later files from its own listings
        self.log, self.term = list(disk.log), disk.term
        self.nodes: dict[str, Node] = {}
        self.leader: Node | None = None
        self.clock_error_ms = 0  # of the majority
        self.clock_errors_ms: dict[str, int] = {}  # of a node that the majority overrules
        self.clock_was_wrong_ms = 0
        self.states = dict(disk.states)
        self.writes = list(disk.writes)
        self.full_backups: list[File] = []
        self.reported_revision = 0  # of the last backup that a leader has reported
        self.undisturbed_ms = world.now_ms
        self._chunks = disk.chunks

    def __str__(self) -> str:
        return self.name

    def revision_at(self, at_ms: int) -> int:
        """Return the revision of the last write that was acknowledged by then."""
        return next((one.revision for one in reversed(self.writes) if one.at_ms <= at_ms), 0)

    def stored(self, file: File) -> None:
        if file.is_full_backup:
            self.full_backups.append(file)

    def owns(self, file: File) -> bool:
        """Return whether this cluster wrote a file, or had its content when its disk was copied."""
        origin = self.disk.origin
        is_inherited = origin and file.last_index <= self.disk.log[-1].at and origin.owns(file)
        return file.writer is self or bool(is_inherited)

    def disturb(self) -> None:
        self.undisturbed_ms = self.world.now_ms

    # The majority's clock

    def reached_ms(self, own_ms: int, logged_ms: int) -> int:
        return self.world.now_ms + self.clock_error_ms

    # The log

    def entries_after(self, index: int) -> list[AppliedEntry]:
        return self.log[index + 1 - self.log[0].at :]

    def commit(self, kind: int = 0, raw: bytes = b"") -> Any:
        """Commit a request, or without one an entry that only advances the time."""
        leader = self.leader
        items = [EnvelopeItem(kind, "", 0, 0, 0, raw)] if kind else []
        applied = self._append(
            encode_envelope(leader.clock.stamp_ms(), leader.clock.wall_ms(), items)
        )
        machine = leader.state_machine.machine
        self.states[machine.digest()] = machine.revision
        return applied.replies[0] if kind else None

    def _append(self, data: bytes | None) -> Any:
        self.log.append(AppliedEntry(self.log[-1].at + 1, self.term, data))
        return self.leader.catch_up()

    def write(self) -> None:
        """Write a value that no other write of any cluster has."""
        number = len(self.writes)
        put = etcd_rpc_pb2.PutRequest(
            key=b"k%d" % (number % _KEYS), value=f"{self.name} {number}".encode()
        )
        assert not isinstance(self.commit(CommandKind.KV_PUT, put.SerializeToString()), Rejected)
        revision = self.leader.state.revision
        self.writes.append(Write(self.world.now_ms, revision))
        if number % _KEYS == 0:  # old versions would make each digest slower
            compaction = etcd_rpc_pb2.CompactionRequest(revision=revision)
            self.commit(CommandKind.KV_COMPACT, compaction.SerializeToString())

    def compact(self) -> None:
        for node in self.nodes.values():
            node.catch_up()
            node.state_machine.begin_snapshot().close()
        del self.log[:-1]

    def copy_disk(self) -> Disk:
        states, writes = tuple(self.states.items()), tuple(self.writes)
        now_ms = self.world.now_ms
        return Disk(self._snapshot(), list(self.log), self.term, self, now_ms, states, writes)

    def _snapshot(self) -> list[bytes]:
        for node in list(self.nodes.values())[:1]:
            node.catch_up()
            self._chunks = chunks_of(node.state_machine.machine)
        return self._chunks

    # The nodes

    def start(self) -> None:
        """Start the nodes that are down, and elect a leader if there is none."""
        for node_id in NODE_IDS:
            if node_id not in self.nodes:
                self.nodes[node_id] = Node(self, node_id, self._snapshot())
        if self.leader is None:
            self.elect()

    def elect(self, target: str | None = None, *, is_drawn: bool = True) -> None:
        """Elect another node. A previous leader learns of that only through `Node.become`. Only an
        election that the test has drawn excuses a delay."""
        living = [one for one in self.nodes.values() if not one.is_dead and one is not self.leader]
        self.leader = self.world.random.choice(
            [one for one in living if one.node_id == target] or living
        )
        self.term += 1
        self._append(None)
        self.leader.become(Role.LEADER)
        if is_drawn:
            self.disturb()
        self.world.note(f"{self}/{self.leader} leads in term {self.term}")

    def depose(self, node: Node) -> None:
        if self.leader is node:
            self.leader = None

    async def stop(self, *node_ids: str, crash: bool) -> None:
        """Stop these nodes, by default all."""
        nodes = [self.nodes[one] for one in node_ids or self.nodes]
        for node in nodes:
            node.is_dead |= crash
            self.depose(node)
        await asyncio.gather(*[node.stop(crash=crash) for node in nodes])
        self._snapshot()
        for node in nodes:
            del self.nodes[node.node_id]
