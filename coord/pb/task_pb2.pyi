from coord.pb import common_pb2 as _common_pb2
from coord.pb import journal_pb2 as _journal_pb2
from coord.pb import scheduling_pb2 as _scheduling_pb2
from coord.pb import task_spec_pb2 as _task_spec_pb2
from coord.pb import task_type_pb2 as _task_type_pb2
from coord.pb import workflow_pb2 as _workflow_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union
from coord.pb.task_spec_pb2 import Parent as Parent
from coord.pb.task_spec_pb2 import Child as Child
from coord.pb.task_spec_pb2 import Relatives as Relatives
from coord.pb.task_spec_pb2 import TaskSpec as TaskSpec
from coord.pb.task_spec_pb2 import OnExhausted as OnExhausted
from coord.pb.task_spec_pb2 import PayloadForm as PayloadForm

DESCRIPTOR: _descriptor.FileDescriptor
ON_EXHAUSTED_DEAD: _task_spec_pb2.OnExhausted
ON_EXHAUSTED_PAUSE: _task_spec_pb2.OnExhausted
ON_EXHAUSTED_ASK: _task_spec_pb2.OnExhausted
PAYLOAD_FORM_UNSPECIFIED: _task_spec_pb2.PayloadForm
PAYLOAD_FORM_SINGLE: _task_spec_pb2.PayloadForm
PAYLOAD_FORM_NAMED: _task_spec_pb2.PayloadForm
PAYLOAD_FORM_NONE: _task_spec_pb2.PayloadForm

