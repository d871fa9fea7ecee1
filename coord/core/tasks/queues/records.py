"""The records of queues, of their retained tasks and background work, and their rows."""

from __future__ import annotations

from collections import deque
from dataclasses import field
from enum import IntEnum
from typing import Final

from coord.common.records import dataclass
from coord.core.base.context import Context
from coord.core.base.levels import IDLE_QUEUES_LEVEL
from coord.core.base.names import Name, name_in_row, name_row
from coord.core.base.sharded import ShardedDict
from coord.core.base.sorted_keys import SortedKeys
from coord.core.base.table import GivenRow, Row
from coord.core.scheduling.backlog import Backlog
from coord.core.scheduling.limits.rates import Rate, rate_in, rate_row
from coord.core.scheduling.policies import FIRST_COME, PLAIN, Order, Placement, order_in, order_row
from coord.core.scheduling.tenants import BY_COUNT
from coord.core.tasks.queues.completions import Completions
from coord.core.tasks.queues.indexes import KeyedTasks, StartTimes
from coord.core.tasks.states import COMPLETED

MAX_RETRIES_PER_MINUTE: Final = 1_000_000


class RetentionPolicy(IntEnum):
    """What a queue does when one of its quotas is used up. Numbers are those of
    coord.v1.RetentionPolicy."""

    REFUSE = 1  # new tasks
    DROP_RESULTS_OLDEST = 2  # completed tasks go before their time, the one that ended first first


@dataclass(slots=True)
class Tombstone:
    """The idempotency key of a task that was purged."""

    serial: int
    queue: Name
    idempotency_key: str
    spec_digest: int
    ended_revision: int
    ended_ms: int
    retention_ms: int  # as in the options of the task
    early: bool  # went before its time, by the policy of its queue
    lasting: bool = False  # it is extended once its guaranteed period ends
    extended: bool = False  # it is then in no line: see `coord.core.tasks.extensions`
    state: int = int(COMPLETED)  # the `TaskState` in which the task ended


class Retained:
    """A retention line: the completed tasks of one queue with one retention period, oldest first,
    and the tombstones of those that were purged."""

    __slots__ = ("rows", "stones")

    def __init__(self) -> None:
        self.rows = Completions()
        self.stones: deque[int] = deque()


@dataclass(slots=True)
class Redrive:
    """The rest of a redrive that is too large for one entry: dead tasks of the queue that died at
    `died_by` or before, with serials from `next_serial` to `last_serial`."""

    queue: Name
    next_serial: int
    last_serial: int
    died_by: int


@dataclass(slots=True)
class Reorder:
    """The rest of a change of the order of a queue: tasks with serials from `first` to `last` are
    ranked as before, all others by the order after it. Both orders are as `in_force` gives them."""

    queue: Name
    before: Order
    after: Order
    first: int
    last: int

    def order_of(self, serial: int) -> Order:
        """The order by which a task is ranked now."""
        return self.before if self.first <= serial <= self.last else self.after


class NamespaceUse:
    """The usage of one namespace. `whole` counts all namespaces together."""

    __slots__ = ("queues", "size", "tasks", "whole")

    def __init__(self, whole: NamespaceUse | None = None) -> None:
        self.whole = whole
        self.queues = 0
        self.tasks = 0
        self.size = 0  # bytes of tasks and tombstones

    def add(self, tasks: int, size: int) -> None:
        """Count tasks and bytes. Negative numbers subtract."""
        self.tasks += tasks
        self.size += size
        if self.whole is not None:
            self.whole.add(tasks, size)


