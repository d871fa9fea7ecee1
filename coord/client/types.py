"""The client's public types. Times are integer milliseconds, and payloads are bytes. Revisions and
fencing tokens are positive, increasing integers.

Types that are created for every task are named tuples, because a frozen dataclass takes ten times
as long to construct.
"""

from __future__ import annotations

import inspect
from collections.abc import Callable, Mapping
from dataclasses import MISSING, Field, field, fields
from enum import IntEnum
from types import MappingProxyType
from typing import Any, NamedTuple, TypeVar

from coord.client.family_types import NO_RELATIVES, Relatives
from coord.client.transport.errors import CoordError
from coord.common.causes import NO_LEAD, Lead
from coord.common.records import dataclass
lazy from coord.client.journal_types import Handover
lazy from coord.client.scheduling_types import Blocker
lazy from coord.client.task_spec import TaskOptions, TaskSpec
lazy from coord.pb.workflow_pb2 import WorkflowPart

F = TypeVar("F", bound=Callable[..., Any])


class TaskState(IntEnum):
    """The state of a task. The values match coord.v1.TaskState."""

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
        """True if the task has finished. Its state changes again only if it is retried."""
        return self in (TaskState.COMPLETED, TaskState.DEAD, TaskState.CANCELLED)

    @classmethod
    def _missing_(cls, value: object) -> TaskState:
        return cls.UNKNOWN  # a newer node may know more states than this client


class OnExhausted(IntEnum):
    """What happens when a task runs out of attempts or loses too many leases."""

    DEAD = 0
    PAUSE = 1
    """Pause the queue. The task waits in it with fresh attempts until the queue is resumed."""
    ASK = 2
    """The task is dead, and its workflow waits until you retry, skip or complete the node."""


class PayloadForm(IntEnum):
    """How a task's payload encodes the arguments of its function."""

    UNSPECIFIED = 0
    """The worker infers it from the payload and the function's signature."""
    SINGLE = 1
    """The payload is one argument."""
    NAMED = 2
    """The payload is a JSON object of arguments by name."""
    NONE = 3
    """The task has no arguments, and the payload is ignored."""


class ConcurrencyStrategy(IntEnum):
    """What happens when a task is submitted while its concurrency key already has as many
    unfinished tasks as its limit allows. Only tasks of the same type cancel each other."""

    QUEUE = 0
    """The new task waits, but can overtake one that is waiting or backing off."""
    CANCEL_NEWEST = 1
    """The submission succeeds, but the new task is cancelled immediately."""
    CANCEL_OLDEST = 2
    """The oldest existing task is cancelled, whether it is running or waiting."""
    REPLACE = 3
    """All waiting tasks are cancelled, even if the key has capacity. Running tasks continue."""
    ORDERED = 4
    """The new task waits until the older ones have finished, including their retries and waits."""
    ORDERED_BLOCKING = 5
    """Like ORDERED, but a dead task blocks the key until it is retried or cancelled."""


class ErrorClass(IntEnum):
    """The kind of error that ended an attempt."""

    PERMANENT = 1
    """Retrying cannot help, so the task is dead immediately."""
    TRANSIENT = 2
    """A dependency failed. The task is retried, and circuit breakers count the failure."""
    OVERLOAD = 3
    """A dependency is overloaded. Like TRANSIENT, but does not use up an attempt."""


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
    """A submitted task. `existed` is true if the idempotency key matched an existing task."""

    task_id: str
    revision: int
    existed: bool


@dataclass(frozen=True, slots=True)
class TaskHandle:
    """Identifies one attempt of a task, so that you can heartbeat, complete, fail or release it."""

    task_id: str
    fencing_token: int


@dataclass(frozen=True, slots=True)
class Gang:
    """A task's position in a gang, a group of tasks that start together. `task_id` is the gang's
    first task, and `index` is this task's position, starting at 0."""

    task_id: str
    index: int
    size: int


