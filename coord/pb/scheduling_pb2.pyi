from coord.pb import common_pb2 as _common_pb2
from coord.pb import deployment_pb2 as _deployment_pb2
from coord.pb import session_pb2 as _session_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class LabelOp(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    LABEL_OP_UNSPECIFIED: _ClassVar[LabelOp]
    LABEL_OP_EQUAL: _ClassVar[LabelOp]
    LABEL_OP_NOT_EQUAL: _ClassVar[LabelOp]
    LABEL_OP_IN: _ClassVar[LabelOp]
    LABEL_OP_AT_LEAST: _ClassVar[LabelOp]
    LABEL_OP_EXISTS: _ClassVar[LabelOp]

class ConcurrencyStrategy(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    CONCURRENCY_STRATEGY_QUEUE: _ClassVar[ConcurrencyStrategy]
    CONCURRENCY_STRATEGY_CANCEL_NEWEST: _ClassVar[ConcurrencyStrategy]
    CONCURRENCY_STRATEGY_CANCEL_OLDEST: _ClassVar[ConcurrencyStrategy]
    CONCURRENCY_STRATEGY_REPLACE: _ClassVar[ConcurrencyStrategy]
    CONCURRENCY_STRATEGY_ORDERED: _ClassVar[ConcurrencyStrategy]
    CONCURRENCY_STRATEGY_ORDERED_BLOCKING: _ClassVar[ConcurrencyStrategy]

class UseOutcome(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    USE_OUTCOME_NONE: _ClassVar[UseOutcome]
    USE_OUTCOME_SUCCESS: _ClassVar[UseOutcome]
    USE_OUTCOME_FAULT: _ClassVar[UseOutcome]
LABEL_OP_UNSPECIFIED: LabelOp
LABEL_OP_EQUAL: LabelOp
LABEL_OP_NOT_EQUAL: LabelOp
LABEL_OP_IN: LabelOp
LABEL_OP_AT_LEAST: LabelOp
LABEL_OP_EXISTS: LabelOp
CONCURRENCY_STRATEGY_QUEUE: ConcurrencyStrategy
CONCURRENCY_STRATEGY_CANCEL_NEWEST: ConcurrencyStrategy
CONCURRENCY_STRATEGY_CANCEL_OLDEST: ConcurrencyStrategy
CONCURRENCY_STRATEGY_REPLACE: ConcurrencyStrategy
CONCURRENCY_STRATEGY_ORDERED: ConcurrencyStrategy
CONCURRENCY_STRATEGY_ORDERED_BLOCKING: ConcurrencyStrategy
USE_OUTCOME_NONE: UseOutcome
USE_OUTCOME_SUCCESS: UseOutcome
USE_OUTCOME_FAULT: UseOutcome

class Requirement(_message.Message):
    __slots__ = ("label", "op", "values")
    LABEL_FIELD_NUMBER: _ClassVar[int]
    OP_FIELD_NUMBER: _ClassVar[int]
    VALUES_FIELD_NUMBER: _ClassVar[int]
    label: str
    op: LabelOp
    values: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, label: _Optional[str] = ..., op: _Optional[_Union[LabelOp, str]] = ..., values: _Optional[_Iterable[str]] = ...) -> None: ...

class Rate(_message.Message):
    __slots__ = ("count", "period_ms", "burst")
    COUNT_FIELD_NUMBER: _ClassVar[int]
    PERIOD_MS_FIELD_NUMBER: _ClassVar[int]
    BURST_FIELD_NUMBER: _ClassVar[int]
    count: int
    period_ms: int
    burst: int
    def __init__(self, count: _Optional[int] = ..., period_ms: _Optional[int] = ..., burst: _Optional[int] = ...) -> None: ...

class Budget(_message.Message):
    __slots__ = ("amount", "period_ms", "monthly", "time_zone", "hard", "checked")
    AMOUNT_FIELD_NUMBER: _ClassVar[int]
    PERIOD_MS_FIELD_NUMBER: _ClassVar[int]
    MONTHLY_FIELD_NUMBER: _ClassVar[int]
    TIME_ZONE_FIELD_NUMBER: _ClassVar[int]
    HARD_FIELD_NUMBER: _ClassVar[int]
    CHECKED_FIELD_NUMBER: _ClassVar[int]
    amount: int
    period_ms: int
    monthly: bool
    time_zone: str
    hard: bool
    checked: bool
    def __init__(self, amount: _Optional[int] = ..., period_ms: _Optional[int] = ..., monthly: _Optional[bool] = ..., time_zone: _Optional[str] = ..., hard: _Optional[bool] = ..., checked: _Optional[bool] = ...) -> None: ...

class Breaker(_message.Message):
    __slots__ = ("failures_permille", "min_calls", "open_ms", "window_ms")
    FAILURES_PERMILLE_FIELD_NUMBER: _ClassVar[int]
    MIN_CALLS_FIELD_NUMBER: _ClassVar[int]
    OPEN_MS_FIELD_NUMBER: _ClassVar[int]
    WINDOW_MS_FIELD_NUMBER: _ClassVar[int]
    failures_permille: int
    min_calls: int
    open_ms: int
    window_ms: int
    def __init__(self, failures_permille: _Optional[int] = ..., min_calls: _Optional[int] = ..., open_ms: _Optional[int] = ..., window_ms: _Optional[int] = ...) -> None: ...

class Needs(_message.Message):
    __slots__ = ("requirements", "resources", "limits", "concurrency_key", "concurrency_limit", "fairness_key", "concurrency_strategy", "affinity_key", "affinity_wait_ms", "exclusive")
    class ResourcesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    class LimitsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    REQUIREMENTS_FIELD_NUMBER: _ClassVar[int]
    RESOURCES_FIELD_NUMBER: _ClassVar[int]
    LIMITS_FIELD_NUMBER: _ClassVar[int]
    CONCURRENCY_KEY_FIELD_NUMBER: _ClassVar[int]
    CONCURRENCY_LIMIT_FIELD_NUMBER: _ClassVar[int]
    FAIRNESS_KEY_FIELD_NUMBER: _ClassVar[int]
    CONCURRENCY_STRATEGY_FIELD_NUMBER: _ClassVar[int]
    AFFINITY_KEY_FIELD_NUMBER: _ClassVar[int]
    AFFINITY_WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    EXCLUSIVE_FIELD_NUMBER: _ClassVar[int]
    requirements: _containers.RepeatedCompositeFieldContainer[Requirement]
    resources: _containers.ScalarMap[str, int]
    limits: _containers.ScalarMap[str, int]
    concurrency_key: str
    concurrency_limit: int
    fairness_key: str
    concurrency_strategy: ConcurrencyStrategy
    affinity_key: str
    affinity_wait_ms: int
    exclusive: bool
    def __init__(self, requirements: _Optional[_Iterable[_Union[Requirement, _Mapping]]] = ..., resources: _Optional[_Mapping[str, int]] = ..., limits: _Optional[_Mapping[str, int]] = ..., concurrency_key: _Optional[str] = ..., concurrency_limit: _Optional[int] = ..., fairness_key: _Optional[str] = ..., concurrency_strategy: _Optional[_Union[ConcurrencyStrategy, str]] = ..., affinity_key: _Optional[str] = ..., affinity_wait_ms: _Optional[int] = ..., exclusive: _Optional[bool] = ...) -> None: ...

class SetLimitRequest(_message.Message):
    __slots__ = ("header", "name", "slots", "rate", "budget", "breaker", "by", "month_offsets", "version", "declarer", "expected")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    SLOTS_FIELD_NUMBER: _ClassVar[int]
    RATE_FIELD_NUMBER: _ClassVar[int]
    BUDGET_FIELD_NUMBER: _ClassVar[int]
    BREAKER_FIELD_NUMBER: _ClassVar[int]
    BY_FIELD_NUMBER: _ClassVar[int]
    MONTH_OFFSETS_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    DECLARER_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    name: str
    slots: int
    rate: Rate
    budget: Budget
    breaker: Breaker
    by: str
    month_offsets: _containers.RepeatedScalarFieldContainer[int]
    version: _deployment_pb2.AppVersion
    declarer: LimitDeclarer
    expected: int
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., name: _Optional[str] = ..., slots: _Optional[int] = ..., rate: _Optional[_Union[Rate, _Mapping]] = ..., budget: _Optional[_Union[Budget, _Mapping]] = ..., breaker: _Optional[_Union[Breaker, _Mapping]] = ..., by: _Optional[str] = ..., month_offsets: _Optional[_Iterable[int]] = ..., version: _Optional[_Union[_deployment_pb2.AppVersion, _Mapping]] = ..., declarer: _Optional[_Union[LimitDeclarer, _Mapping]] = ..., expected: _Optional[int] = ...) -> None: ...

class LimitDeclarer(_message.Message):
    __slots__ = ("queue", "is_restart")
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    IS_RESTART_FIELD_NUMBER: _ClassVar[int]
    queue: str
    is_restart: bool
    def __init__(self, queue: _Optional[str] = ..., is_restart: _Optional[bool] = ...) -> None: ...

class SetLimitResponse(_message.Message):
    __slots__ = ("header",)
    HEADER_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ...) -> None: ...

