"""The commands of operators: configure, pause, redrive and delete queues, and set the quota of a
namespace."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import field
from itertools import islice
from typing import Final

from coord.common.records import NamedTuple, dataclass
from coord.core.base.access import Access, Need, Span, Thing, Verb, only
from coord.core.base.authors import author_in, current_rights, refuse_task_token
from coord.core.base.bounds import check_namespace, check_range, invalid, too_large, validate_name
from coord.core.base.context import Caller, Context
from coord.core.base.levels import BOUNDS_LEVEL, EVENTS_LEVEL, QUOTAS_LEVEL, SCHEDULING_LEVEL
from coord.core.base.limits import LIMITS
from coord.core.base.names import Name
from coord.core.base.refusal import Rejected, denied, limit_exceeded
from coord.core.base.request import Done
from coord.core.cluster.commands import _MAX_QUOTA
from coord.core.domain import CommandSpec, Trim
from coord.core.scheduling.admission import charge_by, set_weights
from coord.core.scheduling.policies import MAX_SPEED, MAX_SPEEDS, Order, OrderPolicy, Placement
from coord.core.scheduling.state import forget_turns
from coord.core.scheduling.tenants import MAX_WEIGHT, FairnessCharge
from coord.core.state import State
from coord.core.tasks import legacy
from coord.core.tasks.attempts.retrying import forget_retries, note_resumed, set_retries_per_minute
from coord.core.tasks.cache.entries import remove_span, span_of
from coord.core.tasks.causes import Cause, note_cause
from coord.core.tasks.commands.shared import named_queue, queue_in
from coord.core.tasks.covering import pass_keys
from coord.core.tasks.errors import being_deleted, being_redriven, queue_not_empty, queue_not_found
from coord.core.tasks.lifecycle.creation import queue_for_edit
from coord.core.tasks.lifecycle.descendants import is_left_to_caller
from coord.core.tasks.lifecycle.ending import cancel, forget
from coord.core.tasks.lifecycle.readmitting import exclusive_run, readmit
from coord.core.tasks.queues.chores import forget_reorder, go_on_redriving, may_revive, set_order
from coord.core.tasks.queues.quota import check_new_queues, kept_tasks, leave_namespace
from coord.core.tasks.queues.records import (
    MAX_RETRIES_PER_MINUTE,
    Queue,
    Redrive,
    RetentionPolicy,
    note_use,
)
from coord.core.tasks.records import serial_of_rank
from coord.core.tasks.retention import arm_line, drop_extended_keys, drop_first_stone, forget_first
from coord.core.tasks.tables import TaskTables
from coord.core.tasks.transitions import announce_ready

_REDRIVE_US: Final = 6

_POLICIES: Final = frozenset(int(policy) for policy in RetentionPolicy)
_POLICY_NAMES: Final = ", ".join(policy.name for policy in RetentionPolicy)
_ORDERS: Final = frozenset(int(order) for order in OrderPolicy)
_ORDER_NAMES: Final = ", ".join(order.name for order in OrderPolicy)
_CHARGES: Final = frozenset(int(charge) for charge in FairnessCharge)
_CHARGE_NAMES: Final = ", ".join(charge.name for charge in FairnessCharge)

_MANAGES: Final = (Need(Verb.MANAGE, Thing.QUEUE, named_queue),)


@dataclass(slots=True)
class SetQueue:
    """Change the settings of a queue. None, empty `speeds`, and 0 for `policy` (a
    `RetentionPolicy`), `order`, `fairness_charge` and `placement` keep the present value. A quota
    of 0, or 0 retries per minute, means no limit."""

    queue: str
    quota_tasks: int | None = None
    quota_bytes: int | None = None
    policy: int = 0
    weights: dict[str, int] | None = None  # by tenant
    retries_per_minute: int | None = None
    order: int = 0  # an `OrderPolicy`
    ageing_ms: int | None = None  # 0: none
    speeds: tuple[int, ...] = ()
    fairness_charge: int = 0  # a `FairnessCharge`
    placement: int = 0  # a `PlacementPolicy`
    placement_seed: int | None = None
    events_topic: str | None = None  # "": none
    expected: int = field(default=0, hash=False)  # see `coord.core.preconditions`


def _validate_set_queue(command: SetQueue, level: int) -> Rejected | None:
    if command.policy and command.policy not in _POLICIES:
        return invalid("retention_policy", f"retention_policy must be one of {_POLICY_NAMES}")
    return (
        validate_name("queue", command.queue)
        or check_range("quota_tasks", command.quota_tasks or 0, 0, _MAX_QUOTA)
        or check_range("quota_bytes", command.quota_bytes or 0, 0, _MAX_QUOTA)
        or check_range(
            "retries_per_minute", command.retries_per_minute or 0, 0, MAX_RETRIES_PER_MINUTE
        )
        or _validate_weights(command.weights or {})
        or _validate_order(command)
        or _validate_events_topic(command.events_topic or "")
    )


def _validate_events_topic(topic: str) -> Rejected | None:
    if topic.startswith("mailbox/"):
        why = "events_topic cannot be a mailbox: name a topic, and use @agent.subscribe"
        return invalid("events_topic", why)
    return validate_name("events_topic", topic, empty_allowed=True)


def _validate_order(command: SetQueue) -> Rejected | None:
    if command.order and command.order not in _ORDERS:
        return invalid("order", f"order must be one of {_ORDER_NAMES}")
    if command.fairness_charge and command.fairness_charge not in _CHARGES:
        return invalid("fairness_charge", f"fairness_charge must be one of {_CHARGE_NAMES}")
    if len(command.speeds) > MAX_SPEEDS:
        return too_large("speeds", len(command.speeds), MAX_SPEEDS, "items")
    for speed in command.speeds:
        refused = check_range("speeds", speed, 1, MAX_SPEED)
        if refused is not None:
            return refused
    return check_range("ageing_ms", command.ageing_ms or 0, 0, LIMITS.max_duration_ms)


def _validate_weights(weights: dict[str, int]) -> Rejected | None:
    if len(weights) > LIMITS.max_weights:
        return too_large("weights", len(weights), LIMITS.max_weights, "items")
    for tenant, weight in weights.items():
        refused = validate_name("weights name", tenant, empty_allowed=True) or check_range(
            f"weights[{tenant}]", weight, 1, MAX_WEIGHT
        )
        if refused is not None:
            return refused
    return None


def _set_queue(ctx: Context, tables: TaskTables, command: SetQueue) -> Rejected | Done:
    """Create the queue if necessary, so that it can have quotas before its first task."""
    name = ctx.name(command.queue)
    known = tables.queues.get(name)
    if known is None:
        refused = check_new_queues(ctx, tables, 1)
        if refused is not None:
            return refused
    elif known.deleting:
        return being_deleted(known)
    queue = queue_for_edit(tables, name)
    if command.quota_tasks is not None:
        queue.quota_tasks = command.quota_tasks
    if command.quota_bytes is not None:
        queue.quota_bytes = command.quota_bytes
    if command.policy:
        queue.policy = RetentionPolicy(command.policy)
    if command.weights is not None:
        set_weights(tables.scheduling, queue.name, queue.ready, command.weights)
    if command.retries_per_minute is not None:
        set_retries_per_minute(ctx, tables, queue.name, command.retries_per_minute)
    if command.fairness_charge:
        queue.fairness_charge = command.fairness_charge
        charge_by(queue.ready, command.fairness_charge)
    if command.placement or command.placement_seed is not None:
        _set_placement(tables, queue, command)
    if command.events_topic is not None:
        _set_events_topic(ctx, tables, command, command.events_topic)
    set_order(ctx, tables, queue, _wanted_order(queue.order, command))
    ctx.next_revision()
    note_use(ctx, queue)
    return Done(ctx.revision)


def _wanted_order(order: Order, command: SetQueue) -> Order:
    ageing_ms = order.ageing_ms if command.ageing_ms is None else command.ageing_ms
    speeds = tuple(sorted(set(command.speeds))) or order.speeds
    return Order(command.order or order.policy, ageing_ms, speeds)


def _set_placement(tables: TaskTables, queue: Queue, command: SetQueue) -> None:
    """Change how the queue chooses between waiting workers. A new policy resets their accounts."""
    policy, seed = queue.placement
    if command.placement and command.placement != policy:
        policy = command.placement
        forget_turns(tables.scheduling, queue.name)
    if command.placement_seed is not None:
        seed = command.placement_seed
    queue.placement = Placement(policy, seed)


def _set_events_topic(ctx: Context, tables: TaskTables, command: SetQueue, topic: str) -> None:
    """Only a manager of the queue resets the count of dropped events."""
    name, events = ctx.name(command.queue), tables.events
    old, author = events.routes.get(name), author_in(ctx)
    if old is not None and topic and not _manages(ctx.caller, name):
        route = events.routes.edit(name)
        is_changed, route.topic, route.author = route.topic != topic, topic, author
    else:
        is_changed = old is None or old.topic != topic
        events.set_route(name, topic, author)
    if is_changed and ctx.rules is not None and _only_sets_topic(command):
        ctx.rules.record_managing(command)


def _manages(caller: Caller | None, queue: Name) -> bool:
    return caller is None or caller.may(Verb.MANAGE, Thing.QUEUE, queue)


def _only_sets_topic(command: SetQueue) -> bool:
    """Every worker with an `events_topic` sends such a command when it starts."""
    topic = command.events_topic
    return bool(topic) and command == SetQueue(command.queue, events_topic=topic)


def _managed_queue(state: State, namespace: str, command: SetQueue) -> Iterable[Span]:
    return () if _only_sets_topic(command) else (only(command.queue),)


def _published_queue(state: State, namespace: str, command: SetQueue) -> Iterable[Span]:
    return (only(command.queue),) if command.events_topic else ()


def _events_topic(state: State, namespace: str, command: SetQueue) -> Iterable[Span]:
    return (only(command.events_topic),) if command.events_topic else ()


def _check_author(
    state: State, caller: Caller, namespace: str, command: SetQueue
) -> Rejected | None:
    """A worker can read the queue's tasks and publish them anyway, so it may set the topic, unless
    a manager of the queue has set it."""
    if not command.events_topic:
        return None
    name = (namespace, command.queue)
    if not _manages(caller, name):
        route = state.task_tables.events.routes.get(name)
        author = None if route is None else current_rights(state.ctx, route.author)
        is_managed = author is not None and _manages(author, name)
        if is_managed or not caller.may(Verb.WORK, Thing.QUEUE, name):
            return denied(caller.user, Verb.MANAGE, Thing.QUEUE, namespace)
    return refuse_task_token(state.level, caller, "events")


def _without_events_topic(command: SetQueue) -> None:
    command.events_topic = None


SET_QUEUE: Final = CommandSpec(
    SetQueue,
    _set_queue,
    access=Access(
        "coord.v1.Tasks/SetQueue",
        (
            Need(Verb.MANAGE, Thing.QUEUE, _managed_queue),
            Need(Verb.READ, Thing.QUEUE, _published_queue),
            Need(Verb.SUBMIT, Thing.TOPIC, _events_topic),
        ),
        queue_in,
        audited=lambda command: not _only_sets_topic(command),  # the handler records a change
        rule=_check_author,
    ),
    validate=_validate_set_queue,
    legacy_digest=legacy.set_queue_digest,
    trims=(*legacy.SET_QUEUE_TRIMS, Trim(EVENTS_LEVEL, _without_events_topic)),
)


@dataclass(slots=True)
class PauseQueue:
    """Stop or resume the assignment of a queue's tasks."""

    queue: str
    paused: bool


