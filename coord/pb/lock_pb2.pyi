from coord.pb import common_pb2 as _common_pb2
from coord.pb import journal_pb2 as _journal_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class AcquireLockRequest(_message.Message):
    __slots__ = ("header", "name", "holder", "ttl_ms", "wait_ms")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    HOLDER_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    name: str
    holder: str
    ttl_ms: int
    wait_ms: int
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., name: _Optional[str] = ..., holder: _Optional[str] = ..., ttl_ms: _Optional[int] = ..., wait_ms: _Optional[int] = ...) -> None: ...

class AcquireLockResponse(_message.Message):
    __slots__ = ("header", "acquired", "fencing_token", "lock", "queued", "generation")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    ACQUIRED_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    LOCK_FIELD_NUMBER: _ClassVar[int]
    QUEUED_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    acquired: bool
    fencing_token: int
    lock: LockInfo
    queued: bool
    generation: int
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., acquired: _Optional[bool] = ..., fencing_token: _Optional[int] = ..., lock: _Optional[_Union[LockInfo, _Mapping]] = ..., queued: _Optional[bool] = ..., generation: _Optional[int] = ...) -> None: ...

class ReleaseLockRequest(_message.Message):
    __slots__ = ("header", "name", "fencing_token")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    name: str
    fencing_token: int
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., name: _Optional[str] = ..., fencing_token: _Optional[int] = ...) -> None: ...

class ReleaseLockResponse(_message.Message):
    __slots__ = ("header",)
    HEADER_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ...) -> None: ...

class RefreshLockRequest(_message.Message):
    __slots__ = ("header", "name", "fencing_token")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    name: str
    fencing_token: int
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., name: _Optional[str] = ..., fencing_token: _Optional[int] = ...) -> None: ...

class RefreshLockResponse(_message.Message):
    __slots__ = ("header", "ttl_ms")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    ttl_ms: int
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., ttl_ms: _Optional[int] = ...) -> None: ...

class CancelWaitRequest(_message.Message):
    __slots__ = ("header", "name", "holder")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    HOLDER_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    name: str
    holder: str
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., name: _Optional[str] = ..., holder: _Optional[str] = ...) -> None: ...

class LockWaiter(_message.Message):
    __slots__ = ("session_id", "holder", "ticket", "permits")
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    HOLDER_FIELD_NUMBER: _ClassVar[int]
    TICKET_FIELD_NUMBER: _ClassVar[int]
    PERMITS_FIELD_NUMBER: _ClassVar[int]
    session_id: int
    holder: str
    ticket: int
    permits: int
    def __init__(self, session_id: _Optional[int] = ..., holder: _Optional[str] = ..., ticket: _Optional[int] = ..., permits: _Optional[int] = ...) -> None: ...

class LockHolder(_message.Message):
    __slots__ = ("session_id", "holder", "fencing_token", "permits", "value", "remaining_ms", "stopping")
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    HOLDER_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    PERMITS_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    REMAINING_MS_FIELD_NUMBER: _ClassVar[int]
    STOPPING_FIELD_NUMBER: _ClassVar[int]
    session_id: int
    holder: str
    fencing_token: int
    permits: int
    value: bytes
    remaining_ms: int
    stopping: bool
    def __init__(self, session_id: _Optional[int] = ..., holder: _Optional[str] = ..., fencing_token: _Optional[int] = ..., permits: _Optional[int] = ..., value: _Optional[bytes] = ..., remaining_ms: _Optional[int] = ..., stopping: _Optional[bool] = ...) -> None: ...

