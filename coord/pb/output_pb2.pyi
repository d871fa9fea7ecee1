from coord.pb import common_pb2 as _common_pb2
from coord.pb import stream_pb2 as _stream_pb2
from coord.pb import task_pb2 as _task_pb2
from coord.pb import task_spec_pb2 as _task_spec_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class OutputFormat(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    OUTPUT_FORMAT_BYTES: _ClassVar[OutputFormat]
    OUTPUT_FORMAT_TEXT: _ClassVar[OutputFormat]
    OUTPUT_FORMAT_JSON: _ClassVar[OutputFormat]
OUTPUT_FORMAT_BYTES: OutputFormat
OUTPUT_FORMAT_TEXT: OutputFormat
OUTPUT_FORMAT_JSON: OutputFormat

class OutputChunk(_message.Message):
    __slots__ = ("number", "data", "format")
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    FORMAT_FIELD_NUMBER: _ClassVar[int]
    number: int
    data: bytes
    format: OutputFormat
    def __init__(self, number: _Optional[int] = ..., data: _Optional[bytes] = ..., format: _Optional[_Union[OutputFormat, str]] = ...) -> None: ...

class EmitRequest(_message.Message):
    __slots__ = ("header", "items", "term")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    ITEMS_FIELD_NUMBER: _ClassVar[int]
    TERM_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    items: _containers.RepeatedCompositeFieldContainer[EmitItem]
    term: int
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., items: _Optional[_Iterable[_Union[EmitItem, _Mapping]]] = ..., term: _Optional[int] = ...) -> None: ...

class EmitItem(_message.Message):
    __slots__ = ("task_id", "fencing_token", "chunks")
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    CHUNKS_FIELD_NUMBER: _ClassVar[int]
    task_id: str
    fencing_token: int
    chunks: _containers.RepeatedCompositeFieldContainer[OutputChunk]
    def __init__(self, task_id: _Optional[str] = ..., fencing_token: _Optional[int] = ..., chunks: _Optional[_Iterable[_Union[OutputChunk, _Mapping]]] = ...) -> None: ...

class EmitResponse(_message.Message):
    __slots__ = ("header", "results")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    results: _containers.RepeatedCompositeFieldContainer[_task_pb2.ItemResult]
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., results: _Optional[_Iterable[_Union[_task_pb2.ItemResult, _Mapping]]] = ...) -> None: ...

class FollowRequest(_message.Message):
    __slots__ = ("begin", "end")
    BEGIN_FIELD_NUMBER: _ClassVar[int]
    END_FIELD_NUMBER: _ClassVar[int]
    begin: _containers.RepeatedCompositeFieldContainer[FollowTask]
    end: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, begin: _Optional[_Iterable[_Union[FollowTask, _Mapping]]] = ..., end: _Optional[_Iterable[int]] = ...) -> None: ...

class FollowTask(_message.Message):
    __slots__ = ("id", "task_id", "fencing_token", "number", "follow_replaced")
    ID_FIELD_NUMBER: _ClassVar[int]
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    FOLLOW_REPLACED_FIELD_NUMBER: _ClassVar[int]
    id: int
    task_id: str
    fencing_token: int
    number: int
    follow_replaced: bool
    def __init__(self, id: _Optional[int] = ..., task_id: _Optional[str] = ..., fencing_token: _Optional[int] = ..., number: _Optional[int] = ..., follow_replaced: _Optional[bool] = ...) -> None: ...

class FollowResponse(_message.Message):
    __slots__ = ("news",)
    NEWS_FIELD_NUMBER: _ClassVar[int]
    news: _containers.RepeatedCompositeFieldContainer[TaskNews]
    def __init__(self, news: _Optional[_Iterable[_Union[TaskNews, _Mapping]]] = ...) -> None: ...

class TaskNews(_message.Message):
    __slots__ = ("id", "fencing_token", "chunks", "end", "failure", "is_unknown", "is_durable", "merged_into")
    ID_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    CHUNKS_FIELD_NUMBER: _ClassVar[int]
    END_FIELD_NUMBER: _ClassVar[int]
    FAILURE_FIELD_NUMBER: _ClassVar[int]
    IS_UNKNOWN_FIELD_NUMBER: _ClassVar[int]
    IS_DURABLE_FIELD_NUMBER: _ClassVar[int]
    MERGED_INTO_FIELD_NUMBER: _ClassVar[int]
    id: int
    fencing_token: int
    chunks: _containers.RepeatedCompositeFieldContainer[OutputChunk]
    end: TaskEnd
    failure: _stream_pb2.CallFailure
    is_unknown: bool
    is_durable: bool
    merged_into: str
    def __init__(self, id: _Optional[int] = ..., fencing_token: _Optional[int] = ..., chunks: _Optional[_Iterable[_Union[OutputChunk, _Mapping]]] = ..., end: _Optional[_Union[TaskEnd, _Mapping]] = ..., failure: _Optional[_Union[_stream_pb2.CallFailure, _Mapping]] = ..., is_unknown: _Optional[bool] = ..., is_durable: _Optional[bool] = ..., merged_into: _Optional[str] = ...) -> None: ...