class ClaimedTask(NamedTuple):
    """A task held under a lease. The lease also ends if the session `session_id` does.
    `claimed_at_s` is a `time.monotonic()` value no later than the start of the lease."""

    task_id: str
    queue: str
    type: str
    payload: bytes
    fencing_token: int
    attempt: int  # starts at 1
    max_attempts: int
    lease_ttl_ms: int
    checkpoint: bytes = b""
    priority: int = 0
    labels: Mapping[str, str] = MappingProxyType({})
    attempt_timeout_ms: int = 0
    progress_timeout_ms: int = 0
    session_id: int = 0
    claimed_at_s: float = 0.0
    lost_leases: int = 0  # earlier attempts that ended because their worker was lost
    resources: Mapping[str, int] = MappingProxyType({})  # reserved on the worker
    gang: Gang | None = None
    handover: Handover | None = None  # context from earlier attempts; None on the first
    workflow: WorkflowPart | None = None  # its workflow node, and inputs from other nodes
    payload_form: int = 0  # a PayloadForm
    feature_level: int = 0  # the cluster's feature level
    cluster_time_ms: int = 0  # when the node answered the claim
    claimed_unix_ms: int = 0  # the same moment on the cluster's wall clock
    traceparent: str = ""  # the W3C trace context of the submitter, if it had one
    tracestate: str = ""
    trace_seed: int = 0  # identifies the run if there is no `traceparent`
    queued_ms: int = 0  # how long the task was ready before this claim
    submitted_unix_ms: int = 0  # when the task was created
    max_lost_leases: int = (
        0  # the task is dead at this many; 0 before its first loss, or if unknown
    )
    cluster_id: str = ""
    feeds_cache: bool = False  # its result, or that of a caller, may be cached
    baggage: str = ""  # the request context of the submitter, as a W3C `baggage` header
    hedged: bool = False  # a second copy may run, with its own journal and idempotency keys
    has_hard_budgets: bool = False  # its namespace has some, so model requests need admission
    release: str = ""  # for a worker that pins: the task's release, unless it is the worker's own
    is_behind: bool = False  # the worker must run the task with that release
    release_problem: str = ""  # why that release cannot continue the task, if that is known
    is_bound: bool = False  # the task is pinned to that release, so newer code must not run it
    under_lock: bool = False  # a caller's lock waits for this attempt if it is interrupted
    has_retry_policy: bool = False  # it was given a retry option, even one that is the default

    @property
    def is_spared(self) -> bool:
        """Whether an earlier release has begun the run, so that new refusals do not apply."""
        return type(self) is SparedTask


class SparedTask(ClaimedTask):
    """The claim of a spared run. A new field would break the programs that unpack a claim."""

    __slots__ = ()


@dataclass(frozen=True, slots=True)
class LostTask:
    """A task that this fencing token no longer holds, because the task was cancelled or its lease
    ended. `state` is its new state, and `reason` says why if that is known. `cause` is the code
    for that, as in `Task.error_cause`."""

    task_id: str
    fencing_token: int
    state: TaskState
    reason: str
    cause: str = field(default="", compare=False)


@dataclass(frozen=True, slots=True)
class EndingTask:
    """A task whose workflow is stopping. A result committed within `grace_ms` is still accepted;
    after that, the task is revoked."""

    task_id: str
    fencing_token: int
    grace_ms: int
    reason: str


@dataclass(frozen=True, slots=True)
class HeartbeatItem:
    """A request to renew one lease. `checkpoint` is stored durably with the task.
    `progress_permille` reports the handler's progress, from 0 to 1000. `stop_error` reports that
    the worker has given up waiting for interrupted work, and is kept with the task."""

    task_id: str
    fencing_token: int
    checkpoint: bytes | None = None
    progress_permille: int | None = None
    stop_error: str = ""