class LockInfo(_message.Message):
    __slots__ = ("name", "held", "session_id", "holder", "fencing_token", "remaining_ms", "waiters", "waiter_count", "kind", "holders", "holder_count", "limit", "permits_used", "stopping")
    NAME_FIELD_NUMBER: _ClassVar[int]
    HELD_FIELD_NUMBER: _ClassVar[int]
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    HOLDER_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    REMAINING_MS_FIELD_NUMBER: _ClassVar[int]
    WAITERS_FIELD_NUMBER: _ClassVar[int]
    WAITER_COUNT_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    HOLDERS_FIELD_NUMBER: _ClassVar[int]
    HOLDER_COUNT_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    PERMITS_USED_FIELD_NUMBER: _ClassVar[int]
    STOPPING_FIELD_NUMBER: _ClassVar[int]
    name: str
    held: bool
    session_id: int
    holder: str
    fencing_token: int
    remaining_ms: int
    waiters: _containers.RepeatedCompositeFieldContainer[LockWaiter]
    waiter_count: int
    kind: str
    holders: _containers.RepeatedCompositeFieldContainer[LockHolder]
    holder_count: int
    limit: int
    permits_used: int
    stopping: bool
    def __init__(self, name: _Optional[str] = ..., held: _Optional[bool] = ..., session_id: _Optional[int] = ..., holder: _Optional[str] = ..., fencing_token: _Optional[int] = ..., remaining_ms: _Optional[int] = ..., waiters: _Optional[_Iterable[_Union[LockWaiter, _Mapping]]] = ..., waiter_count: _Optional[int] = ..., kind: _Optional[str] = ..., holders: _Optional[_Iterable[_Union[LockHolder, _Mapping]]] = ..., holder_count: _Optional[int] = ..., limit: _Optional[int] = ..., permits_used: _Optional[int] = ..., stopping: _Optional[bool] = ...) -> None: ...

class GetLockRequest(_message.Message):
    __slots__ = ("name", "max_waiters", "after_ticket", "kind")
    NAME_FIELD_NUMBER: _ClassVar[int]
    MAX_WAITERS_FIELD_NUMBER: _ClassVar[int]
    AFTER_TICKET_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    name: str
    max_waiters: int
    after_ticket: int
    kind: str
    def __init__(self, name: _Optional[str] = ..., max_waiters: _Optional[int] = ..., after_ticket: _Optional[int] = ..., kind: _Optional[str] = ...) -> None: ...

class GetLockResponse(_message.Message):
    __slots__ = ("header", "lock", "more_waiters")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    LOCK_FIELD_NUMBER: _ClassVar[int]
    MORE_WAITERS_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    lock: LockInfo
    more_waiters: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., lock: _Optional[_Union[LockInfo, _Mapping]] = ..., more_waiters: _Optional[bool] = ...) -> None: ...

class ListLocksRequest(_message.Message):
    __slots__ = ("prefix", "limit", "after_name", "kind")
    PREFIX_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    AFTER_NAME_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    prefix: str
    limit: int
    after_name: str
    kind: str
    def __init__(self, prefix: _Optional[str] = ..., limit: _Optional[int] = ..., after_name: _Optional[str] = ..., kind: _Optional[str] = ...) -> None: ...

class ListLocksResponse(_message.Message):
    __slots__ = ("header", "locks", "more")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    LOCKS_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    locks: _containers.RepeatedCompositeFieldContainer[LockInfo]
    more: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., locks: _Optional[_Iterable[_Union[LockInfo, _Mapping]]] = ..., more: _Optional[bool] = ...) -> None: ...

class JoinLockRequest(_message.Message):
    __slots__ = ("header", "kind", "name", "holder", "ttl_ms", "wait_ms", "permits", "limit", "value")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    HOLDER_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    PERMITS_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    kind: str
    name: str
    holder: str
    ttl_ms: int
    wait_ms: int
    permits: int
    limit: int
    value: bytes
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., kind: _Optional[str] = ..., name: _Optional[str] = ..., holder: _Optional[str] = ..., ttl_ms: _Optional[int] = ..., wait_ms: _Optional[int] = ..., permits: _Optional[int] = ..., limit: _Optional[int] = ..., value: _Optional[bytes] = ...) -> None: ...

class LeaveLockRequest(_message.Message):
    __slots__ = ("header", "kind", "name", "holder", "release")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    HOLDER_FIELD_NUMBER: _ClassVar[int]
    RELEASE_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    kind: str
    name: str
    holder: str
    release: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., kind: _Optional[str] = ..., name: _Optional[str] = ..., holder: _Optional[str] = ..., release: _Optional[bool] = ...) -> None: ...

class SetLockValueRequest(_message.Message):
    __slots__ = ("header", "name", "fencing_token", "value")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    name: str
    fencing_token: int
    value: bytes
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., name: _Optional[str] = ..., fencing_token: _Optional[int] = ..., value: _Optional[bytes] = ...) -> None: ...

