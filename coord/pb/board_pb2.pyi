from coord.pb import common_pb2 as _common_pb2
from coord.pb import journal_pb2 as _journal_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class BoardAuthor(_message.Message):
    __slots__ = ("task_id", "node", "name", "user")
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    USER_FIELD_NUMBER: _ClassVar[int]
    task_id: str
    node: str
    name: str
    user: str
    def __init__(self, task_id: _Optional[str] = ..., node: _Optional[str] = ..., name: _Optional[str] = ..., user: _Optional[str] = ...) -> None: ...

class BoardEntry(_message.Message):
    __slots__ = ("key", "value", "size", "version", "written_unix_ms", "author")
    KEY_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    SIZE_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    WRITTEN_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    AUTHOR_FIELD_NUMBER: _ClassVar[int]
    key: str
    value: bytes
    size: int
    version: int
    written_unix_ms: int
    author: BoardAuthor
    def __init__(self, key: _Optional[str] = ..., value: _Optional[bytes] = ..., size: _Optional[int] = ..., version: _Optional[int] = ..., written_unix_ms: _Optional[int] = ..., author: _Optional[_Union[BoardAuthor, _Mapping]] = ...) -> None: ...

class WriteBoardRequest(_message.Message):
    __slots__ = ("header", "board", "workflow_id", "key", "value", "delete", "clear", "expected_version", "call", "is_update", "expected")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    BOARD_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_ID_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    DELETE_FIELD_NUMBER: _ClassVar[int]
    CLEAR_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_VERSION_FIELD_NUMBER: _ClassVar[int]
    CALL_FIELD_NUMBER: _ClassVar[int]
    IS_UPDATE_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    board: str
    workflow_id: str
    key: str
    value: bytes
    delete: bool
    clear: bool
    expected_version: int
    call: _journal_pb2.JournalCall
    is_update: bool
    expected: int
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., board: _Optional[str] = ..., workflow_id: _Optional[str] = ..., key: _Optional[str] = ..., value: _Optional[bytes] = ..., delete: _Optional[bool] = ..., clear: _Optional[bool] = ..., expected_version: _Optional[int] = ..., call: _Optional[_Union[_journal_pb2.JournalCall, _Mapping]] = ..., is_update: _Optional[bool] = ..., expected: _Optional[int] = ...) -> None: ...

class WriteBoardResponse(_message.Message):
    __slots__ = ("header", "recorded", "applied", "version", "existed")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    RECORDED_FIELD_NUMBER: _ClassVar[int]
    APPLIED_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    EXISTED_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    recorded: _journal_pb2.JournalEntry
    applied: bool
    version: int
    existed: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., recorded: _Optional[_Union[_journal_pb2.JournalEntry, _Mapping]] = ..., applied: _Optional[bool] = ..., version: _Optional[int] = ..., existed: _Optional[bool] = ...) -> None: ...

class GetBoardEntryRequest(_message.Message):
    __slots__ = ("board", "workflow_id", "task_id", "fencing_token", "key")
    BOARD_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_ID_FIELD_NUMBER: _ClassVar[int]
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    board: str
    workflow_id: str
    task_id: str
    fencing_token: int
    key: str
    def __init__(self, board: _Optional[str] = ..., workflow_id: _Optional[str] = ..., task_id: _Optional[str] = ..., fencing_token: _Optional[int] = ..., key: _Optional[str] = ...) -> None: ...

class GetBoardEntryResponse(_message.Message):
    __slots__ = ("header", "entry")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    ENTRY_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    entry: BoardEntry
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., entry: _Optional[_Union[BoardEntry, _Mapping]] = ...) -> None: ...

class WaitBoardEntryRequest(_message.Message):
    __slots__ = ("board", "workflow_id", "task_id", "fencing_token", "key", "version", "wait_ms")
    BOARD_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_ID_FIELD_NUMBER: _ClassVar[int]
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    board: str
    workflow_id: str
    task_id: str
    fencing_token: int
    key: str
    version: int
    wait_ms: int
    def __init__(self, board: _Optional[str] = ..., workflow_id: _Optional[str] = ..., task_id: _Optional[str] = ..., fencing_token: _Optional[int] = ..., key: _Optional[str] = ..., version: _Optional[int] = ..., wait_ms: _Optional[int] = ...) -> None: ...

