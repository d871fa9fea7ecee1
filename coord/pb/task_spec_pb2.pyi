from coord.pb import scheduling_pb2 as _scheduling_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class OnExhausted(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ON_EXHAUSTED_DEAD: _ClassVar[OnExhausted]
    ON_EXHAUSTED_PAUSE: _ClassVar[OnExhausted]
    ON_EXHAUSTED_ASK: _ClassVar[OnExhausted]

class PayloadForm(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    PAYLOAD_FORM_UNSPECIFIED: _ClassVar[PayloadForm]
    PAYLOAD_FORM_SINGLE: _ClassVar[PayloadForm]
    PAYLOAD_FORM_NAMED: _ClassVar[PayloadForm]
    PAYLOAD_FORM_NONE: _ClassVar[PayloadForm]
ON_EXHAUSTED_DEAD: OnExhausted
ON_EXHAUSTED_PAUSE: OnExhausted
ON_EXHAUSTED_ASK: OnExhausted
PAYLOAD_FORM_UNSPECIFIED: PayloadForm
PAYLOAD_FORM_SINGLE: PayloadForm
PAYLOAD_FORM_NAMED: PayloadForm
PAYLOAD_FORM_NONE: PayloadForm

class Parent(_message.Message):
    __slots__ = ("task_id", "fencing_token", "called", "hedged", "cleanup", "awaited", "lock_blocks", "token_step")
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    CALLED_FIELD_NUMBER: _ClassVar[int]
    HEDGED_FIELD_NUMBER: _ClassVar[int]
    CLEANUP_FIELD_NUMBER: _ClassVar[int]
    AWAITED_FIELD_NUMBER: _ClassVar[int]
    LOCK_BLOCKS_FIELD_NUMBER: _ClassVar[int]
    TOKEN_STEP_FIELD_NUMBER: _ClassVar[int]
    task_id: str
    fencing_token: int
    called: bool
    hedged: bool
    cleanup: bool
    awaited: bool
    lock_blocks: _containers.RepeatedScalarFieldContainer[int]
    token_step: str
    def __init__(self, task_id: _Optional[str] = ..., fencing_token: _Optional[int] = ..., called: _Optional[bool] = ..., hedged: _Optional[bool] = ..., cleanup: _Optional[bool] = ..., awaited: _Optional[bool] = ..., lock_blocks: _Optional[_Iterable[int]] = ..., token_step: _Optional[str] = ...) -> None: ...

class Child(_message.Message):
    __slots__ = ("id", "is_workflow", "state", "finished", "cleanup")
    ID_FIELD_NUMBER: _ClassVar[int]
    IS_WORKFLOW_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    FINISHED_FIELD_NUMBER: _ClassVar[int]
    CLEANUP_FIELD_NUMBER: _ClassVar[int]
    id: str
    is_workflow: bool
    state: str
    finished: bool
    cleanup: bool
    def __init__(self, id: _Optional[str] = ..., is_workflow: _Optional[bool] = ..., state: _Optional[str] = ..., finished: _Optional[bool] = ..., cleanup: _Optional[bool] = ...) -> None: ...

class Relatives(_message.Message):
    __slots__ = ("parent_task_id", "child_count", "children")
    PARENT_TASK_ID_FIELD_NUMBER: _ClassVar[int]
    CHILD_COUNT_FIELD_NUMBER: _ClassVar[int]
    CHILDREN_FIELD_NUMBER: _ClassVar[int]
    parent_task_id: str
    child_count: int
    children: _containers.RepeatedCompositeFieldContainer[Child]
    def __init__(self, parent_task_id: _Optional[str] = ..., child_count: _Optional[int] = ..., children: _Optional[_Iterable[_Union[Child, _Mapping]]] = ...) -> None: ...

class TaskSpec(_message.Message):
    __slots__ = ("queue", "payload", "priority", "idempotency_key", "type", "delay_ms", "not_before_unix_ms", "max_attempts", "backoff_initial_ms", "backoff_max_ms", "backoff_multiplier_permille", "attempt_timeout_ms", "progress_timeout_ms", "total_timeout_ms", "retention_ms", "labels", "max_lost_leases", "needs", "schedule_to_start_timeout_ms", "retry_jitter_permille", "on_exhausted", "deadline_ms", "weight", "size", "payload_form", "cache_ms", "debounce_ms", "debounce_max_wait_ms", "clean_up_after_ms")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    PAYLOAD_FIELD_NUMBER: _ClassVar[int]
    PRIORITY_FIELD_NUMBER: _ClassVar[int]
    IDEMPOTENCY_KEY_FIELD_NUMBER: _ClassVar[int]
    TYPE_FIELD_NUMBER: _ClassVar[int]
    DELAY_MS_FIELD_NUMBER: _ClassVar[int]
    NOT_BEFORE_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    MAX_ATTEMPTS_FIELD_NUMBER: _ClassVar[int]
    BACKOFF_INITIAL_MS_FIELD_NUMBER: _ClassVar[int]
    BACKOFF_MAX_MS_FIELD_NUMBER: _ClassVar[int]
    BACKOFF_MULTIPLIER_PERMILLE_FIELD_NUMBER: _ClassVar[int]
    ATTEMPT_TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    PROGRESS_TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    TOTAL_TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    RETENTION_MS_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    MAX_LOST_LEASES_FIELD_NUMBER: _ClassVar[int]
    NEEDS_FIELD_NUMBER: _ClassVar[int]
    SCHEDULE_TO_START_TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    RETRY_JITTER_PERMILLE_FIELD_NUMBER: _ClassVar[int]
    ON_EXHAUSTED_FIELD_NUMBER: _ClassVar[int]
    DEADLINE_MS_FIELD_NUMBER: _ClassVar[int]
    WEIGHT_FIELD_NUMBER: _ClassVar[int]
    SIZE_FIELD_NUMBER: _ClassVar[int]
    PAYLOAD_FORM_FIELD_NUMBER: _ClassVar[int]
    CACHE_MS_FIELD_NUMBER: _ClassVar[int]
    DEBOUNCE_MS_FIELD_NUMBER: _ClassVar[int]
    DEBOUNCE_MAX_WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    CLEAN_UP_AFTER_MS_FIELD_NUMBER: _ClassVar[int]
    queue: str
    payload: bytes
    priority: int
    idempotency_key: str
    type: str
    delay_ms: int
    not_before_unix_ms: int
    max_attempts: int
    backoff_initial_ms: int
    backoff_max_ms: int
    backoff_multiplier_permille: int
    attempt_timeout_ms: int
    progress_timeout_ms: int
    total_timeout_ms: int
    retention_ms: int
    labels: _containers.ScalarMap[str, str]
    max_lost_leases: int
    needs: _scheduling_pb2.Needs
    schedule_to_start_timeout_ms: int
    retry_jitter_permille: int
    on_exhausted: OnExhausted
    deadline_ms: int
    weight: int
    size: int
    payload_form: PayloadForm
    cache_ms: int
    debounce_ms: int
    debounce_max_wait_ms: int
    clean_up_after_ms: int
    def __init__(self, queue: _Optional[str] = ..., payload: _Optional[bytes] = ..., priority: _Optional[int] = ..., idempotency_key: _Optional[str] = ..., type: _Optional[str] = ..., delay_ms: _Optional[int] = ..., not_before_unix_ms: _Optional[int] = ..., max_attempts: _Optional[int] = ..., backoff_initial_ms: _Optional[int] = ..., backoff_max_ms: _Optional[int] = ..., backoff_multiplier_permille: _Optional[int] = ..., attempt_timeout_ms: _Optional[int] = ..., progress_timeout_ms: _Optional[int] = ..., total_timeout_ms: _Optional[int] = ..., retention_ms: _Optional[int] = ..., labels: _Optional[_Mapping[str, str]] = ..., max_lost_leases: _Optional[int] = ..., needs: _Optional[_Union[_scheduling_pb2.Needs, _Mapping]] = ..., schedule_to_start_timeout_ms: _Optional[int] = ..., retry_jitter_permille: _Optional[int] = ..., on_exhausted: _Optional[_Union[OnExhausted, str]] = ..., deadline_ms: _Optional[int] = ..., weight: _Optional[int] = ..., size: _Optional[int] = ..., payload_form: _Optional[_Union[PayloadForm, str]] = ..., cache_ms: _Optional[int] = ..., debounce_ms: _Optional[int] = ..., debounce_max_wait_ms: _Optional[int] = ..., clean_up_after_ms: _Optional[int] = ...) -> None: ...