class SetKeyBudgetRequest(_message.Message):
    __slots__ = ("header", "name", "key", "amount", "expected")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    AMOUNT_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    name: str
    key: str
    amount: int
    expected: int
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., name: _Optional[str] = ..., key: _Optional[str] = ..., amount: _Optional[int] = ..., expected: _Optional[int] = ...) -> None: ...

class SetKeyBudgetResponse(_message.Message):
    __slots__ = ("header",)
    HEADER_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ...) -> None: ...

class DeleteLimitRequest(_message.Message):
    __slots__ = ("header", "name")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    name: str
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., name: _Optional[str] = ...) -> None: ...

class DeleteLimitResponse(_message.Message):
    __slots__ = ("header",)
    HEADER_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ...) -> None: ...

class PauseLimitRequest(_message.Message):
    __slots__ = ("header", "name", "for_ms", "key")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    FOR_MS_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    name: str
    for_ms: int
    key: str
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., name: _Optional[str] = ..., for_ms: _Optional[int] = ..., key: _Optional[str] = ...) -> None: ...

class PauseLimitResponse(_message.Message):
    __slots__ = ("header",)
    HEADER_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ...) -> None: ...

class TakeLimitRequest(_message.Message):
    __slots__ = ("header", "task_id", "fencing_token", "name", "use", "cost", "wait_ms", "for_request", "itemized", "expected_cost")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    USE_FIELD_NUMBER: _ClassVar[int]
    COST_FIELD_NUMBER: _ClassVar[int]
    WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    FOR_REQUEST_FIELD_NUMBER: _ClassVar[int]
    ITEMIZED_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_COST_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    task_id: str
    fencing_token: int
    name: str
    use: int
    cost: int
    wait_ms: int
    for_request: bool
    itemized: bool
    expected_cost: int
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., task_id: _Optional[str] = ..., fencing_token: _Optional[int] = ..., name: _Optional[str] = ..., use: _Optional[int] = ..., cost: _Optional[int] = ..., wait_ms: _Optional[int] = ..., for_request: _Optional[bool] = ..., itemized: _Optional[bool] = ..., expected_cost: _Optional[int] = ...) -> None: ...

