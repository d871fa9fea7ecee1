from coord.pb import common_pb2 as _common_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class AppVersion(_message.Message):
    __slots__ = ("name", "queues", "types")
    NAME_FIELD_NUMBER: _ClassVar[int]
    QUEUES_FIELD_NUMBER: _ClassVar[int]
    TYPES_FIELD_NUMBER: _ClassVar[int]
    name: str
    queues: _containers.RepeatedScalarFieldContainer[str]
    types: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, name: _Optional[str] = ..., queues: _Optional[_Iterable[str]] = ..., types: _Optional[_Iterable[str]] = ...) -> None: ...

class DeploymentInfo(_message.Message):
    __slots__ = ("version", "queues", "share", "workers", "tasks", "workflows", "standby")
    VERSION_FIELD_NUMBER: _ClassVar[int]
    QUEUES_FIELD_NUMBER: _ClassVar[int]
    SHARE_FIELD_NUMBER: _ClassVar[int]
    WORKERS_FIELD_NUMBER: _ClassVar[int]
    TASKS_FIELD_NUMBER: _ClassVar[int]
    WORKFLOWS_FIELD_NUMBER: _ClassVar[int]
    STANDBY_FIELD_NUMBER: _ClassVar[int]
    version: str
    queues: _containers.RepeatedScalarFieldContainer[str]
    share: int
    workers: int
    tasks: int
    workflows: int
    standby: bool
    def __init__(self, version: _Optional[str] = ..., queues: _Optional[_Iterable[str]] = ..., share: _Optional[int] = ..., workers: _Optional[int] = ..., tasks: _Optional[int] = ..., workflows: _Optional[int] = ..., standby: _Optional[bool] = ...) -> None: ...

class ReleaseInfo(_message.Message):
    __slots__ = ("name", "workers", "runs", "retired")
    NAME_FIELD_NUMBER: _ClassVar[int]
    WORKERS_FIELD_NUMBER: _ClassVar[int]
    RUNS_FIELD_NUMBER: _ClassVar[int]
    RETIRED_FIELD_NUMBER: _ClassVar[int]
    name: str
    workers: int
    runs: int
    retired: bool
    def __init__(self, name: _Optional[str] = ..., workers: _Optional[int] = ..., runs: _Optional[int] = ..., retired: _Optional[bool] = ...) -> None: ...

class ListDeploymentsRequest(_message.Message):
    __slots__ = ("header",)
    HEADER_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ...) -> None: ...

class ListDeploymentsResponse(_message.Message):
    __slots__ = ("header", "deployments", "moves", "releases")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    DEPLOYMENTS_FIELD_NUMBER: _ClassVar[int]
    MOVES_FIELD_NUMBER: _ClassVar[int]
    RELEASES_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    deployments: _containers.RepeatedCompositeFieldContainer[DeploymentInfo]
    moves: _containers.RepeatedScalarFieldContainer[int]
    releases: _containers.RepeatedCompositeFieldContainer[ReleaseInfo]
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., deployments: _Optional[_Iterable[_Union[DeploymentInfo, _Mapping]]] = ..., moves: _Optional[_Iterable[int]] = ..., releases: _Optional[_Iterable[_Union[ReleaseInfo, _Mapping]]] = ...) -> None: ...

class SetDeploymentRequest(_message.Message):
    __slots__ = ("header", "version", "share", "unset")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    SHARE_FIELD_NUMBER: _ClassVar[int]
    UNSET_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    version: str
    share: int
    unset: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., version: _Optional[str] = ..., share: _Optional[int] = ..., unset: _Optional[bool] = ...) -> None: ...

class SetDeploymentResponse(_message.Message):
    __slots__ = ("header",)
    HEADER_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ...) -> None: ...

class MoveRunsRequest(_message.Message):
    __slots__ = ("header", "source", "target", "workflow_id", "task_id", "park")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    TARGET_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_ID_FIELD_NUMBER: _ClassVar[int]
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    PARK_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    source: str
    target: str
    workflow_id: str
    task_id: str
    park: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., source: _Optional[str] = ..., target: _Optional[str] = ..., workflow_id: _Optional[str] = ..., task_id: _Optional[str] = ..., park: _Optional[bool] = ...) -> None: ...

class MoveRunsResponse(_message.Message):
    __slots__ = ("header", "move_id")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    MOVE_ID_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    move_id: int
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., move_id: _Optional[int] = ...) -> None: ...

class RetireReleaseRequest(_message.Message):
    __slots__ = ("header", "release", "undo")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    RELEASE_FIELD_NUMBER: _ClassVar[int]
    UNDO_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    release: str
    undo: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., release: _Optional[str] = ..., undo: _Optional[bool] = ...) -> None: ...

class RetireReleaseResponse(_message.Message):
    __slots__ = ("header",)
    HEADER_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ...) -> None: ...
