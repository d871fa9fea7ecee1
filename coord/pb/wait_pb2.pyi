from coord.pb import common_pb2 as _common_pb2
from coord.pb import journal_pb2 as _journal_pb2
from coord.pb import task_pb2 as _task_pb2
from coord.pb import task_spec_pb2 as _task_spec_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class SuspendRequest(_message.Message):
    __slots__ = ("header", "task_id", "fencing_token", "key", "signals", "timeout_ms", "keep_concurrency", "journal_length", "keep_alive", "suspend_now")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    SIGNALS_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    KEEP_CONCURRENCY_FIELD_NUMBER: _ClassVar[int]
    JOURNAL_LENGTH_FIELD_NUMBER: _ClassVar[int]
    KEEP_ALIVE_FIELD_NUMBER: _ClassVar[int]
    SUSPEND_NOW_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    task_id: str
    fencing_token: int
    key: str
    signals: _containers.RepeatedScalarFieldContainer[str]
    timeout_ms: int
    keep_concurrency: bool
    journal_length: int
    keep_alive: bool
    suspend_now: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., task_id: _Optional[str] = ..., fencing_token: _Optional[int] = ..., key: _Optional[str] = ..., signals: _Optional[_Iterable[str]] = ..., timeout_ms: _Optional[int] = ..., keep_concurrency: _Optional[bool] = ..., journal_length: _Optional[int] = ..., keep_alive: _Optional[bool] = ..., suspend_now: _Optional[bool] = ...) -> None: ...

class SuspendResponse(_message.Message):
    __slots__ = ("header", "ended", "kept_alive", "journal_length", "may_defer_end")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    ENDED_FIELD_NUMBER: _ClassVar[int]
    KEPT_ALIVE_FIELD_NUMBER: _ClassVar[int]
    JOURNAL_LENGTH_FIELD_NUMBER: _ClassVar[int]
    MAY_DEFER_END_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    ended: _journal_pb2.JournalEntry
    kept_alive: bool
    journal_length: int
    may_defer_end: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., ended: _Optional[_Union[_journal_pb2.JournalEntry, _Mapping]] = ..., kept_alive: _Optional[bool] = ..., journal_length: _Optional[int] = ..., may_defer_end: _Optional[bool] = ...) -> None: ...

class SignalRequest(_message.Message):
    __slots__ = ("header", "task_id", "name", "value", "signal_id", "receipt", "follow_replaced", "expected")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    SIGNAL_ID_FIELD_NUMBER: _ClassVar[int]
    RECEIPT_FIELD_NUMBER: _ClassVar[int]
    FOLLOW_REPLACED_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    task_id: str
    name: str
    value: bytes
    signal_id: str
    receipt: _common_pb2.Receipt
    follow_replaced: bool
    expected: int
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., task_id: _Optional[str] = ..., name: _Optional[str] = ..., value: _Optional[bytes] = ..., signal_id: _Optional[str] = ..., receipt: _Optional[_Union[_common_pb2.Receipt, _Mapping]] = ..., follow_replaced: _Optional[bool] = ..., expected: _Optional[int] = ...) -> None: ...

class SignalResponse(_message.Message):
    __slots__ = ("header", "known", "woken")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    KNOWN_FIELD_NUMBER: _ClassVar[int]
    WOKEN_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    known: bool
    woken: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., known: _Optional[bool] = ..., woken: _Optional[bool] = ...) -> None: ...

class RequestApprovalRequest(_message.Message):
    __slots__ = ("header", "call", "name", "content", "summary", "roles", "timeout_ms")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    CALL_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    CONTENT_FIELD_NUMBER: _ClassVar[int]
    SUMMARY_FIELD_NUMBER: _ClassVar[int]
    ROLES_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    call: _journal_pb2.JournalCall
    name: str
    content: bytes
    summary: str
    roles: _containers.RepeatedScalarFieldContainer[str]
    timeout_ms: int
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., call: _Optional[_Union[_journal_pb2.JournalCall, _Mapping]] = ..., name: _Optional[str] = ..., content: _Optional[bytes] = ..., summary: _Optional[str] = ..., roles: _Optional[_Iterable[str]] = ..., timeout_ms: _Optional[int] = ...) -> None: ...

class RequestApprovalResponse(_message.Message):
    __slots__ = ("header", "recorded")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    RECORDED_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    recorded: _journal_pb2.JournalEntry
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., recorded: _Optional[_Union[_journal_pb2.JournalEntry, _Mapping]] = ...) -> None: ...