class RetentionPolicy(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    RETENTION_POLICY_UNSPECIFIED: _ClassVar[RetentionPolicy]
    RETENTION_POLICY_REFUSE: _ClassVar[RetentionPolicy]
    RETENTION_POLICY_DROP_RESULTS_OLDEST: _ClassVar[RetentionPolicy]

class OrderPolicy(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ORDER_POLICY_UNSPECIFIED: _ClassVar[OrderPolicy]
    ORDER_POLICY_FIFO: _ClassVar[OrderPolicy]
    ORDER_POLICY_DEADLINE: _ClassVar[OrderPolicy]
    ORDER_POLICY_COST: _ClassVar[OrderPolicy]

class PlacementPolicy(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    PLACEMENT_POLICY_UNSPECIFIED: _ClassVar[PlacementPolicy]
    PLACEMENT_POLICY_FIRST_COME: _ClassVar[PlacementPolicy]
    PLACEMENT_POLICY_ROUND_ROBIN: _ClassVar[PlacementPolicy]
    PLACEMENT_POLICY_WEIGHTED: _ClassVar[PlacementPolicy]
    PLACEMENT_POLICY_LEAST_LOADED: _ClassVar[PlacementPolicy]
    PLACEMENT_POLICY_RANDOM: _ClassVar[PlacementPolicy]

class FairnessCharge(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    FAIRNESS_CHARGE_UNSPECIFIED: _ClassVar[FairnessCharge]
    FAIRNESS_CHARGE_COUNT: _ClassVar[FairnessCharge]
    FAIRNESS_CHARGE_TIME: _ClassVar[FairnessCharge]
    FAIRNESS_CHARGE_TOKENS: _ClassVar[FairnessCharge]

class TaskState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    TASK_STATE_UNSPECIFIED: _ClassVar[TaskState]
    TASK_STATE_SCHEDULED: _ClassVar[TaskState]
    TASK_STATE_READY: _ClassVar[TaskState]
    TASK_STATE_CLAIMED: _ClassVar[TaskState]
    TASK_STATE_COMPLETED: _ClassVar[TaskState]
    TASK_STATE_DEAD: _ClassVar[TaskState]
    TASK_STATE_CANCELLED: _ClassVar[TaskState]
    TASK_STATE_SUSPENDED: _ClassVar[TaskState]

class ErrorClass(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ERROR_CLASS_UNSPECIFIED: _ClassVar[ErrorClass]
    ERROR_CLASS_PERMANENT: _ClassVar[ErrorClass]
    ERROR_CLASS_TRANSIENT: _ClassVar[ErrorClass]
    ERROR_CLASS_OVERLOAD: _ClassVar[ErrorClass]
RETENTION_POLICY_UNSPECIFIED: RetentionPolicy
RETENTION_POLICY_REFUSE: RetentionPolicy
RETENTION_POLICY_DROP_RESULTS_OLDEST: RetentionPolicy
ORDER_POLICY_UNSPECIFIED: OrderPolicy
ORDER_POLICY_FIFO: OrderPolicy
ORDER_POLICY_DEADLINE: OrderPolicy
ORDER_POLICY_COST: OrderPolicy
PLACEMENT_POLICY_UNSPECIFIED: PlacementPolicy
PLACEMENT_POLICY_FIRST_COME: PlacementPolicy
PLACEMENT_POLICY_ROUND_ROBIN: PlacementPolicy
PLACEMENT_POLICY_WEIGHTED: PlacementPolicy
PLACEMENT_POLICY_LEAST_LOADED: PlacementPolicy
PLACEMENT_POLICY_RANDOM: PlacementPolicy
FAIRNESS_CHARGE_UNSPECIFIED: FairnessCharge
FAIRNESS_CHARGE_COUNT: FairnessCharge
FAIRNESS_CHARGE_TIME: FairnessCharge
FAIRNESS_CHARGE_TOKENS: FairnessCharge
TASK_STATE_UNSPECIFIED: TaskState
TASK_STATE_SCHEDULED: TaskState
TASK_STATE_READY: TaskState
TASK_STATE_CLAIMED: TaskState
TASK_STATE_COMPLETED: TaskState
TASK_STATE_DEAD: TaskState
TASK_STATE_CANCELLED: TaskState
TASK_STATE_SUSPENDED: TaskState
ERROR_CLASS_UNSPECIFIED: ErrorClass
ERROR_CLASS_PERMANENT: ErrorClass
ERROR_CLASS_TRANSIENT: ErrorClass
ERROR_CLASS_OVERLOAD: ErrorClass

class SubmitRequest(_message.Message):
    __slots__ = ("header", "tasks", "refuse_infeasible", "gang", "parent", "version", "traces", "acks", "readings", "receipt")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    TASKS_FIELD_NUMBER: _ClassVar[int]
    REFUSE_INFEASIBLE_FIELD_NUMBER: _ClassVar[int]
    GANG_FIELD_NUMBER: _ClassVar[int]
    PARENT_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    TRACES_FIELD_NUMBER: _ClassVar[int]
    ACKS_FIELD_NUMBER: _ClassVar[int]
    READINGS_FIELD_NUMBER: _ClassVar[int]
    RECEIPT_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    tasks: _containers.RepeatedCompositeFieldContainer[_task_spec_pb2.TaskSpec]
    refuse_infeasible: bool
    gang: bool
    parent: _task_spec_pb2.Parent
    version: str
    traces: _containers.RepeatedCompositeFieldContainer[_common_pb2.TraceContext]
    acks: _containers.RepeatedCompositeFieldContainer[_workflow_pb2.CommittedAck]
    readings: _containers.RepeatedCompositeFieldContainer[_task_type_pb2.PayloadReading]
    receipt: _common_pb2.Receipt
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., tasks: _Optional[_Iterable[_Union[_task_spec_pb2.TaskSpec, _Mapping]]] = ..., refuse_infeasible: _Optional[bool] = ..., gang: _Optional[bool] = ..., parent: _Optional[_Union[_task_spec_pb2.Parent, _Mapping]] = ..., version: _Optional[str] = ..., traces: _Optional[_Iterable[_Union[_common_pb2.TraceContext, _Mapping]]] = ..., acks: _Optional[_Iterable[_Union[_workflow_pb2.CommittedAck, _Mapping]]] = ..., readings: _Optional[_Iterable[_Union[_task_type_pb2.PayloadReading, _Mapping]]] = ..., receipt: _Optional[_Union[_common_pb2.Receipt, _Mapping]] = ...) -> None: ...

class SubmittedTask(_message.Message):
    __slots__ = ("task_id", "revision", "existed")
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    EXISTED_FIELD_NUMBER: _ClassVar[int]
    task_id: str
    revision: int
    existed: bool
    def __init__(self, task_id: _Optional[str] = ..., revision: _Optional[int] = ..., existed: _Optional[bool] = ...) -> None: ...

class SubmitResponse(_message.Message):
    __slots__ = ("header", "tasks")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    TASKS_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    tasks: _containers.RepeatedCompositeFieldContainer[SubmittedTask]
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., tasks: _Optional[_Iterable[_Union[SubmittedTask, _Mapping]]] = ...) -> None: ...

class ClaimRequest(_message.Message):
    __slots__ = ("header", "queues", "max_tasks", "lease_ttl_ms", "wait_ms", "worker", "journal_format", "journal_dialect")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    QUEUES_FIELD_NUMBER: _ClassVar[int]
    MAX_TASKS_FIELD_NUMBER: _ClassVar[int]
    LEASE_TTL_MS_FIELD_NUMBER: _ClassVar[int]
    WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    WORKER_FIELD_NUMBER: _ClassVar[int]
    JOURNAL_FORMAT_FIELD_NUMBER: _ClassVar[int]
    JOURNAL_DIALECT_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    queues: _containers.RepeatedScalarFieldContainer[str]
    max_tasks: int
    lease_ttl_ms: int
    wait_ms: int
    worker: str
    journal_format: int
    journal_dialect: str
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., queues: _Optional[_Iterable[str]] = ..., max_tasks: _Optional[int] = ..., lease_ttl_ms: _Optional[int] = ..., wait_ms: _Optional[int] = ..., worker: _Optional[str] = ..., journal_format: _Optional[int] = ..., journal_dialect: _Optional[str] = ...) -> None: ...

class WaitingClaim(_message.Message):
    __slots__ = ("session_id", "sequence", "acked_below", "request", "principal")
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    ACKED_BELOW_FIELD_NUMBER: _ClassVar[int]
    REQUEST_FIELD_NUMBER: _ClassVar[int]
    PRINCIPAL_FIELD_NUMBER: _ClassVar[int]
    session_id: int
    sequence: int
    acked_below: int
    request: bytes
    principal: str
    def __init__(self, session_id: _Optional[int] = ..., sequence: _Optional[int] = ..., acked_below: _Optional[int] = ..., request: _Optional[bytes] = ..., principal: _Optional[str] = ...) -> None: ...

class MatchRequest(_message.Message):
    __slots__ = ("queue", "claims")
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    CLAIMS_FIELD_NUMBER: _ClassVar[int]
    queue: str
    claims: _containers.RepeatedCompositeFieldContainer[WaitingClaim]
    def __init__(self, queue: _Optional[str] = ..., claims: _Optional[_Iterable[_Union[WaitingClaim, _Mapping]]] = ...) -> None: ...

class Gang(_message.Message):
    __slots__ = ("task_id", "index", "size")
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    SIZE_FIELD_NUMBER: _ClassVar[int]
    task_id: str
    index: int
    size: int
    def __init__(self, task_id: _Optional[str] = ..., index: _Optional[int] = ..., size: _Optional[int] = ...) -> None: ...

class ClaimedTask(_message.Message):
    __slots__ = ("task_id", "queue", "type", "payload", "fencing_token", "attempt", "max_attempts", "lease_ttl_ms", "checkpoint", "priority", "labels", "attempt_timeout_ms", "progress_timeout_ms", "lost_leases", "max_lost_leases", "resources", "gang", "handover", "workflow", "payload_form", "feature_level", "cluster_time_ms", "claimed_unix_ms", "has_pointers", "trace", "trace_seed", "baggage", "feeds_cache", "hedged", "has_hard_budgets", "release", "is_behind", "release_problem", "is_bound", "under_lock", "has_retry_policy", "is_spared", "queued_ms", "submitted_unix_ms")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    class ResourcesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    TYPE_FIELD_NUMBER: _ClassVar[int]
    PAYLOAD_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    ATTEMPT_FIELD_NUMBER: _ClassVar[int]
    MAX_ATTEMPTS_FIELD_NUMBER: _ClassVar[int]
    LEASE_TTL_MS_FIELD_NUMBER: _ClassVar[int]
    CHECKPOINT_FIELD_NUMBER: _ClassVar[int]
    PRIORITY_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    ATTEMPT_TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    PROGRESS_TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    LOST_LEASES_FIELD_NUMBER: _ClassVar[int]
    MAX_LOST_LEASES_FIELD_NUMBER: _ClassVar[int]
    RESOURCES_FIELD_NUMBER: _ClassVar[int]
    GANG_FIELD_NUMBER: _ClassVar[int]
    HANDOVER_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_FIELD_NUMBER: _ClassVar[int]
    PAYLOAD_FORM_FIELD_NUMBER: _ClassVar[int]
    FEATURE_LEVEL_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_TIME_MS_FIELD_NUMBER: _ClassVar[int]
    CLAIMED_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    HAS_POINTERS_FIELD_NUMBER: _ClassVar[int]
    TRACE_FIELD_NUMBER: _ClassVar[int]
    TRACE_SEED_FIELD_NUMBER: _ClassVar[int]
    BAGGAGE_FIELD_NUMBER: _ClassVar[int]
    FEEDS_CACHE_FIELD_NUMBER: _ClassVar[int]
    HEDGED_FIELD_NUMBER: _ClassVar[int]
    HAS_HARD_BUDGETS_FIELD_NUMBER: _ClassVar[int]
    RELEASE_FIELD_NUMBER: _ClassVar[int]
    IS_BEHIND_FIELD_NUMBER: _ClassVar[int]
    RELEASE_PROBLEM_FIELD_NUMBER: _ClassVar[int]
    IS_BOUND_FIELD_NUMBER: _ClassVar[int]
    UNDER_LOCK_FIELD_NUMBER: _ClassVar[int]
    HAS_RETRY_POLICY_FIELD_NUMBER: _ClassVar[int]
    IS_SPARED_FIELD_NUMBER: _ClassVar[int]
    QUEUED_MS_FIELD_NUMBER: _ClassVar[int]
    SUBMITTED_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    task_id: str
    queue: str
    type: str
    payload: bytes
    fencing_token: int
    attempt: int
    max_attempts: int
    lease_ttl_ms: int
    checkpoint: bytes
    priority: int
    labels: _containers.ScalarMap[str, str]
    attempt_timeout_ms: int
    progress_timeout_ms: int
    lost_leases: int
    max_lost_leases: int
    resources: _containers.ScalarMap[str, int]
    gang: Gang
    handover: _journal_pb2.Handover
    workflow: _workflow_pb2.WorkflowPart
    payload_form: _task_spec_pb2.PayloadForm
    feature_level: int
    cluster_time_ms: int
    claimed_unix_ms: int
    has_pointers: bool
    trace: _common_pb2.TraceContext
    trace_seed: int
    baggage: str
    feeds_cache: bool
    hedged: bool
    has_hard_budgets: bool
    release: str
    is_behind: bool
    release_problem: str
    is_bound: bool
    under_lock: bool
    has_retry_policy: bool
    is_spared: bool
    queued_ms: int
    submitted_unix_ms: int
    def __init__(self, task_id: _Optional[str] = ..., queue: _Optional[str] = ..., type: _Optional[str] = ..., payload: _Optional[bytes] = ..., fencing_token: _Optional[int] = ..., attempt: _Optional[int] = ..., max_attempts: _Optional[int] = ..., lease_ttl_ms: _Optional[int] = ..., checkpoint: _Optional[bytes] = ..., priority: _Optional[int] = ..., labels: _Optional[_Mapping[str, str]] = ..., attempt_timeout_ms: _Optional[int] = ..., progress_timeout_ms: _Optional[int] = ..., lost_leases: _Optional[int] = ..., max_lost_leases: _Optional[int] = ..., resources: _Optional[_Mapping[str, int]] = ..., gang: _Optional[_Union[Gang, _Mapping]] = ..., handover: _Optional[_Union[_journal_pb2.Handover, _Mapping]] = ..., workflow: _Optional[_Union[_workflow_pb2.WorkflowPart, _Mapping]] = ..., payload_form: _Optional[_Union[_task_spec_pb2.PayloadForm, str]] = ..., feature_level: _Optional[int] = ..., cluster_time_ms: _Optional[int] = ..., claimed_unix_ms: _Optional[int] = ..., has_pointers: _Optional[bool] = ..., trace: _Optional[_Union[_common_pb2.TraceContext, _Mapping]] = ..., trace_seed: _Optional[int] = ..., baggage: _Optional[str] = ..., feeds_cache: _Optional[bool] = ..., hedged: _Optional[bool] = ..., has_hard_budgets: _Optional[bool] = ..., release: _Optional[str] = ..., is_behind: _Optional[bool] = ..., release_problem: _Optional[str] = ..., is_bound: _Optional[bool] = ..., under_lock: _Optional[bool] = ..., has_retry_policy: _Optional[bool] = ..., is_spared: _Optional[bool] = ..., queued_ms: _Optional[int] = ..., submitted_unix_ms: _Optional[int] = ...) -> None: ...

class ClaimResponse(_message.Message):
    __slots__ = ("header", "tasks")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    TASKS_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    tasks: _containers.RepeatedCompositeFieldContainer[ClaimedTask]
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., tasks: _Optional[_Iterable[_Union[ClaimedTask, _Mapping]]] = ...) -> None: ...

class HeartbeatItem(_message.Message):
    __slots__ = ("task_id", "fencing_token", "checkpoint", "progress_permille", "paused_ms", "stop_error")
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    CHECKPOINT_FIELD_NUMBER: _ClassVar[int]
    PROGRESS_PERMILLE_FIELD_NUMBER: _ClassVar[int]
    PAUSED_MS_FIELD_NUMBER: _ClassVar[int]
    STOP_ERROR_FIELD_NUMBER: _ClassVar[int]
    task_id: str
    fencing_token: int
    checkpoint: bytes
    progress_permille: int
    paused_ms: int
    stop_error: str
    def __init__(self, task_id: _Optional[str] = ..., fencing_token: _Optional[int] = ..., checkpoint: _Optional[bytes] = ..., progress_permille: _Optional[int] = ..., paused_ms: _Optional[int] = ..., stop_error: _Optional[str] = ...) -> None: ...

class HeartbeatRequest(_message.Message):
    __slots__ = ("header", "items")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    ITEMS_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    items: _containers.RepeatedCompositeFieldContainer[HeartbeatItem]
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., items: _Optional[_Iterable[_Union[HeartbeatItem, _Mapping]]] = ...) -> None: ...

