from coord.pb import common_pb2 as _common_pb2
from coord.pb import journal_pb2 as _journal_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class SuspendRequest(_message.Message):
    __slots__ = ("header", "task_id", "fencing_token", "key", "signals", "timeout_ms", "keep_concurrency", "journal_length")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    SIGNALS_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    KEEP_CONCURRENCY_FIELD_NUMBER: _ClassVar[int]
    JOURNAL_LENGTH_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    task_id: str
    fencing_token: int
    key: str
    signals: _containers.RepeatedScalarFieldContainer[str]
    timeout_ms: int
    keep_concurrency: bool
    journal_length: int
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., task_id: _Optional[str] = ..., fencing_token: _Optional[int] = ..., key: _Optional[str] = ..., signals: _Optional[_Iterable[str]] = ..., timeout_ms: _Optional[int] = ..., keep_concurrency: bool = ..., journal_length: _Optional[int] = ...) -> None: ...

class SuspendResponse(_message.Message):
    __slots__ = ("header", "ended")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    ENDED_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    ended: _journal_pb2.JournalEntry
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., ended: _Optional[_Union[_journal_pb2.JournalEntry, _Mapping]] = ...) -> None: ...

class SignalRequest(_message.Message):
    __slots__ = ("header", "task_id", "name", "value", "signal_id")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    SIGNAL_ID_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    task_id: str
    name: str
    value: bytes
    signal_id: str
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., task_id: _Optional[str] = ..., name: _Optional[str] = ..., value: _Optional[bytes] = ..., signal_id: _Optional[str] = ...) -> None: ...

class SignalResponse(_message.Message):
    __slots__ = ("header", "known", "woken")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    KNOWN_FIELD_NUMBER: _ClassVar[int]
    WOKEN_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    known: bool
    woken: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., known: bool = ..., woken: bool = ...) -> None: ...
