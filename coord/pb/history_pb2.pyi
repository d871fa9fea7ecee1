from coord.pb import common_pb2 as _common_pb2
from coord.pb import journal_pb2 as _journal_pb2
from coord.pb import scheduling_pb2 as _scheduling_pb2
from coord.pb import workflow_pb2 as _workflow_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Run(_message.Message):
    __slots__ = ("id", "kind", "queue", "type", "state", "labels", "error", "submitted_unix_ms", "finished_unix_ms", "attempt", "workflow_id", "node", "parent_task_id", "revision", "preview")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    ID_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    TYPE_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    SUBMITTED_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    FINISHED_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    ATTEMPT_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_ID_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    PARENT_TASK_ID_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    PREVIEW_FIELD_NUMBER: _ClassVar[int]
    id: str
    kind: str
    queue: str
    type: str
    state: str
    labels: _containers.ScalarMap[str, str]
    error: str
    submitted_unix_ms: int
    finished_unix_ms: int
    attempt: int
    workflow_id: str
    node: str
    parent_task_id: str
    revision: int
    preview: bytes
    def __init__(self, id: _Optional[str] = ..., kind: _Optional[str] = ..., queue: _Optional[str] = ..., type: _Optional[str] = ..., state: _Optional[str] = ..., labels: _Optional[_Mapping[str, str]] = ..., error: _Optional[str] = ..., submitted_unix_ms: _Optional[int] = ..., finished_unix_ms: _Optional[int] = ..., attempt: _Optional[int] = ..., workflow_id: _Optional[str] = ..., node: _Optional[str] = ..., parent_task_id: _Optional[str] = ..., revision: _Optional[int] = ..., preview: _Optional[bytes] = ...) -> None: ...

class RunAttempt(_message.Message):
    __slots__ = ("number", "worker", "fencing_token", "started_unix_ms", "ended_unix_ms", "outcome", "error", "charges")
    class ChargesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    WORKER_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    STARTED_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    ENDED_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    OUTCOME_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    CHARGES_FIELD_NUMBER: _ClassVar[int]
    number: int
    worker: str
    fencing_token: int
    started_unix_ms: int
    ended_unix_ms: int
    outcome: str
    error: str
    charges: _containers.ScalarMap[str, int]
    def __init__(self, number: _Optional[int] = ..., worker: _Optional[str] = ..., fencing_token: _Optional[int] = ..., started_unix_ms: _Optional[int] = ..., ended_unix_ms: _Optional[int] = ..., outcome: _Optional[str] = ..., error: _Optional[str] = ..., charges: _Optional[_Mapping[str, int]] = ...) -> None: ...

class HistoryGap(_message.Message):
    __slots__ = ("from_unix_ms", "to_unix_ms", "reason")
    FROM_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    TO_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    from_unix_ms: int
    to_unix_ms: int
    reason: str
    def __init__(self, from_unix_ms: _Optional[int] = ..., to_unix_ms: _Optional[int] = ..., reason: _Optional[str] = ...) -> None: ...

class ListRunsRequest(_message.Message):
    __slots__ = ("kind", "queue", "type", "states", "labels", "error", "since_unix_ms", "until_unix_ms", "workflow_id", "parent_task_id", "limit", "before_revision", "roots", "summarize", "details")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    KIND_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    TYPE_FIELD_NUMBER: _ClassVar[int]
    STATES_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    SINCE_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    UNTIL_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_ID_FIELD_NUMBER: _ClassVar[int]
    PARENT_TASK_ID_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    BEFORE_REVISION_FIELD_NUMBER: _ClassVar[int]
    ROOTS_FIELD_NUMBER: _ClassVar[int]
    SUMMARIZE_FIELD_NUMBER: _ClassVar[int]
    DETAILS_FIELD_NUMBER: _ClassVar[int]
    kind: str
    queue: str
    type: str
    states: _containers.RepeatedScalarFieldContainer[str]
    labels: _containers.ScalarMap[str, str]
    error: str
    since_unix_ms: int
    until_unix_ms: int
    workflow_id: str
    parent_task_id: str
    limit: int
    before_revision: int
    roots: bool
    summarize: bool
    details: bool
    def __init__(self, kind: _Optional[str] = ..., queue: _Optional[str] = ..., type: _Optional[str] = ..., states: _Optional[_Iterable[str]] = ..., labels: _Optional[_Mapping[str, str]] = ..., error: _Optional[str] = ..., since_unix_ms: _Optional[int] = ..., until_unix_ms: _Optional[int] = ..., workflow_id: _Optional[str] = ..., parent_task_id: _Optional[str] = ..., limit: _Optional[int] = ..., before_revision: _Optional[int] = ..., roots: _Optional[bool] = ..., summarize: _Optional[bool] = ..., details: _Optional[bool] = ...) -> None: ...

