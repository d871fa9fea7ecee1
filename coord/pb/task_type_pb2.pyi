from coord.pb import common_pb2 as _common_pb2
from coord.pb import scheduling_pb2 as _scheduling_pb2
from coord.pb import task_spec_pb2 as _task_spec_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class TaskParameter(_message.Message):
    __slots__ = ("name", "required", "keyword_only", "list_depth")
    NAME_FIELD_NUMBER: _ClassVar[int]
    REQUIRED_FIELD_NUMBER: _ClassVar[int]
    KEYWORD_ONLY_FIELD_NUMBER: _ClassVar[int]
    LIST_DEPTH_FIELD_NUMBER: _ClassVar[int]
    name: str
    required: bool
    keyword_only: bool
    list_depth: int
    def __init__(self, name: _Optional[str] = ..., required: _Optional[bool] = ..., keyword_only: _Optional[bool] = ..., list_depth: _Optional[int] = ...) -> None: ...

class ArgumentStep(_message.Message):
    __slots__ = ("names", "fallback")
    NAMES_FIELD_NUMBER: _ClassVar[int]
    FALLBACK_FIELD_NUMBER: _ClassVar[int]
    names: _containers.RepeatedScalarFieldContainer[str]
    fallback: str
    def __init__(self, names: _Optional[_Iterable[str]] = ..., fallback: _Optional[str] = ...) -> None: ...

class ArgumentOption(_message.Message):
    __slots__ = ("option", "path", "is_uuid", "spellings")
    class SpellingsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    OPTION_FIELD_NUMBER: _ClassVar[int]
    PATH_FIELD_NUMBER: _ClassVar[int]
    IS_UUID_FIELD_NUMBER: _ClassVar[int]
    SPELLINGS_FIELD_NUMBER: _ClassVar[int]
    option: str
    path: _containers.RepeatedCompositeFieldContainer[ArgumentStep]
    is_uuid: bool
    spellings: _containers.ScalarMap[str, str]
    def __init__(self, option: _Optional[str] = ..., path: _Optional[_Iterable[_Union[ArgumentStep, _Mapping]]] = ..., is_uuid: _Optional[bool] = ..., spellings: _Optional[_Mapping[str, str]] = ...) -> None: ...

class TaskType(_message.Message):
    __slots__ = ("name", "aliases", "description", "payload_schema", "result_schema", "options", "parameters", "from_arguments", "rate_limit", "unlisted", "definition", "source", "computed")
    NAME_FIELD_NUMBER: _ClassVar[int]
    ALIASES_FIELD_NUMBER: _ClassVar[int]
    DESCRIPTION_FIELD_NUMBER: _ClassVar[int]
    PAYLOAD_SCHEMA_FIELD_NUMBER: _ClassVar[int]
    RESULT_SCHEMA_FIELD_NUMBER: _ClassVar[int]
    OPTIONS_FIELD_NUMBER: _ClassVar[int]
    PARAMETERS_FIELD_NUMBER: _ClassVar[int]
    FROM_ARGUMENTS_FIELD_NUMBER: _ClassVar[int]
    RATE_LIMIT_FIELD_NUMBER: _ClassVar[int]
    UNLISTED_FIELD_NUMBER: _ClassVar[int]
    DEFINITION_FIELD_NUMBER: _ClassVar[int]
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    COMPUTED_FIELD_NUMBER: _ClassVar[int]
    name: str
    aliases: _containers.RepeatedScalarFieldContainer[str]
    description: str
    payload_schema: str
    result_schema: str
    options: _task_spec_pb2.TaskSpec
    parameters: _containers.RepeatedCompositeFieldContainer[TaskParameter]
    from_arguments: _containers.RepeatedCompositeFieldContainer[ArgumentOption]
    rate_limit: str
    unlisted: bool
    definition: str
    source: str
    computed: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, name: _Optional[str] = ..., aliases: _Optional[_Iterable[str]] = ..., description: _Optional[str] = ..., payload_schema: _Optional[str] = ..., result_schema: _Optional[str] = ..., options: _Optional[_Union[_task_spec_pb2.TaskSpec, _Mapping]] = ..., parameters: _Optional[_Iterable[_Union[TaskParameter, _Mapping]]] = ..., from_arguments: _Optional[_Iterable[_Union[ArgumentOption, _Mapping]]] = ..., rate_limit: _Optional[str] = ..., unlisted: _Optional[bool] = ..., definition: _Optional[str] = ..., source: _Optional[str] = ..., computed: _Optional[_Iterable[str]] = ...) -> None: ...

