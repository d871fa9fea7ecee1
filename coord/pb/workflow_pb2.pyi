from coord.pb import common_pb2 as _common_pb2
from coord.pb import scheduling_pb2 as _scheduling_pb2
from coord.pb import deployment_pb2 as _deployment_pb2
from coord.pb import task_spec_pb2 as _task_spec_pb2
from coord.pb import topic_pb2 as _topic_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class EdgeKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    EDGE_KIND_SUCCESS: _ClassVar[EdgeKind]
    EDGE_KIND_FAILURE: _ClassVar[EdgeKind]
    EDGE_KIND_DONE: _ClassVar[EdgeKind]
    EDGE_KIND_SKIPPED: _ClassVar[EdgeKind]

class Comparison(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    COMPARISON_EQUAL: _ClassVar[Comparison]
    COMPARISON_NOT_EQUAL: _ClassVar[Comparison]
    COMPARISON_LESS: _ClassVar[Comparison]
    COMPARISON_LESS_OR_EQUAL: _ClassVar[Comparison]
    COMPARISON_GREATER: _ClassVar[Comparison]
    COMPARISON_GREATER_OR_EQUAL: _ClassVar[Comparison]
    COMPARISON_PRESENT: _ClassVar[Comparison]

class OnTimeout(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ON_TIMEOUT_FAIL: _ClassVar[OnTimeout]
    ON_TIMEOUT_APPROVE: _ClassVar[OnTimeout]
    ON_TIMEOUT_REJECT: _ClassVar[OnTimeout]
    ON_TIMEOUT_GO_ON: _ClassVar[OnTimeout]

class WorkflowState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    WORKFLOW_STATE_UNSPECIFIED: _ClassVar[WorkflowState]
    WORKFLOW_STATE_RUNNING: _ClassVar[WorkflowState]
    WORKFLOW_STATE_PAUSED: _ClassVar[WorkflowState]
    WORKFLOW_STATE_CANCELLING: _ClassVar[WorkflowState]
    WORKFLOW_STATE_COMPENSATING: _ClassVar[WorkflowState]
    WORKFLOW_STATE_COMPLETED: _ClassVar[WorkflowState]
    WORKFLOW_STATE_FAILED: _ClassVar[WorkflowState]
    WORKFLOW_STATE_CANCELLED: _ClassVar[WorkflowState]
    WORKFLOW_STATE_TIMED_OUT: _ClassVar[WorkflowState]

class NodeState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    NODE_STATE_UNSPECIFIED: _ClassVar[NodeState]
    NODE_STATE_BLOCKED: _ClassVar[NodeState]
    NODE_STATE_OPEN: _ClassVar[NodeState]
    NODE_STATE_SKIPPED: _ClassVar[NodeState]
    NODE_STATE_DONE: _ClassVar[NodeState]
    NODE_STATE_FAILED: _ClassVar[NodeState]
    NODE_STATE_CANCELLED: _ClassVar[NodeState]
    NODE_STATE_COMPENSATING: _ClassVar[NodeState]
    NODE_STATE_COMPENSATED: _ClassVar[NodeState]
    NODE_STATE_COMPENSATION_FAILED: _ClassVar[NodeState]

class WorkflowControl(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    WORKFLOW_CONTROL_UNSPECIFIED: _ClassVar[WorkflowControl]
    WORKFLOW_CONTROL_PAUSE: _ClassVar[WorkflowControl]
    WORKFLOW_CONTROL_RESUME: _ClassVar[WorkflowControl]
    WORKFLOW_CONTROL_CANCEL: _ClassVar[WorkflowControl]

class NodeControl(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    NODE_CONTROL_UNSPECIFIED: _ClassVar[NodeControl]
    NODE_CONTROL_RETRY: _ClassVar[NodeControl]
    NODE_CONTROL_SKIP: _ClassVar[NodeControl]
    NODE_CONTROL_COMPLETE: _ClassVar[NodeControl]
EDGE_KIND_SUCCESS: EdgeKind
EDGE_KIND_FAILURE: EdgeKind
EDGE_KIND_DONE: EdgeKind
EDGE_KIND_SKIPPED: EdgeKind
COMPARISON_EQUAL: Comparison
COMPARISON_NOT_EQUAL: Comparison
COMPARISON_LESS: Comparison
COMPARISON_LESS_OR_EQUAL: Comparison
COMPARISON_GREATER: Comparison
COMPARISON_GREATER_OR_EQUAL: Comparison
COMPARISON_PRESENT: Comparison
ON_TIMEOUT_FAIL: OnTimeout
ON_TIMEOUT_APPROVE: OnTimeout
ON_TIMEOUT_REJECT: OnTimeout
ON_TIMEOUT_GO_ON: OnTimeout
WORKFLOW_STATE_UNSPECIFIED: WorkflowState
WORKFLOW_STATE_RUNNING: WorkflowState
WORKFLOW_STATE_PAUSED: WorkflowState
WORKFLOW_STATE_CANCELLING: WorkflowState
WORKFLOW_STATE_COMPENSATING: WorkflowState
WORKFLOW_STATE_COMPLETED: WorkflowState
WORKFLOW_STATE_FAILED: WorkflowState
WORKFLOW_STATE_CANCELLED: WorkflowState
WORKFLOW_STATE_TIMED_OUT: WorkflowState
NODE_STATE_UNSPECIFIED: NodeState
NODE_STATE_BLOCKED: NodeState
NODE_STATE_OPEN: NodeState
NODE_STATE_SKIPPED: NodeState
NODE_STATE_DONE: NodeState
NODE_STATE_FAILED: NodeState
NODE_STATE_CANCELLED: NodeState
NODE_STATE_COMPENSATING: NodeState
NODE_STATE_COMPENSATED: NodeState
NODE_STATE_COMPENSATION_FAILED: NodeState
WORKFLOW_CONTROL_UNSPECIFIED: WorkflowControl
WORKFLOW_CONTROL_PAUSE: WorkflowControl
WORKFLOW_CONTROL_RESUME: WorkflowControl
WORKFLOW_CONTROL_CANCEL: WorkflowControl
NODE_CONTROL_UNSPECIFIED: NodeControl
NODE_CONTROL_RETRY: NodeControl
NODE_CONTROL_SKIP: NodeControl
NODE_CONTROL_COMPLETE: NodeControl

class FactValue(_message.Message):
    __slots__ = ("text", "number", "flag", "real")
    TEXT_FIELD_NUMBER: _ClassVar[int]
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    FLAG_FIELD_NUMBER: _ClassVar[int]
    REAL_FIELD_NUMBER: _ClassVar[int]
    text: str
    number: int
    flag: bool
    real: float
    def __init__(self, text: _Optional[str] = ..., number: _Optional[int] = ..., flag: _Optional[bool] = ..., real: _Optional[float] = ...) -> None: ...

class Edge(_message.Message):
    __slots__ = ("node", "on")
    NODE_FIELD_NUMBER: _ClassVar[int]
    ON_FIELD_NUMBER: _ClassVar[int]
    node: str
    on: EdgeKind
    def __init__(self, node: _Optional[str] = ..., on: _Optional[_Union[EdgeKind, str]] = ...) -> None: ...

class Condition(_message.Message):
    __slots__ = ("fact", "all", "any")
    class Combined(_message.Message):
        __slots__ = ("of",)
        OF_FIELD_NUMBER: _ClassVar[int]
        of: _containers.RepeatedCompositeFieldContainer[Condition]
        def __init__(self, of: _Optional[_Iterable[_Union[Condition, _Mapping]]] = ...) -> None: ...
    class Fact(_message.Message):
        __slots__ = ("node", "name", "comparison", "value")
        NODE_FIELD_NUMBER: _ClassVar[int]
        NAME_FIELD_NUMBER: _ClassVar[int]
        COMPARISON_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        node: str
        name: str
        comparison: Comparison
        value: FactValue
        def __init__(self, node: _Optional[str] = ..., name: _Optional[str] = ..., comparison: _Optional[_Union[Comparison, str]] = ..., value: _Optional[_Union[FactValue, _Mapping]] = ...) -> None: ...
    FACT_FIELD_NUMBER: _ClassVar[int]
    ALL_FIELD_NUMBER: _ClassVar[int]
    ANY_FIELD_NUMBER: _ClassVar[int]
    NOT_FIELD_NUMBER: _ClassVar[int]
    fact: Condition.Fact
    all: Condition.Combined
    any: Condition.Combined
    def __init__(self, fact: _Optional[_Union[Condition.Fact, _Mapping]] = ..., all: _Optional[_Union[Condition.Combined, _Mapping]] = ..., any: _Optional[_Union[Condition.Combined, _Mapping]] = ..., **kwargs) -> None: ...

class TaskNode(_message.Message):
    __slots__ = ("task",)
    TASK_FIELD_NUMBER: _ClassVar[int]
    task: _task_spec_pb2.TaskSpec
    def __init__(self, task: _Optional[_Union[_task_spec_pb2.TaskSpec, _Mapping]] = ...) -> None: ...

class ApprovalNode(_message.Message):
    __slots__ = ("roles", "quorum", "timeout_ms", "on_timeout", "answer_schema", "starter_may_decide", "question")
    ROLES_FIELD_NUMBER: _ClassVar[int]
    QUORUM_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    ON_TIMEOUT_FIELD_NUMBER: _ClassVar[int]
    ANSWER_SCHEMA_FIELD_NUMBER: _ClassVar[int]
    STARTER_MAY_DECIDE_FIELD_NUMBER: _ClassVar[int]
    QUESTION_FIELD_NUMBER: _ClassVar[int]
    roles: _containers.RepeatedScalarFieldContainer[str]
    quorum: int
    timeout_ms: int
    on_timeout: OnTimeout
    answer_schema: bytes
    starter_may_decide: bool
    question: str
    def __init__(self, roles: _Optional[_Iterable[str]] = ..., quorum: _Optional[int] = ..., timeout_ms: _Optional[int] = ..., on_timeout: _Optional[_Union[OnTimeout, str]] = ..., answer_schema: _Optional[bytes] = ..., starter_may_decide: _Optional[bool] = ..., question: _Optional[str] = ...) -> None: ...

class WaitNode(_message.Message):
    __slots__ = ("signals", "all", "timeout_ms", "on_timeout")
    SIGNALS_FIELD_NUMBER: _ClassVar[int]
    ALL_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    ON_TIMEOUT_FIELD_NUMBER: _ClassVar[int]
    signals: _containers.RepeatedScalarFieldContainer[str]
    all: bool
    timeout_ms: int
    on_timeout: OnTimeout
    def __init__(self, signals: _Optional[_Iterable[str]] = ..., all: _Optional[bool] = ..., timeout_ms: _Optional[int] = ..., on_timeout: _Optional[_Union[OnTimeout, str]] = ...) -> None: ...

class ChildNode(_message.Message):
    __slots__ = ("digest", "abandon", "limits")
    class LimitsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    ABANDON_FIELD_NUMBER: _ClassVar[int]
    LIMITS_FIELD_NUMBER: _ClassVar[int]
    digest: str
    abandon: bool
    limits: _containers.ScalarMap[str, int]
    def __init__(self, digest: _Optional[str] = ..., abandon: _Optional[bool] = ..., limits: _Optional[_Mapping[str, int]] = ...) -> None: ...

class MapList(_message.Message):
    __slots__ = ("items_of", "node", "input", "value", "flatten", "field")
    ITEMS_OF_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    INPUT_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    FLATTEN_FIELD_NUMBER: _ClassVar[int]
    FIELD_FIELD_NUMBER: _ClassVar[int]
    items_of: str
    node: str
    input: str
    value: bytes
    flatten: str
    field: str
    def __init__(self, items_of: _Optional[str] = ..., node: _Optional[str] = ..., input: _Optional[str] = ..., value: _Optional[bytes] = ..., flatten: _Optional[str] = ..., field: _Optional[str] = ...) -> None: ...

class MapSpec(_message.Message):
    __slots__ = ("over", "lists", "window", "tolerate_permille", "batch", "finish_all")
    OVER_FIELD_NUMBER: _ClassVar[int]
    LISTS_FIELD_NUMBER: _ClassVar[int]
    WINDOW_FIELD_NUMBER: _ClassVar[int]
    TOLERATE_PERMILLE_FIELD_NUMBER: _ClassVar[int]
    BATCH_FIELD_NUMBER: _ClassVar[int]
    FINISH_ALL_FIELD_NUMBER: _ClassVar[int]
    over: str
    lists: _containers.RepeatedCompositeFieldContainer[MapList]
    window: int
    tolerate_permille: int
    batch: int
    finish_all: bool
    def __init__(self, over: _Optional[str] = ..., lists: _Optional[_Iterable[_Union[MapList, _Mapping]]] = ..., window: _Optional[int] = ..., tolerate_permille: _Optional[int] = ..., batch: _Optional[int] = ..., finish_all: _Optional[bool] = ...) -> None: ...

class LoopSpec(_message.Message):
    __slots__ = ("until", "max_iterations")
    UNTIL_FIELD_NUMBER: _ClassVar[int]
    MAX_ITERATIONS_FIELD_NUMBER: _ClassVar[int]
    until: Condition
    max_iterations: int
    def __init__(self, until: _Optional[_Union[Condition, _Mapping]] = ..., max_iterations: _Optional[int] = ...) -> None: ...

class Argument(_message.Message):
    __slots__ = ("name", "node", "input", "value", "item", "fact_of", "field", "in_list", "list_index")
    NAME_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    INPUT_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    ITEM_FIELD_NUMBER: _ClassVar[int]
    FACT_OF_FIELD_NUMBER: _ClassVar[int]
    FIELD_FIELD_NUMBER: _ClassVar[int]
    IN_LIST_FIELD_NUMBER: _ClassVar[int]
    LIST_INDEX_FIELD_NUMBER: _ClassVar[int]
    name: str
    node: str
    input: str
    value: bytes
    item: bool
    fact_of: str
    field: str
    in_list: bool
    list_index: int
    def __init__(self, name: _Optional[str] = ..., node: _Optional[str] = ..., input: _Optional[str] = ..., value: _Optional[bytes] = ..., item: _Optional[bool] = ..., fact_of: _Optional[str] = ..., field: _Optional[str] = ..., in_list: _Optional[bool] = ..., list_index: _Optional[int] = ...) -> None: ...

class NodeSpec(_message.Message):
    __slots__ = ("name", "after", "join", "when", "args", "input", "task", "approve", "wait", "workflow", "map", "loop", "compensate", "computed")
    NAME_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    JOIN_FIELD_NUMBER: _ClassVar[int]
    WHEN_FIELD_NUMBER: _ClassVar[int]
    ARGS_FIELD_NUMBER: _ClassVar[int]
    INPUT_FIELD_NUMBER: _ClassVar[int]
    TASK_FIELD_NUMBER: _ClassVar[int]
    APPROVE_FIELD_NUMBER: _ClassVar[int]
    WAIT_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_FIELD_NUMBER: _ClassVar[int]
    MAP_FIELD_NUMBER: _ClassVar[int]
    LOOP_FIELD_NUMBER: _ClassVar[int]
    COMPENSATE_FIELD_NUMBER: _ClassVar[int]
    COMPUTED_FIELD_NUMBER: _ClassVar[int]
    name: str
    after: _containers.RepeatedCompositeFieldContainer[Edge]
    join: int
    when: Condition
    args: bytes
    input: _containers.RepeatedCompositeFieldContainer[Argument]
    task: TaskNode
    approve: ApprovalNode
    wait: WaitNode
    workflow: ChildNode
    map: MapSpec
    loop: LoopSpec
    compensate: TaskNode
    computed: _containers.RepeatedCompositeFieldContainer[Argument]
    def __init__(self, name: _Optional[str] = ..., after: _Optional[_Iterable[_Union[Edge, _Mapping]]] = ..., join: _Optional[int] = ..., when: _Optional[_Union[Condition, _Mapping]] = ..., args: _Optional[bytes] = ..., input: _Optional[_Iterable[_Union[Argument, _Mapping]]] = ..., task: _Optional[_Union[TaskNode, _Mapping]] = ..., approve: _Optional[_Union[ApprovalNode, _Mapping]] = ..., wait: _Optional[_Union[WaitNode, _Mapping]] = ..., workflow: _Optional[_Union[ChildNode, _Mapping]] = ..., map: _Optional[_Union[MapSpec, _Mapping]] = ..., loop: _Optional[_Union[LoopSpec, _Mapping]] = ..., compensate: _Optional[_Union[TaskNode, _Mapping]] = ..., computed: _Optional[_Iterable[_Union[Argument, _Mapping]]] = ...) -> None: ...

class WorkflowKeys(_message.Message):
    __slots__ = ("computed", "concurrency_limit", "concurrency_strategy")
    COMPUTED_FIELD_NUMBER: _ClassVar[int]
    CONCURRENCY_LIMIT_FIELD_NUMBER: _ClassVar[int]
    CONCURRENCY_STRATEGY_FIELD_NUMBER: _ClassVar[int]
    computed: _containers.RepeatedCompositeFieldContainer[Argument]
    concurrency_limit: int
    concurrency_strategy: _scheduling_pb2.ConcurrencyStrategy
    def __init__(self, computed: _Optional[_Iterable[_Union[Argument, _Mapping]]] = ..., concurrency_limit: _Optional[int] = ..., concurrency_strategy: _Optional[_Union[_scheduling_pb2.ConcurrencyStrategy, str]] = ...) -> None: ...

class Guards(_message.Message):
    __slots__ = ("max_tasks", "max_depth", "max_repeats")
    MAX_TASKS_FIELD_NUMBER: _ClassVar[int]
    MAX_DEPTH_FIELD_NUMBER: _ClassVar[int]
    MAX_REPEATS_FIELD_NUMBER: _ClassVar[int]
    max_tasks: int
    max_depth: int
    max_repeats: int
    def __init__(self, max_tasks: _Optional[int] = ..., max_depth: _Optional[int] = ..., max_repeats: _Optional[int] = ...) -> None: ...

class WorkflowDefinition(_message.Message):
    __slots__ = ("name", "deadline_ms", "guards", "nodes", "output", "input_schema", "on_failure", "on_exit", "keep_children", "keys")
    NAME_FIELD_NUMBER: _ClassVar[int]
    DEADLINE_MS_FIELD_NUMBER: _ClassVar[int]
    GUARDS_FIELD_NUMBER: _ClassVar[int]
    NODES_FIELD_NUMBER: _ClassVar[int]
    OUTPUT_FIELD_NUMBER: _ClassVar[int]
    INPUT_SCHEMA_FIELD_NUMBER: _ClassVar[int]
    ON_FAILURE_FIELD_NUMBER: _ClassVar[int]
    ON_EXIT_FIELD_NUMBER: _ClassVar[int]
    KEEP_CHILDREN_FIELD_NUMBER: _ClassVar[int]
    KEYS_FIELD_NUMBER: _ClassVar[int]
    name: str
    deadline_ms: int
    guards: Guards
    nodes: _containers.RepeatedCompositeFieldContainer[NodeSpec]
    output: str
    input_schema: bytes
    on_failure: TaskNode
    on_exit: TaskNode
    keep_children: bool
    keys: WorkflowKeys
    def __init__(self, name: _Optional[str] = ..., deadline_ms: _Optional[int] = ..., guards: _Optional[_Union[Guards, _Mapping]] = ..., nodes: _Optional[_Iterable[_Union[NodeSpec, _Mapping]]] = ..., output: _Optional[str] = ..., input_schema: _Optional[bytes] = ..., on_failure: _Optional[_Union[TaskNode, _Mapping]] = ..., on_exit: _Optional[_Union[TaskNode, _Mapping]] = ..., keep_children: _Optional[bool] = ..., keys: _Optional[_Union[WorkflowKeys, _Mapping]] = ...) -> None: ...

class MapItem(_message.Message):
    __slots__ = ("payload", "fairness_key", "limits")
    class LimitsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    PAYLOAD_FIELD_NUMBER: _ClassVar[int]
    FAIRNESS_KEY_FIELD_NUMBER: _ClassVar[int]
    LIMITS_FIELD_NUMBER: _ClassVar[int]
    payload: bytes
    fairness_key: str
    limits: _containers.ScalarMap[str, int]
    def __init__(self, payload: _Optional[bytes] = ..., fairness_key: _Optional[str] = ..., limits: _Optional[_Mapping[str, int]] = ...) -> None: ...

class WorkflowSignal(_message.Message):
    __slots__ = ("name", "value", "id")
    NAME_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    name: str
    value: bytes
    id: str
    def __init__(self, name: _Optional[str] = ..., value: _Optional[bytes] = ..., id: _Optional[str] = ...) -> None: ...

class HeldLock(_message.Message):
    __slots__ = ("name", "fencing_token")
    NAME_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    name: str
    fencing_token: int
    def __init__(self, name: _Optional[str] = ..., fencing_token: _Optional[int] = ...) -> None: ...

class Commit(_message.Message):
    __slots__ = ("facts", "items", "children", "signals", "releases", "items_in_result", "messages", "acks")
    class FactsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: FactValue
        def __init__(self, key: _Optional[str] = ..., value: _Optional[_Union[FactValue, _Mapping]] = ...) -> None: ...
    FACTS_FIELD_NUMBER: _ClassVar[int]
    ITEMS_FIELD_NUMBER: _ClassVar[int]
    CHILDREN_FIELD_NUMBER: _ClassVar[int]
    SIGNALS_FIELD_NUMBER: _ClassVar[int]
    RELEASES_FIELD_NUMBER: _ClassVar[int]
    ITEMS_IN_RESULT_FIELD_NUMBER: _ClassVar[int]
    MESSAGES_FIELD_NUMBER: _ClassVar[int]
    ACKS_FIELD_NUMBER: _ClassVar[int]
    facts: _containers.MessageMap[str, FactValue]
    items: _containers.RepeatedCompositeFieldContainer[MapItem]
    children: _containers.RepeatedCompositeFieldContainer[NodeSpec]
    signals: _containers.RepeatedCompositeFieldContainer[WorkflowSignal]
    releases: _containers.RepeatedCompositeFieldContainer[HeldLock]
    items_in_result: bool
    messages: _containers.RepeatedCompositeFieldContainer[_topic_pb2.NewMessage]
    acks: _containers.RepeatedCompositeFieldContainer[CommittedAck]
    def __init__(self, facts: _Optional[_Mapping[str, FactValue]] = ..., items: _Optional[_Iterable[_Union[MapItem, _Mapping]]] = ..., children: _Optional[_Iterable[_Union[NodeSpec, _Mapping]]] = ..., signals: _Optional[_Iterable[_Union[WorkflowSignal, _Mapping]]] = ..., releases: _Optional[_Iterable[_Union[HeldLock, _Mapping]]] = ..., items_in_result: _Optional[bool] = ..., messages: _Optional[_Iterable[_Union[_topic_pb2.NewMessage, _Mapping]]] = ..., acks: _Optional[_Iterable[_Union[CommittedAck, _Mapping]]] = ...) -> None: ...

class CommittedAck(_message.Message):
    __slots__ = ("topic", "subscription", "offset", "token")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    SUBSCRIPTION_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    topic: str
    subscription: str
    offset: int
    token: int
    def __init__(self, topic: _Optional[str] = ..., subscription: _Optional[str] = ..., offset: _Optional[int] = ..., token: _Optional[int] = ...) -> None: ...

class NodeInput(_message.Message):
    __slots__ = ("node", "count", "results", "left_out", "is_list")
    NODE_FIELD_NUMBER: _ClassVar[int]
    COUNT_FIELD_NUMBER: _ClassVar[int]
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    LEFT_OUT_FIELD_NUMBER: _ClassVar[int]
    IS_LIST_FIELD_NUMBER: _ClassVar[int]
    node: str
    count: int
    results: _containers.RepeatedCompositeFieldContainer[NodeResult]
    left_out: bool
    is_list: bool
    def __init__(self, node: _Optional[str] = ..., count: _Optional[int] = ..., results: _Optional[_Iterable[_Union[NodeResult, _Mapping]]] = ..., left_out: _Optional[bool] = ..., is_list: _Optional[bool] = ...) -> None: ...

class WorkflowPart(_message.Message):
    __slots__ = ("workflow_id", "node", "index", "iteration", "items", "inputs", "compensates", "arguments", "workflow_input", "is_value", "limits_around", "is_handler", "items_wanted", "warnings")
    WORKFLOW_ID_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    ITERATION_FIELD_NUMBER: _ClassVar[int]
    ITEMS_FIELD_NUMBER: _ClassVar[int]
    INPUTS_FIELD_NUMBER: _ClassVar[int]
    COMPENSATES_FIELD_NUMBER: _ClassVar[int]
    ARGUMENTS_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_INPUT_FIELD_NUMBER: _ClassVar[int]
    IS_VALUE_FIELD_NUMBER: _ClassVar[int]
    LIMITS_AROUND_FIELD_NUMBER: _ClassVar[int]
    IS_HANDLER_FIELD_NUMBER: _ClassVar[int]
    ITEMS_WANTED_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    workflow_id: str
    node: str
    index: int
    iteration: int
    items: _containers.RepeatedScalarFieldContainer[bytes]
    inputs: _containers.RepeatedCompositeFieldContainer[NodeInput]
    compensates: bool
    arguments: _containers.RepeatedCompositeFieldContainer[Argument]
    workflow_input: bytes
    is_value: bool
    limits_around: _containers.RepeatedScalarFieldContainer[str]
    is_handler: bool
    items_wanted: bool
    warnings: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, workflow_id: _Optional[str] = ..., node: _Optional[str] = ..., index: _Optional[int] = ..., iteration: _Optional[int] = ..., items: _Optional[_Iterable[bytes]] = ..., inputs: _Optional[_Iterable[_Union[NodeInput, _Mapping]]] = ..., compensates: _Optional[bool] = ..., arguments: _Optional[_Iterable[_Union[Argument, _Mapping]]] = ..., workflow_input: _Optional[bytes] = ..., is_value: _Optional[bool] = ..., limits_around: _Optional[_Iterable[str]] = ..., is_handler: _Optional[bool] = ..., items_wanted: _Optional[bool] = ..., warnings: _Optional[_Iterable[str]] = ...) -> None: ...

class WorkflowNode(_message.Message):
    __slots__ = ("name", "state", "task_ids", "attempts", "facts", "error", "total", "done", "failed", "live", "workflow_id", "iteration", "after", "join", "kind", "added_by", "asks", "decisions", "quorum", "question", "request_id", "cancelled")
    class FactsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: FactValue
        def __init__(self, key: _Optional[str] = ..., value: _Optional[_Union[FactValue, _Mapping]] = ...) -> None: ...
    class DecisionsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: bool
        def __init__(self, key: _Optional[str] = ..., value: _Optional[bool] = ...) -> None: ...
    NAME_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    TASK_IDS_FIELD_NUMBER: _ClassVar[int]
    ATTEMPTS_FIELD_NUMBER: _ClassVar[int]
    FACTS_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    TOTAL_FIELD_NUMBER: _ClassVar[int]
    DONE_FIELD_NUMBER: _ClassVar[int]
    FAILED_FIELD_NUMBER: _ClassVar[int]
    LIVE_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_ID_FIELD_NUMBER: _ClassVar[int]
    ITERATION_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    JOIN_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    ADDED_BY_FIELD_NUMBER: _ClassVar[int]
    ASKS_FIELD_NUMBER: _ClassVar[int]
    DECISIONS_FIELD_NUMBER: _ClassVar[int]
    QUORUM_FIELD_NUMBER: _ClassVar[int]
    QUESTION_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    CANCELLED_FIELD_NUMBER: _ClassVar[int]
    name: str
    state: NodeState
    task_ids: _containers.RepeatedScalarFieldContainer[str]
    attempts: int
    facts: _containers.MessageMap[str, FactValue]
    error: str
    total: int
    done: int
    failed: int
    live: int
    workflow_id: str
    iteration: int
    after: _containers.RepeatedCompositeFieldContainer[Edge]
    join: int
    kind: str
    added_by: str
    asks: int
    decisions: _containers.ScalarMap[str, bool]
    quorum: int
    question: str
    request_id: int
    cancelled: int
    def __init__(self, name: _Optional[str] = ..., state: _Optional[_Union[NodeState, str]] = ..., task_ids: _Optional[_Iterable[str]] = ..., attempts: _Optional[int] = ..., facts: _Optional[_Mapping[str, FactValue]] = ..., error: _Optional[str] = ..., total: _Optional[int] = ..., done: _Optional[int] = ..., failed: _Optional[int] = ..., live: _Optional[int] = ..., workflow_id: _Optional[str] = ..., iteration: _Optional[int] = ..., after: _Optional[_Iterable[_Union[Edge, _Mapping]]] = ..., join: _Optional[int] = ..., kind: _Optional[str] = ..., added_by: _Optional[str] = ..., asks: _Optional[int] = ..., decisions: _Optional[_Mapping[str, bool]] = ..., quorum: _Optional[int] = ..., question: _Optional[str] = ..., request_id: _Optional[int] = ..., cancelled: _Optional[int] = ...) -> None: ...

class WorkflowInfo(_message.Message):
    __slots__ = ("id", "name", "digest", "state", "nodes", "result", "error", "started_unix_ms", "ended_unix_ms", "deadline_unix_ms", "parent_id", "started_by", "attributes", "create_revision", "mod_revision", "output", "has_results", "version", "no_result", "node_count", "nodes_ended", "handlers", "concurrency_key", "fairness_key", "queued", "blocks_key", "input", "forked_from", "forked_at", "resumes", "stuck", "trace_id")
    class AttributesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: FactValue
        def __init__(self, key: _Optional[str] = ..., value: _Optional[_Union[FactValue, _Mapping]] = ...) -> None: ...
    ID_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    NODES_FIELD_NUMBER: _ClassVar[int]
    RESULT_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    STARTED_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    ENDED_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    DEADLINE_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    PARENT_ID_FIELD_NUMBER: _ClassVar[int]
    STARTED_BY_FIELD_NUMBER: _ClassVar[int]
    ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    CREATE_REVISION_FIELD_NUMBER: _ClassVar[int]
    MOD_REVISION_FIELD_NUMBER: _ClassVar[int]
    OUTPUT_FIELD_NUMBER: _ClassVar[int]
    HAS_RESULTS_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    NO_RESULT_FIELD_NUMBER: _ClassVar[int]
    NODE_COUNT_FIELD_NUMBER: _ClassVar[int]
    NODES_ENDED_FIELD_NUMBER: _ClassVar[int]
    HANDLERS_FIELD_NUMBER: _ClassVar[int]
    CONCURRENCY_KEY_FIELD_NUMBER: _ClassVar[int]
    FAIRNESS_KEY_FIELD_NUMBER: _ClassVar[int]
    QUEUED_FIELD_NUMBER: _ClassVar[int]
    BLOCKS_KEY_FIELD_NUMBER: _ClassVar[int]
    INPUT_FIELD_NUMBER: _ClassVar[int]
    FORKED_FROM_FIELD_NUMBER: _ClassVar[int]
    FORKED_AT_FIELD_NUMBER: _ClassVar[int]
    RESUMES_FIELD_NUMBER: _ClassVar[int]
    STUCK_FIELD_NUMBER: _ClassVar[int]
    TRACE_ID_FIELD_NUMBER: _ClassVar[int]
    id: str
    name: str
    digest: str
    state: WorkflowState
    nodes: _containers.RepeatedCompositeFieldContainer[WorkflowNode]
    result: bytes
    error: str
    started_unix_ms: int
    ended_unix_ms: int
    deadline_unix_ms: int
    parent_id: str
    started_by: str
    attributes: _containers.MessageMap[str, FactValue]
    create_revision: int
    mod_revision: int
    output: str
    has_results: bool
    version: str
    no_result: str
    node_count: int
    nodes_ended: int
    handlers: _containers.RepeatedCompositeFieldContainer[WorkflowNode]
    concurrency_key: str
    fairness_key: str
    queued: bool
    blocks_key: bool
    input: bytes
    forked_from: str
    forked_at: str
    resumes: int
    stuck: str
    trace_id: str
    def __init__(self, id: _Optional[str] = ..., name: _Optional[str] = ..., digest: _Optional[str] = ..., state: _Optional[_Union[WorkflowState, str]] = ..., nodes: _Optional[_Iterable[_Union[WorkflowNode, _Mapping]]] = ..., result: _Optional[bytes] = ..., error: _Optional[str] = ..., started_unix_ms: _Optional[int] = ..., ended_unix_ms: _Optional[int] = ..., deadline_unix_ms: _Optional[int] = ..., parent_id: _Optional[str] = ..., started_by: _Optional[str] = ..., attributes: _Optional[_Mapping[str, FactValue]] = ..., create_revision: _Optional[int] = ..., mod_revision: _Optional[int] = ..., output: _Optional[str] = ..., has_results: _Optional[bool] = ..., version: _Optional[str] = ..., no_result: _Optional[str] = ..., node_count: _Optional[int] = ..., nodes_ended: _Optional[int] = ..., handlers: _Optional[_Iterable[_Union[WorkflowNode, _Mapping]]] = ..., concurrency_key: _Optional[str] = ..., fairness_key: _Optional[str] = ..., queued: _Optional[bool] = ..., blocks_key: _Optional[bool] = ..., input: _Optional[bytes] = ..., forked_from: _Optional[str] = ..., forked_at: _Optional[str] = ..., resumes: _Optional[int] = ..., stuck: _Optional[str] = ..., trace_id: _Optional[str] = ...) -> None: ...

class PutDefinitionRequest(_message.Message):
    __slots__ = ("header", "definition", "is_spared")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    DEFINITION_FIELD_NUMBER: _ClassVar[int]
    IS_SPARED_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    definition: WorkflowDefinition
    is_spared: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., definition: _Optional[_Union[WorkflowDefinition, _Mapping]] = ..., is_spared: _Optional[bool] = ...) -> None: ...

class PutDefinitionResponse(_message.Message):
    __slots__ = ("header", "digest", "version")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    digest: str
    version: int
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., digest: _Optional[str] = ..., version: _Optional[int] = ...) -> None: ...

class DefinitionInfo(_message.Message):
    __slots__ = ("name", "version", "digest", "running", "create_revision")
    NAME_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    RUNNING_FIELD_NUMBER: _ClassVar[int]
    CREATE_REVISION_FIELD_NUMBER: _ClassVar[int]
    name: str
    version: int
    digest: str
    running: int
    create_revision: int
    def __init__(self, name: _Optional[str] = ..., version: _Optional[int] = ..., digest: _Optional[str] = ..., running: _Optional[int] = ..., create_revision: _Optional[int] = ...) -> None: ...

class GetDefinitionRequest(_message.Message):
    __slots__ = ("definition",)
    DEFINITION_FIELD_NUMBER: _ClassVar[int]
    definition: str
    def __init__(self, definition: _Optional[str] = ...) -> None: ...

class GetDefinitionResponse(_message.Message):
    __slots__ = ("header", "info", "definition")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    INFO_FIELD_NUMBER: _ClassVar[int]
    DEFINITION_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    info: DefinitionInfo
    definition: WorkflowDefinition
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., info: _Optional[_Union[DefinitionInfo, _Mapping]] = ..., definition: _Optional[_Union[WorkflowDefinition, _Mapping]] = ...) -> None: ...