class TakeLimitResponse(_message.Message):
    __slots__ = ("header", "taken")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    TAKEN_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    taken: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., taken: _Optional[bool] = ...) -> None: ...

class ReturnLimitRequest(_message.Message):
    __slots__ = ("header", "task_id", "fencing_token", "name", "use", "outcome", "charge")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    USE_FIELD_NUMBER: _ClassVar[int]
    OUTCOME_FIELD_NUMBER: _ClassVar[int]
    CHARGE_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    task_id: str
    fencing_token: int
    name: str
    use: int
    outcome: UseOutcome
    charge: int
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., task_id: _Optional[str] = ..., fencing_token: _Optional[int] = ..., name: _Optional[str] = ..., use: _Optional[int] = ..., outcome: _Optional[_Union[UseOutcome, str]] = ..., charge: _Optional[int] = ...) -> None: ...

class ReturnLimitResponse(_message.Message):
    __slots__ = ("header",)
    HEADER_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ...) -> None: ...

class Charges(_message.Message):
    __slots__ = ("new", "replayed", "calls", "paid_uses", "paid_uses_version")
    class NewEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    class ReplayedEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    NEW_FIELD_NUMBER: _ClassVar[int]
    REPLAYED_FIELD_NUMBER: _ClassVar[int]
    CALLS_FIELD_NUMBER: _ClassVar[int]
    PAID_USES_FIELD_NUMBER: _ClassVar[int]
    PAID_USES_VERSION_FIELD_NUMBER: _ClassVar[int]
    new: _containers.ScalarMap[str, int]
    replayed: _containers.ScalarMap[str, int]
    calls: _containers.RepeatedCompositeFieldContainer[ModelCall]
    paid_uses: _containers.RepeatedScalarFieldContainer[int]
    paid_uses_version: int
    def __init__(self, new: _Optional[_Mapping[str, int]] = ..., replayed: _Optional[_Mapping[str, int]] = ..., calls: _Optional[_Iterable[_Union[ModelCall, _Mapping]]] = ..., paid_uses: _Optional[_Iterable[int]] = ..., paid_uses_version: _Optional[int] = ...) -> None: ...