class WaitBoardEntryResponse(_message.Message):
    __slots__ = ("header", "version")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    version: int
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., version: _Optional[int] = ...) -> None: ...

class ReadBoardChunkRequest(_message.Message):
    __slots__ = ("board", "workflow_id", "task_id", "fencing_token", "key", "version", "chunk")
    BOARD_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_ID_FIELD_NUMBER: _ClassVar[int]
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    CHUNK_FIELD_NUMBER: _ClassVar[int]
    board: str
    workflow_id: str
    task_id: str
    fencing_token: int
    key: str
    version: int
    chunk: int
    def __init__(self, board: _Optional[str] = ..., workflow_id: _Optional[str] = ..., task_id: _Optional[str] = ..., fencing_token: _Optional[int] = ..., key: _Optional[str] = ..., version: _Optional[int] = ..., chunk: _Optional[int] = ...) -> None: ...

class ReadBoardChunkResponse(_message.Message):
    __slots__ = ("header", "data")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    data: bytes
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., data: _Optional[bytes] = ...) -> None: ...

class ListBoardEntriesRequest(_message.Message):
    __slots__ = ("board", "workflow_id", "task_id", "fencing_token", "prefix", "after", "limit", "omit_values")
    BOARD_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_ID_FIELD_NUMBER: _ClassVar[int]
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    PREFIX_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    OMIT_VALUES_FIELD_NUMBER: _ClassVar[int]
    board: str
    workflow_id: str
    task_id: str
    fencing_token: int
    prefix: str
    after: str
    limit: int
    omit_values: bool
    def __init__(self, board: _Optional[str] = ..., workflow_id: _Optional[str] = ..., task_id: _Optional[str] = ..., fencing_token: _Optional[int] = ..., prefix: _Optional[str] = ..., after: _Optional[str] = ..., limit: _Optional[int] = ..., omit_values: _Optional[bool] = ...) -> None: ...

class ListBoardEntriesResponse(_message.Message):
    __slots__ = ("header", "entries", "more")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    ENTRIES_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    entries: _containers.RepeatedCompositeFieldContainer[BoardEntry]
    more: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., entries: _Optional[_Iterable[_Union[BoardEntry, _Mapping]]] = ..., more: _Optional[bool] = ...) -> None: ...

class BoardInfo(_message.Message):
    __slots__ = ("name", "keys", "size", "written_unix_ms")
    NAME_FIELD_NUMBER: _ClassVar[int]
    KEYS_FIELD_NUMBER: _ClassVar[int]
    SIZE_FIELD_NUMBER: _ClassVar[int]
    WRITTEN_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    name: str
    keys: int
    size: int
    written_unix_ms: int
    def __init__(self, name: _Optional[str] = ..., keys: _Optional[int] = ..., size: _Optional[int] = ..., written_unix_ms: _Optional[int] = ...) -> None: ...

class ListBoardsRequest(_message.Message):
    __slots__ = ("prefix", "after", "limit")
    PREFIX_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    prefix: str
    after: str
    limit: int
    def __init__(self, prefix: _Optional[str] = ..., after: _Optional[str] = ..., limit: _Optional[int] = ...) -> None: ...

class ListBoardsResponse(_message.Message):
    __slots__ = ("header", "boards", "more")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    BOARDS_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    boards: _containers.RepeatedCompositeFieldContainer[BoardInfo]
    more: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., boards: _Optional[_Iterable[_Union[BoardInfo, _Mapping]]] = ..., more: _Optional[bool] = ...) -> None: ...

class WatchBoardRequest(_message.Message):
    __slots__ = ("header", "board", "workflow_id", "key", "version", "task_id", "fencing_token", "signal", "cancel")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    BOARD_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_ID_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    SIGNAL_FIELD_NUMBER: _ClassVar[int]
    CANCEL_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    board: str
    workflow_id: str
    key: str
    version: int
    task_id: str
    fencing_token: int
    signal: str
    cancel: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., board: _Optional[str] = ..., workflow_id: _Optional[str] = ..., key: _Optional[str] = ..., version: _Optional[int] = ..., task_id: _Optional[str] = ..., fencing_token: _Optional[int] = ..., signal: _Optional[str] = ..., cancel: _Optional[bool] = ...) -> None: ...

class WatchBoardResponse(_message.Message):
    __slots__ = ("header",)
    HEADER_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ...) -> None: ...