class ListDefinitionsRequest(_message.Message):
    __slots__ = ("limit", "after_name")
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    AFTER_NAME_FIELD_NUMBER: _ClassVar[int]
    limit: int
    after_name: str
    def __init__(self, limit: _Optional[int] = ..., after_name: _Optional[str] = ...) -> None: ...

class ListDefinitionsResponse(_message.Message):
    __slots__ = ("header", "definitions", "more")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    DEFINITIONS_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    definitions: _containers.RepeatedCompositeFieldContainer[DefinitionInfo]
    more: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., definitions: _Optional[_Iterable[_Union[DefinitionInfo, _Mapping]]] = ..., more: _Optional[bool] = ...) -> None: ...

class DeleteDefinitionRequest(_message.Message):
    __slots__ = ("header", "digest")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    digest: str
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., digest: _Optional[str] = ...) -> None: ...

class DeleteDefinitionResponse(_message.Message):
    __slots__ = ("header",)
    HEADER_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ...) -> None: ...

class StartWorkflowRequest(_message.Message):
    __slots__ = ("header", "id", "definition", "input", "attributes", "retention_ms", "version", "parent", "trace")
    class AttributesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: FactValue
        def __init__(self, key: _Optional[str] = ..., value: _Optional[_Union[FactValue, _Mapping]] = ...) -> None: ...
    HEADER_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    DEFINITION_FIELD_NUMBER: _ClassVar[int]
    INPUT_FIELD_NUMBER: _ClassVar[int]
    ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    RETENTION_MS_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    PARENT_FIELD_NUMBER: _ClassVar[int]
    TRACE_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    id: str
    definition: str
    input: bytes
    attributes: _containers.MessageMap[str, FactValue]
    retention_ms: int
    version: _deployment_pb2.AppVersion
    parent: _task_spec_pb2.Parent
    trace: _common_pb2.TraceContext
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., id: _Optional[str] = ..., definition: _Optional[str] = ..., input: _Optional[bytes] = ..., attributes: _Optional[_Mapping[str, FactValue]] = ..., retention_ms: _Optional[int] = ..., version: _Optional[_Union[_deployment_pb2.AppVersion, _Mapping]] = ..., parent: _Optional[_Union[_task_spec_pb2.Parent, _Mapping]] = ..., trace: _Optional[_Union[_common_pb2.TraceContext, _Mapping]] = ...) -> None: ...

