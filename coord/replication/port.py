"""The interface of replication to the rest of a node.

One implementation drives PySyncObj. Another one keeps the log on a single node, for tests and
one-node use. Nothing here knows what the replicated bytes mean.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Mapping
from dataclasses import field
from enum import StrEnum
from typing import Final, NamedTuple, Protocol, runtime_checkable

from coord.common.records import dataclass
from coord.storage.values.front import Values

OnKeys = Callable[[list[bytes]], None]


class Role(StrEnum):
    """The Raft role of a node (Raft section 5.1). A learner receives the log and does not vote."""

    FOLLOWER = "follower"
    CANDIDATE = "candidate"
    LEADER = "leader"
    LEARNER = "learner"


class ReplicationError(Exception):
    """The base of all errors that `propose` and `read_barrier` raise. `definite`: the operation
    certainly did not happen."""

    definite: bool = True


class NotLeaderError(ReplicationError):
    """This node does not lead; nothing was proposed. `leader_id` None: no leader is known."""

    def __init__(self, leader_id: str | None) -> None:
        super().__init__(f"not the leader (leader: {leader_id or 'unknown'})")
        self.leader_id = leader_id


class BusyError(ReplicationError):
    """The proposal queue is full, and nothing was proposed."""

    def __init__(self, retry_after_ms: int) -> None:
        super().__init__(f"too many proposals in flight; retry after {retry_after_ms} ms")
        self.retry_after_ms = retry_after_ms


class WriteBlock(StrEnum):
    """The reasons why a node accepts no writes for now."""

    DISK_FULL = "DISK_FULL"
    LEADERSHIP_TRANSFER = "LEADERSHIP_TRANSFER"


class DiskFault(StrEnum):
    """What is wrong with one of a node's stores. The values are the names of alarms."""

    FULL = "DISK_FULL"
    FAILING = "DISK_FAILING"
    STALLED = "DISK_STALLED"
    SLOW = "DISK_SLOW"  # compared with a peer's
    LOW = "DISK_LOW"  # only a reason to hand over: the disk quota has its own alarm


PORT_ALARM: Final = "CLIENT_PORT_UNREACHABLE"
CLOCK_ALARM: Final = "CLOCK_WRONG"


class WriteBlockedError(ReplicationError):
    """The node accepts no writes for now, and nothing was proposed. `reason` is a `WriteBlock`, or
    a word of another implementation."""

    def __init__(self, reason: str) -> None:
        super().__init__(f"writes are blocked: {reason}")
        self.reason = reason


class OutcomeUnknownError(ReplicationError):
    """The entry was proposed, and its outcome is unknown: it may be committed later, or never."""

    definite = False


class MembershipRefusal(StrEnum):
    """The reasons why a membership change is refused. Nothing was proposed."""

    MEMBER_EXISTS = "MEMBER_EXISTS"
    UNKNOWN_MEMBER = "UNKNOWN_MEMBER"
    ALREADY_VOTER = "ALREADY_VOTER"
    ADDRESS_IN_USE = "ADDRESS_IN_USE"
    TOO_MANY_MEMBERS = "TOO_MANY_MEMBERS"
    LAST_VOTER = "LAST_VOTER"
    LEADER_LEAVES = "LEADER_LEAVES"
    CHANGE_IN_PROGRESS = "CHANGE_IN_PROGRESS"
    LEADER_NOT_READY = "LEADER_NOT_READY"
    LEARNER_BEHIND = "LEARNER_BEHIND"
    QUORUM_AT_RISK = "QUORUM_AT_RISK"

    @property
    def retryable(self) -> bool:
        """True if the same change may be accepted a little later."""
        return self in _PASSING


_PASSING = (
    MembershipRefusal.CHANGE_IN_PROGRESS,
    MembershipRefusal.LEADER_NOT_READY,
    MembershipRefusal.LEARNER_BEHIND,
)


class MembershipRefusedError(ReplicationError):
    """A membership change is not possible now, or not at all. Nothing was proposed."""

    def __init__(self, reason: MembershipRefusal, text: str) -> None:
        super().__init__(text)
        self.reason = reason


class StateMachine(Protocol):
    """The state machine that replication drives.

    It is called on the event loop, in log order. No method may raise because of anything that a
    client sent: an exception stops the node."""

    def apply(self, index: int, term: int, data: bytes) -> object:
        """Apply one committed entry. The proposer gets the return value."""
        ...

    def begin_snapshot(self) -> SnapshotSource:
        """Freeze a view of the present state. Entries applied later do not change it."""
        ...

    def begin_digest(self) -> DigestSource:
        """Freeze a view of the present state for a digest."""
        ...

    def restore(self, chunks: Iterable[bytes]) -> None:
        """Replace the whole state by the one in the chunks of a snapshot."""
        ...