class ModelCall(_message.Message):
    __slots__ = ("number", "replayed", "step", "model", "provider", "input_tokens", "output_tokens", "cache_read_tokens", "cache_write_tokens", "reasoning_tokens", "latency_ms", "nano_usd", "kind", "request", "charges", "estimated_tokens")
    class Kind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        KIND_BILLED: _ClassVar[ModelCall.Kind]
        KIND_REJECTED: _ClassVar[ModelCall.Kind]
        KIND_UNKNOWN: _ClassVar[ModelCall.Kind]
        KIND_STARTED: _ClassVar[ModelCall.Kind]
        KIND_WITHDRAWN: _ClassVar[ModelCall.Kind]
        KIND_CHARGE: _ClassVar[ModelCall.Kind]
        KIND_ESTIMATE: _ClassVar[ModelCall.Kind]
    KIND_BILLED: ModelCall.Kind
    KIND_REJECTED: ModelCall.Kind
    KIND_UNKNOWN: ModelCall.Kind
    KIND_STARTED: ModelCall.Kind
    KIND_WITHDRAWN: ModelCall.Kind
    KIND_CHARGE: ModelCall.Kind
    KIND_ESTIMATE: ModelCall.Kind
    class ChargesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    REPLAYED_FIELD_NUMBER: _ClassVar[int]
    STEP_FIELD_NUMBER: _ClassVar[int]
    MODEL_FIELD_NUMBER: _ClassVar[int]
    PROVIDER_FIELD_NUMBER: _ClassVar[int]
    INPUT_TOKENS_FIELD_NUMBER: _ClassVar[int]
    OUTPUT_TOKENS_FIELD_NUMBER: _ClassVar[int]
    CACHE_READ_TOKENS_FIELD_NUMBER: _ClassVar[int]
    CACHE_WRITE_TOKENS_FIELD_NUMBER: _ClassVar[int]
    REASONING_TOKENS_FIELD_NUMBER: _ClassVar[int]
    LATENCY_MS_FIELD_NUMBER: _ClassVar[int]
    NANO_USD_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    REQUEST_FIELD_NUMBER: _ClassVar[int]
    CHARGES_FIELD_NUMBER: _ClassVar[int]
    ESTIMATED_TOKENS_FIELD_NUMBER: _ClassVar[int]
    number: int
    replayed: bool
    step: str
    model: str
    provider: str
    input_tokens: int
    output_tokens: int
    cache_read_tokens: int
    cache_write_tokens: int
    reasoning_tokens: int
    latency_ms: int
    nano_usd: int
    kind: ModelCall.Kind
    request: int
    charges: _containers.ScalarMap[str, int]
    estimated_tokens: int
    def __init__(self, number: _Optional[int] = ..., replayed: _Optional[bool] = ..., step: _Optional[str] = ..., model: _Optional[str] = ..., provider: _Optional[str] = ..., input_tokens: _Optional[int] = ..., output_tokens: _Optional[int] = ..., cache_read_tokens: _Optional[int] = ..., cache_write_tokens: _Optional[int] = ..., reasoning_tokens: _Optional[int] = ..., latency_ms: _Optional[int] = ..., nano_usd: _Optional[int] = ..., kind: _Optional[_Union[ModelCall.Kind, str]] = ..., request: _Optional[int] = ..., charges: _Optional[_Mapping[str, int]] = ..., estimated_tokens: _Optional[int] = ...) -> None: ...

class ChargeRequest(_message.Message):
    __slots__ = ("header", "task_id", "fencing_token", "charges")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    CHARGES_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    task_id: str
    fencing_token: int
    charges: Charges
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., task_id: _Optional[str] = ..., fencing_token: _Optional[int] = ..., charges: _Optional[_Union[Charges, _Mapping]] = ...) -> None: ...

