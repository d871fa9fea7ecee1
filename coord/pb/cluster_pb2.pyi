from coord.pb import common_pb2 as _common_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class StatusRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class MemberStatus(_message.Message):
    __slots__ = ("id", "address", "role", "term", "commit_index", "applied_index", "reachable", "version", "peer_address", "checked_index", "alarms", "note", "secured", "certificate_expires_unix_ms", "watchers")
    ID_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    ROLE_FIELD_NUMBER: _ClassVar[int]
    TERM_FIELD_NUMBER: _ClassVar[int]
    COMMIT_INDEX_FIELD_NUMBER: _ClassVar[int]
    APPLIED_INDEX_FIELD_NUMBER: _ClassVar[int]
    REACHABLE_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    PEER_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    CHECKED_INDEX_FIELD_NUMBER: _ClassVar[int]
    ALARMS_FIELD_NUMBER: _ClassVar[int]
    NOTE_FIELD_NUMBER: _ClassVar[int]
    SECURED_FIELD_NUMBER: _ClassVar[int]
    CERTIFICATE_EXPIRES_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    WATCHERS_FIELD_NUMBER: _ClassVar[int]
    id: str
    address: str
    role: str
    term: int
    commit_index: int
    applied_index: int
    reachable: bool
    version: str
    peer_address: str
    checked_index: int
    alarms: _containers.RepeatedScalarFieldContainer[str]
    note: str
    secured: bool
    certificate_expires_unix_ms: int
    watchers: int
    def __init__(self, id: _Optional[str] = ..., address: _Optional[str] = ..., role: _Optional[str] = ..., term: _Optional[int] = ..., commit_index: _Optional[int] = ..., applied_index: _Optional[int] = ..., reachable: _Optional[bool] = ..., version: _Optional[str] = ..., peer_address: _Optional[str] = ..., checked_index: _Optional[int] = ..., alarms: _Optional[_Iterable[str]] = ..., note: _Optional[str] = ..., secured: _Optional[bool] = ..., certificate_expires_unix_ms: _Optional[int] = ..., watchers: _Optional[int] = ...) -> None: ...

class BackupStatus(_message.Message):
    __slots__ = ("last_unix_ms", "last_revision", "last_node_id", "interval_ms", "failed_unix_ms", "error", "log_interval_ms", "restorable_from_unix_ms", "restorable_until_unix_ms", "has_key", "site")
    LAST_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    LAST_REVISION_FIELD_NUMBER: _ClassVar[int]
    LAST_NODE_ID_FIELD_NUMBER: _ClassVar[int]
    INTERVAL_MS_FIELD_NUMBER: _ClassVar[int]
    FAILED_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    LOG_INTERVAL_MS_FIELD_NUMBER: _ClassVar[int]
    RESTORABLE_FROM_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    RESTORABLE_UNTIL_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    HAS_KEY_FIELD_NUMBER: _ClassVar[int]
    SITE_FIELD_NUMBER: _ClassVar[int]
    last_unix_ms: int
    last_revision: int
    last_node_id: str
    interval_ms: int
    failed_unix_ms: int
    error: str
    log_interval_ms: int
    restorable_from_unix_ms: int
    restorable_until_unix_ms: int
    has_key: bool
    site: str
    def __init__(self, last_unix_ms: _Optional[int] = ..., last_revision: _Optional[int] = ..., last_node_id: _Optional[str] = ..., interval_ms: _Optional[int] = ..., failed_unix_ms: _Optional[int] = ..., error: _Optional[str] = ..., log_interval_ms: _Optional[int] = ..., restorable_from_unix_ms: _Optional[int] = ..., restorable_until_unix_ms: _Optional[int] = ..., has_key: _Optional[bool] = ..., site: _Optional[str] = ...) -> None: ...

