"""The types that users of the client see. Times are integer milliseconds, and payloads are bytes.
Revisions and fencing tokens are positive integers that only grow.

The types of which there is one for every task are named tuples, because a frozen data class takes
ten times as long."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Mapping, Sequence
from dataclasses import MISSING, Field, dataclass, field, fields
from enum import IntEnum
from types import MappingProxyType
from typing import Any, Literal, NamedTuple, TypedDict, TypeVar

from coord.client.durations import Duration, Share
from coord.client.family_types import NO_RELATIVES, Relatives
from coord.client.journal_types import Handover
from coord.client.scheduling_types import Blocker
from coord.client.transport.errors import CoordError
from coord.pb.workflow_pb2 import WorkflowPart

F = TypeVar("F", bound=Callable[..., Any])


class TaskState(IntEnum):
    """The state of a task. The numbers are those of coord.v1.TaskState."""

    UNKNOWN = 0
    SCHEDULED = 1
    READY = 2
    CLAIMED = 3
    COMPLETED = 4
    DEAD = 5
    CANCELLED = 6
    SUSPENDED = 7

    def __str__(self) -> str:
        return self.name.lower()

    def __format__(self, form: str) -> str:
        return format(str(self), form)

    @property
    def finished(self) -> bool:
        """True if the task has ended: it does not change any more unless somebody retries it."""
        return self in (TaskState.COMPLETED, TaskState.DEAD, TaskState.CANCELLED)

    @classmethod
    def _missing_(cls, value: object) -> TaskState:
        return cls.UNKNOWN  # a newer node may know more states than this client


class OnExhausted(IntEnum):
    """The fate of a task whose attempts or lost leases are used up."""

    DEAD = 0
    PAUSE = 1
    """Its queue is paused, and the task waits there with fresh attempts until you resume it."""
    ASK = 2
    """It is dead, and its workflow waits until you retry, skip or complete its node."""


class PayloadForm(IntEnum):
    """How the payload of a task holds the arguments of its function."""

    UNSPECIFIED = 0
    """The worker infers it from the payload and the function's signature."""
    SINGLE = 1
    """The payload is one argument."""
    NAMED = 2
    """The payload is a JSON object of arguments by name."""
    NONE = 3
    """The task has no arguments, whatever its payload is."""


class ConcurrencyStrategy(IntEnum):
    """The fate of a new task, or of others, while as many tasks of its concurrency key are
    unfinished as may run at a time."""

    QUEUE = 0
    """The new task waits."""
    CANCEL_NEWEST = 1
    """The new task is cancelled at once. Its submit succeeds."""
    CANCEL_OLDEST = 2
    """The oldest of the others is cancelled, whether it runs or waits."""
    REPLACE = 3
    """All that wait are cancelled, also if the key has room. Those that run go on."""
    ORDERED = 4
    """The new task waits until the older ones have finished, including their retries and waits."""
    ORDERED_BLOCKING = 5
    """The same, but a dead task blocks the key until it is retried or cancelled."""


class ErrorClass(IntEnum):
    """The kind of error that has ended an attempt."""

    PERMANENT = 1
    """Another attempt would fail alike: the task is dead at once."""
    TRANSIENT = 2
    """Something that the task calls has failed: breakers count it, and the task is tried again."""
    OVERLOAD = 3
    """Something that the task calls had too much to do: as TRANSIENT, but the attempt does not
    count."""


@dataclass(frozen=True, slots=True)
class TaskSpec:
    """One task to submit. Zero in a number field means the cluster's default. All fields but
    `queue` and `payload` are options (see `TaskOptions`)."""

    queue: str
    payload: bytes = b""
    priority: int = 0  # larger is sooner
    idempotency_key: str = ""  # a second submit with the same key returns the first task
    type: str = ""  # the handler that is meant
    delay_ms: int = 0
    not_before_unix_ms: int = 0
    max_attempts: int = 0
    backoff_initial_ms: int = 0
    backoff_max_ms: int = 0
    backoff_multiplier_permille: int = 0  # 2000 doubles
    attempt_timeout_ms: int = 0
    progress_timeout_ms: int = 0
    total_timeout_ms: int = 0
    retention_ms: int = 0
    labels: Mapping[str, str] = field(default_factory=dict)
    max_lost_leases: int = 0  # workers that may be lost with the task before it is dead
    schedule_to_start_timeout_ms: int = 0  # from ready to taken
    retry_jitter_permille: int = 0  # how much longer a wait between attempts may be
    on_exhausted: int = 0  # an OnExhausted
    requires: Sequence[str] = ()  # conditions on the worker's labels: "gpu=a100", "zone!=eu"
    resources: Mapping[str, int] = field(default_factory=dict)  # taken of the worker: {"gpu": 1}
    limits: Mapping[str, int] = field(default_factory=dict)  # its cost of named limits
    concurrency_key: str = ""  # so many tasks of the queue with this key run at a time:
    concurrency_limit: int = 0  # 0 = 1 if there is a key
    fairness_key: str = ""  # the tenant on whose account the task is handed out
    deadline_ms: int = 0  # when it should be done, for queues with the order DEADLINE
    weight: int = 0  # for queues with the order COST, which hand out
    size: int = 0  # the smallest weight + size / speed first
    concurrency_strategy: int | str = 0  # a ConcurrencyStrategy, or its name: "ordered"
    affinity_key: str = ""  # tasks with the same key go to the same worker; it is waited for
    affinity_wait_ms: int = 0  # so long at most, then any worker may take the task; 0 = 3000
    payload_form: int = field(default=0, compare=False)  # a PayloadForm

    @classmethod
    def of(cls, queue: str, payload: bytes, options: TaskOptions) -> TaskSpec:
        """Return a task with these options. None stands for the default."""
        given: dict[str, Any] = {**options}
        if None in given.values():
            given = {name: value for name, value in given.items() if value is not None}
        return cls(queue, payload, **given)