class ItemResult(_message.Message):
    __slots__ = ("error", "state", "revision", "grace_ms", "ending_reason", "paused")
    ERROR_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    GRACE_MS_FIELD_NUMBER: _ClassVar[int]
    ENDING_REASON_FIELD_NUMBER: _ClassVar[int]
    PAUSED_FIELD_NUMBER: _ClassVar[int]
    error: _common_pb2.ItemError
    state: TaskState
    revision: int
    grace_ms: int
    ending_reason: str
    paused: bool
    def __init__(self, error: _Optional[_Union[_common_pb2.ItemError, _Mapping]] = ..., state: _Optional[_Union[TaskState, str]] = ..., revision: _Optional[int] = ..., grace_ms: _Optional[int] = ..., ending_reason: _Optional[str] = ..., paused: _Optional[bool] = ...) -> None: ...

class HeartbeatResponse(_message.Message):
    __slots__ = ("header", "results")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    results: _containers.RepeatedCompositeFieldContainer[ItemResult]
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., results: _Optional[_Iterable[_Union[ItemResult, _Mapping]]] = ...) -> None: ...

class CompleteItem(_message.Message):
    __slots__ = ("task_id", "fencing_token", "result", "charges", "commit")
    class ChargesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    RESULT_FIELD_NUMBER: _ClassVar[int]
    CHARGES_FIELD_NUMBER: _ClassVar[int]
    COMMIT_FIELD_NUMBER: _ClassVar[int]
    task_id: str
    fencing_token: int
    result: bytes
    charges: _containers.ScalarMap[str, int]
    commit: _workflow_pb2.Commit
    def __init__(self, task_id: _Optional[str] = ..., fencing_token: _Optional[int] = ..., result: _Optional[bytes] = ..., charges: _Optional[_Mapping[str, int]] = ..., commit: _Optional[_Union[_workflow_pb2.Commit, _Mapping]] = ...) -> None: ...

class CompleteRequest(_message.Message):
    __slots__ = ("header", "items")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    ITEMS_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    items: _containers.RepeatedCompositeFieldContainer[CompleteItem]
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., items: _Optional[_Iterable[_Union[CompleteItem, _Mapping]]] = ...) -> None: ...

class CompleteResponse(_message.Message):
    __slots__ = ("header", "results")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    results: _containers.RepeatedCompositeFieldContainer[ItemResult]
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., results: _Optional[_Iterable[_Union[ItemResult, _Mapping]]] = ...) -> None: ...