class WithdrawApprovalRequest(_message.Message):
    __slots__ = ("header", "call", "reopen")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    CALL_FIELD_NUMBER: _ClassVar[int]
    REOPEN_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    call: _journal_pb2.JournalCall
    reopen: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., call: _Optional[_Union[_journal_pb2.JournalCall, _Mapping]] = ..., reopen: _Optional[bool] = ...) -> None: ...

class WithdrawApprovalResponse(_message.Message):
    __slots__ = ("header",)
    HEADER_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ...) -> None: ...

class DecideApprovalRequest(_message.Message):
    __slots__ = ("header", "task_id", "name", "approve", "request_id", "by", "reason")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    APPROVE_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    BY_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    task_id: str
    name: str
    approve: bool
    request_id: int
    by: str
    reason: str
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., task_id: _Optional[str] = ..., name: _Optional[str] = ..., approve: _Optional[bool] = ..., request_id: _Optional[int] = ..., by: _Optional[str] = ..., reason: _Optional[str] = ...) -> None: ...

class DecideApprovalResponse(_message.Message):
    __slots__ = ("header", "request_id")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    request_id: int
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., request_id: _Optional[int] = ...) -> None: ...

class ListTaskApprovalsRequest(_message.Message):
    __slots__ = ("task_id", "type", "decidable", "limit", "next_revision", "next_entry", "queue", "states", "labels", "error", "since_unix_ms", "until_unix_ms", "ids")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    TYPE_FIELD_NUMBER: _ClassVar[int]
    DECIDABLE_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    NEXT_REVISION_FIELD_NUMBER: _ClassVar[int]
    NEXT_ENTRY_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    STATES_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    SINCE_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    UNTIL_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    IDS_FIELD_NUMBER: _ClassVar[int]
    task_id: str
    type: str
    decidable: bool
    limit: int
    next_revision: int
    next_entry: int
    queue: str
    states: _containers.RepeatedScalarFieldContainer[_task_pb2.TaskState]
    labels: _containers.ScalarMap[str, str]
    error: str
    since_unix_ms: int
    until_unix_ms: int
    ids: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, task_id: _Optional[str] = ..., type: _Optional[str] = ..., decidable: _Optional[bool] = ..., limit: _Optional[int] = ..., next_revision: _Optional[int] = ..., next_entry: _Optional[int] = ..., queue: _Optional[str] = ..., states: _Optional[_Iterable[_Union[_task_pb2.TaskState, str]]] = ..., labels: _Optional[_Mapping[str, str]] = ..., error: _Optional[str] = ..., since_unix_ms: _Optional[int] = ..., until_unix_ms: _Optional[int] = ..., ids: _Optional[_Iterable[str]] = ...) -> None: ...

class TaskApproval(_message.Message):
    __slots__ = ("task_id", "queue", "type", "name", "request_id", "entry", "summary", "since_unix_ms", "due_unix_ms", "roles", "cannot_decide")
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    TYPE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    ENTRY_FIELD_NUMBER: _ClassVar[int]
    SUMMARY_FIELD_NUMBER: _ClassVar[int]
    SINCE_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    DUE_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    ROLES_FIELD_NUMBER: _ClassVar[int]
    CANNOT_DECIDE_FIELD_NUMBER: _ClassVar[int]
    task_id: str
    queue: str
    type: str
    name: str
    request_id: int
    entry: int
    summary: str
    since_unix_ms: int
    due_unix_ms: int
    roles: _containers.RepeatedScalarFieldContainer[str]
    cannot_decide: str
    def __init__(self, task_id: _Optional[str] = ..., queue: _Optional[str] = ..., type: _Optional[str] = ..., name: _Optional[str] = ..., request_id: _Optional[int] = ..., entry: _Optional[int] = ..., summary: _Optional[str] = ..., since_unix_ms: _Optional[int] = ..., due_unix_ms: _Optional[int] = ..., roles: _Optional[_Iterable[str]] = ..., cannot_decide: _Optional[str] = ...) -> None: ...

class ListTaskApprovalsResponse(_message.Message):
    __slots__ = ("header", "pending", "next_revision", "next_entry", "filtered")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    PENDING_FIELD_NUMBER: _ClassVar[int]
    NEXT_REVISION_FIELD_NUMBER: _ClassVar[int]
    NEXT_ENTRY_FIELD_NUMBER: _ClassVar[int]
    FILTERED_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    pending: _containers.RepeatedCompositeFieldContainer[TaskApproval]
    next_revision: int
    next_entry: int
    filtered: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., pending: _Optional[_Iterable[_Union[TaskApproval, _Mapping]]] = ..., next_revision: _Optional[int] = ..., next_entry: _Optional[int] = ..., filtered: _Optional[bool] = ...) -> None: ...