class StartWorkflowResponse(_message.Message):
    __slots__ = ("header", "id", "existed", "warning", "create_revision")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    EXISTED_FIELD_NUMBER: _ClassVar[int]
    WARNING_FIELD_NUMBER: _ClassVar[int]
    CREATE_REVISION_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    id: str
    existed: bool
    warning: str
    create_revision: int
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., id: _Optional[str] = ..., existed: _Optional[bool] = ..., warning: _Optional[str] = ..., create_revision: _Optional[int] = ...) -> None: ...

class GetWorkflowRequest(_message.Message):
    __slots__ = ("id", "without_nodes", "after_node", "limit", "accept_pointers")
    ID_FIELD_NUMBER: _ClassVar[int]
    WITHOUT_NODES_FIELD_NUMBER: _ClassVar[int]
    AFTER_NODE_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    ACCEPT_POINTERS_FIELD_NUMBER: _ClassVar[int]
    id: str
    without_nodes: bool
    after_node: str
    limit: int
    accept_pointers: bool
    def __init__(self, id: _Optional[str] = ..., without_nodes: _Optional[bool] = ..., after_node: _Optional[str] = ..., limit: _Optional[int] = ..., accept_pointers: _Optional[bool] = ...) -> None: ...

class GetWorkflowResponse(_message.Message):
    __slots__ = ("header", "workflow", "more_nodes")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_FIELD_NUMBER: _ClassVar[int]
    MORE_NODES_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    workflow: WorkflowInfo
    more_nodes: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., workflow: _Optional[_Union[WorkflowInfo, _Mapping]] = ..., more_nodes: _Optional[bool] = ...) -> None: ...