class FailItem(_message.Message):
    __slots__ = ("task_id", "fencing_token", "error", "retryable", "retry_after_ms", "charges", "fault", "error_class")
    class ChargesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    RETRYABLE_FIELD_NUMBER: _ClassVar[int]
    RETRY_AFTER_MS_FIELD_NUMBER: _ClassVar[int]
    CHARGES_FIELD_NUMBER: _ClassVar[int]
    FAULT_FIELD_NUMBER: _ClassVar[int]
    ERROR_CLASS_FIELD_NUMBER: _ClassVar[int]
    task_id: str
    fencing_token: int
    error: str
    retryable: bool
    retry_after_ms: int
    charges: _containers.ScalarMap[str, int]
    fault: bool
    error_class: ErrorClass
    def __init__(self, task_id: _Optional[str] = ..., fencing_token: _Optional[int] = ..., error: _Optional[str] = ..., retryable: _Optional[bool] = ..., retry_after_ms: _Optional[int] = ..., charges: _Optional[_Mapping[str, int]] = ..., fault: _Optional[bool] = ..., error_class: _Optional[_Union[ErrorClass, str]] = ...) -> None: ...

class FailRequest(_message.Message):
    __slots__ = ("header", "items")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    ITEMS_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    items: _containers.RepeatedCompositeFieldContainer[FailItem]
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., items: _Optional[_Iterable[_Union[FailItem, _Mapping]]] = ...) -> None: ...

class FailResponse(_message.Message):
    __slots__ = ("header", "results")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    results: _containers.RepeatedCompositeFieldContainer[ItemResult]
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., results: _Optional[_Iterable[_Union[ItemResult, _Mapping]]] = ...) -> None: ...

class ReleaseItem(_message.Message):
    __slots__ = ("task_id", "fencing_token", "delay_ms", "reason", "rejected_by", "cause", "restart")
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    DELAY_MS_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    REJECTED_BY_FIELD_NUMBER: _ClassVar[int]
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    RESTART_FIELD_NUMBER: _ClassVar[int]
    task_id: str
    fencing_token: int
    delay_ms: int
    reason: str
    rejected_by: str
    cause: str
    restart: Restart
    def __init__(self, task_id: _Optional[str] = ..., fencing_token: _Optional[int] = ..., delay_ms: _Optional[int] = ..., reason: _Optional[str] = ..., rejected_by: _Optional[str] = ..., cause: _Optional[str] = ..., restart: _Optional[_Union[Restart, _Mapping]] = ...) -> None: ...

class Restart(_message.Message):
    __slots__ = ("state", "form", "labels", "fairness_key")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    STATE_FIELD_NUMBER: _ClassVar[int]
    FORM_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    FAIRNESS_KEY_FIELD_NUMBER: _ClassVar[int]
    state: bytes
    form: _task_spec_pb2.PayloadForm
    labels: _containers.ScalarMap[str, str]
    fairness_key: str
    def __init__(self, state: _Optional[bytes] = ..., form: _Optional[_Union[_task_spec_pb2.PayloadForm, str]] = ..., labels: _Optional[_Mapping[str, str]] = ..., fairness_key: _Optional[str] = ...) -> None: ...

class ReleaseRequest(_message.Message):
    __slots__ = ("header", "items")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    ITEMS_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    items: _containers.RepeatedCompositeFieldContainer[ReleaseItem]
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., items: _Optional[_Iterable[_Union[ReleaseItem, _Mapping]]] = ...) -> None: ...

class ReleaseResponse(_message.Message):
    __slots__ = ("header", "results")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    results: _containers.RepeatedCompositeFieldContainer[ItemResult]
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., results: _Optional[_Iterable[_Union[ItemResult, _Mapping]]] = ...) -> None: ...

class TaskInfo(_message.Message):
    __slots__ = ("task_id", "spec", "state", "attempt", "create_revision", "mod_revision", "fencing_token", "session_id", "worker", "lease_remaining_ms", "checkpoint", "progress_permille", "result", "last_error", "ready_in_ms", "submitted_unix_ms", "finished_unix_ms", "lost_leases", "overloads", "payload_dropped", "gang", "waits_for", "workflow", "relatives", "input", "since_unix_ms", "trace_id", "cached_from", "not_cached", "merged_into", "parked", "return_cause", "error_cause", "release", "stop_error", "paused_by", "claim", "no_claim", "withheld", "preview", "awaited")
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    ATTEMPT_FIELD_NUMBER: _ClassVar[int]
    CREATE_REVISION_FIELD_NUMBER: _ClassVar[int]
    MOD_REVISION_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    WORKER_FIELD_NUMBER: _ClassVar[int]
    LEASE_REMAINING_MS_FIELD_NUMBER: _ClassVar[int]
    CHECKPOINT_FIELD_NUMBER: _ClassVar[int]
    PROGRESS_PERMILLE_FIELD_NUMBER: _ClassVar[int]
    RESULT_FIELD_NUMBER: _ClassVar[int]
    LAST_ERROR_FIELD_NUMBER: _ClassVar[int]
    READY_IN_MS_FIELD_NUMBER: _ClassVar[int]
    SUBMITTED_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    FINISHED_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    LOST_LEASES_FIELD_NUMBER: _ClassVar[int]
    OVERLOADS_FIELD_NUMBER: _ClassVar[int]
    PAYLOAD_DROPPED_FIELD_NUMBER: _ClassVar[int]
    GANG_FIELD_NUMBER: _ClassVar[int]
    WAITS_FOR_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_FIELD_NUMBER: _ClassVar[int]
    RELATIVES_FIELD_NUMBER: _ClassVar[int]
    INPUT_FIELD_NUMBER: _ClassVar[int]
    SINCE_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    TRACE_ID_FIELD_NUMBER: _ClassVar[int]
    CACHED_FROM_FIELD_NUMBER: _ClassVar[int]
    NOT_CACHED_FIELD_NUMBER: _ClassVar[int]
    MERGED_INTO_FIELD_NUMBER: _ClassVar[int]
    PARKED_FIELD_NUMBER: _ClassVar[int]
    RETURN_CAUSE_FIELD_NUMBER: _ClassVar[int]
    ERROR_CAUSE_FIELD_NUMBER: _ClassVar[int]
    RELEASE_FIELD_NUMBER: _ClassVar[int]
    STOP_ERROR_FIELD_NUMBER: _ClassVar[int]
    PAUSED_BY_FIELD_NUMBER: _ClassVar[int]
    CLAIM_FIELD_NUMBER: _ClassVar[int]
    NO_CLAIM_FIELD_NUMBER: _ClassVar[int]
    WITHHELD_FIELD_NUMBER: _ClassVar[int]
    PREVIEW_FIELD_NUMBER: _ClassVar[int]
    AWAITED_FIELD_NUMBER: _ClassVar[int]
    task_id: str
    spec: _task_spec_pb2.TaskSpec
    state: TaskState
    attempt: int
    create_revision: int
    mod_revision: int
    fencing_token: int
    session_id: int
    worker: str
    lease_remaining_ms: int
    checkpoint: bytes
    progress_permille: int
    result: bytes
    last_error: str
    ready_in_ms: int
    submitted_unix_ms: int
    finished_unix_ms: int
    lost_leases: int
    overloads: int
    payload_dropped: bool
    gang: Gang
    waits_for: _containers.RepeatedScalarFieldContainer[str]
    workflow: _workflow_pb2.WorkflowPart
    relatives: _task_spec_pb2.Relatives
    input: bytes
    since_unix_ms: int
    trace_id: str
    cached_from: str
    not_cached: str
    merged_into: str
    parked: str
    return_cause: str
    error_cause: str
    release: str
    stop_error: str
    paused_by: str
    claim: ClaimedTask
    no_claim: str
    withheld: _containers.RepeatedScalarFieldContainer[str]
    preview: bytes
    awaited: _containers.RepeatedCompositeFieldContainer[Awaited]
    def __init__(self, task_id: _Optional[str] = ..., spec: _Optional[_Union[_task_spec_pb2.TaskSpec, _Mapping]] = ..., state: _Optional[_Union[TaskState, str]] = ..., attempt: _Optional[int] = ..., create_revision: _Optional[int] = ..., mod_revision: _Optional[int] = ..., fencing_token: _Optional[int] = ..., session_id: _Optional[int] = ..., worker: _Optional[str] = ..., lease_remaining_ms: _Optional[int] = ..., checkpoint: _Optional[bytes] = ..., progress_permille: _Optional[int] = ..., result: _Optional[bytes] = ..., last_error: _Optional[str] = ..., ready_in_ms: _Optional[int] = ..., submitted_unix_ms: _Optional[int] = ..., finished_unix_ms: _Optional[int] = ..., lost_leases: _Optional[int] = ..., overloads: _Optional[int] = ..., payload_dropped: _Optional[bool] = ..., gang: _Optional[_Union[Gang, _Mapping]] = ..., waits_for: _Optional[_Iterable[str]] = ..., workflow: _Optional[_Union[_workflow_pb2.WorkflowPart, _Mapping]] = ..., relatives: _Optional[_Union[_task_spec_pb2.Relatives, _Mapping]] = ..., input: _Optional[bytes] = ..., since_unix_ms: _Optional[int] = ..., trace_id: _Optional[str] = ..., cached_from: _Optional[str] = ..., not_cached: _Optional[str] = ..., merged_into: _Optional[str] = ..., parked: _Optional[str] = ..., return_cause: _Optional[str] = ..., error_cause: _Optional[str] = ..., release: _Optional[str] = ..., stop_error: _Optional[str] = ..., paused_by: _Optional[str] = ..., claim: _Optional[_Union[ClaimedTask, _Mapping]] = ..., no_claim: _Optional[str] = ..., withheld: _Optional[_Iterable[str]] = ..., preview: _Optional[bytes] = ..., awaited: _Optional[_Iterable[_Union[Awaited, _Mapping]]] = ...) -> None: ...

