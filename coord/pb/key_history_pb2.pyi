from coord.pb import common_pb2 as _common_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class KeyHistoryRequest(_message.Message):
    __slots__ = ("key", "limit", "before_revision")
    KEY_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    BEFORE_REVISION_FIELD_NUMBER: _ClassVar[int]
    key: bytes
    limit: int
    before_revision: int
    def __init__(self, key: _Optional[bytes] = ..., limit: _Optional[int] = ..., before_revision: _Optional[int] = ...) -> None: ...

class KeyVersion(_message.Message):
    __slots__ = ("revision", "deleted", "value", "version")
    REVISION_FIELD_NUMBER: _ClassVar[int]
    DELETED_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    revision: int
    deleted: bool
    value: bytes
    version: int
    def __init__(self, revision: _Optional[int] = ..., deleted: _Optional[bool] = ..., value: _Optional[bytes] = ..., version: _Optional[int] = ...) -> None: ...

class KeyHistoryResponse(_message.Message):
    __slots__ = ("header", "versions", "more")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    VERSIONS_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    versions: _containers.RepeatedCompositeFieldContainer[KeyVersion]
    more: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., versions: _Optional[_Iterable[_Union[KeyVersion, _Mapping]]] = ..., more: _Optional[bool] = ...) -> None: ...