def _validate_pause(command: PauseQueue, level: int) -> Rejected | None:
    return validate_name("queue", command.queue)


def _pause(ctx: Context, tables: TaskTables, command: PauseQueue) -> Rejected | Done:
    """Create the queue if necessary, so that it can be paused before its first task."""
    name = ctx.name(command.queue)
    known = tables.queues.get(name)
    if known is not None and known.paused == command.paused:
        return Done(ctx.revision)
    if known is None and ctx.level >= QUOTAS_LEVEL:
        refused = check_new_queues(ctx, tables, 1)
        if refused is not None:
            return refused
    queue = queue_for_edit(tables, name)
    queue.paused = command.paused
    if not command.paused:
        note_resumed(tables, name)
    tables.live_waits.announce_pause(ctx)
    ctx.next_revision()
    note_use(ctx, queue)
    if queue.ready:
        announce_ready(ctx, queue)
    return Done(ctx.revision)


PAUSE: Final = CommandSpec(
    PauseQueue,
    _pause,
    access=Access("coord.v1.Tasks/PauseQueue", _MANAGES, queue_in),
    validate=_validate_pause,
    legacy_digest=legacy.PAUSE_DIGEST,
)


@dataclass(slots=True)
class RedriveQueue:
    """Return up to `limit` dead tasks to their queue, in submission order."""

    queue: str
    limit: int