class Awaited(_message.Message):
    __slots__ = ("kind", "name", "task_id")
    KIND_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    kind: str
    name: str
    task_id: str
    def __init__(self, kind: _Optional[str] = ..., name: _Optional[str] = ..., task_id: _Optional[str] = ...) -> None: ...

class GetTaskRequest(_message.Message):
    __slots__ = ("task_id", "omit_payload", "accept_pointers", "with_claim")
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    OMIT_PAYLOAD_FIELD_NUMBER: _ClassVar[int]
    ACCEPT_POINTERS_FIELD_NUMBER: _ClassVar[int]
    WITH_CLAIM_FIELD_NUMBER: _ClassVar[int]
    task_id: str
    omit_payload: bool
    accept_pointers: bool
    with_claim: bool
    def __init__(self, task_id: _Optional[str] = ..., omit_payload: _Optional[bool] = ..., accept_pointers: _Optional[bool] = ..., with_claim: _Optional[bool] = ...) -> None: ...

class GetTaskResponse(_message.Message):
    __slots__ = ("header", "task")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    TASK_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    task: TaskInfo
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., task: _Optional[_Union[TaskInfo, _Mapping]] = ...) -> None: ...

class FindTaskRequest(_message.Message):
    __slots__ = ("queue", "idempotency_key")
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    IDEMPOTENCY_KEY_FIELD_NUMBER: _ClassVar[int]
    queue: str
    idempotency_key: str
    def __init__(self, queue: _Optional[str] = ..., idempotency_key: _Optional[str] = ...) -> None: ...

class FindTaskResponse(_message.Message):
    __slots__ = ("header", "task_id", "type")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    TYPE_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    task_id: str
    type: str
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., task_id: _Optional[str] = ..., type: _Optional[str] = ...) -> None: ...

class WaitTasksRequest(_message.Message):
    __slots__ = ("task_ids", "wait_ms", "omit_payload", "until_any", "shared", "only_results", "follow_replaced", "accept_pointers")
    TASK_IDS_FIELD_NUMBER: _ClassVar[int]
    WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    OMIT_PAYLOAD_FIELD_NUMBER: _ClassVar[int]
    UNTIL_ANY_FIELD_NUMBER: _ClassVar[int]
    SHARED_FIELD_NUMBER: _ClassVar[int]
    ONLY_RESULTS_FIELD_NUMBER: _ClassVar[int]
    FOLLOW_REPLACED_FIELD_NUMBER: _ClassVar[int]
    ACCEPT_POINTERS_FIELD_NUMBER: _ClassVar[int]
    task_ids: _containers.RepeatedScalarFieldContainer[str]
    wait_ms: int
    omit_payload: bool
    until_any: bool
    shared: bool
    only_results: bool
    follow_replaced: bool
    accept_pointers: bool
    def __init__(self, task_ids: _Optional[_Iterable[str]] = ..., wait_ms: _Optional[int] = ..., omit_payload: _Optional[bool] = ..., until_any: _Optional[bool] = ..., shared: _Optional[bool] = ..., only_results: _Optional[bool] = ..., follow_replaced: _Optional[bool] = ..., accept_pointers: _Optional[bool] = ...) -> None: ...

class WaitTasksResponse(_message.Message):
    __slots__ = ("header", "tasks", "all_done", "unknown_task_ids", "shared", "unshared_task_ids")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    TASKS_FIELD_NUMBER: _ClassVar[int]
    ALL_DONE_FIELD_NUMBER: _ClassVar[int]
    UNKNOWN_TASK_IDS_FIELD_NUMBER: _ClassVar[int]
    SHARED_FIELD_NUMBER: _ClassVar[int]
    UNSHARED_TASK_IDS_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    tasks: _containers.RepeatedCompositeFieldContainer[TaskInfo]
    all_done: bool
    unknown_task_ids: _containers.RepeatedScalarFieldContainer[str]
    shared: bool
    unshared_task_ids: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., tasks: _Optional[_Iterable[_Union[TaskInfo, _Mapping]]] = ..., all_done: _Optional[bool] = ..., unknown_task_ids: _Optional[_Iterable[str]] = ..., shared: _Optional[bool] = ..., unshared_task_ids: _Optional[_Iterable[str]] = ...) -> None: ...

