"""The times and sizes of replication. The defaults are meant for machines in one site."""

from __future__ import annotations

from dataclasses import field

from coord.common.records import dataclass
from coord.replication.election import ElectionTimes
from coord.replication.port import Member

MEBIBYTE = 1024 * 1024


@dataclass(frozen=True, slots=True)
class ReplicaSettings:
    """The settings of a replica: times in seconds, sizes in bytes.

    heartbeat_s < election.min_s / 3. `keep_entries` is the number of entries before a snapshot that
    stay in the log, so that a node that was away for a short time needs no snapshot."""

    heartbeat_s: float = 0.1
    idle_heartbeat_s: float = 0.1  # while nothing is written; the same bound
    thrifty_delay_s: float = 0.02  # for followers outside of the quorum; 0: no delay
    election: ElectionTimes = field(default_factory=ElectionTimes)
    batch_bytes: int = MEBIBYTE
    max_entry_bytes: int = 8 * MEBIBYTE
    max_in_flight_bytes: int = 8 * MEBIBYTE  # for each follower
    max_unsynced_bytes: int = 16 * MEBIBYTE  # of a follower's log; then it takes no more entries
    max_pending_entries: int = 4_096  # proposed and not yet applied
    max_pending_bytes: int = 64 * MEBIBYTE
    busy_retry_after_ms: int = 50
    transfer_s: float = 3.0
    bootstrap_wait_s: float = 0.0  # for a call from an existing cluster, before founding a new one
    replay_entries: int = 1_000  # with more to apply, a node leaves leadership to others
    snapshot_entries: int = 100_000
    cheap_snapshot_entries: int = 0  # the same while the state is small; 0: derived
    snapshot_bytes: int = 256 * MEBIBYTE
    max_log_bytes: int = 1024 * MEBIBYTE  # then nothing is accepted that makes the state larger
    log_memory_bytes: int = 48 * MEBIBYTE  # older commands are read from the WAL when needed
    keep_entries: int = 10_000
    snapshot_chunk_bytes: int = 512 * 1024
    snapshot_resend_s: float = 1.0
    snapshot_bytes_per_s: int = 64 * MEBIBYTE  # sent to one follower
    state_check_s: float = 10.0  # between comparisons of the members' states; 0: no comparisons
    highest_level: int = 0  # the highest feature level that this build supports
    lowest_level: int = 0  # peers whose builds support less are refused
    drawn_id_level: int | None = None  # from this level on, a leader may draw a history ID


@dataclass(frozen=True, slots=True)
class ReplicationConfig:
    """The replication settings of one node. `members` has the initial members, including this node.
    `listen_address` defaults to the peer address of this node."""

    self_id: str
    cluster_id: str
    members: tuple[Member, ...]
    data_dir: str
    listen_address: str = ""
    tick_s: float = 0.05
    segment_bytes: int = 64 * MEBIBYTE
    reserve_bytes: int = 256 * 1024
    replica: ReplicaSettings = field(default_factory=ReplicaSettings)

    def __post_init__(self) -> None:
        ids = [member.node_id for member in self.members]
        if self.self_id not in ids:
            raise ValueError(f"node {self.self_id!r} is not among the members {ids}")
        if any(member.learner for member in self.members):
            raise ValueError("a new cluster cannot start with learners: all members must be voters")
        if len(set(ids)) != len(ids):
            raise ValueError(f"two members share an id: {sorted(ids)}")

    @property
    def own(self) -> Member:
        """The entry of this node in `members`."""
        return next(member for member in self.members if member.node_id == self.self_id)