class ObserveLockRequest(_message.Message):
    __slots__ = ("kind", "name", "version", "wait_ms")
    KIND_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    kind: str
    name: str
    version: str
    wait_ms: int
    def __init__(self, kind: _Optional[str] = ..., name: _Optional[str] = ..., version: _Optional[str] = ..., wait_ms: _Optional[int] = ...) -> None: ...

class ObserveLockResponse(_message.Message):
    __slots__ = ("header", "holders", "version")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    HOLDERS_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    holders: _containers.RepeatedCompositeFieldContainer[LockHolder]
    version: str
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., holders: _Optional[_Iterable[_Union[LockHolder, _Mapping]]] = ..., version: _Optional[str] = ...) -> None: ...

class GrantId(_message.Message):
    __slots__ = ("name", "fencing_token")
    NAME_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    name: str
    fencing_token: int
    def __init__(self, name: _Optional[str] = ..., fencing_token: _Optional[int] = ...) -> None: ...

class AwaitLossRequest(_message.Message):
    __slots__ = ("session_id", "grants", "wait_ms")
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    GRANTS_FIELD_NUMBER: _ClassVar[int]
    WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    session_id: int
    grants: _containers.RepeatedCompositeFieldContainer[GrantId]
    wait_ms: int
    def __init__(self, session_id: _Optional[int] = ..., grants: _Optional[_Iterable[_Union[GrantId, _Mapping]]] = ..., wait_ms: _Optional[int] = ...) -> None: ...

class AwaitLossResponse(_message.Message):
    __slots__ = ("header", "lost")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    LOST_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    lost: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., lost: _Optional[_Iterable[int]] = ...) -> None: ...

class ExplainLockRequest(_message.Message):
    __slots__ = ("kind", "name")
    KIND_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    kind: str
    name: str
    def __init__(self, kind: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class WaitLink(_message.Message):
    __slots__ = ("kind", "name", "session_id", "holder", "fencing_token")
    KIND_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    HOLDER_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    kind: str
    name: str
    session_id: int
    holder: str
    fencing_token: int
    def __init__(self, kind: _Optional[str] = ..., name: _Optional[str] = ..., session_id: _Optional[int] = ..., holder: _Optional[str] = ..., fencing_token: _Optional[int] = ...) -> None: ...

class ExplainLockResponse(_message.Message):
    __slots__ = ("header", "lock", "cycle", "incomplete")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    LOCK_FIELD_NUMBER: _ClassVar[int]
    CYCLE_FIELD_NUMBER: _ClassVar[int]
    INCOMPLETE_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    lock: LockInfo
    cycle: _containers.RepeatedCompositeFieldContainer[WaitLink]
    incomplete: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., lock: _Optional[_Union[LockInfo, _Mapping]] = ..., cycle: _Optional[_Iterable[_Union[WaitLink, _Mapping]]] = ..., incomplete: _Optional[bool] = ...) -> None: ...

class EnterLockRequest(_message.Message):
    __slots__ = ("header", "call", "name", "shared", "wait_ms", "survives_restore")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    CALL_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    SHARED_FIELD_NUMBER: _ClassVar[int]
    WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    SURVIVES_RESTORE_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    call: _journal_pb2.JournalCall
    name: str
    shared: bool
    wait_ms: int
    survives_restore: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., call: _Optional[_Union[_journal_pb2.JournalCall, _Mapping]] = ..., name: _Optional[str] = ..., shared: _Optional[bool] = ..., wait_ms: _Optional[int] = ..., survives_restore: _Optional[bool] = ...) -> None: ...

class EnterLockResponse(_message.Message):
    __slots__ = ("header", "recorded")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    RECORDED_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    recorded: _journal_pb2.JournalEntry
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., recorded: _Optional[_Union[_journal_pb2.JournalEntry, _Mapping]] = ...) -> None: ...

class ExitLockRequest(_message.Message):
    __slots__ = ("header", "call", "block")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    CALL_FIELD_NUMBER: _ClassVar[int]
    BLOCK_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    call: _journal_pb2.JournalCall
    block: int
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., call: _Optional[_Union[_journal_pb2.JournalCall, _Mapping]] = ..., block: _Optional[int] = ...) -> None: ...

class ExitLockResponse(_message.Message):
    __slots__ = ("header", "recorded")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    RECORDED_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    recorded: _journal_pb2.JournalEntry
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., recorded: _Optional[_Union[_journal_pb2.JournalEntry, _Mapping]] = ...) -> None: ...