class TaskOptions(TypedDict, total=False):
    """The options of a task as keywords, for all functions that submit tasks: `submit("q",
    **options)`. They are the fields of `TaskSpec` after the payload, and have the same meaning. A
    duration can also be a `timedelta`, and `retry_jitter_permille` a fraction below 1."""

    priority: int
    idempotency_key: str
    type: str
    delay_ms: Duration
    not_before_unix_ms: int
    max_attempts: int
    backoff_initial_ms: Duration
    backoff_max_ms: Duration
    backoff_multiplier_permille: int
    attempt_timeout_ms: Duration
    progress_timeout_ms: Duration
    total_timeout_ms: Duration
    retention_ms: Duration
    labels: Mapping[str, str] | None
    max_lost_leases: int
    schedule_to_start_timeout_ms: Duration
    retry_jitter_permille: Share
    on_exhausted: int | Literal["dead", "pause", "ask"]
    requires: Sequence[str]
    resources: Mapping[str, int] | None
    limits: Mapping[str, int] | None
    concurrency_key: str
    concurrency_limit: int
    fairness_key: str
    deadline_ms: Duration
    weight: int
    size: int
    concurrency_strategy: int | str
    affinity_key: str
    affinity_wait_ms: Duration
    payload_form: int


def takes_task_options(function: F) -> F:
    """Show the options of a task one by one in the signature of a function that takes them as
    `**options: Unpack[TaskOptions]`. Help and editors then show them too."""
    signature = inspect.signature(function)
    options = [one for one in fields(TaskSpec) if one.name in TaskOptions.__annotations__]
    shown: list[inspect.Parameter] = []
    for one in signature.parameters.values():
        if one.kind is inspect.Parameter.KEYWORD_ONLY and options:
            shown += [_option(option) for option in options]
            options = []
        if one.kind is not inspect.Parameter.VAR_KEYWORD:
            shown.append(one)
    vars(function)["__signature__"] = signature.replace(parameters=shown)
    return function


def _option(option: Field[Any]) -> inspect.Parameter:
    annotation = TaskOptions.__annotations__[option.name].__forward_arg__
    default = None if option.default is MISSING else option.default
    return inspect.Parameter(
        option.name, inspect.Parameter.KEYWORD_ONLY, annotation=annotation, default=default
    )


class SubmittedTask(NamedTuple):
    """A submitted task. `existed` is true if the idempotency key named a task that was already
    known."""

    task_id: str
    revision: int
    existed: bool


@dataclass(frozen=True, slots=True)
class TaskHandle:
    """The name of one attempt of a task: enough to heartbeat, complete, fail or release it."""

    task_id: str
    fencing_token: int


@dataclass(frozen=True, slots=True)
class Gang:
    """The gang that a task belongs to: tasks that have begun at the same moment. `task_id` is the
    first of them, and `index` (from 0) the place of this one."""

    task_id: str
    index: int
    size: int