class WaitWorkflowRequest(_message.Message):
    __slots__ = ("id", "after_revision", "wait_ms", "without_nodes", "for_handlers", "accept_pointers")
    ID_FIELD_NUMBER: _ClassVar[int]
    AFTER_REVISION_FIELD_NUMBER: _ClassVar[int]
    WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    WITHOUT_NODES_FIELD_NUMBER: _ClassVar[int]
    FOR_HANDLERS_FIELD_NUMBER: _ClassVar[int]
    ACCEPT_POINTERS_FIELD_NUMBER: _ClassVar[int]
    id: str
    after_revision: int
    wait_ms: int
    without_nodes: bool
    for_handlers: bool
    accept_pointers: bool
    def __init__(self, id: _Optional[str] = ..., after_revision: _Optional[int] = ..., wait_ms: _Optional[int] = ..., without_nodes: _Optional[bool] = ..., for_handlers: _Optional[bool] = ..., accept_pointers: _Optional[bool] = ...) -> None: ...

class FactRange(_message.Message):
    __slots__ = ("low", "high")
    LOW_FIELD_NUMBER: _ClassVar[int]
    HIGH_FIELD_NUMBER: _ClassVar[int]
    low: FactValue
    high: FactValue
    def __init__(self, low: _Optional[_Union[FactValue, _Mapping]] = ..., high: _Optional[_Union[FactValue, _Mapping]] = ...) -> None: ...