@runtime_checkable
class LoadsAside(Protocol):
    """A state machine that can build the state of a snapshot beside its present one."""

    def load(self, chunks: Iterable[bytes]) -> Callable[[], None]:
        """Build the state, in any thread, without touching the present one. Return a function that
        puts it in place quickly, to be called on the event loop."""
        ...


@runtime_checkable
class ReportsWork(Protocol):
    """A state machine in which a small entry can cause much work."""

    def was_heavy(self) -> bool:
        """Return whether the event loop should get a turn after the last applied entry."""
        ...


@runtime_checkable
class KeepsValues(Protocol):
    """A state machine whose state refers to `values` by key. Replication stores them, fetches them
    and collects the garbage. `on_keys` gets the keys in a snapshot, a few at a time."""

    values: Values

    def begin_snapshot(self, on_keys: OnKeys | None = None) -> SnapshotSource:
        """See `StateMachine.begin_snapshot`."""
        ...

    def load(self, chunks: Iterable[bytes], on_keys: OnKeys | None = None) -> Callable[[], None]:
        """See `LoadsAside.load`."""
        ...


class SnapshotSource(Protocol):
    """A frozen view of the state. It is read in slices, between which the event loop runs."""

    def next_chunk(self) -> bytes | None:
        """Return the next chunk (a few MB at most, a few ms of work), or None at the end.

        An exception means that this snapshot cannot be taken; the node goes on."""
        ...

    def close(self) -> None:
        """Release the view. Allowed at any time, and more than once."""
        ...


class DigestGivenUpError(Exception):
    """A digest was given up: too many changes during it would have taken too much memory."""


class DigestSource(Protocol):
    """A digest in the making. It is computed in slices, between which the event loop runs.

    The result is a short text. It is equal on two nodes exactly if their states are equal."""

    @property
    def scheme(self) -> str:
        """The name of the method that makes the digest, of 64 characters at most. Only digests of
        the same scheme can be compared."""
        ...

    def next_slice(self) -> str | None:
        """Do a few ms of work. Return the digest (at most 64 characters) at the end, else None.

        Raises DigestGivenUpError."""
        ...

    def close(self) -> None:
        """Release the view. Allowed at any time, and more than once."""
        ...


@dataclass(frozen=True, slots=True)
class Member:
    """A node of the cluster. Addresses have the form `host:port`."""

    node_id: str
    peer_address: str
    client_address: str
    learner: bool = False


@dataclass(frozen=True, slots=True)
class AddLearner:
    """The change that adds a node as a learner: it copies the log and counts for no majority."""

    member: Member


@dataclass(frozen=True, slots=True)
class Promote:
    """The change that makes a learner a voter, once it has caught up."""

    node_id: str


@dataclass(frozen=True, slots=True)
class Remove:
    """The change that removes a member."""

    node_id: str


MembershipChange = AddLearner | Promote | Remove


@dataclass(frozen=True, slots=True)
class PeerProgress:
    """The state of one follower, as the leader sees it."""

    connected: bool
    match_index: int
    last_heard_ms: int  # since the last reply; -1: never


@dataclass(frozen=True, slots=True)
class ReplicaStatus:
    """The status of this node at one moment. Indexes are positions in the log; synced_index <=
    last_log_index."""

    node_id: str
    role: Role
    term: int
    leader_id: str | None
    commit_index: int
    applied_index: int
    last_log_index: int
    synced_index: int
    first_log_index: int
    snapshot_index: int
    write_block_reason: str | None
    members: tuple[Member, ...]
    peers: Mapping[str, PeerProgress] = field(default_factory=dict)
    checked_index: int = 0  # the last index at which a majority was seen to have this node's state
    alarms: tuple[str, ...] = ()  # for operators: SNAPSHOT_FAILED, ...
    connected: tuple[str, ...] = ()  # peers that this node can send messages to
    one_way: tuple[str, ...] = ()  # peers that reach this node, but that this node does not reach
    blocked: tuple[str, ...] = ()  # connected peers whose client port this node cannot reach
    epoch: str = ""  # see `coord.replication.epoch`
    history_id: str = ""  # the hash of the founders; empty until this node votes
    # The state may lack entries that were committed before this node started or, on a leader,
    # before it was elected. No callback reports the end of this.
    catching_up: bool = False
    # Voters that are up, but have not been connected with this node both ways since its start.
    awaited: tuple[str, ...] = ()