class ClaimedTask(NamedTuple):
    """A task held under a lease. The lease also ends with the session `session_id`. `claimed_at_s`
    is a time on `time.monotonic()`; the lease began then or later."""

    task_id: str
    queue: str
    type: str
    payload: bytes
    fencing_token: int
    attempt: int  # 1 for the first
    max_attempts: int
    lease_ttl_ms: int
    checkpoint: bytes = b""
    priority: int = 0
    labels: Mapping[str, str] = MappingProxyType({})
    attempt_timeout_ms: int = 0
    progress_timeout_ms: int = 0
    session_id: int = 0
    claimed_at_s: float = 0.0
    lost_leases: int = 0  # attempts before this one that ended because their worker was lost
    resources: Mapping[str, int] = MappingProxyType({})  # that it takes of the worker
    gang: Gang | None = None
    handover: Handover | None = None  # what earlier holders have left; None for the first one
    workflow: WorkflowPart | None = None  # its place in a workflow, and what others give to it
    payload_form: int = 0  # a PayloadForm
    feature_level: int = 0  # of the cluster, if it is 8 or higher
    cluster_time_ms: int = 0  # when the node answered the claim (from level 8 on)
    claimed_unix_ms: int = 0  # the same moment on the cluster's wall clock


@dataclass(frozen=True, slots=True)
class LostTask:
    """A task that is not held under this token any more, because it was cancelled or its lease has
    ended. `state` says what became of it, and `reason` why, as far as the task says."""

    task_id: str
    fencing_token: int
    state: TaskState
    reason: str


@dataclass(frozen=True, slots=True)
class EndingTask:
    """A task whose workflow is being stopped. What is committed within `grace_ms` still counts.
    Then the task is taken away."""

    task_id: str
    fencing_token: int
    grace_ms: int
    reason: str


@dataclass(frozen=True, slots=True)
class HeartbeatItem:
    """The renewal of one lease. A `checkpoint` is stored durably with the task. `progress_permille`
    (0 to 1000) says how far the handler is."""

    task_id: str
    fencing_token: int
    checkpoint: bytes | None = None
    progress_permille: int | None = None


class ItemResult(NamedTuple):
    """The outcome of one item of a batch. Without an `error`, the item was carried out.

    After a heartbeat, a `grace_ms` that is not None says that the workflow of the task is being
    stopped, because of `ending_reason`. What is committed within that time still counts. Then the
    task is taken away."""

    error: CoordError | None = None
    state: TaskState = TaskState.UNKNOWN
    revision: int = 0
    grace_ms: int | None = None
    ending_reason: str = ""

    @property
    def ok(self) -> bool:
        return self.error is None


@dataclass(frozen=True, slots=True)
class Task:
    """A task as the cluster knows it."""

    task_id: str
    spec: TaskSpec
    state: TaskState
    attempt: int  # attempts started
    create_revision: int
    mod_revision: int
    fencing_token: int  # of the current lease; 0 = not claimed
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
    payload_dropped: bool = False
    """The payload of a completed task is not kept."""
    overloads: int = 0
    """Attempts that do not count because what they called was overloaded."""
    gang: Gang | None = None
    waits_for: tuple[str, ...] = ()
    """The signals that a suspended task waits for."""
    relatives: Relatives = NO_RELATIVES
    """Its parent and its children. Only `Tasks.get` fills this in."""
    workflow_id: str = ""
    """The workflow that it belongs to, if any."""
    node: str = ""
    input: bytes = b""
    """What a task of a workflow works on, as JSON. Only `Tasks.get` fills this in."""

    @property
    def finished(self) -> bool:
        return self.state.finished

    @property
    def queue(self) -> str:
        return self.spec.queue

    @property
    def payload(self) -> bytes:
        return self.spec.payload

    @property
    def type(self) -> str:
        return self.spec.type

    @property
    def priority(self) -> int:
        return self.spec.priority

    @property
    def idempotency_key(self) -> str:
        return self.spec.idempotency_key

    @property
    def max_attempts(self) -> int:
        return self.spec.max_attempts

    @property
    def labels(self) -> Mapping[str, str]:
        return self.spec.labels


@dataclass(frozen=True, slots=True)
class TaskExplanation:
    """The explanation why a task is not running: one sentence, and machine-readable words."""

    state: TaskState
    summary: str
    reasons: tuple[str, ...]
    ahead: int  # tasks that its queue hands out first
    ready_in_ms: int
    workers: int
    blocked_by: tuple[Blocker, ...] = ()  # empty if it is only its turn that has not come
    relatives: Relatives = NO_RELATIVES


class RetentionPolicy(IntEnum):
    """The policy of a queue when one of its quotas is used up."""

    REFUSE = 1
    """The queue refuses new tasks."""
    DROP_RESULTS_OLDEST = 2
    """The queue forgets completed tasks before their time, in the order in which they completed."""


class OrderPolicy(IntEnum):
    """The order in which a queue hands out ready tasks of equal priority."""

    FIFO = 1
    """First come, first served."""
    DEADLINE = 2
    """The earliest end of `deadline_ms` or `total_timeout_ms` first, and tasks without either
    last."""
    COST = 3
    """The smallest `weight + size / speed` first, for the speed of the worker that asks."""


