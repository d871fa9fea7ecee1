from coord.pb import common_pb2 as _common_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class WriteBlobRequest(_message.Message):
    __slots__ = ("header", "upload", "offset", "data", "last", "name", "queue", "definition", "topic", "board", "workflow_id", "task_id")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    UPLOAD_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    LAST_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    DEFINITION_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    BOARD_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_ID_FIELD_NUMBER: _ClassVar[int]
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    upload: int
    offset: int
    data: bytes
    last: bool
    name: str
    queue: str
    definition: str
    topic: str
    board: str
    workflow_id: str
    task_id: str
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., upload: _Optional[int] = ..., offset: _Optional[int] = ..., data: _Optional[bytes] = ..., last: _Optional[bool] = ..., name: _Optional[str] = ..., queue: _Optional[str] = ..., definition: _Optional[str] = ..., topic: _Optional[str] = ..., board: _Optional[str] = ..., workflow_id: _Optional[str] = ..., task_id: _Optional[str] = ...) -> None: ...

class WriteBlobResponse(_message.Message):
    __slots__ = ("header", "upload", "pointer", "written_unix_ms")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    UPLOAD_FIELD_NUMBER: _ClassVar[int]
    POINTER_FIELD_NUMBER: _ClassVar[int]
    WRITTEN_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    upload: int
    pointer: bytes
    written_unix_ms: int
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., upload: _Optional[int] = ..., pointer: _Optional[bytes] = ..., written_unix_ms: _Optional[int] = ...) -> None: ...

class BlobInfo(_message.Message):
    __slots__ = ("name", "size", "version", "written_unix_ms", "task_id", "workflow_id", "role")
    NAME_FIELD_NUMBER: _ClassVar[int]
    SIZE_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    WRITTEN_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_ID_FIELD_NUMBER: _ClassVar[int]
    ROLE_FIELD_NUMBER: _ClassVar[int]
    name: str
    size: int
    version: int
    written_unix_ms: int
    task_id: str
    workflow_id: str
    role: str
    def __init__(self, name: _Optional[str] = ..., size: _Optional[int] = ..., version: _Optional[int] = ..., written_unix_ms: _Optional[int] = ..., task_id: _Optional[str] = ..., workflow_id: _Optional[str] = ..., role: _Optional[str] = ...) -> None: ...

class ReadBlobRequest(_message.Message):
    __slots__ = ("name", "task_id", "workflow_id", "fencing_token", "chunk", "version", "node", "position", "topic", "offset", "subscription", "create_revision")
    NAME_FIELD_NUMBER: _ClassVar[int]
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_ID_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    CHUNK_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    SUBSCRIPTION_FIELD_NUMBER: _ClassVar[int]
    CREATE_REVISION_FIELD_NUMBER: _ClassVar[int]
    name: str
    task_id: str
    workflow_id: str
    fencing_token: int
    chunk: int
    version: int
    node: str
    position: int
    topic: str
    offset: int
    subscription: str
    create_revision: int
    def __init__(self, name: _Optional[str] = ..., task_id: _Optional[str] = ..., workflow_id: _Optional[str] = ..., fencing_token: _Optional[int] = ..., chunk: _Optional[int] = ..., version: _Optional[int] = ..., node: _Optional[str] = ..., position: _Optional[int] = ..., topic: _Optional[str] = ..., offset: _Optional[int] = ..., subscription: _Optional[str] = ..., create_revision: _Optional[int] = ...) -> None: ...

class ReadBlobResponse(_message.Message):
    __slots__ = ("header", "blob", "data")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    BLOB_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    blob: BlobInfo
    data: bytes
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., blob: _Optional[_Union[BlobInfo, _Mapping]] = ..., data: _Optional[bytes] = ...) -> None: ...

class ListBlobsRequest(_message.Message):
    __slots__ = ("prefix", "task_id", "workflow_id", "owned", "limit", "after")
    PREFIX_FIELD_NUMBER: _ClassVar[int]
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_ID_FIELD_NUMBER: _ClassVar[int]
    OWNED_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    prefix: str
    task_id: str
    workflow_id: str
    owned: bool
    limit: int
    after: str
    def __init__(self, prefix: _Optional[str] = ..., task_id: _Optional[str] = ..., workflow_id: _Optional[str] = ..., owned: _Optional[bool] = ..., limit: _Optional[int] = ..., after: _Optional[str] = ...) -> None: ...

class ListBlobsResponse(_message.Message):
    __slots__ = ("header", "blobs", "next")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    BLOBS_FIELD_NUMBER: _ClassVar[int]
    NEXT_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    blobs: _containers.RepeatedCompositeFieldContainer[BlobInfo]
    next: str
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., blobs: _Optional[_Iterable[_Union[BlobInfo, _Mapping]]] = ..., next: _Optional[str] = ...) -> None: ...

class DeleteBlobRequest(_message.Message):
    __slots__ = ("header", "name", "task_id", "workflow_id", "upload", "pointer")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_ID_FIELD_NUMBER: _ClassVar[int]
    UPLOAD_FIELD_NUMBER: _ClassVar[int]
    POINTER_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    name: str
    task_id: str
    workflow_id: str
    upload: int
    pointer: bytes
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., name: _Optional[str] = ..., task_id: _Optional[str] = ..., workflow_id: _Optional[str] = ..., upload: _Optional[int] = ..., pointer: _Optional[bytes] = ...) -> None: ...

class DeleteBlobResponse(_message.Message):
    __slots__ = ("header", "deleted")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    DELETED_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    deleted: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., deleted: _Optional[bool] = ...) -> None: ...

class LinkBlobsRequest(_message.Message):
    __slots__ = ("header", "task_id", "fencing_token", "names", "source_task_id", "source_prefix", "target_prefix")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    NAMES_FIELD_NUMBER: _ClassVar[int]
    SOURCE_TASK_ID_FIELD_NUMBER: _ClassVar[int]
    SOURCE_PREFIX_FIELD_NUMBER: _ClassVar[int]
    TARGET_PREFIX_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    task_id: str
    fencing_token: int
    names: _containers.RepeatedScalarFieldContainer[str]
    source_task_id: str
    source_prefix: str
    target_prefix: str
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., task_id: _Optional[str] = ..., fencing_token: _Optional[int] = ..., names: _Optional[_Iterable[str]] = ..., source_task_id: _Optional[str] = ..., source_prefix: _Optional[str] = ..., target_prefix: _Optional[str] = ...) -> None: ...

class LinkBlobsResponse(_message.Message):
    __slots__ = ("header", "names")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    NAMES_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    names: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., names: _Optional[_Iterable[str]] = ...) -> None: ...
