"""The quotas of queues and namespaces, and the other checks that admit new tasks.

A submit is accepted or refused as a whole, before anything changes. It is refused if a queue or a
namespace has used up its quota (QUOTA_EXCEEDED), if the cluster is full (LIMIT_EXCEEDED), or if an
idempotency key belongs to a different task (IDEMPOTENCY_CONFLICT). No accepted task is purged early
to make room, unless the policy of its queue allows it. Extended runs and keys do not count: they
are evicted afterwards (`coord.core.tasks.extensions`).

Usage is counted for every namespace except the default one, which has the remainder. So a cluster
without namespaces counts nothing twice."""

from __future__ import annotations

from typing import Final

from coord.common.records import NamedTuple
from coord.core.base.bounds import beyond_share, may_be_beyond
from coord.core.base.context import Context
from coord.core.base.digests import is_legacy
from coord.core.base.levels import DERIVED_DIGESTS_LEVEL
from coord.core.base.names import DEFAULT_NAMESPACE, Name
from coord.core.base.refusal import Reason, Rejected, limit_exceeded, share_exceeded
from coord.core.scheduling.admission import unknown_limit
from coord.core.scheduling.feasibility import Feasibility, refuse_gang
from coord.core.scheduling.lanes import ClassKey
from coord.core.scheduling.needs import Needs
from coord.core.tasks.accounting import spec_size
from coord.core.tasks.errors import (
    being_deleted,
    idempotency_conflict,
    over_namespace_quota,
    over_quota,
    partly_known_gang,
)
from coord.core.tasks.extensions import TASK_COUNT, namespace_scope, queue_scope
from coord.core.tasks.legacy import spec_digest
from coord.core.tasks.queues.records import NamespaceUse, Queue, RetentionPolicy
from coord.core.tasks.retention import count_extended_keys, drop_early, expire_key_of_member
from coord.core.tasks.spec import TaskSpec
from coord.core.tasks.tables import TaskTables

_DROPPED_AT_ONCE: Final = 4
_DROP_RESULTS_OLDEST: Final = RetentionPolicy.DROP_RESULTS_OLDEST
Digests = dict[tuple[str, str], int]  # of specs, by queue and idempotency key


class _Wanted:
    """What one submit needs from one queue."""

    __slots__ = ("counts_bytes", "kinds", "queue", "size", "tasks")

    def __init__(self, queue: Queue | None, *, counts_bytes: bool = False) -> None:
        self.queue = queue
        self.counts_bytes = counts_bytes or (queue is not None and queue.quota_bytes > 0)
        self.kinds: set[ClassKey] = set()  # of tasks with needs, that the queue does not have yet
        self.tasks = 0
        self.size = 0  # bytes, if the queue or its namespace has a quota of them


def check_submit(
    ctx: Context,
    tables: TaskTables,
    specs: list[TaskSpec],
    given: list[TaskSpec],
    refuse_infeasible: bool,
    may_exceed_quota: bool = False,
) -> Rejected | Digests:
    """Return why a submit is refused, or the digests of its new tasks that have a key. Those
    cover the specs as the submitter has `given` them."""
    feasibility = Feasibility(ctx, tables.scheduling) if refuse_infeasible else None
    if len(specs) == 1 and not (specs[0].idempotency_key or may_exceed_quota):
        return _check_one(ctx, tables, specs[0], feasibility) or {}
    wanted: dict[str, _Wanted] = {}
    fresh: Digests = {}
    counts = _has_byte_quota(ctx, tables)
    for position, spec in enumerate(specs):
        need = wanted.get(spec.queue)
        if need is None:
            queue = tables.queues.get(ctx.name(spec.queue))
            need = wanted[spec.queue] = _Wanted(queue, counts_bytes=counts)
        if spec.idempotency_key:
            known = _look_up(ctx, tables, need.queue, fresh, given[position], position)
            if isinstance(known, Rejected):
                return known
            if known:
                continue
        refused = _check_needs(ctx, tables, need, spec, position, feasibility)
        if refused is not None:
            return refused
        need.tasks += 1
        if need.counts_bytes:
            need.size += spec_size(spec)
    refused = _check_wanted(ctx, tables, list(wanted.values()))
    if may_exceed_quota and refused is not None and refused.reason is Reason.QUOTA_EXCEEDED:
        return fresh
    return fresh if refused is None else refused