class StatusResponse(_message.Message):
    __slots__ = ("cluster_id", "leader", "term", "revision", "members", "node_id", "state_bytes", "quota_bytes", "quota_alarm", "usage", "backup", "on_hold", "restored_revision", "restored_state_unix_ms")
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    LEADER_FIELD_NUMBER: _ClassVar[int]
    TERM_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    MEMBERS_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    STATE_BYTES_FIELD_NUMBER: _ClassVar[int]
    QUOTA_BYTES_FIELD_NUMBER: _ClassVar[int]
    QUOTA_ALARM_FIELD_NUMBER: _ClassVar[int]
    USAGE_FIELD_NUMBER: _ClassVar[int]
    BACKUP_FIELD_NUMBER: _ClassVar[int]
    ON_HOLD_FIELD_NUMBER: _ClassVar[int]
    RESTORED_REVISION_FIELD_NUMBER: _ClassVar[int]
    RESTORED_STATE_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    cluster_id: str
    leader: str
    term: int
    revision: int
    members: _containers.RepeatedCompositeFieldContainer[MemberStatus]
    node_id: str
    state_bytes: int
    quota_bytes: int
    quota_alarm: bool
    usage: _containers.RepeatedCompositeFieldContainer[ResourceUsage]
    backup: BackupStatus
    on_hold: bool
    restored_revision: int
    restored_state_unix_ms: int
    def __init__(self, cluster_id: _Optional[str] = ..., leader: _Optional[str] = ..., term: _Optional[int] = ..., revision: _Optional[int] = ..., members: _Optional[_Iterable[_Union[MemberStatus, _Mapping]]] = ..., node_id: _Optional[str] = ..., state_bytes: _Optional[int] = ..., quota_bytes: _Optional[int] = ..., quota_alarm: _Optional[bool] = ..., usage: _Optional[_Iterable[_Union[ResourceUsage, _Mapping]]] = ..., backup: _Optional[_Union[BackupStatus, _Mapping]] = ..., on_hold: _Optional[bool] = ..., restored_revision: _Optional[int] = ..., restored_state_unix_ms: _Optional[int] = ...) -> None: ...

class NodeStatusRequest(_message.Message):
    __slots__ = ("brief", "after_term", "wait_ms")
    BRIEF_FIELD_NUMBER: _ClassVar[int]
    AFTER_TERM_FIELD_NUMBER: _ClassVar[int]
    WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    brief: bool
    after_term: int
    wait_ms: int
    def __init__(self, brief: _Optional[bool] = ..., after_term: _Optional[int] = ..., wait_ms: _Optional[int] = ...) -> None: ...

class NodeStatusResponse(_message.Message):
    __slots__ = ("cluster_id", "member", "leader", "revision", "write_block_reason", "cluster_time_ms", "snapshot_index", "log_first_index", "log_last_index", "wall_unix_ms", "state_bytes", "quota_bytes", "quota_alarm", "usage", "backup", "on_hold", "restored_revision", "restored_state_unix_ms", "epoch", "history_id", "member_addresses", "sessions")
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    LEADER_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    WRITE_BLOCK_REASON_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_TIME_MS_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOT_INDEX_FIELD_NUMBER: _ClassVar[int]
    LOG_FIRST_INDEX_FIELD_NUMBER: _ClassVar[int]
    LOG_LAST_INDEX_FIELD_NUMBER: _ClassVar[int]
    WALL_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    STATE_BYTES_FIELD_NUMBER: _ClassVar[int]
    QUOTA_BYTES_FIELD_NUMBER: _ClassVar[int]
    QUOTA_ALARM_FIELD_NUMBER: _ClassVar[int]
    USAGE_FIELD_NUMBER: _ClassVar[int]
    BACKUP_FIELD_NUMBER: _ClassVar[int]
    ON_HOLD_FIELD_NUMBER: _ClassVar[int]
    RESTORED_REVISION_FIELD_NUMBER: _ClassVar[int]
    RESTORED_STATE_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    HISTORY_ID_FIELD_NUMBER: _ClassVar[int]
    MEMBER_ADDRESSES_FIELD_NUMBER: _ClassVar[int]
    SESSIONS_FIELD_NUMBER: _ClassVar[int]
    cluster_id: str
    member: MemberStatus
    leader: str
    revision: int
    write_block_reason: str
    cluster_time_ms: int
    snapshot_index: int
    log_first_index: int
    log_last_index: int
    wall_unix_ms: int
    state_bytes: int
    quota_bytes: int
    quota_alarm: bool
    usage: _containers.RepeatedCompositeFieldContainer[ResourceUsage]
    backup: BackupStatus
    on_hold: bool
    restored_revision: int
    restored_state_unix_ms: int
    epoch: str
    history_id: str
    member_addresses: _containers.RepeatedScalarFieldContainer[str]
    sessions: int
    def __init__(self, cluster_id: _Optional[str] = ..., member: _Optional[_Union[MemberStatus, _Mapping]] = ..., leader: _Optional[str] = ..., revision: _Optional[int] = ..., write_block_reason: _Optional[str] = ..., cluster_time_ms: _Optional[int] = ..., snapshot_index: _Optional[int] = ..., log_first_index: _Optional[int] = ..., log_last_index: _Optional[int] = ..., wall_unix_ms: _Optional[int] = ..., state_bytes: _Optional[int] = ..., quota_bytes: _Optional[int] = ..., quota_alarm: _Optional[bool] = ..., usage: _Optional[_Iterable[_Union[ResourceUsage, _Mapping]]] = ..., backup: _Optional[_Union[BackupStatus, _Mapping]] = ..., on_hold: _Optional[bool] = ..., restored_revision: _Optional[int] = ..., restored_state_unix_ms: _Optional[int] = ..., epoch: _Optional[str] = ..., history_id: _Optional[str] = ..., member_addresses: _Optional[_Iterable[str]] = ..., sessions: _Optional[int] = ...) -> None: ...