@dataclass(slots=True)
class Queue:
    """A queue, created by the first command that submits to it or configures it. Its totals never
    decrease, but `coord.core.idle_queues` may drop it."""

    name: Name
    paused: bool = False
    submitted_total: int = 0
    completed_total: int = 0
    dead_total: int = 0
    cancelled_total: int = 0
    lost_leases_total: int = 0
    retried_total: int = 0
    quota_tasks: int = 0  # of tasks that are kept, in whatever state; 0: none
    quota_bytes: int = 0  # of tasks and of what is left of them; 0: none
    policy: RetentionPolicy = RetentionPolicy.REFUSE
    forgotten_early_total: int = 0
    deleting: bool = False  # neither accepts nor assigns tasks
    order: Order = PLAIN
    fairness_charge: int = BY_COUNT  # a `FairnessCharge`
    placement: Placement = FIRST_COME
    cache_hits_total: int = 0  # see `coord.core.cache`
    cache_misses_total: int = 0
    cache_clears: tuple[tuple[bytes, int], ...] = ()  # see `coord.core.tasks.cache.clears`
    # When a task last ended, a worker left or an operator changed it; from level 14 on.
    used_ms: int = 0
    used_revision: int = 0
    # ---- derived
    plain: bool = True  # every task has its `rank_key`
    order_in_force: Order = PLAIN  # see there
    reorder: Reorder | None = None  # what is left of it
    ready: Backlog = field(default_factory=Backlog)  # by `coord.core.tasks.queues.ranks`
    ready_uneven: int = 0  # how many in `ready` have a rank that is not their serial
    claimed: set[int] = field(default_factory=set)  # serials; sort before walking
    scheduled: SortedKeys[int] = field(default_factory=SortedKeys)  # serials
    suspended: SortedKeys[int] = field(default_factory=SortedKeys)
    keyed: KeyedTasks = field(default_factory=KeyedTasks)  # the unfinished, by concurrency key
    completed: SortedKeys[int] = field(default_factory=SortedKeys)
    dead: SortedKeys[int] = field(default_factory=SortedKeys)
    cancelled: SortedKeys[int] = field(default_factory=SortedKeys)
    known_keys: ShardedDict[str, int] = field(default_factory=ShardedDict)  # serials by their keys
    # (since_ms, serial) of ready tasks, flattened, oldest first; may hold tasks gone meanwhile.
    arrivals: deque[int] = field(default_factory=deque)
    old_arrivals: deque[int] = field(default_factory=deque)  # before those: what trimming has kept
    retained: dict[int, Retained] = field(default_factory=dict)  # by retention_ms of the options
    stones: int = 0  # how many tombstones
    size: int = 0  # bytes of all its tasks, tombstones and cached results
    cached_results: int = 0
    cached_size: int = 0  # of those
    completed_size: int = 0  # of those in `retained`
    kept_by_flows: int = 0  # completed tasks that are kept as long as their workflows
    kept_by_parents: int = 0  # completed tasks that are kept for their parents
    starts: StartTimes = field(default_factory=StartTimes)
    use: NamespaceUse | None = None  # of its namespace; None: the default one

    @property
    def unfinished(self) -> int:
        """The number of its tasks that have not ended."""
        waiting = len(self.ready) + len(self.scheduled) + len(self.suspended)
        return waiting + len(self.claimed)

    @property
    def has_settings(self) -> bool:
        """Whether a quota, a policy or the weight of a tenant differs from its default."""
        policies = (self.policy, self.order, self.fairness_charge, self.placement)
        tenants = self.ready.tenants
        has_weights = tenants is not None and tenants.weighted > 0
        return bool(self.quota_tasks or self.quota_bytes or has_weights or policies != _POLICIES)


_POLICIES: Final = (RetentionPolicy.REFUSE, PLAIN, BY_COUNT, FIRST_COME)


def note_use(ctx: Context, queue: Queue) -> None:
    """Record that a queue, which comes from `edit`, is in use now."""
    if ctx.level >= IDLE_QUEUES_LEVEL:
        queue.used_ms, queue.used_revision = ctx.now_ms, ctx.revision


@dataclass(slots=True)
class QueueRetries:
    """The retry settings of a queue, which exist only if it needs them. `rate` is None if retries
    are unlimited. `paused_by` is the serial of the task that paused the queue by running out of
    attempts, or 0."""

    queue: Name
    rate: Rate | None = None
    paused_by: int = 0


_NO_SETTINGS: Final = (0, 0, int(RetentionPolicy.REFUSE), 0, False)


