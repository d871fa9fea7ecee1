from coord.pb import common_pb2 as _common_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class GetActivityRequest(_message.Message):
    __slots__ = ("window_ms",)
    WINDOW_MS_FIELD_NUMBER: _ClassVar[int]
    window_ms: int
    def __init__(self, window_ms: _Optional[int] = ...) -> None: ...

class ActivityPoint(_message.Message):
    __slots__ = ("unix_ms", "submitted", "completed", "dead", "ready", "running")
    UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    SUBMITTED_FIELD_NUMBER: _ClassVar[int]
    COMPLETED_FIELD_NUMBER: _ClassVar[int]
    DEAD_FIELD_NUMBER: _ClassVar[int]
    READY_FIELD_NUMBER: _ClassVar[int]
    RUNNING_FIELD_NUMBER: _ClassVar[int]
    unix_ms: int
    submitted: int
    completed: int
    dead: int
    ready: int
    running: int
    def __init__(self, unix_ms: _Optional[int] = ..., submitted: _Optional[int] = ..., completed: _Optional[int] = ..., dead: _Optional[int] = ..., ready: _Optional[int] = ..., running: _Optional[int] = ...) -> None: ...

class GetActivityResponse(_message.Message):
    __slots__ = ("header", "step_ms", "points")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    STEP_MS_FIELD_NUMBER: _ClassVar[int]
    POINTS_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    step_ms: int
    points: _containers.RepeatedCompositeFieldContainer[ActivityPoint]
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., step_ms: _Optional[int] = ..., points: _Optional[_Iterable[_Union[ActivityPoint, _Mapping]]] = ...) -> None: ...

class CountAttentionRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class CountAttentionResponse(_message.Message):
    __slots__ = ("header", "pending_decisions", "parked_tasks", "failed_workflows", "timed_out_workflows", "held_mailboxes")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    PENDING_DECISIONS_FIELD_NUMBER: _ClassVar[int]
    PARKED_TASKS_FIELD_NUMBER: _ClassVar[int]
    FAILED_WORKFLOWS_FIELD_NUMBER: _ClassVar[int]
    TIMED_OUT_WORKFLOWS_FIELD_NUMBER: _ClassVar[int]
    HELD_MAILBOXES_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    pending_decisions: int
    parked_tasks: int
    failed_workflows: int
    timed_out_workflows: int
    held_mailboxes: int
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., pending_decisions: _Optional[int] = ..., parked_tasks: _Optional[int] = ..., failed_workflows: _Optional[int] = ..., timed_out_workflows: _Optional[int] = ..., held_mailboxes: _Optional[int] = ...) -> None: ...