class ChargeResponse(_message.Message):
    __slots__ = ("header", "uncounted")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    UNCOUNTED_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    uncounted: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., uncounted: _Optional[_Iterable[str]] = ...) -> None: ...

class LimitInfo(_message.Message):
    __slots__ = ("name", "slots", "in_use", "rate", "budget", "spent", "breaker", "breaker_state", "paused_ms", "opens_in_ms", "by", "keys_in_use", "changing", "resets_at_unix_ms", "origin")
    NAME_FIELD_NUMBER: _ClassVar[int]
    SLOTS_FIELD_NUMBER: _ClassVar[int]
    IN_USE_FIELD_NUMBER: _ClassVar[int]
    RATE_FIELD_NUMBER: _ClassVar[int]
    BUDGET_FIELD_NUMBER: _ClassVar[int]
    SPENT_FIELD_NUMBER: _ClassVar[int]
    BREAKER_FIELD_NUMBER: _ClassVar[int]
    BREAKER_STATE_FIELD_NUMBER: _ClassVar[int]
    PAUSED_MS_FIELD_NUMBER: _ClassVar[int]
    OPENS_IN_MS_FIELD_NUMBER: _ClassVar[int]
    BY_FIELD_NUMBER: _ClassVar[int]
    KEYS_IN_USE_FIELD_NUMBER: _ClassVar[int]
    CHANGING_FIELD_NUMBER: _ClassVar[int]
    RESETS_AT_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    ORIGIN_FIELD_NUMBER: _ClassVar[int]
    name: str
    slots: int
    in_use: int
    rate: Rate
    budget: Budget
    spent: int
    breaker: Breaker
    breaker_state: str
    paused_ms: int
    opens_in_ms: int
    by: str
    keys_in_use: int
    changing: bool
    resets_at_unix_ms: int
    origin: str
    def __init__(self, name: _Optional[str] = ..., slots: _Optional[int] = ..., in_use: _Optional[int] = ..., rate: _Optional[_Union[Rate, _Mapping]] = ..., budget: _Optional[_Union[Budget, _Mapping]] = ..., spent: _Optional[int] = ..., breaker: _Optional[_Union[Breaker, _Mapping]] = ..., breaker_state: _Optional[str] = ..., paused_ms: _Optional[int] = ..., opens_in_ms: _Optional[int] = ..., by: _Optional[str] = ..., keys_in_use: _Optional[int] = ..., changing: _Optional[bool] = ..., resets_at_unix_ms: _Optional[int] = ..., origin: _Optional[str] = ...) -> None: ...

class LimitKeyInfo(_message.Message):
    __slots__ = ("key", "in_use", "spent", "breaker_state", "paused_ms", "opens_in_ms", "budget", "overridden", "blocked", "resets_at_unix_ms")
    KEY_FIELD_NUMBER: _ClassVar[int]
    IN_USE_FIELD_NUMBER: _ClassVar[int]
    SPENT_FIELD_NUMBER: _ClassVar[int]
    BREAKER_STATE_FIELD_NUMBER: _ClassVar[int]
    PAUSED_MS_FIELD_NUMBER: _ClassVar[int]
    OPENS_IN_MS_FIELD_NUMBER: _ClassVar[int]
    BUDGET_FIELD_NUMBER: _ClassVar[int]
    OVERRIDDEN_FIELD_NUMBER: _ClassVar[int]
    BLOCKED_FIELD_NUMBER: _ClassVar[int]
    RESETS_AT_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    key: str
    in_use: int
    spent: int
    breaker_state: str
    paused_ms: int
    opens_in_ms: int
    budget: int
    overridden: bool
    blocked: bool
    resets_at_unix_ms: int
    def __init__(self, key: _Optional[str] = ..., in_use: _Optional[int] = ..., spent: _Optional[int] = ..., breaker_state: _Optional[str] = ..., paused_ms: _Optional[int] = ..., opens_in_ms: _Optional[int] = ..., budget: _Optional[int] = ..., overridden: _Optional[bool] = ..., blocked: _Optional[bool] = ..., resets_at_unix_ms: _Optional[int] = ...) -> None: ...

