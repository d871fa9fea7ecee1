from coord.pb import common_pb2 as _common_pb2
from coord.pb import etcd_rpc_pb2 as _rpc_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Fence(_message.Message):
    __slots__ = ("task_id", "name", "fencing_token")
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    task_id: str
    name: str
    fencing_token: int
    def __init__(self, task_id: _Optional[str] = ..., name: _Optional[str] = ..., fencing_token: _Optional[int] = ...) -> None: ...

class FencedTxnRequest(_message.Message):
    __slots__ = ("header", "fences", "txn", "own", "disown")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    FENCES_FIELD_NUMBER: _ClassVar[int]
    TXN_FIELD_NUMBER: _ClassVar[int]
    OWN_FIELD_NUMBER: _ClassVar[int]
    DISOWN_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    fences: _containers.RepeatedCompositeFieldContainer[Fence]
    txn: _rpc_pb2.TxnRequest
    own: _containers.RepeatedScalarFieldContainer[str]
    disown: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., fences: _Optional[_Iterable[_Union[Fence, _Mapping]]] = ..., txn: _Optional[_Union[_rpc_pb2.TxnRequest, _Mapping]] = ..., own: _Optional[_Iterable[str]] = ..., disown: _Optional[_Iterable[str]] = ...) -> None: ...

class FencedTxnResponse(_message.Message):
    __slots__ = ("header", "txn")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    TXN_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    txn: _rpc_pb2.TxnResponse
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., txn: _Optional[_Union[_rpc_pb2.TxnResponse, _Mapping]] = ...) -> None: ...