class ListWorkflowsRequest(_message.Message):
    __slots__ = ("name", "state", "attributes", "limit", "before_revision", "ranges", "states", "error", "since_unix_ms", "until_unix_ms", "ids")
    class AttributesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: FactValue
        def __init__(self, key: _Optional[str] = ..., value: _Optional[_Union[FactValue, _Mapping]] = ...) -> None: ...
    class RangesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: FactRange
        def __init__(self, key: _Optional[str] = ..., value: _Optional[_Union[FactRange, _Mapping]] = ...) -> None: ...
    NAME_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    BEFORE_REVISION_FIELD_NUMBER: _ClassVar[int]
    RANGES_FIELD_NUMBER: _ClassVar[int]
    STATES_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    SINCE_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    UNTIL_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    IDS_FIELD_NUMBER: _ClassVar[int]
    name: str
    state: WorkflowState
    attributes: _containers.MessageMap[str, FactValue]
    limit: int
    before_revision: int
    ranges: _containers.MessageMap[str, FactRange]
    states: _containers.RepeatedScalarFieldContainer[WorkflowState]
    error: str
    since_unix_ms: int
    until_unix_ms: int
    ids: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, name: _Optional[str] = ..., state: _Optional[_Union[WorkflowState, str]] = ..., attributes: _Optional[_Mapping[str, FactValue]] = ..., limit: _Optional[int] = ..., before_revision: _Optional[int] = ..., ranges: _Optional[_Mapping[str, FactRange]] = ..., states: _Optional[_Iterable[_Union[WorkflowState, str]]] = ..., error: _Optional[str] = ..., since_unix_ms: _Optional[int] = ..., until_unix_ms: _Optional[int] = ..., ids: _Optional[_Iterable[str]] = ...) -> None: ...