class ItemResult(NamedTuple):
    """The result of one item in a batch. The item succeeded if `error` is not set.

    For a heartbeat, a `grace_ms` other than None means that the task's workflow is stopping because
    of `ending_reason`. A result committed within that time is still accepted; after that, the task
    is revoked.
    """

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
    """A task and its current state."""

    task_id: str
    spec: TaskSpec
    state: TaskState
    attempt: int  # attempts started
    create_revision: int
    mod_revision: int
    fencing_token: int  # of the current lease; 0 if not claimed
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
    """True if the payload was discarded because the task completed."""
    overloads: int = 0
    """Attempts that were not counted because a dependency was overloaded."""
    gang: Gang | None = None
    waits_for: tuple[str, ...] = ()
    """The signals that a suspended task waits for."""
    relatives: Relatives = NO_RELATIVES
    """The task's parent and children. Set only by `Tasks.get`."""
    workflow_id: str = ""
    """The workflow that the task belongs to, if any."""
    node: str = ""
    input: bytes = b""
    """The input of a workflow task, as JSON. Set only by `Tasks.get`."""
    since_unix_ms: int = field(default=0, compare=False)
    """When the task entered its state. Set only by `Tasks.get`."""
    trace_id: str = ""
    """The trace that the task or its workflow was submitted in, if any."""
    cached_from: str = ""
    """The task whose cached result completed this one, if any."""
    parked: str = ""
    """The reason with which a worker has parked the task, if it is parked."""
    not_cached: str = ""
    """Why the result of a task with `cache_ms` is not cached, if there is a reason."""
    merged_into: str = ""
    """The later task of its debounced burst that has replaced this one, if any."""
    release: str = ""
    """The release that the task has last run with, or that of its parent, if any."""
    stop_error: str = ""
    """Set if a worker has given up waiting for interrupted work, which may have outlived a lock."""
    paused_by: str = ""
    """The task itself if it is paused, or else its nearest paused ancestor, or else the caller
    whose death has paused it, if any."""
    return_cause: str = ""
    """The code for why the task is parked or was returned, such as "LOST_LOCK"."""
    error_cause: str = ""
    """The code for `last_error`, such as "ATTEMPT_TIMEOUT", or "REPORTED" for free text."""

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
class TaskPage:
    """The tasks that a search found, newest first. Pass `next_before` as `before` to continue the
    search; it is empty after the last page."""

    tasks: tuple[Task, ...]
    next_before: str


@dataclass(frozen=True, slots=True)
class TaskExplanation:
    """Why a task is not running: a one-sentence summary and machine-readable reasons."""

    state: TaskState
    summary: str
    reasons: tuple[str, ...]
    ahead: int  # tasks ahead of it in the queue
    ready_in_ms: int
    workers: int
    blocked_by: tuple[Blocker, ...] = ()  # empty if it is only waiting for its turn
    relatives: Relatives = NO_RELATIVES
    lead: Lead = NO_LEAD


class RetentionPolicy(IntEnum):
    """What a queue does when it reaches a quota."""

    REFUSE = 1
    """Reject new tasks."""
    DROP_RESULTS_OLDEST = 2
    """Evict completed tasks before their retention ends, in order of completion."""


class OrderPolicy(IntEnum):
    """The order in which ready tasks of equal priority are claimed."""

    FIFO = 1
    """First come, first served."""
    DEADLINE = 2
    """Earliest `deadline_ms` or `total_timeout_ms` first. Tasks with neither come last."""
    COST = 3
    """Lowest `weight + size / speed` first, using the speed of the claiming worker."""


class PlacementPolicy(IntEnum):
    """How a queue chooses among the workers that are waiting for a task."""

    FIRST_COME = 1
    """The worker that has waited longest receives a task for each of its free slots."""
    ROUND_ROBIN = 2
    """Workers take turns."""
    WEIGHTED = 3
    """Workers take turns in proportion to their "weight" label."""
    LEAST_LOADED = 4
    """The worker with the smallest share of its slots in use."""
    RANDOM = 5
    """A random worker, determined by the queue's seed."""


class FairnessCharge(IntEnum):
    """The measure of usage that a queue balances across its tenants."""

    COUNT = 1
    """The number of tasks."""
    TIME = 2
    """The time for which tasks are held by workers."""
    TOKENS = 3
    """The tokens used, which workers report as charges to "tokens"."""


@dataclass(frozen=True, slots=True)
class QueueInfo:
    """A queue's settings, task counts by state, and totals since its creation. The totals never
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
    """The number of tasks in any state, including retained finished tasks."""
    size_bytes: int = 0
    """The estimated memory used by these tasks and by the tombstones of purged ones."""
    tombstones: int = 0
    """The number of idempotency keys still retained for purged tasks."""
    forgotten_early_total: int = 0
    quota_tasks: int = 0
    """0 means unlimited."""
    quota_bytes: int = 0
    policy: RetentionPolicy = RetentionPolicy.REFUSE
    full_by: str = ""
    """The quota that has been reached: "tasks", "bytes", or "" for neither."""
    deleting: bool = False
    retries_per_minute: int = 0
    """0 means unlimited."""
    paused_by_task_id: str = ""
    """The task that paused the queue by running out of attempts."""
    blocked: int | None = None
    """The number of ready tasks blocked by a concurrency key or named limit, or None if the node
    did not count them."""
    order: OrderPolicy = OrderPolicy.FIFO
    ageing_ms: int = 0
    """The waiting time that equals one priority level. With 0, priority always wins."""
    speeds: tuple[int, ...] = ()
    fairness_charge: FairnessCharge = FairnessCharge.COUNT
    reordering: bool = False
    """True while the queue re-sorts its ready tasks after a change of order."""
    placement: PlacementPolicy = PlacementPolicy.FIRST_COME
    placement_seed: int = 0
    suspended: int = 0
    """The number of tasks whose handlers are waiting for a signal or timer."""
    cached_results: int = 0
    """The number of results in the queue's cache."""
    cache_hits_total: int = 0
    """The number of tasks that the cache completed."""
    cache_misses_total: int = 0
    """The number of tasks with `cache_ms` that a worker completed."""
    evictable_tasks: int = 0
    """The part of `kept` that belongs to old failed runs, which quotas do not count."""
    evictable_bytes: int = 0
    """The part of `size_bytes` that belongs to old failed runs and idempotency keys."""
    events_topic: str = ""
    """The topic to which the queue publishes its events, if any."""
    events_dropped_total: int = 0
    """The number of events that were not published."""
    events_drop_reason: str = ""
    """Why the last of those was not: "full", "denied" or "loop"."""