def encode_queue(_: Name, q: Queue) -> Row:
    """Encode a queue. Its last use ends the row, after None, which no other field can be."""
    row = _queue_row(q)
    return (*row, None, q.used_ms, q.used_revision) if q.used_revision else row


def _queue_row(q: Queue) -> Row:
    row = (
        name_row(q.name),
        q.paused,
        q.submitted_total,
        q.completed_total,
        q.dead_total,
        q.cancelled_total,
        q.lost_leases_total,
        q.retried_total,
    )
    # The first release reads exactly eight fields, and nothing else is set at its level.
    settings = (q.quota_tasks, q.quota_bytes, int(q.policy), q.forgotten_early_total, q.deleting)
    if q.cache_hits_total or q.cache_misses_total or q.cache_clears:
        order = (order_row(q.order), q.fairness_charge, tuple(q.placement))
        return (*row, *settings, *order, q.cache_hits_total, q.cache_misses_total, *q.cache_clears)
    if q.placement != FIRST_COME:
        return (*row, *settings, order_row(q.order), q.fairness_charge, tuple(q.placement))
    if q.order != PLAIN or q.fairness_charge != BY_COUNT:
        return (*row, *settings, order_row(q.order), q.fairness_charge)
    return row if settings == _NO_SETTINGS else row + settings


def decode_queue(row: GivenRow) -> tuple[Name, Queue]:
    queue = Queue(name_in_row(row[0]), *row[1:8])
    if row[-3] is None:
        queue.used_ms, queue.used_revision = row[-2:]
        row = row[:-3]
    if len(row) > 8:
        queue.quota_tasks, queue.quota_bytes, policy, queue.forgotten_early_total = row[8:12]
        queue.policy = RetentionPolicy(policy)
        queue.deleting = row[12]
    if len(row) > 13:
        queue.order, queue.fairness_charge = order_in(row[13]), row[14]
    if len(row) > 15:
        queue.placement = Placement(*row[15])
    if len(row) > 16:
        queue.cache_hits_total, queue.cache_misses_total = row[16:18]
        queue.cache_clears = tuple([(scope, revision) for scope, revision in row[18:]])
    return queue.name, queue


NamespaceQuota = tuple[int, int]
"""(tasks, bytes); 0 is without a bound."""


def encode_namespace_quota(namespace: str, quota: NamespaceQuota) -> Row:
    return (namespace, *quota)


def decode_namespace_quota(row: GivenRow) -> tuple[str, NamespaceQuota]:
    return row[0], (row[1], row[2])


def encode_tombstone(_: int, t: Tombstone) -> Row:
    row = (
        t.serial,
        name_row(t.queue),
        t.idempotency_key,
        t.spec_digest,
        t.ended_revision,
        t.ended_ms,
        t.retention_ms,
        t.early,
    )
    return (*row, t.lasting, t.extended, t.state) if t.lasting else row


def decode_tombstone(row: GivenRow) -> tuple[int, Tombstone]:
    return row[0], Tombstone(row[0], name_in_row(row[1]), *row[2:])


def encode_redrive(_: Name, rest: Redrive) -> Row:
    return (name_row(rest.queue), rest.next_serial, rest.last_serial, rest.died_by)


def decode_redrive(row: GivenRow) -> tuple[Name, Redrive]:
    queue = name_in_row(row[0])
    return queue, Redrive(queue, *row[1:])


def encode_reorder(_: Name, rest: Reorder) -> Row:
    orders = (order_row(rest.before), order_row(rest.after))
    return (name_row(rest.queue), *orders, rest.first, rest.last)


def decode_reorder(row: GivenRow) -> tuple[Name, Reorder]:
    queue = name_in_row(row[0])
    return queue, Reorder(queue, order_in(row[1]), order_in(row[2]), row[3], row[4])


def encode_retries(_: Name, one: QueueRetries) -> Row:
    """The row of a record."""
    return (name_row(one.queue), one.rate and rate_row(one.rate), one.paused_by)


def decode_retries(row: GivenRow) -> tuple[Name, QueueRetries]:
    """The record in a row, and its key."""
    queue = name_in_row(row[0])
    return queue, QueueRetries(queue, row[1] and rate_in(row[1]), row[2])