class ListWorkflowsResponse(_message.Message):
    __slots__ = ("header", "workflows", "more", "filtered")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    WORKFLOWS_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    FILTERED_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    workflows: _containers.RepeatedCompositeFieldContainer[WorkflowInfo]
    more: bool
    filtered: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., workflows: _Optional[_Iterable[_Union[WorkflowInfo, _Mapping]]] = ..., more: _Optional[bool] = ..., filtered: _Optional[bool] = ...) -> None: ...

class NodeResultsRequest(_message.Message):
    __slots__ = ("id", "node", "first", "limit", "task_id", "fencing_token", "accept_pointers")
    ID_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    FIRST_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    ACCEPT_POINTERS_FIELD_NUMBER: _ClassVar[int]
    id: str
    node: str
    first: int
    limit: int
    task_id: str
    fencing_token: int
    accept_pointers: bool
    def __init__(self, id: _Optional[str] = ..., node: _Optional[str] = ..., first: _Optional[int] = ..., limit: _Optional[int] = ..., task_id: _Optional[str] = ..., fencing_token: _Optional[int] = ..., accept_pointers: _Optional[bool] = ...) -> None: ...

class NodeResult(_message.Message):
    __slots__ = ("index", "result")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    RESULT_FIELD_NUMBER: _ClassVar[int]
    index: int
    result: bytes
    def __init__(self, index: _Optional[int] = ..., result: _Optional[bytes] = ...) -> None: ...