def task_of_holder(session_id: int, holder: str) -> str:
    """A `ctx.lock` block contends without a session, under the holder TASK/BLOCK."""
    return "" if session_id else holder.partition("/")[0]


@dataclass(frozen=True, slots=True)
class LockWaiter:
    """A session or a run waiting for a lock. The waiter with the lowest `ticket` is next.
    `permits` is 0 if it waits for an exclusive lock."""

    session_id: int
    holder: str
    ticket: int = 0
    permits: int = 0

    @property
    def task_id(self) -> str:
        """The run that waits in `ctx.lock`, or empty for a session."""
        return task_of_holder(self.session_id, self.holder)


@dataclass(frozen=True, slots=True)
class LockHolder:
    """The holder of a lock or of permits, a leader, or a member of a group. `permits` is 0 for an
    exclusive lock, and `remaining_ms` is 0 for a grant that lasts as long as its session."""

    session_id: int
    holder: str
    fencing_token: int
    permits: int = 0
    value: bytes = b""
    remaining_ms: int = 0
    stopping: bool = False
    """True if a run keeps the lock until a worker has stopped an interrupted attempt."""

    @property
    def task_id(self) -> str:
        """The run that holds the lock with `ctx.lock`, or empty for a session."""
        return task_of_holder(self.session_id, self.holder)


@dataclass(frozen=True, slots=True)
class LockInfo:
    """A lock, semaphore, election, group or barrier that is in use. `holders` and `waiters` list
    the first ones, oldest first, and the counts are totals. `holder`, `session_id` and
    `fencing_token` are those of the oldest holder. `limit` is the permits of a semaphore or the
    parties of a barrier."""

    name: str
    held: bool
    session_id: int
    holder: str
    fencing_token: int
    remaining_ms: int
    waiters: tuple[LockWaiter, ...]
    waiter_count: int = 0
    kind: str = "lock"
    shared: bool = False
    holders: tuple[LockHolder, ...] = ()
    holder_count: int = 0
    limit: int = 0
    permits_used: int = 0

    @property
    def task_id(self) -> str:
        """The run that is the oldest holder, or empty if that is a session."""
        return task_of_holder(self.session_id, self.holder)


@dataclass(frozen=True, slots=True)
class KeyValue:
    """A key-value pair, like etcd v3's mvccpb.KeyValue. `version` counts the writes since the key
    was created."""

    key: bytes
    value: bytes
    create_revision: int
    mod_revision: int
    version: int
    lease: int = 0


@dataclass(frozen=True, slots=True)
class KeyVersion:
    """A write or deletion of a key at `revision`. `value` is None for a deletion. `version` counts
    the writes since the key was created."""

    revision: int
    value: bytes | None
    version: int


@dataclass(frozen=True, slots=True)
class RangeResult:
    """The result of a range read. `count` is the total number of keys in the range, and `more` is
    true if the limit truncated the result."""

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
    """The result of a transaction. `succeeded` is true if all comparisons were true and the success
    branch ran, and false if the failure branch ran. `responses` has one entry per operation of that
    branch, in order."""

    succeeded: bool
    revision: int
    responses: tuple[RangeResult | PutResult | DeleteResult | TxnResult, ...] = ()


@dataclass(frozen=True, slots=True)
class SessionInfo:
    """A session and its liveness. For a worker, `queues` and `slots` describe what it serves."""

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
    stuck: tuple[str, ...] = ()  # tasks whose handlers ignore cancellation