class ListRunsResponse(_message.Message):
    __slots__ = ("header", "runs", "next_before_revision", "gaps", "enabled", "roots", "details")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    RUNS_FIELD_NUMBER: _ClassVar[int]
    NEXT_BEFORE_REVISION_FIELD_NUMBER: _ClassVar[int]
    GAPS_FIELD_NUMBER: _ClassVar[int]
    ENABLED_FIELD_NUMBER: _ClassVar[int]
    ROOTS_FIELD_NUMBER: _ClassVar[int]
    DETAILS_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    runs: _containers.RepeatedCompositeFieldContainer[Run]
    next_before_revision: int
    gaps: _containers.RepeatedCompositeFieldContainer[HistoryGap]
    enabled: bool
    roots: bool
    details: _containers.RepeatedCompositeFieldContainer[GetRunResponse]
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., runs: _Optional[_Iterable[_Union[Run, _Mapping]]] = ..., next_before_revision: _Optional[int] = ..., gaps: _Optional[_Iterable[_Union[HistoryGap, _Mapping]]] = ..., enabled: _Optional[bool] = ..., roots: _Optional[bool] = ..., details: _Optional[_Iterable[_Union[GetRunResponse, _Mapping]]] = ...) -> None: ...

class GetRunRequest(_message.Message):
    __slots__ = ("task_id", "workflow_id", "omit_values", "offset", "attempts_only", "keep_inputs", "turns_back", "create_revision", "outcome_only", "summarize", "accept_pointers")
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_ID_FIELD_NUMBER: _ClassVar[int]
    OMIT_VALUES_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    ATTEMPTS_ONLY_FIELD_NUMBER: _ClassVar[int]
    KEEP_INPUTS_FIELD_NUMBER: _ClassVar[int]
    TURNS_BACK_FIELD_NUMBER: _ClassVar[int]
    CREATE_REVISION_FIELD_NUMBER: _ClassVar[int]
    OUTCOME_ONLY_FIELD_NUMBER: _ClassVar[int]
    SUMMARIZE_FIELD_NUMBER: _ClassVar[int]
    ACCEPT_POINTERS_FIELD_NUMBER: _ClassVar[int]
    task_id: str
    workflow_id: str
    omit_values: bool
    offset: int
    attempts_only: bool
    keep_inputs: bool
    turns_back: int
    create_revision: int
    outcome_only: bool
    summarize: bool
    accept_pointers: bool
    def __init__(self, task_id: _Optional[str] = ..., workflow_id: _Optional[str] = ..., omit_values: _Optional[bool] = ..., offset: _Optional[int] = ..., attempts_only: _Optional[bool] = ..., keep_inputs: _Optional[bool] = ..., turns_back: _Optional[int] = ..., create_revision: _Optional[int] = ..., outcome_only: _Optional[bool] = ..., summarize: _Optional[bool] = ..., accept_pointers: _Optional[bool] = ...) -> None: ...