class ResumeClusterRequest(_message.Message):
    __slots__ = ("header",)
    HEADER_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ...) -> None: ...

class ResumeClusterResponse(_message.Message):
    __slots__ = ("header", "was_on_hold")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    WAS_ON_HOLD_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    was_on_hold: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., was_on_hold: _Optional[bool] = ...) -> None: ...

class NodeDigestRequest(_message.Message):
    __slots__ = ("min_applied_index", "wait_ms")
    MIN_APPLIED_INDEX_FIELD_NUMBER: _ClassVar[int]
    WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    min_applied_index: int
    wait_ms: int
    def __init__(self, min_applied_index: _Optional[int] = ..., wait_ms: _Optional[int] = ...) -> None: ...

class NodeDigestResponse(_message.Message):
    __slots__ = ("node_id", "applied_index", "revision", "digest")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    APPLIED_INDEX_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    applied_index: int
    revision: int
    digest: str
    def __init__(self, node_id: _Optional[str] = ..., applied_index: _Optional[int] = ..., revision: _Optional[int] = ..., digest: _Optional[str] = ...) -> None: ...

class DiagnoseRequest(_message.Message):
    __slots__ = ("local",)
    LOCAL_FIELD_NUMBER: _ClassVar[int]
    local: bool
    def __init__(self, local: _Optional[bool] = ...) -> None: ...

class DiskDiagnosis(_message.Message):
    __slots__ = ("free_bytes", "total_bytes", "sync_median_us", "error")
    FREE_BYTES_FIELD_NUMBER: _ClassVar[int]
    TOTAL_BYTES_FIELD_NUMBER: _ClassVar[int]
    SYNC_MEDIAN_US_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    free_bytes: int
    total_bytes: int
    sync_median_us: int
    error: str
    def __init__(self, free_bytes: _Optional[int] = ..., total_bytes: _Optional[int] = ..., sync_median_us: _Optional[int] = ..., error: _Optional[str] = ...) -> None: ...

class CommitDiagnosis(_message.Message):
    __slots__ = ("writes", "delay_p90_us")
    WRITES_FIELD_NUMBER: _ClassVar[int]
    DELAY_P90_US_FIELD_NUMBER: _ClassVar[int]
    writes: int
    delay_p90_us: int
    def __init__(self, writes: _Optional[int] = ..., delay_p90_us: _Optional[int] = ...) -> None: ...