class PlacementPolicy(IntEnum):
    """The choice between several workers that wait for the next task."""

    FIRST_COME = 1
    """The worker that came first, with as many tasks as it has free slots."""
    ROUND_ROBIN = 2
    """One worker after the other."""
    WEIGHTED = 3
    """One worker after the other, each as often as its label "weight" says."""
    LEAST_LOADED = 4
    """The worker with the smallest share of its slots in use."""
    RANDOM = 5
    """Any worker, by a seed."""


class FairnessCharge(IntEnum):
    """What a queue charges its tenants for, so that they get equal shares of it."""

    COUNT = 1
    """Their tasks."""
    TIME = 2
    """The time for which their tasks are held."""
    TOKENS = 3
    """The tokens that their tasks take: what workers report as charges of "tokens"."""


@dataclass(frozen=True, slots=True)
class QueueInfo:
    """The tasks of a queue by state, and its totals since it was made. The totals never
    decrease."""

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
    kept: int = 0
    """The number of tasks in any state, including those that are kept after their end."""
    size_bytes: int = 0
    """The memory of these tasks, and of what is left of forgotten ones. This is an estimate."""
    tombstones: int = 0
    """The number of idempotency keys of forgotten tasks that are still known."""
    forgotten_early_total: int = 0
    quota_tasks: int = 0
    """0 means none."""
    quota_bytes: int = 0
    policy: RetentionPolicy = RetentionPolicy.REFUSE
    full_by: str = ""
    """The quota that is used up: "tasks", "bytes", or "" for neither."""
    deleting: bool = False
    retries_per_minute: int = 0
    """0 means any number."""
    paused_by_task_id: str = ""
    """The task that has paused the queue, because its attempts were used up."""
    blocked: int | None = None
    """The number of ready tasks that no concurrency key or named limit lets through now; None if
    the node did not count them."""
    order: OrderPolicy = OrderPolicy.FIFO
    ageing_ms: int = 0
    """So much waiting is worth one level of priority. 0 means that priority comes first."""
    speeds: tuple[int, ...] = ()
    fairness_charge: FairnessCharge = FairnessCharge.COUNT
    reordering: bool = False
    """The queue is sorting its ready tasks for a new order."""
    placement: PlacementPolicy = PlacementPolicy.FIRST_COME
    placement_seed: int = 0
    suspended: int = 0
    """The number of tasks whose handlers wait for a signal or a time."""


@dataclass(frozen=True, slots=True)
class LockWaiter:
    """A session that waits for a lock. `ticket` is its place in the queue; the smallest one is
    next."""

    session_id: int
    holder: str
    ticket: int = 0


@dataclass(frozen=True, slots=True)
class LockInfo:
    """A lock as the cluster knows it. `waiter_count` is the number of waiters. `waiters` are the
    first of them, in the order in which they will get the lock; see `Locks.waiters` for the
    others."""

    name: str
    held: bool
    session_id: int
    holder: str
    fencing_token: int
    remaining_ms: int
    waiters: tuple[LockWaiter, ...]
    waiter_count: int = 0


@dataclass(frozen=True, slots=True)
class KeyValue:
    """A pair, as mvccpb.KeyValue of etcd v3. `version` counts the puts since the key was
    created."""

    key: bytes
    value: bytes
    create_revision: int
    mod_revision: int
    version: int
    lease: int = 0


@dataclass(frozen=True, slots=True)
class RangeResult:
    """The pairs of an interval. `more` is true if the limit has cut them short. `count` is the
    number of keys in the interval."""

    kvs: tuple[KeyValue, ...]
    more: bool
    count: int
    revision: int


@dataclass(frozen=True, slots=True)
class PutResult:
    revision: int
    prev_kv: KeyValue | None = None


@dataclass(frozen=True, slots=True)
class DeleteResult:
    deleted: int
    revision: int
    prev_kvs: tuple[KeyValue, ...] = ()


@dataclass(frozen=True, slots=True)
class TxnResult:
    """The result of a transaction. `succeeded` is true if every comparison held, so that the
    success branch ran; else the failure branch ran. `responses` has one entry for each operation of
    that branch, in order."""

    succeeded: bool
    revision: int
    responses: tuple[RangeResult | PutResult | DeleteResult | TxnResult, ...] = ()


@dataclass(frozen=True, slots=True)
class SessionInfo:
    """A session and the liveness of its client. `queues` and `slots` are what a worker serves."""

    session_id: int
    kind: str
    name: str
    labels: Mapping[str, str]
    queues: tuple[str, ...]
    slots: int
    ttl_ms: int
    remaining_ms: int
    tasks_held: int
    locks_held: int
    create_revision: int
    opened_unix_ms: int
    stuck: tuple[str, ...] = ()  # tasks whose handlers do not end although they were told to