def _check_wanted(ctx: Context, tables: TaskTables, wanted: list[_Wanted]) -> Rejected | None:
    """Return why there is no room for what a submit wants of its queues together, or None."""
    for need in wanted:
        if need.tasks:
            refused = _check_queue_room(ctx, tables, need.queue, need.tasks, need.size)
            if refused is not None:
                return refused
    new_queues = sum([need.queue is None for need in wanted])
    refused = check_new_queues(ctx, tables, new_queues) if new_queues else None
    if refused is not None:
        return refused
    tasks, size = sum([need.tasks for need in wanted]), sum([need.size for need in wanted])
    return check_room(ctx, tables, tasks, size) if tasks else None


def _check_one(
    ctx: Context, tables: TaskTables, spec: TaskSpec, feasibility: Feasibility | None
) -> Rejected | None:
    """Do the same as `check_submit` for the most frequent case: one task without a key."""
    queue = tables.queues.get(ctx.name(spec.queue))
    refused = None
    if spec.needs is not None or feasibility is not None:
        refused = _check_needs(ctx, tables, _Wanted(queue), spec, 0, feasibility)
    if refused is not None:
        return refused
    if tables.namespace_quotas.get(ctx.namespace) is not None:
        refused = check_room(ctx, tables, 1, spec_size(spec))
        if refused is not None:
            return refused
    if queue is None:
        return check_new_queues(ctx, tables, 1) or _check_queue_room(ctx, tables, None, 1, 0)
    size = 0
    if queue.quota_bytes:
        size = spec_size(spec)
    return _check_queue_room(ctx, tables, queue, 1, size)


def _look_up(
    ctx: Context,
    tables: TaskTables,
    queue: Queue | None,
    fresh: Digests,
    spec: TaskSpec,
    position: int,
) -> Rejected | bool:
    """Return whether the key of a spec already names a task, or an earlier spec of the same submit.
    Refuse the key if that task is different."""
    at = (spec.queue, spec.idempotency_key)
    if queue is not None and tables.extensions.rows.size:
        expire_key_of_member(ctx, tables, queue, spec.idempotency_key)
    serial = 0 if queue is None else queue.known_keys.get(spec.idempotency_key) or 0
    if serial:
        noted = _noted_digest(tables, serial)
        if not noted or noted == spec_digest(spec, is_legacy(noted)):
            return True
        return idempotency_conflict(position, spec.queue, spec.idempotency_key, serial)
    digest = spec_digest(spec, ctx.level < DERIVED_DIGESTS_LEVEL)
    first = fresh.get(at, 0)
    if not first:
        fresh[at] = digest
        return False
    if first == digest:
        return True
    return idempotency_conflict(position, spec.queue, spec.idempotency_key, 0)


def _noted_digest(tables: TaskTables, serial: int) -> int:
    task = tables.tasks.get(serial)
    return tables.tombstones[serial].spec_digest if task is None else task.spec_digest


def _check_queue_room(
    ctx: Context, tables: TaskTables, queue: Queue | None, tasks: int, size: int
) -> Rejected | None:
    limit, total = ctx.limits.max_tasks, len(tables.tasks) + len(tables.tombstones)
    if may_be_beyond(total + tasks, limit):
        spare, own = tables.extensions.pool(TASK_COUNT), 0
        total -= spare.tasks + len(spare.keys)
        if queue is not None:
            own = _counted(tables, queue).tasks + queue.stones - count_extended_keys(tables, queue)
        if beyond_share(own + tasks, total + tasks, limit) and not ctx.has_reserve("tasks", tasks):
            return share_exceeded("queue", own, "tasks", limit)
        tables.extensions.press(TASK_COUNT)
    if queue is None:
        return None
    if queue.deleting:
        return being_deleted(queue)
    if not queue.quota_tasks and not queue.quota_bytes:
        return None
    kept, held = _counted(tables, queue)
    if queue.policy is _DROP_RESULTS_OLDEST:
        kept -= len(queue.completed) - queue.kept_by_parents
        held -= queue.completed_size
    if 0 < queue.quota_tasks < kept + tasks:
        return over_quota(queue, "tasks", queue.quota_tasks, kept)
    if 0 < queue.quota_bytes < held + size:
        return over_quota(queue, "bytes", queue.quota_bytes, held)
    tables.extensions.press(queue_scope(queue.name))
    return None


def _counted(tables: TaskTables, queue: Queue) -> Taken:
    """Return the usage of a queue without what can be evicted."""
    spare = tables.extensions.pool(queue_scope(queue.name))
    return Taken(kept_tasks(queue) - spare.tasks, queue.size - spare.size)