class NodeResultsResponse(_message.Message):
    __slots__ = ("header", "results", "more")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    results: _containers.RepeatedCompositeFieldContainer[NodeResult]
    more: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., results: _Optional[_Iterable[_Union[NodeResult, _Mapping]]] = ..., more: _Optional[bool] = ...) -> None: ...

class WorkflowEvent(_message.Message):
    __slots__ = ("number", "revision", "unix_ms", "kind", "node", "actor", "token", "detail")
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    ACTOR_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    DETAIL_FIELD_NUMBER: _ClassVar[int]
    number: int
    revision: int
    unix_ms: int
    kind: str
    node: str
    actor: str
    token: int
    detail: str
    def __init__(self, number: _Optional[int] = ..., revision: _Optional[int] = ..., unix_ms: _Optional[int] = ..., kind: _Optional[str] = ..., node: _Optional[str] = ..., actor: _Optional[str] = ..., token: _Optional[int] = ..., detail: _Optional[str] = ...) -> None: ...

class HistoryRequest(_message.Message):
    __slots__ = ("id", "after_number", "limit")
    ID_FIELD_NUMBER: _ClassVar[int]
    AFTER_NUMBER_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    id: str
    after_number: int
    limit: int
    def __init__(self, id: _Optional[str] = ..., after_number: _Optional[int] = ..., limit: _Optional[int] = ...) -> None: ...

class HistoryResponse(_message.Message):
    __slots__ = ("header", "events", "more")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    EVENTS_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    events: _containers.RepeatedCompositeFieldContainer[WorkflowEvent]
    more: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., events: _Optional[_Iterable[_Union[WorkflowEvent, _Mapping]]] = ..., more: _Optional[bool] = ...) -> None: ...

class ExplainWorkflowRequest(_message.Message):
    __slots__ = ("id",)
    ID_FIELD_NUMBER: _ClassVar[int]
    id: str
    def __init__(self, id: _Optional[str] = ...) -> None: ...

class NodeReason(_message.Message):
    __slots__ = ("node", "state", "reason", "waits_for", "lead")
    NODE_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    WAITS_FOR_FIELD_NUMBER: _ClassVar[int]
    LEAD_FIELD_NUMBER: _ClassVar[int]
    node: str
    state: NodeState
    reason: str
    waits_for: _containers.RepeatedScalarFieldContainer[str]
    lead: _scheduling_pb2.Lead
    def __init__(self, node: _Optional[str] = ..., state: _Optional[_Union[NodeState, str]] = ..., reason: _Optional[str] = ..., waits_for: _Optional[_Iterable[str]] = ..., lead: _Optional[_Union[_scheduling_pb2.Lead, _Mapping]] = ...) -> None: ...

class ExplainWorkflowResponse(_message.Message):
    __slots__ = ("header", "summary", "nodes", "state", "lead")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    SUMMARY_FIELD_NUMBER: _ClassVar[int]
    NODES_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    LEAD_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    summary: str
    nodes: _containers.RepeatedCompositeFieldContainer[NodeReason]
    state: WorkflowState
    lead: _scheduling_pb2.Lead
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., summary: _Optional[str] = ..., nodes: _Optional[_Iterable[_Union[NodeReason, _Mapping]]] = ..., state: _Optional[_Union[WorkflowState, str]] = ..., lead: _Optional[_Union[_scheduling_pb2.Lead, _Mapping]] = ...) -> None: ...

class SignalWorkflowRequest(_message.Message):
    __slots__ = ("header", "id", "signal", "receipt", "expected")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    SIGNAL_FIELD_NUMBER: _ClassVar[int]
    RECEIPT_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    id: str
    signal: WorkflowSignal
    receipt: _common_pb2.Receipt
    expected: int
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., id: _Optional[str] = ..., signal: _Optional[_Union[WorkflowSignal, _Mapping]] = ..., receipt: _Optional[_Union[_common_pb2.Receipt, _Mapping]] = ..., expected: _Optional[int] = ...) -> None: ...

class SignalWorkflowResponse(_message.Message):
    __slots__ = ("header", "existed")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    EXISTED_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    existed: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., existed: _Optional[bool] = ...) -> None: ...

class DecideRequest(_message.Message):
    __slots__ = ("header", "id", "node", "approve", "answer", "by", "request_id")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    APPROVE_FIELD_NUMBER: _ClassVar[int]
    ANSWER_FIELD_NUMBER: _ClassVar[int]
    BY_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    id: str
    node: str
    approve: bool
    answer: bytes
    by: str
    request_id: int
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., id: _Optional[str] = ..., node: _Optional[str] = ..., approve: _Optional[bool] = ..., answer: _Optional[bytes] = ..., by: _Optional[str] = ..., request_id: _Optional[int] = ...) -> None: ...

class DecideResponse(_message.Message):
    __slots__ = ("header", "state")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    state: NodeState
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., state: _Optional[_Union[NodeState, str]] = ...) -> None: ...

class ControlWorkflowRequest(_message.Message):
    __slots__ = ("header", "id", "control", "reason", "grace_ms")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    CONTROL_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    GRACE_MS_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    id: str
    control: WorkflowControl
    reason: str
    grace_ms: int
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., id: _Optional[str] = ..., control: _Optional[_Union[WorkflowControl, str]] = ..., reason: _Optional[str] = ..., grace_ms: _Optional[int] = ...) -> None: ...

class ControlWorkflowResponse(_message.Message):
    __slots__ = ("header", "state")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    state: WorkflowState
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., state: _Optional[_Union[WorkflowState, str]] = ...) -> None: ...

