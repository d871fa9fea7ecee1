from coord.pb import common_pb2 as _common_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class CreateBackupRequest(_message.Message):
    __slots__ = ("stale", "max_stale_ms", "skip_missing_values", "history")
    STALE_FIELD_NUMBER: _ClassVar[int]
    MAX_STALE_MS_FIELD_NUMBER: _ClassVar[int]
    SKIP_MISSING_VALUES_FIELD_NUMBER: _ClassVar[int]
    HISTORY_FIELD_NUMBER: _ClassVar[int]
    stale: bool
    max_stale_ms: int
    skip_missing_values: bool
    history: bool
    def __init__(self, stale: _Optional[bool] = ..., max_stale_ms: _Optional[int] = ..., skip_missing_values: _Optional[bool] = ..., history: _Optional[bool] = ...) -> None: ...

class BackupManifest(_message.Message):
    __slots__ = ("cluster_id", "node_id", "revision", "level", "applied_index", "created_unix_ms", "state_unix_ms", "source", "max_age_ms", "version", "voters", "needs_key")
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    LEVEL_FIELD_NUMBER: _ClassVar[int]
    APPLIED_INDEX_FIELD_NUMBER: _ClassVar[int]
    CREATED_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    STATE_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    MAX_AGE_MS_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    VOTERS_FIELD_NUMBER: _ClassVar[int]
    NEEDS_KEY_FIELD_NUMBER: _ClassVar[int]
    cluster_id: str
    node_id: str
    revision: int
    level: int
    applied_index: int
    created_unix_ms: int
    state_unix_ms: int
    source: str
    max_age_ms: int
    version: str
    voters: str
    needs_key: bool
    def __init__(self, cluster_id: _Optional[str] = ..., node_id: _Optional[str] = ..., revision: _Optional[int] = ..., level: _Optional[int] = ..., applied_index: _Optional[int] = ..., created_unix_ms: _Optional[int] = ..., state_unix_ms: _Optional[int] = ..., source: _Optional[str] = ..., max_age_ms: _Optional[int] = ..., version: _Optional[str] = ..., voters: _Optional[str] = ..., needs_key: _Optional[bool] = ...) -> None: ...

class BackupValue(_message.Message):
    __slots__ = ("key", "stored")
    KEY_FIELD_NUMBER: _ClassVar[int]
    STORED_FIELD_NUMBER: _ClassVar[int]
    key: bytes
    stored: bytes
    def __init__(self, key: _Optional[bytes] = ..., stored: _Optional[bytes] = ...) -> None: ...

class BackupPart(_message.Message):
    __slots__ = ("manifest", "chunks", "values", "history", "digest")
    MANIFEST_FIELD_NUMBER: _ClassVar[int]
    CHUNKS_FIELD_NUMBER: _ClassVar[int]
    VALUES_FIELD_NUMBER: _ClassVar[int]
    HISTORY_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    manifest: BackupManifest
    chunks: _containers.RepeatedScalarFieldContainer[bytes]
    values: _containers.RepeatedCompositeFieldContainer[BackupValue]
    history: _containers.RepeatedScalarFieldContainer[bytes]
    digest: str
    def __init__(self, manifest: _Optional[_Union[BackupManifest, _Mapping]] = ..., chunks: _Optional[_Iterable[bytes]] = ..., values: _Optional[_Iterable[_Union[BackupValue, _Mapping]]] = ..., history: _Optional[_Iterable[bytes]] = ..., digest: _Optional[str] = ...) -> None: ...

class BackupBarrierRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class BackupBarrierResponse(_message.Message):
    __slots__ = ("index",)
    INDEX_FIELD_NUMBER: _ClassVar[int]
    index: int
    def __init__(self, index: _Optional[int] = ...) -> None: ...

class RecordBackupRequest(_message.Message):
    __slots__ = ("header", "revision", "created_unix_ms", "node_id")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    CREATED_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    revision: int
    created_unix_ms: int
    node_id: str
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., revision: _Optional[int] = ..., created_unix_ms: _Optional[int] = ..., node_id: _Optional[str] = ...) -> None: ...

class RecordBackupResponse(_message.Message):
    __slots__ = ("header",)
    HEADER_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ...) -> None: ...

class ConfirmMoveRequest(_message.Message):
    __slots__ = ("header",)
    HEADER_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ...) -> None: ...

class ConfirmMoveResponse(_message.Message):
    __slots__ = ("header",)
    HEADER_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ...) -> None: ...

class UpdateBackupPolicyRequest(_message.Message):
    __slots__ = ("header", "is_scheduled", "is_encrypted", "last_file", "destination", "sites", "moved_at")
    class SitesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    HEADER_FIELD_NUMBER: _ClassVar[int]
    IS_SCHEDULED_FIELD_NUMBER: _ClassVar[int]
    IS_ENCRYPTED_FIELD_NUMBER: _ClassVar[int]
    LAST_FILE_FIELD_NUMBER: _ClassVar[int]
    DESTINATION_FIELD_NUMBER: _ClassVar[int]
    SITES_FIELD_NUMBER: _ClassVar[int]
    MOVED_AT_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    is_scheduled: bool
    is_encrypted: bool
    last_file: str
    destination: str
    sites: _containers.ScalarMap[str, str]
    moved_at: int
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., is_scheduled: _Optional[bool] = ..., is_encrypted: _Optional[bool] = ..., last_file: _Optional[str] = ..., destination: _Optional[str] = ..., sites: _Optional[_Mapping[str, str]] = ..., moved_at: _Optional[int] = ...) -> None: ...

class AdvanceBackupScheduleRequest(_message.Message):
    __slots__ = ("header", "series", "slot_unix_ms")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    SERIES_FIELD_NUMBER: _ClassVar[int]
    SLOT_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    series: str
    slot_unix_ms: int
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., series: _Optional[str] = ..., slot_unix_ms: _Optional[int] = ...) -> None: ...

class SwitchBackupBranchRequest(_message.Message):
    __slots__ = ("header", "branch", "term", "previous_end", "floor")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    BRANCH_FIELD_NUMBER: _ClassVar[int]
    TERM_FIELD_NUMBER: _ClassVar[int]
    PREVIOUS_END_FIELD_NUMBER: _ClassVar[int]
    FLOOR_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    branch: str
    term: int
    previous_end: int
    floor: int
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., branch: _Optional[str] = ..., term: _Optional[int] = ..., previous_end: _Optional[int] = ..., floor: _Optional[int] = ...) -> None: ...