class BackupDiagnosis(_message.Message):
    __slots__ = ("destination", "key_id", "key_error", "log_interval_ms")
    DESTINATION_FIELD_NUMBER: _ClassVar[int]
    KEY_ID_FIELD_NUMBER: _ClassVar[int]
    KEY_ERROR_FIELD_NUMBER: _ClassVar[int]
    LOG_INTERVAL_MS_FIELD_NUMBER: _ClassVar[int]
    destination: str
    key_id: str
    key_error: str
    log_interval_ms: int
    def __init__(self, destination: _Optional[str] = ..., key_id: _Optional[str] = ..., key_error: _Optional[str] = ..., log_interval_ms: _Optional[int] = ...) -> None: ...

class NodeDiagnosis(_message.Message):
    __slots__ = ("id", "disk", "memory_bytes", "clock_offset_ms", "round_trip_us", "election_timeout_ms", "certificate_begins_unix_ms", "ca_expires_unix_ms", "value_scans", "damaged_values", "history_copy", "commits", "backup")
    ID_FIELD_NUMBER: _ClassVar[int]
    DISK_FIELD_NUMBER: _ClassVar[int]
    MEMORY_BYTES_FIELD_NUMBER: _ClassVar[int]
    CLOCK_OFFSET_MS_FIELD_NUMBER: _ClassVar[int]
    ROUND_TRIP_US_FIELD_NUMBER: _ClassVar[int]
    ELECTION_TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    CERTIFICATE_BEGINS_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    CA_EXPIRES_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    VALUE_SCANS_FIELD_NUMBER: _ClassVar[int]
    DAMAGED_VALUES_FIELD_NUMBER: _ClassVar[int]
    HISTORY_COPY_FIELD_NUMBER: _ClassVar[int]
    COMMITS_FIELD_NUMBER: _ClassVar[int]
    BACKUP_FIELD_NUMBER: _ClassVar[int]
    id: str
    disk: DiskDiagnosis
    memory_bytes: int
    clock_offset_ms: int
    round_trip_us: int
    election_timeout_ms: int
    certificate_begins_unix_ms: int
    ca_expires_unix_ms: int
    value_scans: int
    damaged_values: int
    history_copy: str
    commits: CommitDiagnosis
    backup: BackupDiagnosis
    def __init__(self, id: _Optional[str] = ..., disk: _Optional[_Union[DiskDiagnosis, _Mapping]] = ..., memory_bytes: _Optional[int] = ..., clock_offset_ms: _Optional[int] = ..., round_trip_us: _Optional[int] = ..., election_timeout_ms: _Optional[int] = ..., certificate_begins_unix_ms: _Optional[int] = ..., ca_expires_unix_ms: _Optional[int] = ..., value_scans: _Optional[int] = ..., damaged_values: _Optional[int] = ..., history_copy: _Optional[str] = ..., commits: _Optional[_Union[CommitDiagnosis, _Mapping]] = ..., backup: _Optional[_Union[BackupDiagnosis, _Mapping]] = ...) -> None: ...

class DiagnoseResponse(_message.Message):
    __slots__ = ("nodes",)
    NODES_FIELD_NUMBER: _ClassVar[int]
    nodes: _containers.RepeatedCompositeFieldContainer[NodeDiagnosis]
    def __init__(self, nodes: _Optional[_Iterable[_Union[NodeDiagnosis, _Mapping]]] = ...) -> None: ...

class TransferLeaderRequest(_message.Message):
    __slots__ = ("target",)
    TARGET_FIELD_NUMBER: _ClassVar[int]
    target: str
    def __init__(self, target: _Optional[str] = ...) -> None: ...

class TransferLeaderResponse(_message.Message):
    __slots__ = ("leader", "term")
    LEADER_FIELD_NUMBER: _ClassVar[int]
    TERM_FIELD_NUMBER: _ClassVar[int]
    leader: str
    term: int
    def __init__(self, leader: _Optional[str] = ..., term: _Optional[int] = ...) -> None: ...

class Member(_message.Message):
    __slots__ = ("id", "address", "peer_address", "learner", "pending")
    ID_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    PEER_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    LEARNER_FIELD_NUMBER: _ClassVar[int]
    PENDING_FIELD_NUMBER: _ClassVar[int]
    id: str
    address: str
    peer_address: str
    learner: bool
    pending: str
    def __init__(self, id: _Optional[str] = ..., address: _Optional[str] = ..., peer_address: _Optional[str] = ..., learner: _Optional[bool] = ..., pending: _Optional[str] = ...) -> None: ...

class ListMembersRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class AddMemberRequest(_message.Message):
    __slots__ = ("id", "address", "peer_address")
    ID_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    PEER_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    id: str
    address: str
    peer_address: str
    def __init__(self, id: _Optional[str] = ..., address: _Optional[str] = ..., peer_address: _Optional[str] = ...) -> None: ...

class PromoteMemberRequest(_message.Message):
    __slots__ = ("id",)
    ID_FIELD_NUMBER: _ClassVar[int]
    id: str
    def __init__(self, id: _Optional[str] = ...) -> None: ...

class RemoveMemberRequest(_message.Message):
    __slots__ = ("id",)
    ID_FIELD_NUMBER: _ClassVar[int]
    id: str
    def __init__(self, id: _Optional[str] = ...) -> None: ...

class GetLevelRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class RaiseLevelRequest(_message.Message):
    __slots__ = ("level",)
    LEVEL_FIELD_NUMBER: _ClassVar[int]
    level: int
    def __init__(self, level: _Optional[int] = ...) -> None: ...

class MemberLevel(_message.Message):
    __slots__ = ("id", "highest", "known")
    ID_FIELD_NUMBER: _ClassVar[int]
    HIGHEST_FIELD_NUMBER: _ClassVar[int]
    KNOWN_FIELD_NUMBER: _ClassVar[int]
    id: str
    highest: int
    known: bool
    def __init__(self, id: _Optional[str] = ..., highest: _Optional[int] = ..., known: _Optional[bool] = ...) -> None: ...

class LevelResponse(_message.Message):
    __slots__ = ("level", "highest", "members")
    LEVEL_FIELD_NUMBER: _ClassVar[int]
    HIGHEST_FIELD_NUMBER: _ClassVar[int]
    MEMBERS_FIELD_NUMBER: _ClassVar[int]
    level: int
    highest: int
    members: _containers.RepeatedCompositeFieldContainer[MemberLevel]
    def __init__(self, level: _Optional[int] = ..., highest: _Optional[int] = ..., members: _Optional[_Iterable[_Union[MemberLevel, _Mapping]]] = ...) -> None: ...

class GetQuotaRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class SetQuotaRequest(_message.Message):
    __slots__ = ("limit_bytes",)
    LIMIT_BYTES_FIELD_NUMBER: _ClassVar[int]
    limit_bytes: int
    def __init__(self, limit_bytes: _Optional[int] = ...) -> None: ...

class SetDiskQuotaRequest(_message.Message):
    __slots__ = ("limit_bytes",)
    LIMIT_BYTES_FIELD_NUMBER: _ClassVar[int]
    limit_bytes: int
    def __init__(self, limit_bytes: _Optional[int] = ...) -> None: ...

class SetIdleQueueRetentionRequest(_message.Message):
    __slots__ = ("retention_ms",)
    RETENTION_MS_FIELD_NUMBER: _ClassVar[int]
    retention_ms: int
    def __init__(self, retention_ms: _Optional[int] = ...) -> None: ...

class EvictRunsRequest(_message.Message):
    __slots__ = ("header", "memory_bytes", "disk_bytes")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    MEMORY_BYTES_FIELD_NUMBER: _ClassVar[int]
    DISK_BYTES_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    memory_bytes: int
    disk_bytes: int
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., memory_bytes: _Optional[int] = ..., disk_bytes: _Optional[int] = ...) -> None: ...

class ResourceUsage(_message.Message):
    __slots__ = ("resource", "bytes", "limit_bytes", "automatic", "alarm", "exhausted", "used_by", "remedy")
    class UsedByEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    RESOURCE_FIELD_NUMBER: _ClassVar[int]
    BYTES_FIELD_NUMBER: _ClassVar[int]
    LIMIT_BYTES_FIELD_NUMBER: _ClassVar[int]
    AUTOMATIC_FIELD_NUMBER: _ClassVar[int]
    ALARM_FIELD_NUMBER: _ClassVar[int]
    EXHAUSTED_FIELD_NUMBER: _ClassVar[int]
    USED_BY_FIELD_NUMBER: _ClassVar[int]
    REMEDY_FIELD_NUMBER: _ClassVar[int]
    resource: str
    bytes: int
    limit_bytes: int
    automatic: bool
    alarm: bool
    exhausted: bool
    used_by: _containers.ScalarMap[str, int]
    remedy: str
    def __init__(self, resource: _Optional[str] = ..., bytes: _Optional[int] = ..., limit_bytes: _Optional[int] = ..., automatic: _Optional[bool] = ..., alarm: _Optional[bool] = ..., exhausted: _Optional[bool] = ..., used_by: _Optional[_Mapping[str, int]] = ..., remedy: _Optional[str] = ...) -> None: ...