class ListTasksRequest(_message.Message):
    __slots__ = ("queue", "states", "limit", "after_task_id", "omit_payload", "accept_pointers", "search", "with_claim", "roots", "type", "labels", "error", "since_unix_ms", "until_unix_ms", "ids")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    STATES_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    AFTER_TASK_ID_FIELD_NUMBER: _ClassVar[int]
    OMIT_PAYLOAD_FIELD_NUMBER: _ClassVar[int]
    ACCEPT_POINTERS_FIELD_NUMBER: _ClassVar[int]
    SEARCH_FIELD_NUMBER: _ClassVar[int]
    WITH_CLAIM_FIELD_NUMBER: _ClassVar[int]
    ROOTS_FIELD_NUMBER: _ClassVar[int]
    TYPE_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    SINCE_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    UNTIL_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    IDS_FIELD_NUMBER: _ClassVar[int]
    queue: str
    states: _containers.RepeatedScalarFieldContainer[TaskState]
    limit: int
    after_task_id: str
    omit_payload: bool
    accept_pointers: bool
    search: TaskSearch
    with_claim: bool
    roots: bool
    type: str
    labels: _containers.ScalarMap[str, str]
    error: str
    since_unix_ms: int
    until_unix_ms: int
    ids: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, queue: _Optional[str] = ..., states: _Optional[_Iterable[_Union[TaskState, str]]] = ..., limit: _Optional[int] = ..., after_task_id: _Optional[str] = ..., omit_payload: _Optional[bool] = ..., accept_pointers: _Optional[bool] = ..., search: _Optional[_Union[TaskSearch, _Mapping]] = ..., with_claim: _Optional[bool] = ..., roots: _Optional[bool] = ..., type: _Optional[str] = ..., labels: _Optional[_Mapping[str, str]] = ..., error: _Optional[str] = ..., since_unix_ms: _Optional[int] = ..., until_unix_ms: _Optional[int] = ..., ids: _Optional[_Iterable[str]] = ...) -> None: ...

class TaskSearch(_message.Message):
    __slots__ = ("type", "labels", "error", "since_unix_ms", "parked", "tried", "release", "cleanups_waited_ms", "summarize")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    TYPE_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    SINCE_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    PARKED_FIELD_NUMBER: _ClassVar[int]
    TRIED_FIELD_NUMBER: _ClassVar[int]
    RELEASE_FIELD_NUMBER: _ClassVar[int]
    CLEANUPS_WAITED_MS_FIELD_NUMBER: _ClassVar[int]
    SUMMARIZE_FIELD_NUMBER: _ClassVar[int]
    type: str
    labels: _containers.ScalarMap[str, str]
    error: str
    since_unix_ms: int
    parked: bool
    tried: bool
    release: str
    cleanups_waited_ms: int
    summarize: bool
    def __init__(self, type: _Optional[str] = ..., labels: _Optional[_Mapping[str, str]] = ..., error: _Optional[str] = ..., since_unix_ms: _Optional[int] = ..., parked: _Optional[bool] = ..., tried: _Optional[bool] = ..., release: _Optional[str] = ..., cleanups_waited_ms: _Optional[int] = ..., summarize: _Optional[bool] = ...) -> None: ...

class ListTasksResponse(_message.Message):
    __slots__ = ("header", "tasks", "more", "next_task_id", "roots", "filtered")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    TASKS_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    NEXT_TASK_ID_FIELD_NUMBER: _ClassVar[int]
    ROOTS_FIELD_NUMBER: _ClassVar[int]
    FILTERED_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    tasks: _containers.RepeatedCompositeFieldContainer[TaskInfo]
    more: bool
    next_task_id: str
    roots: bool
    filtered: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., tasks: _Optional[_Iterable[_Union[TaskInfo, _Mapping]]] = ..., more: _Optional[bool] = ..., next_task_id: _Optional[str] = ..., roots: _Optional[bool] = ..., filtered: _Optional[bool] = ...) -> None: ...

class CancelTaskRequest(_message.Message):
    __slots__ = ("header", "task_id", "reason", "follow_replaced")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    FOLLOW_REPLACED_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    task_id: str
    reason: str
    follow_replaced: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., task_id: _Optional[str] = ..., reason: _Optional[str] = ..., follow_replaced: _Optional[bool] = ...) -> None: ...

class CancelTaskResponse(_message.Message):
    __slots__ = ("header", "state")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    state: TaskState
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., state: _Optional[_Union[TaskState, str]] = ...) -> None: ...

class PauseTaskRequest(_message.Message):
    __slots__ = ("header", "task_id", "resume")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    RESUME_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    task_id: str
    resume: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., task_id: _Optional[str] = ..., resume: _Optional[bool] = ...) -> None: ...

class PauseTaskResponse(_message.Message):
    __slots__ = ("header", "state")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    state: TaskState
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., state: _Optional[_Union[TaskState, str]] = ...) -> None: ...

class SetTaskPriorityRequest(_message.Message):
    __slots__ = ("header", "task_id", "priority", "expected")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    PRIORITY_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    task_id: str
    priority: int
    expected: int
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., task_id: _Optional[str] = ..., priority: _Optional[int] = ..., expected: _Optional[int] = ...) -> None: ...

class SetTaskPriorityResponse(_message.Message):
    __slots__ = ("header", "state")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    state: TaskState
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., state: _Optional[_Union[TaskState, str]] = ...) -> None: ...

class RetryTaskRequest(_message.Message):
    __slots__ = ("header", "task_id", "expected")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    task_id: str
    expected: int
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., task_id: _Optional[str] = ..., expected: _Optional[int] = ...) -> None: ...

class RetryTaskResponse(_message.Message):
    __slots__ = ("header", "state")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    state: TaskState
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., state: _Optional[_Union[TaskState, str]] = ...) -> None: ...

class RedriveRequest(_message.Message):
    __slots__ = ("header", "queue", "limit")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    queue: str
    limit: int
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., queue: _Optional[str] = ..., limit: _Optional[int] = ...) -> None: ...

class RedriveResponse(_message.Message):
    __slots__ = ("header", "redriven")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    REDRIVEN_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    redriven: int
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., redriven: _Optional[int] = ...) -> None: ...

class ExplainTaskRequest(_message.Message):
    __slots__ = ("task_id",)
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    task_id: str
    def __init__(self, task_id: _Optional[str] = ...) -> None: ...

class ExplainTaskResponse(_message.Message):
    __slots__ = ("header", "state", "summary", "reasons", "ahead", "ready_in_ms", "workers", "blocked_by", "relatives", "lead")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    SUMMARY_FIELD_NUMBER: _ClassVar[int]
    REASONS_FIELD_NUMBER: _ClassVar[int]
    AHEAD_FIELD_NUMBER: _ClassVar[int]
    READY_IN_MS_FIELD_NUMBER: _ClassVar[int]
    WORKERS_FIELD_NUMBER: _ClassVar[int]
    BLOCKED_BY_FIELD_NUMBER: _ClassVar[int]
    RELATIVES_FIELD_NUMBER: _ClassVar[int]
    LEAD_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    state: TaskState
    summary: str
    reasons: _containers.RepeatedScalarFieldContainer[str]
    ahead: int
    ready_in_ms: int
    workers: int
    blocked_by: _containers.RepeatedCompositeFieldContainer[_scheduling_pb2.Blocker]
    relatives: _task_spec_pb2.Relatives
    lead: _scheduling_pb2.Lead
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., state: _Optional[_Union[TaskState, str]] = ..., summary: _Optional[str] = ..., reasons: _Optional[_Iterable[str]] = ..., ahead: _Optional[int] = ..., ready_in_ms: _Optional[int] = ..., workers: _Optional[int] = ..., blocked_by: _Optional[_Iterable[_Union[_scheduling_pb2.Blocker, _Mapping]]] = ..., relatives: _Optional[_Union[_task_spec_pb2.Relatives, _Mapping]] = ..., lead: _Optional[_Union[_scheduling_pb2.Lead, _Mapping]] = ...) -> None: ...