class TaskEnd(_message.Message):
    __slots__ = ("state", "error", "last_number")
    STATE_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    LAST_NUMBER_FIELD_NUMBER: _ClassVar[int]
    state: _task_pb2.TaskState
    error: str
    last_number: int
    def __init__(self, state: _Optional[_Union[_task_pb2.TaskState, str]] = ..., error: _Optional[str] = ..., last_number: _Optional[int] = ...) -> None: ...

class ReadOutputRequest(_message.Message):
    __slots__ = ("task_id", "fencing_token", "number")
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    task_id: str
    fencing_token: int
    number: int
    def __init__(self, task_id: _Optional[str] = ..., fencing_token: _Optional[int] = ..., number: _Optional[int] = ...) -> None: ...

class ReadOutputResponse(_message.Message):
    __slots__ = ("header", "reset", "parts", "more", "fencing_token", "is_running", "is_complete")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    RESET_FIELD_NUMBER: _ClassVar[int]
    PARTS_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    IS_RUNNING_FIELD_NUMBER: _ClassVar[int]
    IS_COMPLETE_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    reset: bool
    parts: _containers.RepeatedCompositeFieldContainer[OutputPart]
    more: bool
    fencing_token: int
    is_running: bool
    is_complete: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., reset: _Optional[bool] = ..., parts: _Optional[_Iterable[_Union[OutputPart, _Mapping]]] = ..., more: _Optional[bool] = ..., fencing_token: _Optional[int] = ..., is_running: _Optional[bool] = ..., is_complete: _Optional[bool] = ...) -> None: ...

class OutputPart(_message.Message):
    __slots__ = ("fencing_token", "chunks")
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    CHUNKS_FIELD_NUMBER: _ClassVar[int]
    fencing_token: int
    chunks: _containers.RepeatedCompositeFieldContainer[OutputChunk]
    def __init__(self, fencing_token: _Optional[int] = ..., chunks: _Optional[_Iterable[_Union[OutputChunk, _Mapping]]] = ...) -> None: ...

class ListTreeRequest(_message.Message):
    __slots__ = ("task_id", "after", "task_ids")
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    TASK_IDS_FIELD_NUMBER: _ClassVar[int]
    task_id: str
    after: int
    task_ids: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, task_id: _Optional[str] = ..., after: _Optional[int] = ..., task_ids: _Optional[_Iterable[str]] = ...) -> None: ...

class ListTreeResponse(_message.Message):
    __slots__ = ("header", "tasks", "more", "is_finished")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    TASKS_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    IS_FINISHED_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    tasks: _containers.RepeatedCompositeFieldContainer[TreeTask]
    more: bool
    is_finished: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., tasks: _Optional[_Iterable[_Union[TreeTask, _Mapping]]] = ..., more: _Optional[bool] = ..., is_finished: _Optional[bool] = ...) -> None: ...

class TreeTask(_message.Message):
    __slots__ = ("task_id", "parent_task_id", "type", "fencing_token", "is_finished")
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    PARENT_TASK_ID_FIELD_NUMBER: _ClassVar[int]
    TYPE_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    IS_FINISHED_FIELD_NUMBER: _ClassVar[int]
    task_id: str
    parent_task_id: str
    type: str
    fencing_token: int
    is_finished: bool
    def __init__(self, task_id: _Optional[str] = ..., parent_task_id: _Optional[str] = ..., type: _Optional[str] = ..., fencing_token: _Optional[int] = ..., is_finished: _Optional[bool] = ...) -> None: ...

class StoredOutput(_message.Message):
    __slots__ = ("chunks", "is_last", "ids", "steps")
    CHUNKS_FIELD_NUMBER: _ClassVar[int]
    IS_LAST_FIELD_NUMBER: _ClassVar[int]
    IDS_FIELD_NUMBER: _ClassVar[int]
    STEPS_FIELD_NUMBER: _ClassVar[int]
    chunks: _containers.RepeatedCompositeFieldContainer[OutputChunk]
    is_last: bool
    ids: _containers.RepeatedScalarFieldContainer[int]
    steps: _containers.RepeatedCompositeFieldContainer[StepOutput]
    def __init__(self, chunks: _Optional[_Iterable[_Union[OutputChunk, _Mapping]]] = ..., is_last: _Optional[bool] = ..., ids: _Optional[_Iterable[int]] = ..., steps: _Optional[_Iterable[_Union[StepOutput, _Mapping]]] = ...) -> None: ...

class StepOutput(_message.Message):
    __slots__ = ("step", "ids")
    STEP_FIELD_NUMBER: _ClassVar[int]
    IDS_FIELD_NUMBER: _ClassVar[int]
    step: str
    ids: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, step: _Optional[str] = ..., ids: _Optional[_Iterable[int]] = ...) -> None: ...