class ObjectCount(_message.Message):
    __slots__ = ("kind", "count", "limit")
    KIND_FIELD_NUMBER: _ClassVar[int]
    COUNT_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    kind: str
    count: int
    limit: int
    def __init__(self, kind: _Optional[str] = ..., count: _Optional[int] = ..., limit: _Optional[int] = ...) -> None: ...

class QuotaResponse(_message.Message):
    __slots__ = ("bytes", "limit_bytes", "alarm", "automatic", "usage", "idle_queue_retention_ms", "counts")
    BYTES_FIELD_NUMBER: _ClassVar[int]
    LIMIT_BYTES_FIELD_NUMBER: _ClassVar[int]
    ALARM_FIELD_NUMBER: _ClassVar[int]
    AUTOMATIC_FIELD_NUMBER: _ClassVar[int]
    USAGE_FIELD_NUMBER: _ClassVar[int]
    IDLE_QUEUE_RETENTION_MS_FIELD_NUMBER: _ClassVar[int]
    COUNTS_FIELD_NUMBER: _ClassVar[int]
    bytes: int
    limit_bytes: int
    alarm: bool
    automatic: bool
    usage: _containers.RepeatedCompositeFieldContainer[ResourceUsage]
    idle_queue_retention_ms: int
    counts: _containers.RepeatedCompositeFieldContainer[ObjectCount]
    def __init__(self, bytes: _Optional[int] = ..., limit_bytes: _Optional[int] = ..., alarm: _Optional[bool] = ..., automatic: _Optional[bool] = ..., usage: _Optional[_Iterable[_Union[ResourceUsage, _Mapping]]] = ..., idle_queue_retention_ms: _Optional[int] = ..., counts: _Optional[_Iterable[_Union[ObjectCount, _Mapping]]] = ...) -> None: ...

class GetNamespaceQuotaRequest(_message.Message):
    __slots__ = ("namespace",)
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    def __init__(self, namespace: _Optional[str] = ...) -> None: ...

class SetNamespaceQuotaRequest(_message.Message):
    __slots__ = ("namespace", "limit_tasks", "limit_bytes")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    LIMIT_TASKS_FIELD_NUMBER: _ClassVar[int]
    LIMIT_BYTES_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    limit_tasks: int
    limit_bytes: int
    def __init__(self, namespace: _Optional[str] = ..., limit_tasks: _Optional[int] = ..., limit_bytes: _Optional[int] = ...) -> None: ...

class NamespaceQuotaResponse(_message.Message):
    __slots__ = ("tasks", "limit_tasks", "bytes", "limit_bytes")
    TASKS_FIELD_NUMBER: _ClassVar[int]
    LIMIT_TASKS_FIELD_NUMBER: _ClassVar[int]
    BYTES_FIELD_NUMBER: _ClassVar[int]
    LIMIT_BYTES_FIELD_NUMBER: _ClassVar[int]
    tasks: int
    limit_tasks: int
    bytes: int
    limit_bytes: int
    def __init__(self, tasks: _Optional[int] = ..., limit_tasks: _Optional[int] = ..., bytes: _Optional[int] = ..., limit_bytes: _Optional[int] = ...) -> None: ...

class MembersResponse(_message.Message):
    __slots__ = ("members",)
    MEMBERS_FIELD_NUMBER: _ClassVar[int]
    members: _containers.RepeatedCompositeFieldContainer[Member]
    def __init__(self, members: _Optional[_Iterable[_Union[Member, _Mapping]]] = ...) -> None: ...