class DeclareTaskTypesRequest(_message.Message):
    __slots__ = ("header", "queue", "version", "fingerprint", "types", "code", "exclusive", "application", "schedules", "rates", "budgets")
    class RatesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: _scheduling_pb2.Rate
        def __init__(self, key: _Optional[str] = ..., value: _Optional[_Union[_scheduling_pb2.Rate, _Mapping]] = ...) -> None: ...
    class BudgetsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: _scheduling_pb2.Budget
        def __init__(self, key: _Optional[str] = ..., value: _Optional[_Union[_scheduling_pb2.Budget, _Mapping]] = ...) -> None: ...
    HEADER_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    FINGERPRINT_FIELD_NUMBER: _ClassVar[int]
    TYPES_FIELD_NUMBER: _ClassVar[int]
    CODE_FIELD_NUMBER: _ClassVar[int]
    EXCLUSIVE_FIELD_NUMBER: _ClassVar[int]
    APPLICATION_FIELD_NUMBER: _ClassVar[int]
    SCHEDULES_FIELD_NUMBER: _ClassVar[int]
    RATES_FIELD_NUMBER: _ClassVar[int]
    BUDGETS_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    queue: str
    version: str
    fingerprint: str
    types: _containers.RepeatedCompositeFieldContainer[TaskType]
    code: str
    exclusive: bool
    application: str
    schedules: _containers.RepeatedScalarFieldContainer[str]
    rates: _containers.MessageMap[str, _scheduling_pb2.Rate]
    budgets: _containers.MessageMap[str, _scheduling_pb2.Budget]
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., queue: _Optional[str] = ..., version: _Optional[str] = ..., fingerprint: _Optional[str] = ..., types: _Optional[_Iterable[_Union[TaskType, _Mapping]]] = ..., code: _Optional[str] = ..., exclusive: _Optional[bool] = ..., application: _Optional[str] = ..., schedules: _Optional[_Iterable[str]] = ..., rates: _Optional[_Mapping[str, _scheduling_pb2.Rate]] = ..., budgets: _Optional[_Mapping[str, _scheduling_pb2.Budget]] = ...) -> None: ...

class TaskTypeConflict(_message.Message):
    __slots__ = ("name", "definitions")
    NAME_FIELD_NUMBER: _ClassVar[int]
    DEFINITIONS_FIELD_NUMBER: _ClassVar[int]
    name: str
    definitions: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, name: _Optional[str] = ..., definitions: _Optional[_Iterable[str]] = ...) -> None: ...

class DeclareTaskTypesResponse(_message.Message):
    __slots__ = ("header", "declared", "earlier_task_ids", "known", "conflicts", "recheck_ms")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    DECLARED_FIELD_NUMBER: _ClassVar[int]
    EARLIER_TASK_IDS_FIELD_NUMBER: _ClassVar[int]
    KNOWN_FIELD_NUMBER: _ClassVar[int]
    CONFLICTS_FIELD_NUMBER: _ClassVar[int]
    RECHECK_MS_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    declared: bool
    earlier_task_ids: _containers.RepeatedScalarFieldContainer[str]
    known: bool
    conflicts: _containers.RepeatedCompositeFieldContainer[TaskTypeConflict]
    recheck_ms: int
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., declared: _Optional[bool] = ..., earlier_task_ids: _Optional[_Iterable[str]] = ..., known: _Optional[bool] = ..., conflicts: _Optional[_Iterable[_Union[TaskTypeConflict, _Mapping]]] = ..., recheck_ms: _Optional[int] = ...) -> None: ...

class TaskTypeInfo(_message.Message):
    __slots__ = ("queue", "version", "type", "workers", "current", "conflicts")
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    TYPE_FIELD_NUMBER: _ClassVar[int]
    WORKERS_FIELD_NUMBER: _ClassVar[int]
    CURRENT_FIELD_NUMBER: _ClassVar[int]
    CONFLICTS_FIELD_NUMBER: _ClassVar[int]
    queue: str
    version: str
    type: TaskType
    workers: int
    current: bool
    conflicts: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, queue: _Optional[str] = ..., version: _Optional[str] = ..., type: _Optional[_Union[TaskType, _Mapping]] = ..., workers: _Optional[int] = ..., current: _Optional[bool] = ..., conflicts: _Optional[_Iterable[str]] = ...) -> None: ...

class ListTaskTypesRequest(_message.Message):
    __slots__ = ("header", "queue", "limit", "after_queue", "after_name", "after_version")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    AFTER_QUEUE_FIELD_NUMBER: _ClassVar[int]
    AFTER_NAME_FIELD_NUMBER: _ClassVar[int]
    AFTER_VERSION_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    queue: str
    limit: int
    after_queue: str
    after_name: str
    after_version: str
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., queue: _Optional[str] = ..., limit: _Optional[int] = ..., after_queue: _Optional[str] = ..., after_name: _Optional[str] = ..., after_version: _Optional[str] = ...) -> None: ...

class ListTaskTypesResponse(_message.Message):
    __slots__ = ("header", "types", "more")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    TYPES_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    types: _containers.RepeatedCompositeFieldContainer[TaskTypeInfo]
    more: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., types: _Optional[_Iterable[_Union[TaskTypeInfo, _Mapping]]] = ..., more: _Optional[bool] = ...) -> None: ...

class PayloadReading(_message.Message):
    __slots__ = ("index", "binding", "values")
    class ValuesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    INDEX_FIELD_NUMBER: _ClassVar[int]
    BINDING_FIELD_NUMBER: _ClassVar[int]
    VALUES_FIELD_NUMBER: _ClassVar[int]
    index: int
    binding: int
    values: _containers.ScalarMap[str, str]
    def __init__(self, index: _Optional[int] = ..., binding: _Optional[int] = ..., values: _Optional[_Mapping[str, str]] = ...) -> None: ...