class GetRunResponse(_message.Message):
    __slots__ = ("header", "run", "input", "result", "attempts", "steps", "charges", "idempotency_key", "workflow", "nodes", "events", "next_offset", "payload_form", "feature_level", "argument_names", "input_incomplete", "merged_into", "results", "error_cause")
    class ChargesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    HEADER_FIELD_NUMBER: _ClassVar[int]
    RUN_FIELD_NUMBER: _ClassVar[int]
    INPUT_FIELD_NUMBER: _ClassVar[int]
    RESULT_FIELD_NUMBER: _ClassVar[int]
    ATTEMPTS_FIELD_NUMBER: _ClassVar[int]
    STEPS_FIELD_NUMBER: _ClassVar[int]
    CHARGES_FIELD_NUMBER: _ClassVar[int]
    IDEMPOTENCY_KEY_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_FIELD_NUMBER: _ClassVar[int]
    NODES_FIELD_NUMBER: _ClassVar[int]
    EVENTS_FIELD_NUMBER: _ClassVar[int]
    NEXT_OFFSET_FIELD_NUMBER: _ClassVar[int]
    PAYLOAD_FORM_FIELD_NUMBER: _ClassVar[int]
    FEATURE_LEVEL_FIELD_NUMBER: _ClassVar[int]
    ARGUMENT_NAMES_FIELD_NUMBER: _ClassVar[int]
    INPUT_INCOMPLETE_FIELD_NUMBER: _ClassVar[int]
    MERGED_INTO_FIELD_NUMBER: _ClassVar[int]
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    ERROR_CAUSE_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    run: Run
    input: bytes
    result: bytes
    attempts: _containers.RepeatedCompositeFieldContainer[RunAttempt]
    steps: _containers.RepeatedCompositeFieldContainer[_journal_pb2.JournalEntry]
    charges: _containers.ScalarMap[str, int]
    idempotency_key: str
    workflow: _workflow_pb2.WorkflowInfo
    nodes: _containers.RepeatedCompositeFieldContainer[_workflow_pb2.WorkflowNode]
    events: _containers.RepeatedCompositeFieldContainer[_workflow_pb2.WorkflowEvent]
    next_offset: int
    payload_form: int
    feature_level: int
    argument_names: _containers.RepeatedScalarFieldContainer[str]
    input_incomplete: bool
    merged_into: str
    results: RecordedResults
    error_cause: str
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., run: _Optional[_Union[Run, _Mapping]] = ..., input: _Optional[bytes] = ..., result: _Optional[bytes] = ..., attempts: _Optional[_Iterable[_Union[RunAttempt, _Mapping]]] = ..., steps: _Optional[_Iterable[_Union[_journal_pb2.JournalEntry, _Mapping]]] = ..., charges: _Optional[_Mapping[str, int]] = ..., idempotency_key: _Optional[str] = ..., workflow: _Optional[_Union[_workflow_pb2.WorkflowInfo, _Mapping]] = ..., nodes: _Optional[_Iterable[_Union[_workflow_pb2.WorkflowNode, _Mapping]]] = ..., events: _Optional[_Iterable[_Union[_workflow_pb2.WorkflowEvent, _Mapping]]] = ..., next_offset: _Optional[int] = ..., payload_form: _Optional[int] = ..., feature_level: _Optional[int] = ..., argument_names: _Optional[_Iterable[str]] = ..., input_incomplete: _Optional[bool] = ..., merged_into: _Optional[str] = ..., results: _Optional[_Union[RecordedResults, _Mapping]] = ..., error_cause: _Optional[str] = ...) -> None: ...

class RecordedResults(_message.Message):
    __slots__ = ("results",)
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    results: _containers.RepeatedCompositeFieldContainer[_workflow_pb2.NodeResult]
    def __init__(self, results: _Optional[_Iterable[_Union[_workflow_pb2.NodeResult, _Mapping]]] = ...) -> None: ...