class QueueInfo(_message.Message):
    __slots__ = ("queue", "paused", "ready", "scheduled", "claimed", "submitted_total", "completed_total", "dead_total", "cancelled_total", "lost_leases_total", "retried_total", "dead", "oldest_ready_ms", "kept", "size_bytes", "tombstones", "forgotten_early_total", "quota_tasks", "quota_bytes", "policy", "full_by", "deleting", "retries_per_minute", "paused_by_task_id", "order", "ageing_ms", "speeds", "fairness_charge", "reordering", "placement", "placement_seed", "blocked", "suspended", "cached_results", "cache_hits_total", "cache_misses_total", "evictable_tasks", "evictable_bytes", "events_topic", "events_dropped_total", "events_drop_reason")
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    PAUSED_FIELD_NUMBER: _ClassVar[int]
    READY_FIELD_NUMBER: _ClassVar[int]
    SCHEDULED_FIELD_NUMBER: _ClassVar[int]
    CLAIMED_FIELD_NUMBER: _ClassVar[int]
    SUBMITTED_TOTAL_FIELD_NUMBER: _ClassVar[int]
    COMPLETED_TOTAL_FIELD_NUMBER: _ClassVar[int]
    DEAD_TOTAL_FIELD_NUMBER: _ClassVar[int]
    CANCELLED_TOTAL_FIELD_NUMBER: _ClassVar[int]
    LOST_LEASES_TOTAL_FIELD_NUMBER: _ClassVar[int]
    RETRIED_TOTAL_FIELD_NUMBER: _ClassVar[int]
    DEAD_FIELD_NUMBER: _ClassVar[int]
    OLDEST_READY_MS_FIELD_NUMBER: _ClassVar[int]
    KEPT_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    TOMBSTONES_FIELD_NUMBER: _ClassVar[int]
    FORGOTTEN_EARLY_TOTAL_FIELD_NUMBER: _ClassVar[int]
    QUOTA_TASKS_FIELD_NUMBER: _ClassVar[int]
    QUOTA_BYTES_FIELD_NUMBER: _ClassVar[int]
    POLICY_FIELD_NUMBER: _ClassVar[int]
    FULL_BY_FIELD_NUMBER: _ClassVar[int]
    DELETING_FIELD_NUMBER: _ClassVar[int]
    RETRIES_PER_MINUTE_FIELD_NUMBER: _ClassVar[int]
    PAUSED_BY_TASK_ID_FIELD_NUMBER: _ClassVar[int]
    ORDER_FIELD_NUMBER: _ClassVar[int]
    AGEING_MS_FIELD_NUMBER: _ClassVar[int]
    SPEEDS_FIELD_NUMBER: _ClassVar[int]
    FAIRNESS_CHARGE_FIELD_NUMBER: _ClassVar[int]
    REORDERING_FIELD_NUMBER: _ClassVar[int]
    PLACEMENT_FIELD_NUMBER: _ClassVar[int]
    PLACEMENT_SEED_FIELD_NUMBER: _ClassVar[int]
    BLOCKED_FIELD_NUMBER: _ClassVar[int]
    SUSPENDED_FIELD_NUMBER: _ClassVar[int]
    CACHED_RESULTS_FIELD_NUMBER: _ClassVar[int]
    CACHE_HITS_TOTAL_FIELD_NUMBER: _ClassVar[int]
    CACHE_MISSES_TOTAL_FIELD_NUMBER: _ClassVar[int]
    EVICTABLE_TASKS_FIELD_NUMBER: _ClassVar[int]
    EVICTABLE_BYTES_FIELD_NUMBER: _ClassVar[int]
    EVENTS_TOPIC_FIELD_NUMBER: _ClassVar[int]
    EVENTS_DROPPED_TOTAL_FIELD_NUMBER: _ClassVar[int]
    EVENTS_DROP_REASON_FIELD_NUMBER: _ClassVar[int]
    queue: str
    paused: bool
    ready: int
    scheduled: int
    claimed: int
    submitted_total: int
    completed_total: int
    dead_total: int
    cancelled_total: int
    lost_leases_total: int
    retried_total: int
    dead: int
    oldest_ready_ms: int
    kept: int
    size_bytes: int
    tombstones: int
    forgotten_early_total: int
    quota_tasks: int
    quota_bytes: int
    policy: RetentionPolicy
    full_by: str
    deleting: bool
    retries_per_minute: int
    paused_by_task_id: str
    order: OrderPolicy
    ageing_ms: int
    speeds: _containers.RepeatedScalarFieldContainer[int]
    fairness_charge: FairnessCharge
    reordering: bool
    placement: PlacementPolicy
    placement_seed: int
    blocked: int
    suspended: int
    cached_results: int
    cache_hits_total: int
    cache_misses_total: int
    evictable_tasks: int
    evictable_bytes: int
    events_topic: str
    events_dropped_total: int
    events_drop_reason: str
    def __init__(self, queue: _Optional[str] = ..., paused: _Optional[bool] = ..., ready: _Optional[int] = ..., scheduled: _Optional[int] = ..., claimed: _Optional[int] = ..., submitted_total: _Optional[int] = ..., completed_total: _Optional[int] = ..., dead_total: _Optional[int] = ..., cancelled_total: _Optional[int] = ..., lost_leases_total: _Optional[int] = ..., retried_total: _Optional[int] = ..., dead: _Optional[int] = ..., oldest_ready_ms: _Optional[int] = ..., kept: _Optional[int] = ..., size_bytes: _Optional[int] = ..., tombstones: _Optional[int] = ..., forgotten_early_total: _Optional[int] = ..., quota_tasks: _Optional[int] = ..., quota_bytes: _Optional[int] = ..., policy: _Optional[_Union[RetentionPolicy, str]] = ..., full_by: _Optional[str] = ..., deleting: _Optional[bool] = ..., retries_per_minute: _Optional[int] = ..., paused_by_task_id: _Optional[str] = ..., order: _Optional[_Union[OrderPolicy, str]] = ..., ageing_ms: _Optional[int] = ..., speeds: _Optional[_Iterable[int]] = ..., fairness_charge: _Optional[_Union[FairnessCharge, str]] = ..., reordering: _Optional[bool] = ..., placement: _Optional[_Union[PlacementPolicy, str]] = ..., placement_seed: _Optional[int] = ..., blocked: _Optional[int] = ..., suspended: _Optional[int] = ..., cached_results: _Optional[int] = ..., cache_hits_total: _Optional[int] = ..., cache_misses_total: _Optional[int] = ..., evictable_tasks: _Optional[int] = ..., evictable_bytes: _Optional[int] = ..., events_topic: _Optional[str] = ..., events_dropped_total: _Optional[int] = ..., events_drop_reason: _Optional[str] = ...) -> None: ...