class AppliedEntry(NamedTuple):
    """The entry at the index `at`. `data` is what the state machine got, or None for one of
    Raft's own entries."""

    at: int
    term: int
    data: bytes | None


@runtime_checkable
class KeepsLog(Protocol):
    """A `Replicator` whose applied entries can be read again, until it compacts its log."""

    def applied_after(self, index: int, term: int, max_bytes: int) -> list[AppliedEntry] | None:
        """Return the next applied entries after the one with this index and term: one, and as many
        more as fit in `max_bytes`. Return None if the log lacks that entry. Entries that are only
        on disk are loaded for a later call, unless the replica has failed."""
        ...

    def end_of_term(self, term: int) -> int:
        """Return the index of the last entry of this term or an earlier one. If the log no longer
        reaches back to it, return an index after it."""
        ...


class Replicator(Protocol):
    """The replicated log. All methods are called on the event loop of the node."""

    async def start(self) -> None:
        """Recover from disk, apply the entries known to be committed, and begin to take part.

        Raises StorageDamagedError or ConfigError, whose message says what to do. Nothing runs after
        that."""
        ...

    async def stop(self) -> None:
        """Stop taking part. Pending proposals end with OutcomeUnknownError. Idempotent."""
        ...

    def propose(self, data: bytes) -> asyncio.Future[object]:
        """Append one entry. The future ends with the value that `StateMachine.apply` returned for
        it on this node.

        Raises NotLeaderError, BusyError or WriteBlockedError at once. The future may end with
        OutcomeUnknownError."""
        ...

    @property
    def write_block_reason(self) -> str | None:
        """The reason why no write can be stored now, such as a full disk, or None. `propose` would
        refuse a write."""
        ...

    @property
    def growth_block_reason(self) -> str | None:
        """The reason why nothing that makes the state larger should be proposed now, or None. The
        log is too large then.

        `propose` itself accepts such an entry, because it does not know what an entry means."""
        ...

    async def read_barrier(self) -> int:
        """Wait until a linearizable read is possible. Return the applied index. Leader only.

        A majority has to confirm the leadership after the call (Raft section 6.4, ReadIndex), and
        everything that was committed before has to be applied here. Many callers share one round,
        and no log entry is written.

        Raises NotLeaderError, or WriteBlockedError if this leader cannot confirm any read before a
        disk has room."""
        ...

    async def wait_applied(self, index: int) -> None:
        """Wait until `applied_index >= index`."""
        ...

    def age_ms(self) -> int | None:
        """Return the maximum age of the applied state: it contains everything that was acknowledged
        to any client longer ago than this. None: nothing is known.

        The call asks no other node and needs no leader. The age includes the time in which this
        node was stopped or cut off."""
        ...

    async def transfer_leadership(self, target: str | None = None) -> str:
        """Transfer leadership: stop accepting writes, wait until the target has caught up, and make
        it lead. Return its id once it leads.

        Raises NotLeaderError, or ReplicationError if the target did not take over in time. In that
        case, this node accepts writes again."""
        ...

    async def change_members(self, change: MembershipChange) -> tuple[Member, ...]:
        """Make one membership change (Raft dissertation section 4.1). Return the members once it is
        committed. Leader only.

        Raises NotLeaderError, WriteBlockedError or MembershipRefusedError, in which cases nothing
        was proposed, or OutcomeUnknownError."""
        ...

    @property
    def has_unapplied_data(self) -> bool:
        """True if this node's log has entries for the state machine that are not applied yet."""
        ...

    @property
    def member_levels(self) -> dict[str, int | None]:
        """The highest feature level that each present member's build supports, this node included.

        A peer advertises its level whenever it connects. None: nothing was heard from it yet in
        this run of this node, or it had an older build and cannot be reached any more."""
        ...

    def require_level(self, level: int) -> None:
        """Put this feature level in force: builds that support less are refused from now on.

        Call this when the state machine has reached the level, and also at the start. A level that
        is already in force changes nothing. If the own build does not support the level, the node
        stops."""
        ...

    def status(self) -> ReplicaStatus: ...

    def on_role_change(self, callback: Callable[[ReplicaStatus], None]) -> None:
        """Register a callback for changes of role, term, leader or members. It is called on the
        event loop, after each change."""
        ...

    def on_fatal(self, callback: Callable[[BaseException], None]) -> None:
        """Register a callback for the case that the replica has to stop itself (failed fsync,
        damage, divergence). It is called once."""
        ...