class ControlNodeRequest(_message.Message):
    __slots__ = ("header", "id", "node", "control", "result", "facts", "reason", "items", "expected")
    class FactsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: FactValue
        def __init__(self, key: _Optional[str] = ..., value: _Optional[_Union[FactValue, _Mapping]] = ...) -> None: ...
    HEADER_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    CONTROL_FIELD_NUMBER: _ClassVar[int]
    RESULT_FIELD_NUMBER: _ClassVar[int]
    FACTS_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    ITEMS_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    id: str
    node: str
    control: NodeControl
    result: bytes
    facts: _containers.MessageMap[str, FactValue]
    reason: str
    items: _containers.RepeatedCompositeFieldContainer[MapItem]
    expected: int
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., id: _Optional[str] = ..., node: _Optional[str] = ..., control: _Optional[_Union[NodeControl, str]] = ..., result: _Optional[bytes] = ..., facts: _Optional[_Mapping[str, FactValue]] = ..., reason: _Optional[str] = ..., items: _Optional[_Iterable[_Union[MapItem, _Mapping]]] = ..., expected: _Optional[int] = ...) -> None: ...

class ControlNodeResponse(_message.Message):
    __slots__ = ("header", "state")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    state: NodeState
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., state: _Optional[_Union[NodeState, str]] = ...) -> None: ...

class RedriveWorkflowRequest(_message.Message):
    __slots__ = ("header", "id", "reason", "expected")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    id: str
    reason: str
    expected: int
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., id: _Optional[str] = ..., reason: _Optional[str] = ..., expected: _Optional[int] = ...) -> None: ...

class RedriveWorkflowResponse(_message.Message):
    __slots__ = ("header", "redriven")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    REDRIVEN_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    redriven: int
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., redriven: _Optional[int] = ...) -> None: ...

class ForkWorkflowRequest(_message.Message):
    __slots__ = ("header", "id", "node", "new_id", "input", "definition", "version", "values", "trace")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    NEW_ID_FIELD_NUMBER: _ClassVar[int]
    INPUT_FIELD_NUMBER: _ClassVar[int]
    DEFINITION_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    VALUES_FIELD_NUMBER: _ClassVar[int]
    TRACE_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    id: str
    node: str
    new_id: str
    input: bytes
    definition: str
    version: _deployment_pb2.AppVersion
    values: _containers.RepeatedScalarFieldContainer[bytes]
    trace: _common_pb2.TraceContext
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., id: _Optional[str] = ..., node: _Optional[str] = ..., new_id: _Optional[str] = ..., input: _Optional[bytes] = ..., definition: _Optional[str] = ..., version: _Optional[_Union[_deployment_pb2.AppVersion, _Mapping]] = ..., values: _Optional[_Iterable[bytes]] = ..., trace: _Optional[_Union[_common_pb2.TraceContext, _Mapping]] = ...) -> None: ...

class SupplyValuesRequest(_message.Message):
    __slots__ = ("workflow", "kind", "node", "at", "values", "task", "is_lost")
    WORKFLOW_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    AT_FIELD_NUMBER: _ClassVar[int]
    VALUES_FIELD_NUMBER: _ClassVar[int]
    TASK_FIELD_NUMBER: _ClassVar[int]
    IS_LOST_FIELD_NUMBER: _ClassVar[int]
    workflow: int
    kind: int
    node: int
    at: int
    values: _containers.RepeatedScalarFieldContainer[bytes]
    task: int
    is_lost: bool
    def __init__(self, workflow: _Optional[int] = ..., kind: _Optional[int] = ..., node: _Optional[int] = ..., at: _Optional[int] = ..., values: _Optional[_Iterable[bytes]] = ..., task: _Optional[int] = ..., is_lost: _Optional[bool] = ...) -> None: ...

class SupplyValuesResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListApprovalsRequest(_message.Message):
    __slots__ = ("name", "limit", "next_revision", "next_place", "decidable", "workflow_id")
    NAME_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    NEXT_REVISION_FIELD_NUMBER: _ClassVar[int]
    NEXT_PLACE_FIELD_NUMBER: _ClassVar[int]
    DECIDABLE_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_ID_FIELD_NUMBER: _ClassVar[int]
    name: str
    limit: int
    next_revision: int
    next_place: int
    decidable: bool
    workflow_id: str
    def __init__(self, name: _Optional[str] = ..., limit: _Optional[int] = ..., next_revision: _Optional[int] = ..., next_place: _Optional[int] = ..., decidable: _Optional[bool] = ..., workflow_id: _Optional[str] = ...) -> None: ...

class PendingDecision(_message.Message):
    __slots__ = ("workflow_id", "name", "node", "kind", "question", "since_unix_ms", "due_unix_ms", "roles", "quorum", "approved_by", "request_id", "cannot_decide", "answer_schema")
    WORKFLOW_ID_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    QUESTION_FIELD_NUMBER: _ClassVar[int]
    SINCE_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    DUE_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    ROLES_FIELD_NUMBER: _ClassVar[int]
    QUORUM_FIELD_NUMBER: _ClassVar[int]
    APPROVED_BY_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    CANNOT_DECIDE_FIELD_NUMBER: _ClassVar[int]
    ANSWER_SCHEMA_FIELD_NUMBER: _ClassVar[int]
    workflow_id: str
    name: str
    node: str
    kind: str
    question: str
    since_unix_ms: int
    due_unix_ms: int
    roles: _containers.RepeatedScalarFieldContainer[str]
    quorum: int
    approved_by: _containers.RepeatedScalarFieldContainer[str]
    request_id: int
    cannot_decide: str
    answer_schema: str
    def __init__(self, workflow_id: _Optional[str] = ..., name: _Optional[str] = ..., node: _Optional[str] = ..., kind: _Optional[str] = ..., question: _Optional[str] = ..., since_unix_ms: _Optional[int] = ..., due_unix_ms: _Optional[int] = ..., roles: _Optional[_Iterable[str]] = ..., quorum: _Optional[int] = ..., approved_by: _Optional[_Iterable[str]] = ..., request_id: _Optional[int] = ..., cannot_decide: _Optional[str] = ..., answer_schema: _Optional[str] = ...) -> None: ...

class ListApprovalsResponse(_message.Message):
    __slots__ = ("header", "pending", "next_revision", "next_place", "knows_filters")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    PENDING_FIELD_NUMBER: _ClassVar[int]
    NEXT_REVISION_FIELD_NUMBER: _ClassVar[int]
    NEXT_PLACE_FIELD_NUMBER: _ClassVar[int]
    KNOWS_FILTERS_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    pending: _containers.RepeatedCompositeFieldContainer[PendingDecision]
    next_revision: int
    next_place: int
    knows_filters: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., pending: _Optional[_Iterable[_Union[PendingDecision, _Mapping]]] = ..., next_revision: _Optional[int] = ..., next_place: _Optional[int] = ..., knows_filters: _Optional[bool] = ...) -> None: ...

class UpgradeWorkflowRequest(_message.Message):
    __slots__ = ("header", "id", "definition", "version")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    DEFINITION_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    id: str
    definition: str
    version: _deployment_pb2.AppVersion
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., id: _Optional[str] = ..., definition: _Optional[str] = ..., version: _Optional[_Union[_deployment_pb2.AppVersion, _Mapping]] = ...) -> None: ...

class UpgradeWorkflowResponse(_message.Message):
    __slots__ = ("header", "digest")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    digest: str
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., digest: _Optional[str] = ...) -> None: ...