class Redriven(NamedTuple):
    redriven: int
    revision: int


def _validate_redrive(command: RedriveQueue, level: int) -> Rejected | None:
    return validate_name("queue", command.queue) or check_range(
        "limit", command.limit, 1, LIMITS.max_list_items
    )


def _redrive_cost(state: State, namespace: str, command: RedriveQueue) -> int:
    queue = state.queues.get((namespace, command.queue))
    dead = 0 if queue is None else len(queue.dead)
    at_once = state.limits.max_redriven_at_once if state.level >= BOUNDS_LEVEL else command.limit
    return min(command.limit, at_once, dead) * _REDRIVE_US


def _redrive(ctx: Context, tables: TaskTables, command: RedriveQueue) -> Rejected | Redriven:
    """From BOUNDS_LEVEL on, later entries revive the tasks that do not fit into this one."""
    name = ctx.name(command.queue)
    if name not in tables.queues:
        return queue_not_found(command.queue)
    if ctx.level >= BOUNDS_LEVEL and name in tables.redrives:
        return being_redriven(command.queue)
    queue = tables.queues.edit(name)
    dead = islice(queue.dead, command.limit)
    serials = [one for one in dead if ctx.scans_left <= 0 or may_revive(ctx, tables, one)]
    serials = _without_handled(ctx, tables, _one_of_each_schedule(ctx, tables, serials))
    at_once = ctx.limits.max_redriven_at_once
    if ctx.level >= BOUNDS_LEVEL and len(serials) > (at_once if ctx.scans_left > 0 else 0):
        rest = Redrive(name, serials[0], serials[-1], ctx.revision)
        tables.redrives.insert(name, rest)
        go_on_redriving(ctx, tables, name, at_once)
        return Redriven(len(serials), ctx.revision)
    for serial in serials:
        readmit(ctx, tables, tables.tasks.edit(serial))
    return Redriven(len(serials), ctx.revision)


