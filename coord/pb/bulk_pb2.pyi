from coord.pb import common_pb2 as _common_pb2
from coord.pb import task_pb2 as _task_pb2
from coord.pb import task_spec_pb2 as _task_spec_pb2
from coord.pb import workflow_pb2 as _workflow_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class BulkAction(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    BULK_ACTION_UNSPECIFIED: _ClassVar[BulkAction]
    BULK_ACTION_CANCEL: _ClassVar[BulkAction]
    BULK_ACTION_RETRY: _ClassVar[BulkAction]
    BULK_ACTION_DELETE: _ClassVar[BulkAction]
    BULK_ACTION_PRIORITIZE: _ClassVar[BulkAction]
BULK_ACTION_UNSPECIFIED: BulkAction
BULK_ACTION_CANCEL: BulkAction
BULK_ACTION_RETRY: BulkAction
BULK_ACTION_DELETE: BulkAction
BULK_ACTION_PRIORITIZE: BulkAction

class TaskFilter(_message.Message):
    __slots__ = ("queue", "states", "type", "labels")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    STATES_FIELD_NUMBER: _ClassVar[int]
    TYPE_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    queue: str
    states: _containers.RepeatedScalarFieldContainer[_task_pb2.TaskState]
    type: str
    labels: _containers.ScalarMap[str, str]
    def __init__(self, queue: _Optional[str] = ..., states: _Optional[_Iterable[_Union[_task_pb2.TaskState, str]]] = ..., type: _Optional[str] = ..., labels: _Optional[_Mapping[str, str]] = ...) -> None: ...

class WorkflowFilter(_message.Message):
    __slots__ = ("name", "states", "attributes", "ranges")
    class AttributesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: _workflow_pb2.FactValue
        def __init__(self, key: _Optional[str] = ..., value: _Optional[_Union[_workflow_pb2.FactValue, _Mapping]] = ...) -> None: ...
    class RangesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: _workflow_pb2.FactRange
        def __init__(self, key: _Optional[str] = ..., value: _Optional[_Union[_workflow_pb2.FactRange, _Mapping]] = ...) -> None: ...
    NAME_FIELD_NUMBER: _ClassVar[int]
    STATES_FIELD_NUMBER: _ClassVar[int]
    ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    RANGES_FIELD_NUMBER: _ClassVar[int]
    name: str
    states: _containers.RepeatedScalarFieldContainer[_workflow_pb2.WorkflowState]
    attributes: _containers.MessageMap[str, _workflow_pb2.FactValue]
    ranges: _containers.MessageMap[str, _workflow_pb2.FactRange]
    def __init__(self, name: _Optional[str] = ..., states: _Optional[_Iterable[_Union[_workflow_pb2.WorkflowState, str]]] = ..., attributes: _Optional[_Mapping[str, _workflow_pb2.FactValue]] = ..., ranges: _Optional[_Mapping[str, _workflow_pb2.FactRange]] = ...) -> None: ...

class BulkFindRequest(_message.Message):
    __slots__ = ("action", "tasks", "workflows", "error", "since_unix_ms", "until_unix_ms", "ids", "revision", "after", "limit", "count_all", "priority")
    ACTION_FIELD_NUMBER: _ClassVar[int]
    TASKS_FIELD_NUMBER: _ClassVar[int]
    WORKFLOWS_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    SINCE_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    UNTIL_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    IDS_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    COUNT_ALL_FIELD_NUMBER: _ClassVar[int]
    PRIORITY_FIELD_NUMBER: _ClassVar[int]
    action: BulkAction
    tasks: TaskFilter
    workflows: WorkflowFilter
    error: str
    since_unix_ms: int
    until_unix_ms: int
    ids: _containers.RepeatedScalarFieldContainer[str]
    revision: int
    after: int
    limit: int
    count_all: bool
    priority: int
    def __init__(self, action: _Optional[_Union[BulkAction, str]] = ..., tasks: _Optional[_Union[TaskFilter, _Mapping]] = ..., workflows: _Optional[_Union[WorkflowFilter, _Mapping]] = ..., error: _Optional[str] = ..., since_unix_ms: _Optional[int] = ..., until_unix_ms: _Optional[int] = ..., ids: _Optional[_Iterable[str]] = ..., revision: _Optional[int] = ..., after: _Optional[int] = ..., limit: _Optional[int] = ..., count_all: _Optional[bool] = ..., priority: _Optional[int] = ...) -> None: ...

class BulkFindResponse(_message.Message):
    __slots__ = ("header", "revision", "ids", "count", "excluded", "next", "searched_revision")
    class ExcludedEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    HEADER_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    IDS_FIELD_NUMBER: _ClassVar[int]
    COUNT_FIELD_NUMBER: _ClassVar[int]
    EXCLUDED_FIELD_NUMBER: _ClassVar[int]
    NEXT_FIELD_NUMBER: _ClassVar[int]
    SEARCHED_REVISION_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    revision: int
    ids: _containers.RepeatedScalarFieldContainer[str]
    count: int
    excluded: _containers.ScalarMap[str, int]
    next: int
    searched_revision: int
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., revision: _Optional[int] = ..., ids: _Optional[_Iterable[str]] = ..., count: _Optional[int] = ..., excluded: _Optional[_Mapping[str, int]] = ..., next: _Optional[int] = ..., searched_revision: _Optional[int] = ...) -> None: ...