def _check_needs(
    ctx: Context,
    tables: TaskTables,
    wanted: _Wanted,
    spec: TaskSpec,
    position: int,
    feasibility: Feasibility | None,
) -> Rejected | None:
    """Return why a task with these needs is refused, or None: its queue has as many kinds of tasks
    as one claim can examine, it names an unknown limit, or no worker could ever claim it."""
    needs, refused = spec.needs, None
    if needs is not None:
        refused = _check_kinds(ctx, wanted, (spec.type, needs.demands))
        refused = refused or unknown_limit(tables.scheduling, ctx.namespace, needs)
    if refused is None and feasibility is not None:
        refused = feasibility.refuse(position, spec.queue, spec.type, needs)
    return refused


def _check_kinds(ctx: Context, wanted: _Wanted, kind: ClassKey) -> Rejected | None:
    """Delayed and running tasks count too, because they may all be ready at the same time."""
    known = {} if wanted.queue is None else wanted.queue.keyed.kinds
    if kind in known or kind in wanted.kinds:
        return None
    limit = ctx.limits.max_classes_per_queue
    if len(known) + len(wanted.kinds) >= limit:
        return limit_exceeded("kinds_of_unfinished_tasks_with_needs_in_one_queue", limit)
    wanted.kinds.add(kind)
    return None


def check_pins(ctx: Context, queue: Queue | None) -> Rejected | None:
    """Return why a queue takes no more tasks while versions exist, or None. A version is chosen
    after the kind of a task was checked, and makes a further kind, so the queue has a second
    bound."""
    limit = 2 * ctx.limits.max_classes_per_queue
    if queue is None or len(queue.keyed.kinds) < limit:
        return None
    return limit_exceeded("kinds_of_unfinished_tasks_with_versions_in_one_queue", limit)


def check_bounds(
    ctx: Context, tables: TaskTables, name: Name, kind: str, needs: Needs | None
) -> Rejected | None:
    """Return why a task that is exempt from quotas cannot be created, or None."""
    queue = tables.queues.get(name)
    if queue is None:
        refused = check_new_queues(ctx, tables, 1)
        if refused is not None:
            return refused
    elif queue.deleting:
        return being_deleted(queue)
    if tables.scheduling.versions.exist and (refused := check_pins(ctx, queue)) is not None:
        return refused
    if needs is None:
        return None
    refused = _check_kinds(ctx, _Wanted(queue), (kind, needs.demands))
    return refused or unknown_limit(tables.scheduling, name[0], needs)


def check_gang(
    ctx: Context, tables: TaskTables, specs: list[TaskSpec], refuse_infeasible: bool
) -> Rejected | None:
    """Return why a gang is refused although each of its tasks is acceptable, or None."""
    first, size = specs[0], len(specs)
    name = ctx.name(first.queue)
    queue = tables.queues.get(name)
    if queue is not None:
        known = sum([one.idempotency_key in queue.known_keys for one in specs])
        if known:
            return None if known == size else partly_known_gang(first.queue, known, size)
        limit = ctx.limits.max_classes_per_queue
        if len(queue.keyed.kinds) >= limit:  # each gang is a kind of its own
            return limit_exceeded("kinds_of_unfinished_tasks_with_needs_in_one_queue", limit)
    if not refuse_infeasible:
        return None
    return refuse_gang(ctx, tables.scheduling, name, (first.type, first.needs), size)


def check_new_queues(ctx: Context, tables: TaskTables, count: int) -> Rejected | None:
    """Return why `count` more queues cannot be created, or None."""
    limit = ctx.limits.max_queues
    fits = len(tables.queues) + count <= limit or ctx.has_reserve("queues", count)
    return None if fits else limit_exceeded("queues", limit)


def kept_tasks(queue: Queue) -> int:
    """Return the number of a queue's tasks, in any state."""
    return queue.unfinished + len(queue.completed) + len(queue.dead) + len(queue.cancelled)


def full_by(tables: TaskTables, queue: Queue) -> str:
    """Return which quota of a queue is used up: "tasks", "bytes", or "" for neither."""
    kept, held = _counted(tables, queue)
    if queue.quota_tasks and kept >= queue.quota_tasks:
        return "tasks"
    return "bytes" if queue.quota_bytes and held >= queue.quota_bytes else ""