def _without_handled(ctx: Context, tables: TaskTables, serials: list[int]) -> list[int]:
    """Leave out the children that their retried callers will retry if they still need them."""
    selected = set(serials)

    def is_left(serial: int) -> bool:
        died = tables.tasks[serial].mod_revision
        return is_left_to_caller(tables, serial, died, ctx.revision, lambda t: t.serial in selected)

    return [one for one in serials if not is_left(one)] if tables.family.links.size else serials


def _one_of_each_schedule(ctx: Context, tables: TaskTables, serials: list[int]) -> list[int]:
    """Leave out the runs that would overlap an earlier one of the list."""
    first: dict[object, int] = {}
    for serial in serials:
        run = exclusive_run(tables, tables.tasks[serial], ctx.level)
        first.setdefault(serial if run is None else run.schedule, serial)
    return list(first.values())


REDRIVE: Final = CommandSpec(
    RedriveQueue,
    _redrive,
    access=Access("coord.v1.Tasks/Redrive", _MANAGES, queue_in),
    validate=_validate_redrive,
    cost=_redrive_cost,
    legacy_digest=legacy.REDRIVE_DIGEST,
)


@dataclass(slots=True)
class DeleteQueue:
    """Delete a queue in steps of `limit` tasks. `force` cancels unfinished tasks."""

    queue: str
    force: bool
    limit: int