class BulkTasksRequest(_message.Message):
    __slots__ = ("header", "action", "ids", "revision", "queue", "states", "reason", "unchanged_since", "priority")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    ACTION_FIELD_NUMBER: _ClassVar[int]
    IDS_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    STATES_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    UNCHANGED_SINCE_FIELD_NUMBER: _ClassVar[int]
    PRIORITY_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    action: BulkAction
    ids: _containers.RepeatedScalarFieldContainer[str]
    revision: int
    queue: str
    states: _containers.RepeatedScalarFieldContainer[_task_pb2.TaskState]
    reason: str
    unchanged_since: int
    priority: int
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., action: _Optional[_Union[BulkAction, str]] = ..., ids: _Optional[_Iterable[str]] = ..., revision: _Optional[int] = ..., queue: _Optional[str] = ..., states: _Optional[_Iterable[_Union[_task_pb2.TaskState, str]]] = ..., reason: _Optional[str] = ..., unchanged_since: _Optional[int] = ..., priority: _Optional[int] = ...) -> None: ...

class BulkWorkflowsRequest(_message.Message):
    __slots__ = ("header", "action", "ids", "revision", "name", "states", "reason")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    ACTION_FIELD_NUMBER: _ClassVar[int]
    IDS_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    STATES_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    action: BulkAction
    ids: _containers.RepeatedScalarFieldContainer[str]
    revision: int
    name: str
    states: _containers.RepeatedScalarFieldContainer[_workflow_pb2.WorkflowState]
    reason: str
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., action: _Optional[_Union[BulkAction, str]] = ..., ids: _Optional[_Iterable[str]] = ..., revision: _Optional[int] = ..., name: _Optional[str] = ..., states: _Optional[_Iterable[_Union[_workflow_pb2.WorkflowState, str]]] = ..., reason: _Optional[str] = ...) -> None: ...

class BulkFailure(_message.Message):
    __slots__ = ("id", "error")
    ID_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    id: str
    error: _common_pb2.ItemError
    def __init__(self, id: _Optional[str] = ..., error: _Optional[_Union[_common_pb2.ItemError, _Mapping]] = ...) -> None: ...

class BulkApplyResponse(_message.Message):
    __slots__ = ("header", "processed", "changed", "failures")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    PROCESSED_FIELD_NUMBER: _ClassVar[int]
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    FAILURES_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    processed: int
    changed: int
    failures: _containers.RepeatedCompositeFieldContainer[BulkFailure]
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., processed: _Optional[int] = ..., changed: _Optional[int] = ..., failures: _Optional[_Iterable[_Union[BulkFailure, _Mapping]]] = ...) -> None: ...