class GetCostRequest(_message.Message):
    __slots__ = ("by", "queue", "labels", "since_unix_ms", "until_unix_ms", "task_id", "workflow_id", "omit_descendants", "interval_ms", "list_calls", "limit", "before_revision", "use_totals", "cursor")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    BY_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    SINCE_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    UNTIL_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_ID_FIELD_NUMBER: _ClassVar[int]
    OMIT_DESCENDANTS_FIELD_NUMBER: _ClassVar[int]
    INTERVAL_MS_FIELD_NUMBER: _ClassVar[int]
    LIST_CALLS_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    BEFORE_REVISION_FIELD_NUMBER: _ClassVar[int]
    USE_TOTALS_FIELD_NUMBER: _ClassVar[int]
    CURSOR_FIELD_NUMBER: _ClassVar[int]
    by: str
    queue: str
    labels: _containers.ScalarMap[str, str]
    since_unix_ms: int
    until_unix_ms: int
    task_id: str
    workflow_id: str
    omit_descendants: bool
    interval_ms: int
    list_calls: bool
    limit: int
    before_revision: int
    use_totals: bool
    cursor: str
    def __init__(self, by: _Optional[str] = ..., queue: _Optional[str] = ..., labels: _Optional[_Mapping[str, str]] = ..., since_unix_ms: _Optional[int] = ..., until_unix_ms: _Optional[int] = ..., task_id: _Optional[str] = ..., workflow_id: _Optional[str] = ..., omit_descendants: _Optional[bool] = ..., interval_ms: _Optional[int] = ..., list_calls: _Optional[bool] = ..., limit: _Optional[int] = ..., before_revision: _Optional[int] = ..., use_totals: _Optional[bool] = ..., cursor: _Optional[str] = ...) -> None: ...

class Cost(_message.Message):
    __slots__ = ("calls", "unpriced_calls", "input_tokens", "output_tokens", "cache_read_tokens", "cache_write_tokens", "reasoning_tokens", "latency_ms", "nano_usd", "unknown_calls", "estimated_tokens", "rejected_calls")
    CALLS_FIELD_NUMBER: _ClassVar[int]
    UNPRICED_CALLS_FIELD_NUMBER: _ClassVar[int]
    INPUT_TOKENS_FIELD_NUMBER: _ClassVar[int]
    OUTPUT_TOKENS_FIELD_NUMBER: _ClassVar[int]
    CACHE_READ_TOKENS_FIELD_NUMBER: _ClassVar[int]
    CACHE_WRITE_TOKENS_FIELD_NUMBER: _ClassVar[int]
    REASONING_TOKENS_FIELD_NUMBER: _ClassVar[int]
    LATENCY_MS_FIELD_NUMBER: _ClassVar[int]
    NANO_USD_FIELD_NUMBER: _ClassVar[int]
    UNKNOWN_CALLS_FIELD_NUMBER: _ClassVar[int]
    ESTIMATED_TOKENS_FIELD_NUMBER: _ClassVar[int]
    REJECTED_CALLS_FIELD_NUMBER: _ClassVar[int]
    calls: int
    unpriced_calls: int
    input_tokens: int
    output_tokens: int
    cache_read_tokens: int
    cache_write_tokens: int
    reasoning_tokens: int
    latency_ms: int
    nano_usd: int
    unknown_calls: int
    estimated_tokens: int
    rejected_calls: int
    def __init__(self, calls: _Optional[int] = ..., unpriced_calls: _Optional[int] = ..., input_tokens: _Optional[int] = ..., output_tokens: _Optional[int] = ..., cache_read_tokens: _Optional[int] = ..., cache_write_tokens: _Optional[int] = ..., reasoning_tokens: _Optional[int] = ..., latency_ms: _Optional[int] = ..., nano_usd: _Optional[int] = ..., unknown_calls: _Optional[int] = ..., estimated_tokens: _Optional[int] = ..., rejected_calls: _Optional[int] = ...) -> None: ...

class ChargeTotal(_message.Message):
    __slots__ = ("key", "budget", "kind", "amount")
    KEY_FIELD_NUMBER: _ClassVar[int]
    BUDGET_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    AMOUNT_FIELD_NUMBER: _ClassVar[int]
    key: str
    budget: str
    kind: str
    amount: int
    def __init__(self, key: _Optional[str] = ..., budget: _Optional[str] = ..., kind: _Optional[str] = ..., amount: _Optional[int] = ...) -> None: ...