class QueueDeleted(NamedTuple):
    """The result of one step. The queue is gone when `remaining` is 0."""

    deleted: int
    remaining: int
    revision: int


def _validate_delete(command: DeleteQueue, level: int) -> Rejected | None:
    return validate_name("queue", command.queue) or check_range(
        "limit", command.limit, 1, LIMITS.max_batch_items
    )


def _delete(ctx: Context, tables: TaskTables, command: DeleteQueue) -> Rejected | QueueDeleted:
    """Purge up to `limit` tasks and tombstones, and the queue itself once it is empty. From the
    first step on, the queue neither accepts nor assigns tasks."""
    name = ctx.name(command.queue)
    queue = tables.queues.get(name)
    if queue is None:
        return queue_not_found(command.queue)
    if queue.unfinished and not command.force:
        return queue_not_empty(queue, queue.unfinished)
    queue = tables.queues.edit(name)
    queue.deleting = True
    ctx.next_revision()
    deleted = _cancel_some(ctx, tables, queue, command.limit)
    if ctx.scans_left <= 0 and queue.unfinished:
        return QueueDeleted(deleted, kept_tasks(queue), ctx.revision)
    deleted += _forget_ended(ctx, tables, queue, command.limit - deleted)
    deleted += _forget_completed(ctx, tables, queue, command.limit - deleted)
    deleted += drop_extended_keys(ctx, tables, queue, command.limit - deleted)
    remove_span(ctx, tables, span_of(name), command.limit - deleted)
    remaining = kept_tasks(queue) + queue.stones + queue.cached_results
    remaining += pass_keys(ctx, tables, name, command.limit)
    if queue.ready.tenants is not None:
        remaining += queue.ready.tenants.clear(command.limit - deleted)
    if not remaining:
        remove_queue(tables, queue)
        tables.history.queue_deleted(ctx, command.queue)
    return QueueDeleted(deleted, remaining, ctx.revision)


def remove_queue(tables: TaskTables, queue: Queue) -> None:
    """Remove an empty queue with its settings. Its run history stays."""
    name = queue.name
    forget_reorder(tables, name)
    queue.ready.close()
    leave_namespace(tables, tables.queues.remove(name))
    tables.declared.remove_idle(name)
    forget_retries(tables, name)
    tables.events.set_route(name, "", None)
    forget_turns(tables.scheduling, name)


def _cancel_some(ctx: Context, tables: TaskTables, queue: Queue, at_most: int) -> int:
    """Cancel and purge unfinished tasks, the running ones last."""
    ready = queue.ready
    # There are no lanes below SCHEDULING_LEVEL.
    ranks = (
        ready.some_ranks(at_most) if ctx.level >= SCHEDULING_LEVEL else ready.first_ranks(at_most)
    )
    serials = [serial_of_rank(rank) for rank in ranks]
    serials += islice(queue.scheduled, at_most - len(serials))
    serials += islice(queue.suspended, at_most - len(serials))
    if len(serials) < at_most and queue.claimed:
        serials += sorted(queue.claimed)[: at_most - len(serials)]
    for done, serial in enumerate(serials):
        if done and ctx.scans_left <= 0:
            return done
        task = tables.tasks.edit(serial)
        note_cause(ctx, task, Cause.QUEUE_DELETED)
        cancel(ctx, tables, queue, task)
        forget(ctx, tables, serial)
    return len(serials)