class ListLimitsRequest(_message.Message):
    __slots__ = ("name", "limit", "after_name")
    NAME_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    AFTER_NAME_FIELD_NUMBER: _ClassVar[int]
    name: str
    limit: int
    after_name: str
    def __init__(self, name: _Optional[str] = ..., limit: _Optional[int] = ..., after_name: _Optional[str] = ...) -> None: ...

class ListLimitsResponse(_message.Message):
    __slots__ = ("header", "limits", "more")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    LIMITS_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    limits: _containers.RepeatedCompositeFieldContainer[LimitInfo]
    more: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., limits: _Optional[_Iterable[_Union[LimitInfo, _Mapping]]] = ..., more: _Optional[bool] = ...) -> None: ...

class ListLimitKeysRequest(_message.Message):
    __slots__ = ("name", "key", "limit", "after_key", "blocked")
    NAME_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    AFTER_KEY_FIELD_NUMBER: _ClassVar[int]
    BLOCKED_FIELD_NUMBER: _ClassVar[int]
    name: str
    key: str
    limit: int
    after_key: str
    blocked: bool
    def __init__(self, name: _Optional[str] = ..., key: _Optional[str] = ..., limit: _Optional[int] = ..., after_key: _Optional[str] = ..., blocked: _Optional[bool] = ...) -> None: ...

class ListLimitKeysResponse(_message.Message):
    __slots__ = ("header", "keys", "more")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    KEYS_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    keys: _containers.RepeatedCompositeFieldContainer[LimitKeyInfo]
    more: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., keys: _Optional[_Iterable[_Union[LimitKeyInfo, _Mapping]]] = ..., more: _Optional[bool] = ...) -> None: ...

class SetWorkerRequest(_message.Message):
    __slots__ = ("header", "types", "labels", "resources", "slots", "version")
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
    HEADER_FIELD_NUMBER: _ClassVar[int]
    TYPES_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    RESOURCES_FIELD_NUMBER: _ClassVar[int]
    SLOTS_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    types: _containers.RepeatedScalarFieldContainer[str]
    labels: _containers.ScalarMap[str, str]
    resources: _containers.ScalarMap[str, int]
    slots: int
    version: str
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., types: _Optional[_Iterable[str]] = ..., labels: _Optional[_Mapping[str, str]] = ..., resources: _Optional[_Mapping[str, int]] = ..., slots: _Optional[int] = ..., version: _Optional[str] = ...) -> None: ...

class SetWorkerResponse(_message.Message):
    __slots__ = ("header",)
    HEADER_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ...) -> None: ...

class DrainWorkerRequest(_message.Message):
    __slots__ = ("header", "session_id", "draining")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    DRAINING_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    session_id: int
    draining: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., session_id: _Optional[int] = ..., draining: _Optional[bool] = ...) -> None: ...

class DrainWorkerResponse(_message.Message):
    __slots__ = ("header",)
    HEADER_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ...) -> None: ...

class ResourceInfo(_message.Message):
    __slots__ = ("name", "total", "used")
    NAME_FIELD_NUMBER: _ClassVar[int]
    TOTAL_FIELD_NUMBER: _ClassVar[int]
    USED_FIELD_NUMBER: _ClassVar[int]
    name: str
    total: int
    used: int
    def __init__(self, name: _Optional[str] = ..., total: _Optional[int] = ..., used: _Optional[int] = ...) -> None: ...

class WorkerInfo(_message.Message):
    __slots__ = ("session_id", "name", "queues", "types", "labels", "resources", "slots", "busy", "stuck_task_ids", "draining", "load")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    QUEUES_FIELD_NUMBER: _ClassVar[int]
    TYPES_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    RESOURCES_FIELD_NUMBER: _ClassVar[int]
    SLOTS_FIELD_NUMBER: _ClassVar[int]
    BUSY_FIELD_NUMBER: _ClassVar[int]
    STUCK_TASK_IDS_FIELD_NUMBER: _ClassVar[int]
    DRAINING_FIELD_NUMBER: _ClassVar[int]
    LOAD_FIELD_NUMBER: _ClassVar[int]
    session_id: int
    name: str
    queues: _containers.RepeatedScalarFieldContainer[str]
    types: _containers.RepeatedScalarFieldContainer[str]
    labels: _containers.ScalarMap[str, str]
    resources: _containers.RepeatedCompositeFieldContainer[ResourceInfo]
    slots: int
    busy: int
    stuck_task_ids: _containers.RepeatedScalarFieldContainer[str]
    draining: bool
    load: _session_pb2.WorkerLoad
    def __init__(self, session_id: _Optional[int] = ..., name: _Optional[str] = ..., queues: _Optional[_Iterable[str]] = ..., types: _Optional[_Iterable[str]] = ..., labels: _Optional[_Mapping[str, str]] = ..., resources: _Optional[_Iterable[_Union[ResourceInfo, _Mapping]]] = ..., slots: _Optional[int] = ..., busy: _Optional[int] = ..., stuck_task_ids: _Optional[_Iterable[str]] = ..., draining: _Optional[bool] = ..., load: _Optional[_Union[_session_pb2.WorkerLoad, _Mapping]] = ...) -> None: ...

