from coord.pb import common_pb2 as _common_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class FindErasableRequest(_message.Message):
    __slots__ = ("kind", "labels", "prefixes", "cursor", "after_revision")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    KIND_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    PREFIXES_FIELD_NUMBER: _ClassVar[int]
    CURSOR_FIELD_NUMBER: _ClassVar[int]
    AFTER_REVISION_FIELD_NUMBER: _ClassVar[int]
    kind: str
    labels: _containers.ScalarMap[str, str]
    prefixes: _containers.RepeatedScalarFieldContainer[str]
    cursor: str
    after_revision: int
    def __init__(self, kind: _Optional[str] = ..., labels: _Optional[_Mapping[str, str]] = ..., prefixes: _Optional[_Iterable[str]] = ..., cursor: _Optional[str] = ..., after_revision: _Optional[int] = ...) -> None: ...

class Erasable(_message.Message):
    __slots__ = ("key", "name", "matches", "differs", "serial", "parent", "workflow_id", "forked_from", "mailbox", "is_workflow", "running", "needed", "recorded", "writers", "adapter", "root", "earlier", "trace")
    KEY_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    MATCHES_FIELD_NUMBER: _ClassVar[int]
    DIFFERS_FIELD_NUMBER: _ClassVar[int]
    SERIAL_FIELD_NUMBER: _ClassVar[int]
    PARENT_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_ID_FIELD_NUMBER: _ClassVar[int]
    FORKED_FROM_FIELD_NUMBER: _ClassVar[int]
    MAILBOX_FIELD_NUMBER: _ClassVar[int]
    IS_WORKFLOW_FIELD_NUMBER: _ClassVar[int]
    RUNNING_FIELD_NUMBER: _ClassVar[int]
    NEEDED_FIELD_NUMBER: _ClassVar[int]
    RECORDED_FIELD_NUMBER: _ClassVar[int]
    WRITERS_FIELD_NUMBER: _ClassVar[int]
    ADAPTER_FIELD_NUMBER: _ClassVar[int]
    ROOT_FIELD_NUMBER: _ClassVar[int]
    EARLIER_FIELD_NUMBER: _ClassVar[int]
    TRACE_FIELD_NUMBER: _ClassVar[int]
    key: str
    name: str
    matches: bool
    differs: bool
    serial: int
    parent: int
    workflow_id: str
    forked_from: str
    mailbox: str
    is_workflow: bool
    running: bool
    needed: bool
    recorded: int
    writers: bytes
    adapter: str
    root: str
    earlier: bool
    trace: str
    def __init__(self, key: _Optional[str] = ..., name: _Optional[str] = ..., matches: _Optional[bool] = ..., differs: _Optional[bool] = ..., serial: _Optional[int] = ..., parent: _Optional[int] = ..., workflow_id: _Optional[str] = ..., forked_from: _Optional[str] = ..., mailbox: _Optional[str] = ..., is_workflow: _Optional[bool] = ..., running: _Optional[bool] = ..., needed: _Optional[bool] = ..., recorded: _Optional[int] = ..., writers: _Optional[bytes] = ..., adapter: _Optional[str] = ..., root: _Optional[str] = ..., earlier: _Optional[bool] = ..., trace: _Optional[str] = ...) -> None: ...

class FindErasableResponse(_message.Message):
    __slots__ = ("header", "records", "cursor")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    CURSOR_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    records: _containers.RepeatedCompositeFieldContainer[Erasable]
    cursor: str
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., records: _Optional[_Iterable[_Union[Erasable, _Mapping]]] = ..., cursor: _Optional[str] = ...) -> None: ...

class EraseRequest(_message.Message):
    __slots__ = ("header", "step", "kind", "keys", "labels", "everything")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    HEADER_FIELD_NUMBER: _ClassVar[int]
    STEP_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    KEYS_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    EVERYTHING_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    step: str
    kind: str
    keys: _containers.RepeatedScalarFieldContainer[str]
    labels: _containers.ScalarMap[str, str]
    everything: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., step: _Optional[str] = ..., kind: _Optional[str] = ..., keys: _Optional[_Iterable[str]] = ..., labels: _Optional[_Mapping[str, str]] = ..., everything: _Optional[bool] = ...) -> None: ...

class EraseResponse(_message.Message):
    __slots__ = ("header", "pending", "wipe_revision")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    PENDING_FIELD_NUMBER: _ClassVar[int]
    WIPE_REVISION_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    pending: _containers.RepeatedScalarFieldContainer[int]
    wipe_revision: int
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., pending: _Optional[_Iterable[int]] = ..., wipe_revision: _Optional[int] = ...) -> None: ...

class ErasureStatusRequest(_message.Message):
    __slots__ = ("local",)
    LOCAL_FIELD_NUMBER: _ClassVar[int]
    local: bool
    def __init__(self, local: _Optional[bool] = ...) -> None: ...

class NodeErasure(_message.Message):
    __slots__ = ("id", "available", "wiped_revision", "activity", "problem")
    ID_FIELD_NUMBER: _ClassVar[int]
    AVAILABLE_FIELD_NUMBER: _ClassVar[int]
    WIPED_REVISION_FIELD_NUMBER: _ClassVar[int]
    ACTIVITY_FIELD_NUMBER: _ClassVar[int]
    PROBLEM_FIELD_NUMBER: _ClassVar[int]
    id: str
    available: bool
    wiped_revision: int
    activity: str
    problem: str
    def __init__(self, id: _Optional[str] = ..., available: _Optional[bool] = ..., wiped_revision: _Optional[int] = ..., activity: _Optional[str] = ..., problem: _Optional[str] = ...) -> None: ...

class ErasureStatusResponse(_message.Message):
    __slots__ = ("nodes",)
    NODES_FIELD_NUMBER: _ClassVar[int]
    nodes: _containers.RepeatedCompositeFieldContainer[NodeErasure]
    def __init__(self, nodes: _Optional[_Iterable[_Union[NodeErasure, _Mapping]]] = ...) -> None: ...