class CostGroup(_message.Message):
    __slots__ = ("key", "unix_ms", "cost")
    KEY_FIELD_NUMBER: _ClassVar[int]
    UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    COST_FIELD_NUMBER: _ClassVar[int]
    key: str
    unix_ms: int
    cost: Cost
    def __init__(self, key: _Optional[str] = ..., unix_ms: _Optional[int] = ..., cost: _Optional[_Union[Cost, _Mapping]] = ...) -> None: ...

class RecordedModelCall(_message.Message):
    __slots__ = ("call", "task_id", "fencing_token", "unix_ms")
    CALL_FIELD_NUMBER: _ClassVar[int]
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    call: _scheduling_pb2.ModelCall
    task_id: str
    fencing_token: int
    unix_ms: int
    def __init__(self, call: _Optional[_Union[_scheduling_pb2.ModelCall, _Mapping]] = ..., task_id: _Optional[str] = ..., fencing_token: _Optional[int] = ..., unix_ms: _Optional[int] = ...) -> None: ...

class GetCostResponse(_message.Message):
    __slots__ = ("header", "groups", "calls", "next_before_revision", "gaps", "enabled", "excluded_queues", "restricted", "charges", "rejected_groups", "from_totals", "cursor")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    GROUPS_FIELD_NUMBER: _ClassVar[int]
    CALLS_FIELD_NUMBER: _ClassVar[int]
    NEXT_BEFORE_REVISION_FIELD_NUMBER: _ClassVar[int]
    GAPS_FIELD_NUMBER: _ClassVar[int]
    ENABLED_FIELD_NUMBER: _ClassVar[int]
    EXCLUDED_QUEUES_FIELD_NUMBER: _ClassVar[int]
    RESTRICTED_FIELD_NUMBER: _ClassVar[int]
    CHARGES_FIELD_NUMBER: _ClassVar[int]
    REJECTED_GROUPS_FIELD_NUMBER: _ClassVar[int]
    FROM_TOTALS_FIELD_NUMBER: _ClassVar[int]
    CURSOR_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    groups: _containers.RepeatedCompositeFieldContainer[CostGroup]
    calls: _containers.RepeatedCompositeFieldContainer[RecordedModelCall]
    next_before_revision: int
    gaps: _containers.RepeatedCompositeFieldContainer[HistoryGap]
    enabled: bool
    excluded_queues: _containers.RepeatedScalarFieldContainer[str]
    restricted: bool
    charges: _containers.RepeatedCompositeFieldContainer[ChargeTotal]
    rejected_groups: _containers.RepeatedCompositeFieldContainer[CostGroup]
    from_totals: bool
    cursor: str
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., groups: _Optional[_Iterable[_Union[CostGroup, _Mapping]]] = ..., calls: _Optional[_Iterable[_Union[RecordedModelCall, _Mapping]]] = ..., next_before_revision: _Optional[int] = ..., gaps: _Optional[_Iterable[_Union[HistoryGap, _Mapping]]] = ..., enabled: _Optional[bool] = ..., excluded_queues: _Optional[_Iterable[str]] = ..., restricted: _Optional[bool] = ..., charges: _Optional[_Iterable[_Union[ChargeTotal, _Mapping]]] = ..., rejected_groups: _Optional[_Iterable[_Union[CostGroup, _Mapping]]] = ..., from_totals: _Optional[bool] = ..., cursor: _Optional[str] = ...) -> None: ...

class HistoryStatusRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class HistoryStatusResponse(_message.Message):
    __slots__ = ("header", "enabled", "retention_ms", "budget_bytes", "excluded_queues", "database_bytes", "value_bytes", "gaps", "problem", "cost_labels")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    ENABLED_FIELD_NUMBER: _ClassVar[int]
    RETENTION_MS_FIELD_NUMBER: _ClassVar[int]
    BUDGET_BYTES_FIELD_NUMBER: _ClassVar[int]
    EXCLUDED_QUEUES_FIELD_NUMBER: _ClassVar[int]
    DATABASE_BYTES_FIELD_NUMBER: _ClassVar[int]
    VALUE_BYTES_FIELD_NUMBER: _ClassVar[int]
    GAPS_FIELD_NUMBER: _ClassVar[int]
    PROBLEM_FIELD_NUMBER: _ClassVar[int]
    COST_LABELS_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    enabled: bool
    retention_ms: int
    budget_bytes: int
    excluded_queues: _containers.RepeatedScalarFieldContainer[str]
    database_bytes: int
    value_bytes: int
    gaps: _containers.RepeatedCompositeFieldContainer[HistoryGap]
    problem: str
    cost_labels: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., enabled: _Optional[bool] = ..., retention_ms: _Optional[int] = ..., budget_bytes: _Optional[int] = ..., excluded_queues: _Optional[_Iterable[str]] = ..., database_bytes: _Optional[int] = ..., value_bytes: _Optional[int] = ..., gaps: _Optional[_Iterable[_Union[HistoryGap, _Mapping]]] = ..., problem: _Optional[str] = ..., cost_labels: _Optional[_Iterable[str]] = ...) -> None: ...

class ConfigureHistoryRequest(_message.Message):
    __slots__ = ("header", "enabled", "retention_ms", "budget_bytes")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    ENABLED_FIELD_NUMBER: _ClassVar[int]
    RETENTION_MS_FIELD_NUMBER: _ClassVar[int]
    BUDGET_BYTES_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    enabled: bool
    retention_ms: int
    budget_bytes: int
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., enabled: _Optional[bool] = ..., retention_ms: _Optional[int] = ..., budget_bytes: _Optional[int] = ...) -> None: ...

class ConfigureHistoryResponse(_message.Message):
    __slots__ = ("header",)
    HEADER_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ...) -> None: ...

class SetQueueHistoryRequest(_message.Message):
    __slots__ = ("header", "queue", "enabled")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    ENABLED_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    queue: str
    enabled: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., queue: _Optional[str] = ..., enabled: _Optional[bool] = ...) -> None: ...

class SetQueueHistoryResponse(_message.Message):
    __slots__ = ("header",)
    HEADER_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ...) -> None: ...

class SetCostLabelRequest(_message.Message):
    __slots__ = ("header", "label", "enabled")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    LABEL_FIELD_NUMBER: _ClassVar[int]
    ENABLED_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    label: str
    enabled: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., label: _Optional[str] = ..., enabled: _Optional[bool] = ...) -> None: ...

class SetCostLabelResponse(_message.Message):
    __slots__ = ("header",)
    HEADER_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ...) -> None: ...

class SubtractCostsRequest(_message.Message):
    __slots__ = ("header", "namespace", "sums")
    class Sum(_message.Message):
        __slots__ = ("queue", "digest", "unix_ms", "amounts")
        QUEUE_FIELD_NUMBER: _ClassVar[int]
        DIGEST_FIELD_NUMBER: _ClassVar[int]
        UNIX_MS_FIELD_NUMBER: _ClassVar[int]
        AMOUNTS_FIELD_NUMBER: _ClassVar[int]
        queue: str
        digest: bytes
        unix_ms: int
        amounts: _containers.RepeatedScalarFieldContainer[int]
        def __init__(self, queue: _Optional[str] = ..., digest: _Optional[bytes] = ..., unix_ms: _Optional[int] = ..., amounts: _Optional[_Iterable[int]] = ...) -> None: ...
    HEADER_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    SUMS_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    namespace: str
    sums: _containers.RepeatedCompositeFieldContainer[SubtractCostsRequest.Sum]
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., namespace: _Optional[str] = ..., sums: _Optional[_Iterable[_Union[SubtractCostsRequest.Sum, _Mapping]]] = ...) -> None: ...

class EraseRunsRequest(_message.Message):
    __slots__ = ("header", "task_id", "workflow_id", "queue", "name")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_ID_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    task_id: str
    workflow_id: str
    queue: str
    name: str
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., task_id: _Optional[str] = ..., workflow_id: _Optional[str] = ..., queue: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class EraseRunsResponse(_message.Message):
    __slots__ = ("header",)
    HEADER_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ...) -> None: ...