def drop_surplus(ctx: Context, tables: TaskTables, queue: Queue) -> None:
    """Purge some completed tasks early if a quota is exceeded and the policy allows it. A few are
    purged for each task that arrives or ends, which bounds both the work and the surplus."""
    if queue.policy is not _DROP_RESULTS_OLDEST:
        return
    tables.extensions.press(queue_scope(queue.name))
    for _ in range(_DROPPED_AT_ONCE):
        kept, held = _counted(tables, queue)
        if not 0 < queue.quota_tasks < kept and not 0 < queue.quota_bytes < held:
            break
        if not drop_early(ctx, tables, queue):
            break


class Taken(NamedTuple):
    """The usage of a queue or namespace. `size` includes tombstones."""

    tasks: int
    size: int


def taken_by(tables: TaskTables, namespace: str) -> Taken:
    """Return the usage of a namespace: its tasks, its blobs, and what other domains hold."""
    tasks, size = taken_by_tasks(tables, namespace)
    size += tables.other_bytes.get(namespace, 0)
    return Taken(tasks, size + tables.blobs.bytes_in.get(namespace, 0))


def counted_for(tables: TaskTables, namespace: str) -> Taken:
    """Return the usage of a namespace without what can be evicted."""
    scope, taken = namespace_scope(namespace), taken_by(tables, namespace)
    spare, uncollected = tables.extensions.pool(scope), tables.extensions.pressure.get(scope) or 0
    return Taken(taken.tasks - spare.tasks, max(0, taken.size - spare.size - uncollected))


def taken_by_tasks(tables: TaskTables, namespace: str) -> Taken:
    """Return what the tasks of a namespace use."""
    if namespace != DEFAULT_NAMESPACE:
        use = tables.uses.get(namespace)
        return Taken(0, 0) if use is None else Taken(use.tasks, use.size)
    elsewhere = tables.elsewhere
    return Taken(len(tables.tasks) - elsewhere.tasks, tables.tasks_size - elsewhere.size)


def check_room(ctx: Context, tables: TaskTables, tasks: int, size: int) -> Rejected | None:
    """Return why the namespace of the request has no room for more tasks, or None."""
    quota = tables.namespace_quotas.get(ctx.namespace)
    if quota is None:
        return None
    taken = counted_for(tables, ctx.namespace)
    if 0 < quota[0] < taken.tasks + tasks:
        return over_namespace_quota(ctx.namespace, "tasks", quota[0], taken.tasks)
    if 0 < quota[1] < taken.size + size:
        return over_namespace_quota(ctx.namespace, "bytes", quota[1], taken.size)
    tables.extensions.press(namespace_scope(ctx.namespace))
    return None


def check_bytes_in_use(ctx: Context, tables: TaskTables) -> Rejected | None:
    """Return why the namespace of the request cannot keep the files that were uploaded, or None."""
    quota = tables.namespace_quotas.get(ctx.namespace)
    if quota is None:
        return None
    used = counted_for(tables, ctx.namespace).size
    if 0 < quota[1] < used:
        return over_namespace_quota(ctx.namespace, "bytes", quota[1], used, of="files")
    tables.extensions.press(namespace_scope(ctx.namespace))
    return None


def _has_byte_quota(ctx: Context, tables: TaskTables) -> bool:
    """Return whether the namespace of the request has a quota of bytes."""
    quota = tables.namespace_quotas.get(ctx.namespace)
    return quota is not None and quota[1] > 0


def enter_namespace(tables: TaskTables, queue: Queue) -> None:
    """Have a new or restored queue count for its namespace."""
    namespace = queue.name[0]
    if namespace != DEFAULT_NAMESPACE:
        use = tables.uses.get(namespace)
        if use is None:
            use = tables.uses[namespace] = NamespaceUse(tables.elsewhere)
        use.queues += 1
        queue.use = use


def count_namespaces(tables: TaskTables) -> None:
    """Count the tasks of a restored state. Their bytes are counted when each is entered."""
    for queue in tables.queues.values():
        enter_namespace(tables, queue)
    for task in tables.tasks.values() if tables.uses else ():
        use = tables.queues[task.queue].use
        if use is not None:
            use.add(1, 0)


def leave_namespace(tables: TaskTables, queue: Queue) -> None:
    """Forget a namespace with its last queue."""
    if queue.use is not None:
        queue.use.queues -= 1
        if not queue.use.queues:
            del tables.uses[queue.name[0]]