def _forget_ended(ctx: Context, tables: TaskTables, queue: Queue, at_most: int) -> int:
    """Purge dead and cancelled tasks, and those that completed below COMPACT_TASKS_LEVEL."""
    serials = list(islice(queue.dead, at_most))
    serials += islice(queue.cancelled, at_most - len(serials))
    retained = sum(len(line.rows) for line in queue.retained.values())
    if len(serials) < at_most and len(queue.completed) > retained + _kept_for_others(queue):
        old = filter(tables.finished.__contains__, queue.completed)
        serials += islice(old, at_most - len(serials))
    for serial in serials:
        forget(ctx, tables, serial)
    return len(serials)


def _forget_completed(ctx: Context, tables: TaskTables, queue: Queue, at_most: int) -> int:
    done = 0
    for retention_ms in sorted(queue.retained):  # a restored node has them in another order
        line = queue.retained[retention_ms]
        while line.rows and done < at_most:
            forget_first(ctx, tables, queue, line, leave_stone=False, early=False)
            done += 1
        while line.stones and done < at_most:
            drop_first_stone(tables, queue, line)
            done += 1
        arm_line(tables, queue, retention_ms)
    if done < at_most and len(queue.completed) == _kept_for_others(queue):
        done += _forget_kept(ctx, tables, queue, at_most - done)
    return done


def _kept_for_others(queue: Queue) -> int:
    return queue.kept_by_flows + queue.kept_by_parents


def _forget_kept(ctx: Context, tables: TaskTables, queue: Queue, at_most: int) -> int:
    """Purge completed tasks that are kept for workflows or parents, which lose these results."""
    serials = list(islice(queue.completed, at_most))
    for serial in serials:
        forget(ctx, tables, serial)
    return len(serials)


DELETE_QUEUE: Final = CommandSpec(
    DeleteQueue,
    _delete,
    access=Access("coord.v1.Tasks/DeleteQueue", _MANAGES, queue_in),
    validate=_validate_delete,
    legacy_digest=legacy.DELETE_QUEUE_DIGEST,
)


@dataclass(slots=True)
class SetNamespaceQuota:
    """Limit the tasks and bytes of a whole namespace. 0 means no limit."""

    namespace: str
    tasks: int
    bytes: int


def _namespace(command: SetNamespaceQuota) -> str:
    return command.namespace


def _validate_namespace_quota(command: SetNamespaceQuota, level: int) -> Rejected | None:
    return (
        check_namespace(command.namespace)
        or check_range("tasks", command.tasks, 0, LIMITS.max_tasks)
        or check_range("bytes", command.bytes, 0, _MAX_QUOTA)
    )


def _set_namespace_quota(
    ctx: Context, tables: TaskTables, command: SetNamespaceQuota
) -> Rejected | Done:
    name, quotas = command.namespace, tables.namespace_quotas
    quota, known = (command.tasks, command.bytes), quotas.get(command.namespace)
    if quota == (known or (0, 0)):
        return Done(ctx.revision)
    if known is None:
        if len(quotas) >= ctx.limits.max_namespace_quotas:
            return limit_exceeded("namespaces_with_quotas", ctx.limits.max_namespace_quotas)
        quotas.insert(name, quota)
    elif any(quota):
        quotas.replace(name, quota)
    else:
        quotas.remove(name)
    return Done(ctx.next_revision())


SET_NAMESPACE_QUOTA: Final = CommandSpec(
    SetNamespaceQuota,
    _set_namespace_quota,
    # A namespace does not set its own quota.
    access=Access(
        "coord.v1.Cluster/SetNamespaceQuota", (Need(Verb.MANAGE, Thing.CLUSTER),), _namespace
    ),
    validate=_validate_namespace_quota,
    legacy_digest=legacy.NAMESPACE_QUOTA_DIGEST,
)

COMMANDS: Final[tuple[CommandSpec, ...]] = (
    SET_QUEUE,
    PAUSE,
    REDRIVE,
    DELETE_QUEUE,
    SET_NAMESPACE_QUOTA,
)