class ClearCacheRequest(_message.Message):
    __slots__ = ("header", "queue", "type", "payload")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    TYPE_FIELD_NUMBER: _ClassVar[int]
    PAYLOAD_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    queue: str
    type: str
    payload: bytes
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., queue: _Optional[str] = ..., type: _Optional[str] = ..., payload: _Optional[bytes] = ...) -> None: ...

class ClearCacheResponse(_message.Message):
    __slots__ = ("header", "removed", "more")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    REMOVED_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    removed: int
    more: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., removed: _Optional[int] = ..., more: _Optional[bool] = ...) -> None: ...

class ListQueuesRequest(_message.Message):
    __slots__ = ("queue", "limit", "after_queue", "summarize")
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    AFTER_QUEUE_FIELD_NUMBER: _ClassVar[int]
    SUMMARIZE_FIELD_NUMBER: _ClassVar[int]
    queue: str
    limit: int
    after_queue: str
    summarize: bool
    def __init__(self, queue: _Optional[str] = ..., limit: _Optional[int] = ..., after_queue: _Optional[str] = ..., summarize: _Optional[bool] = ...) -> None: ...

class ListQueuesResponse(_message.Message):
    __slots__ = ("header", "queues", "more", "others")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    QUEUES_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    OTHERS_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    queues: _containers.RepeatedCompositeFieldContainer[QueueInfo]
    more: bool
    others: QueueInfo
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., queues: _Optional[_Iterable[_Union[QueueInfo, _Mapping]]] = ..., more: _Optional[bool] = ..., others: _Optional[_Union[QueueInfo, _Mapping]] = ...) -> None: ...

class QueueStatsRequest(_message.Message):
    __slots__ = ("queue",)
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    queue: str
    def __init__(self, queue: _Optional[str] = ...) -> None: ...

class QueueStatsResponse(_message.Message):
    __slots__ = ("header", "queue", "ready", "running", "backlog_age_ms", "started", "start_p50_ms", "start_p99_ms", "window_ms", "workers", "slots", "wanted_slots", "wanted_workers", "only_parked")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    READY_FIELD_NUMBER: _ClassVar[int]
    RUNNING_FIELD_NUMBER: _ClassVar[int]
    BACKLOG_AGE_MS_FIELD_NUMBER: _ClassVar[int]
    STARTED_FIELD_NUMBER: _ClassVar[int]
    START_P50_MS_FIELD_NUMBER: _ClassVar[int]
    START_P99_MS_FIELD_NUMBER: _ClassVar[int]
    WINDOW_MS_FIELD_NUMBER: _ClassVar[int]
    WORKERS_FIELD_NUMBER: _ClassVar[int]
    SLOTS_FIELD_NUMBER: _ClassVar[int]
    WANTED_SLOTS_FIELD_NUMBER: _ClassVar[int]
    WANTED_WORKERS_FIELD_NUMBER: _ClassVar[int]
    ONLY_PARKED_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    queue: str
    ready: int
    running: int
    backlog_age_ms: int
    started: int
    start_p50_ms: int
    start_p99_ms: int
    window_ms: int
    workers: int
    slots: int
    wanted_slots: int
    wanted_workers: int
    only_parked: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., queue: _Optional[str] = ..., ready: _Optional[int] = ..., running: _Optional[int] = ..., backlog_age_ms: _Optional[int] = ..., started: _Optional[int] = ..., start_p50_ms: _Optional[int] = ..., start_p99_ms: _Optional[int] = ..., window_ms: _Optional[int] = ..., workers: _Optional[int] = ..., slots: _Optional[int] = ..., wanted_slots: _Optional[int] = ..., wanted_workers: _Optional[int] = ..., only_parked: _Optional[bool] = ...) -> None: ...

class PauseQueueRequest(_message.Message):
    __slots__ = ("header", "queue", "paused")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    PAUSED_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    queue: str
    paused: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., queue: _Optional[str] = ..., paused: _Optional[bool] = ...) -> None: ...

class PauseQueueResponse(_message.Message):
    __slots__ = ("header",)
    HEADER_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ...) -> None: ...

class SetQueueRequest(_message.Message):
    __slots__ = ("header", "queue", "quota_tasks", "quota_bytes", "policy", "weights", "retries_per_minute", "order", "ageing_ms", "speeds", "fairness_charge", "placement", "placement_seed", "events_topic", "expected")
    class WeightsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    HEADER_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    QUOTA_TASKS_FIELD_NUMBER: _ClassVar[int]
    QUOTA_BYTES_FIELD_NUMBER: _ClassVar[int]
    POLICY_FIELD_NUMBER: _ClassVar[int]
    WEIGHTS_FIELD_NUMBER: _ClassVar[int]
    RETRIES_PER_MINUTE_FIELD_NUMBER: _ClassVar[int]
    ORDER_FIELD_NUMBER: _ClassVar[int]
    AGEING_MS_FIELD_NUMBER: _ClassVar[int]
    SPEEDS_FIELD_NUMBER: _ClassVar[int]
    FAIRNESS_CHARGE_FIELD_NUMBER: _ClassVar[int]
    PLACEMENT_FIELD_NUMBER: _ClassVar[int]
    PLACEMENT_SEED_FIELD_NUMBER: _ClassVar[int]
    EVENTS_TOPIC_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    queue: str
    quota_tasks: int
    quota_bytes: int
    policy: RetentionPolicy
    weights: _containers.ScalarMap[str, int]
    retries_per_minute: int
    order: OrderPolicy
    ageing_ms: int
    speeds: _containers.RepeatedScalarFieldContainer[int]
    fairness_charge: FairnessCharge
    placement: PlacementPolicy
    placement_seed: int
    events_topic: str
    expected: int
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., queue: _Optional[str] = ..., quota_tasks: _Optional[int] = ..., quota_bytes: _Optional[int] = ..., policy: _Optional[_Union[RetentionPolicy, str]] = ..., weights: _Optional[_Mapping[str, int]] = ..., retries_per_minute: _Optional[int] = ..., order: _Optional[_Union[OrderPolicy, str]] = ..., ageing_ms: _Optional[int] = ..., speeds: _Optional[_Iterable[int]] = ..., fairness_charge: _Optional[_Union[FairnessCharge, str]] = ..., placement: _Optional[_Union[PlacementPolicy, str]] = ..., placement_seed: _Optional[int] = ..., events_topic: _Optional[str] = ..., expected: _Optional[int] = ...) -> None: ...

class SetQueueResponse(_message.Message):
    __slots__ = ("header",)
    HEADER_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ...) -> None: ...

class DeleteQueueRequest(_message.Message):
    __slots__ = ("header", "queue", "force", "limit")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    FORCE_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    queue: str
    force: bool
    limit: int
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., queue: _Optional[str] = ..., force: _Optional[bool] = ..., limit: _Optional[int] = ...) -> None: ...

class DeleteQueueResponse(_message.Message):
    __slots__ = ("header", "deleted", "remaining", "revision")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    DELETED_FIELD_NUMBER: _ClassVar[int]
    REMAINING_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    deleted: int
    remaining: int
    revision: int
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., deleted: _Optional[int] = ..., remaining: _Optional[int] = ..., revision: _Optional[int] = ...) -> None: ...