class ListWorkersRequest(_message.Message):
    __slots__ = ("limit", "after_session_id")
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    AFTER_SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    limit: int
    after_session_id: int
    def __init__(self, limit: _Optional[int] = ..., after_session_id: _Optional[int] = ...) -> None: ...

class ListWorkersResponse(_message.Message):
    __slots__ = ("header", "workers", "more")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    WORKERS_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    workers: _containers.RepeatedCompositeFieldContainer[WorkerInfo]
    more: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., workers: _Optional[_Iterable[_Union[WorkerInfo, _Mapping]]] = ..., more: _Optional[bool] = ...) -> None: ...

class Blocker(_message.Message):
    __slots__ = ("kind", "name", "since_ms", "unblocks_when", "reason")
    KIND_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    UNBLOCKS_WHEN_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    kind: str
    name: str
    since_ms: int
    unblocks_when: str
    reason: str
    def __init__(self, kind: _Optional[str] = ..., name: _Optional[str] = ..., since_ms: _Optional[int] = ..., unblocks_when: _Optional[str] = ..., reason: _Optional[str] = ...) -> None: ...

class Lead(_message.Message):
    __slots__ = ("task_id", "workflow_id", "signal", "remedy", "move")
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_ID_FIELD_NUMBER: _ClassVar[int]
    SIGNAL_FIELD_NUMBER: _ClassVar[int]
    REMEDY_FIELD_NUMBER: _ClassVar[int]
    MOVE_FIELD_NUMBER: _ClassVar[int]
    task_id: str
    workflow_id: str
    signal: str
    remedy: str
    move: str
    def __init__(self, task_id: _Optional[str] = ..., workflow_id: _Optional[str] = ..., signal: _Optional[str] = ..., remedy: _Optional[str] = ..., move: _Optional[str] = ...) -> None: ...

class ExplainWorkerRequest(_message.Message):
    __slots__ = ("session_id",)
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    session_id: int
    def __init__(self, session_id: _Optional[int] = ...) -> None: ...

class QueueForWorker(_message.Message):
    __slots__ = ("queue", "ready", "takeable", "blocked_by")
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    READY_FIELD_NUMBER: _ClassVar[int]
    TAKEABLE_FIELD_NUMBER: _ClassVar[int]
    BLOCKED_BY_FIELD_NUMBER: _ClassVar[int]
    queue: str
    ready: int
    takeable: int
    blocked_by: _containers.RepeatedCompositeFieldContainer[Blocker]
    def __init__(self, queue: _Optional[str] = ..., ready: _Optional[int] = ..., takeable: _Optional[int] = ..., blocked_by: _Optional[_Iterable[_Union[Blocker, _Mapping]]] = ...) -> None: ...

class ExplainWorkerResponse(_message.Message):
    __slots__ = ("header", "summary", "queues", "task_ids", "load")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    SUMMARY_FIELD_NUMBER: _ClassVar[int]
    QUEUES_FIELD_NUMBER: _ClassVar[int]
    TASK_IDS_FIELD_NUMBER: _ClassVar[int]
    LOAD_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    summary: str
    queues: _containers.RepeatedCompositeFieldContainer[QueueForWorker]
    task_ids: _containers.RepeatedScalarFieldContainer[str]
    load: _session_pb2.WorkerLoad
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., summary: _Optional[str] = ..., queues: _Optional[_Iterable[_Union[QueueForWorker, _Mapping]]] = ..., task_ids: _Optional[_Iterable[str]] = ..., load: _Optional[_Union[_session_pb2.WorkerLoad, _Mapping]] = ...) -> None: ...
