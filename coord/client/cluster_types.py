"""Types for the cluster, its members and its settings."""

from __future__ import annotations

from dataclasses import field

from coord.client.transport.errors import CoordError
from coord.common.records import dataclass


@dataclass(frozen=True, slots=True)
class MemberStatus:
    """The status of one member.

    `role` is leader, follower, candidate or learner, or empty if the node is unreachable.
    `checked_index` is the last applied index at which the node confirmed that a majority, including
    itself, had identical state. `alarms` lists problems that need an operator's attention, such as
    SNAPSHOT_FAILED, and `note` describes anything unusual. A `secured` node accepts only TLS
    connections; its certificate expires at `certificate_expires_unix_ms`. `watchers` is the number
    of key watches that it serves.
    """

    id: str
    address: str
    role: str
    term: int
    commit_index: int
    applied_index: int
    reachable: bool
    version: str
    peer_address: str
    checked_index: int = 0
    alarms: tuple[str, ...] = ()
    note: str = ""
    secured: bool = False
    certificate_expires_unix_ms: int = 0
    watchers: int = 0


@dataclass(frozen=True, slots=True)
class ResourceUsage:
    """The use of one `resource`, "memory" or "disk", and its quota. A limit of 0 means unlimited.
    An `automatic` limit is derived from the machine's memory or free disk space."""

    resource: str
    bytes: int
    limit_bytes: int
    automatic: bool
    alarm: bool
    """True while the cluster rejects new work because of this resource."""
    exhausted: bool = False
    """True if the reserve above the limit is used up too, so that running tasks wait."""
    used_by: tuple[tuple[str, int], ...] = ()
    """Kinds of data, such as "tasks" or "keys", with their bytes; the largest comes first."""
    remedy: str = ""
    """During an alarm, what an operator can do."""


@dataclass(frozen=True, slots=True)
class BackupStatus:
    """The newest backup that was taken with a quorum, and the state of the schedule.

    `last_unix_ms` is 0 if no backup is recorded, and `interval_ms` is 0 without a schedule. If the
    last scheduled attempt failed, `failed_unix_ms` and `error` say when and why.

    `log_interval_ms` is 0 without continuous backup. With it, any moment from
    `restorable_from_unix_ms` to `restorable_until_unix_ms` can be restored. Both are 0 if the
    leader knows of no such period."""

    last_unix_ms: int = 0
    last_revision: int = 0
    last_node_id: str = ""
    interval_ms: int = 0
    failed_unix_ms: int = 0
    error: str = ""
    log_interval_ms: int = 0
    restorable_from_unix_ms: int = 0
    restorable_until_unix_ms: int = 0


@dataclass(frozen=True, slots=True)
class ClusterStatus:
    """The status of the cluster. `leader` is empty if there is no leader. `node_id` is the node
    that responded."""

    cluster_id: str
    leader: str
    term: int
    revision: int
    members: tuple[MemberStatus, ...]
    node_id: str
    state_bytes: int = 0
    """The size of the replicated state as measured by the leader, or 0 if there is no leader."""
    quota_bytes: int = 0
    quota_alarm: bool = False
    """True while the cluster rejects new tasks and keys (QUOTA_EXCEEDED)."""
    usage: tuple[ResourceUsage, ...] = ()
    """Memory and disk as measured by the leader."""
    backup: BackupStatus = field(default_factory=BackupStatus)
    on_hold: bool = False
    """True if the cluster was restored, and assigns no tasks until `Cluster.resume` is called."""
    restored_revision: int = 0
    """The revision of the state that was restored last, or 0 if the cluster was never restored."""
    restored_state_unix_ms: int = 0
    """When that state was last changed."""


@dataclass(frozen=True, slots=True)
class NodeStatus:
    """The status that a node reports about itself. `write_block_reason` is empty if the node
    accepts writes."""

    cluster_id: str
    member: MemberStatus
    leader: str
    revision: int
    write_block_reason: str
    cluster_time_ms: int
    snapshot_index: int
    log_first_index: int
    log_last_index: int
    usage: tuple[ResourceUsage, ...] = ()
    """Memory and disk, with the limits that this node would enforce as the leader."""


@dataclass(frozen=True, slots=True)
class NodeDiagnosis:
    """Measurements of one node. `clock_offset_ms` and `round_trip_us` are relative to the node that
    responded. `disk_error` explains a failed test write. The disk figures are 0 for a node without
    a disk, and the certificate times are 0 without TLS. `value_scans` and `damaged_values` count
    the completed scans for damage and the damaged copies found since the node started.
    `history_copy` says why other members may have runs that its history still lacks.
    `recent_writes` counts the writes that it has committed as the leader in the last five minutes,
    and `commit_delay_p90_us` is their commit delay.

    The `backup_` fields are the settings that it would use as the leader. `backup_key_id` is the
    public ID of its key, and `backup_key_error` says why it cannot read one."""

    id: str
    disk_free_bytes: int
    disk_total_bytes: int
    sync_median_us: int
    disk_error: str
    memory_bytes: int
    clock_offset_ms: int
    round_trip_us: int
    election_timeout_ms: int
    certificate_begins_unix_ms: int
    ca_expires_unix_ms: int
    value_scans: int = 0
    damaged_values: int = 0
    history_copy: str = ""
    recent_writes: int = 0
    commit_delay_p90_us: int = 0
    backup_destination: str = ""
    backup_key_id: str = ""
    backup_key_error: str = ""
    backup_log_interval_ms: int = 0


@dataclass(frozen=True, slots=True)
class NodeDigest:
    """The digest of one node's state. Nodes with the same `applied_index` must have the same
    `digest`. `error` explains a missing digest."""

    node_id: str
    address: str
    applied_index: int
    revision: int
    digest: str
    error: CoordError | None = None


@dataclass(frozen=True, slots=True)
class Member:
    """A member of the cluster. Clients connect to `address`, and other nodes to `peer_address`. A
    learner replicates the log but does not vote. `pending` is "add", "promote" or "remove" while
    that change of the member is not committed, and may still be undone."""

    id: str
    address: str
    peer_address: str
    learner: bool
    pending: str = ""


@dataclass(frozen=True, slots=True)
class LeaderTransfer:
    """The new leader and the term in which it was elected."""

    leader: str
    term: int


@dataclass(frozen=True, slots=True)
class ObjectCount:
    """The number of objects of a `kind`, such as `queues`, and the limit at which the cluster
    rejects new ones. For a kind such as `keys_of_one_board`, it is that of the fullest owner."""

    kind: str
    count: int
    limit: int


@dataclass(frozen=True, slots=True)
class Quota:
    """The size of the replicated state and its limit. `automatic` means that no limit was set, so
    it is derived from the memory of the leader's machine. While `alarm` is set, the cluster rejects
    new tasks and keys."""

    bytes: int
    limit_bytes: int
    alarm: bool
    automatic: bool
    usage: tuple[ResourceUsage, ...] = ()
    """Memory and disk. `alarm` is set if either has one; the other fields describe memory."""
    idle_queue_retention_ms: int = 0
    """How long idle queues are kept."""
    counts: tuple[ObjectCount, ...] = ()


@dataclass(frozen=True, slots=True)
class NamespaceQuota:
    """A namespace's task usage and quota. A limit of 0 means unlimited."""

    tasks: int
    limit_tasks: int
    bytes: int
    limit_bytes: int


@dataclass(frozen=True, slots=True)
class FeatureLevel:
    """The cluster's current feature `level`, the `highest` level that the leader supports, and the
    highest that each member supports, by node ID (None if it is not connected to the leader)."""

    level: int
    highest: int
    members: dict[str, int | None]
