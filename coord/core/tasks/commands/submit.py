"""The commands of submitters: submit, cancel and retry tasks."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import field, replace
from typing import Final

from coord.common.pointers import POINTER_BYTES
from coord.common.records import NamedTuple, dataclass
from coord.core.base.access import Access, Need, Span, Thing, Verb, only
from coord.core.base.bounds import check_items, check_utf8_size, invalid, too_large, validate_name
from coord.core.base.context import Context
from coord.core.base.levels import BOUNDS_LEVEL
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Rejected
from coord.core.blobs.attaching import NO_UPLOAD, PAYLOAD, attach, find_upload, use_up
from coord.core.domain import CommandSpec, always, compression_trim
from coord.core.state import State
from coord.core.tasks import legacy
from coord.core.tasks.attempts.leases import settle_task
from coord.core.tasks.causes import note_cancellation
from coord.core.tasks.commands.shared import (
    FOLLOW_TRIM,
    LIMIT_KEY_US,
    PARENT_TRIMS,
    SUBMITS,
    SUCCESSORS_US,
    addressed,
    limits_in,
    settle_named,
    task_id_in,
    validate_lease,
)
from coord.core.tasks.declared.options import declared_cost
from coord.core.tasks.declared.records import PayloadReading
from coord.core.tasks.errors import task_finished, task_not_found, task_replaced
from coord.core.tasks.family import Parent
from coord.core.tasks.flows import Commit, CommittedAck
from coord.core.tasks.lifecycle.admitting import Submitted, admit
from coord.core.tasks.lifecycle.creation import MAX_REPLACED, rival_type
from coord.core.tasks.lifecycle.debouncing import merged_into
from coord.core.tasks.lifecycle.ending import abandon, cancel, may_abandon
from coord.core.tasks.lifecycle.gangs import validate_gang
from coord.core.tasks.lifecycle.inheriting import origin_of_child
from coord.core.tasks.lifecycle.readmitting import check_retry, readmit
from coord.core.tasks.mail import Receipt
from coord.core.tasks.queues.turns import blocks_key
from coord.core.tasks.receipts import RECEIPT_TRIM, with_receipt
from coord.core.tasks.records import Task, serial_of
from coord.core.tasks.spec import TaskSpec, check_spec
from coord.core.tasks.states import CANCELLED
from coord.core.tasks.tables import TaskTables

_TASK_US: Final = 12
_VIEW_US: Final = 5  # for each task and each speed of its queue but the first
_CHILD_US: Final = 6  # its link to its parent
_OPTIONS_US: Final = 6
_LABEL_US: Final = 3
_NEEDS_US: Final = 12  # for example, a concurrency key
_AFFINITY_US: Final = 12
_STRATEGY_US: Final = 20
_CACHE_US: Final = 20
_CANCEL_US: Final = 15
_DEBOUNCE_US: Final = 40
_ACK_US: Final = 20
_LOOKS_US: Final = 10_000  # at workers: coord.core.scheduling.feasibility

_STRATEGY_WEIGHT: Final = 4  # in labels; a strategy may cancel another task
_AFFINITY_WEIGHT: Final = 2


@dataclass(slots=True)
class SubmitTasks:
    """Submit a batch of tasks. All of them are accepted, or none."""

    tasks: list[TaskSpec]
    refuse_infeasible: bool = False  # see `coord.core.scheduling.feasibility`
    gang: bool = False  # all tasks start together: see `coord.core.scheduling.gangs`
    parent: Parent | None = None
    version: str = ""  # of the submitter
    traces: tuple[str, ...] = field(default=(), hash=False)  # one for all tasks, or one for each
    acks: tuple[CommittedAck, ...] = ()  # deliveries that the tasks replace
    readings: tuple[PayloadReading, ...] = field(hash=False, default=())  # added by the leader
    receipt: Receipt | None = None


def _submitted_queues(state: State, namespace: str, command: SubmitTasks) -> Iterable[Span]:
    return [only(queue) for queue in {spec.queue for spec in command.tasks}]


def _submitted_limits(state: State, namespace: str, command: SubmitTasks) -> Iterable[Span]:
    return {only(name) for spec in command.tasks for name in limits_in(spec.needs)}


def _first_queue(command: SubmitTasks) -> str:
    return command.tasks[0].queue if command.tasks else ""


def _validate_submit(command: SubmitTasks, level: int) -> Rejected | None:
    refused = check_items("tasks", command.tasks, check_spec)
    if refused is None and level >= BOUNDS_LEVEL:
        refused = _validate_label_count(command)
    if refused is None and command.gang:
        refused = validate_gang(command.tasks)
    if refused is None and command.parent is not None:
        refused = validate_lease(command.parent.task_id, command.parent.fencing_token)
        if command.parent.cleanup and (command.parent.called or command.gang or command.tasks[1:]):
            refused = invalid("parent.cleanup", "a cleanup is one task, without `called` or `gang`")
        if refused is None and command.parent.token_step:
            refused = _validate_token_step(command.parent.token_step, command.tasks)
    if refused is None and command.version:
        refused = validate_name("version", command.version)
    if refused is None and len(command.traces) not in {0, 1, len(command.tasks)}:
        refused = invalid("traces", "traces must have one item, or one for each task")
    return refused


def _validate_token_step(key: str, tasks: list[TaskSpec]) -> Rejected | None:
    if len(tasks) != 1 or not tasks[0].idempotency_key:
        return invalid("parent.token_step", "token_step needs one task, with an idempotency key")
    return check_utf8_size("parent.token_step", key, LIMITS.max_journal_key_bytes)


def _validate_label_count(command: SubmitTasks) -> Rejected | None:
    """Bound the labels and idempotency keys of a batch. Each costs a fifth of a task."""
    count = 0
    for spec in command.tasks:
        if spec.idempotency_key:
            count += 1
        if spec.labels:
            count += len(spec.labels)
        needs = spec.needs
        if needs is not None:
            count += _STRATEGY_WEIGHT if needs.concurrency_strategy else 0
            count += _AFFINITY_WEIGHT if needs.affinity_key else 0
    limit = LIMITS.max_batch_labels
    if count <= limit:
        return None
    return too_large("labels and idempotency keys of all tasks", count, limit, "items")


def _submit_cost(state: State, namespace: str, command: SubmitTasks) -> int:
    labels = sum([len(spec.labels) for spec in command.tasks])
    needs = sum([spec.needs is not None or spec.cache_ms != 0 for spec in command.tasks])
    special = sum([spec.max_attempts != 0 or spec.delay_ms != 0 for spec in command.tasks])
    queue = state.queues.get((namespace, command.tasks[0].queue)) if command.tasks else None
    each = _TASK_US if queue is None else _TASK_US + len(queue.ready.views) * _VIEW_US
    if command.parent is not None:
        parent = state.tasks.get(serial_of(command.parent.task_id))
        each += _CHILD_US + (0 if parent is None else len(parent.labels) * _LABEL_US)
    looks = _LOOKS_US if command.refuse_infeasible else 0
    options = special * _OPTIONS_US + labels * _LABEL_US + needs * _NEEDS_US
    known = len(command.tasks) * each + options + looks + len(command.acks) * _ACK_US
    tables = state.task_tables
    if tables.declared.affected and tables.declared.affects(namespace, command.tasks):
        known += declared_cost(tables, namespace, command.tasks, command.readings)
    return known + _keys_cost(state, namespace, command) if needs else known


def _keys_cost(state: State, namespace: str, command: SubmitTasks) -> int:
    """Return the cost of affinity keys, keys of limits, the cache, and concurrency strategies,
    which may cancel other tasks."""
    affinity = count = waiting = limited = 0
    cached = sum([_CACHE_US for spec in command.tasks if spec.cache_ms])
    debounced = sum([_DEBOUNCE_US for spec in command.tasks if spec.debounce_ms])
    has_keys = len(state.parts["scheduling"].keyed) > 0
    for spec in command.tasks:
        needs = spec.needs
        if has_keys and needs is not None and needs.demands is not None:
            limited += len(needs.demands.limits)
        affinity += needs is not None and needs.affinity_key != ""
        if needs is not None and needs.concurrency_strategy:
            queue = state.queues.get((namespace, spec.queue))
            count += 1
            if queue is not None:
                kind = rival_type(state.level, spec.type)
                waiting += queue.keyed.count_waiting(needs.concurrency_key, kind)
    strategies = count * _STRATEGY_US + min(waiting, MAX_REPLACED) * _CANCEL_US
    return affinity * _AFFINITY_US + strategies + limited * LIMIT_KEY_US + cached + debounced


def _settle_submit(ctx: Context, tables: TaskTables, command: SubmitTasks) -> None:
    """Bring up to date the parent, the tasks whose idempotency keys are repeated, and the oldest
    task of each concurrency key that has a strategy."""
    if command.parent is not None:
        settle_task(ctx, tables, serial_of(command.parent.task_id))
    for spec in command.tasks:
        queue, needs = tables.queues.get(ctx.name(spec.queue)), spec.needs
        if queue is None:
            continue
        if spec.idempotency_key in queue.known_keys:
            settle_task(ctx, tables, queue.known_keys[spec.idempotency_key])
        if needs is not None and needs.concurrency_strategy:
            key, kind = needs.concurrency_key, rival_type(ctx.level, spec.type)
            if queue.keyed.count(key, kind):
                settle_task(ctx, tables, queue.keyed.oldest(key, kind))


def submit(ctx: Context, tables: TaskTables, command: SubmitTasks) -> Rejected | Submitted:
    """Admit the tasks of a request. A parent's `token_step` comes first, as if a request of its own
    had written it, and stays if the tasks are refused."""
    if (parent := command.parent) is not None and parent.token_step:
        refused = tables.family.record_token(ctx, parent, command.tasks[0].idempotency_key)
        if refused is not None:
            return refused
    origin = None if command.parent is None else origin_of_child(ctx, tables, command.parent)
    if isinstance(origin, Rejected):
        return origin
    return admit(
        ctx,
        tables,
        command.tasks,
        origin,
        gang=command.gang,
        refuse_infeasible=command.refuse_infeasible,
        version=command.version,
        traces=command.traces,
        readings=command.readings,
    )


def _submit(ctx: Context, tables: TaskTables, command: SubmitTasks) -> Rejected | Submitted:
    if not command.acks:
        return _submit_tasks(ctx, tables, command)
    hooks, commit = tables.mail.hooks, Commit(acks=command.acks)
    if refused := hooks.check_commit(ctx, commit):
        return refused
    marked = replace(command, tasks=tables.events.mark(ctx, command.tasks, command.acks))
    reply = _submit_tasks(ctx, tables, marked)
    if isinstance(reply, Submitted):
        hooks.commit(ctx, commit)
    return reply


def _submit_tasks(ctx: Context, tables: TaskTables, command: SubmitTasks) -> Rejected | Submitted:
    for spec in command.tasks:
        if isinstance(spec.payload, bytes) and len(spec.payload) == POINTER_BYTES:
            return _submit_with_blobs(ctx, tables, command)
    return submit(ctx, tables, command)


def _submit_with_blobs(
    ctx: Context, tables: TaskTables, command: SubmitTasks
) -> Rejected | Submitted:
    """Submit tasks, and give the new ones the uploads that their payloads point to."""
    uploads = []
    for spec in command.tasks:
        upload = find_upload(ctx, tables.blobs, spec.payload)
        if isinstance(upload, Rejected):
            return upload
        uploads.append(upload)
    reply = submit(ctx, tables, command)
    if isinstance(reply, Submitted):
        for upload, (_, serial, existed) in zip(uploads, reply.tasks, strict=True):
            if upload != NO_UPLOAD and not existed and serial in tables.tasks:
                attach(ctx, tables.blobs, upload, serial, PAYLOAD)
        for spec in command.tasks:
            use_up(ctx, tables.blobs, spec.payload)
    return reply


def _continues(state: State, namespace: str, command: SubmitTasks) -> bool:
    """Return whether a running task submits children, or every task is known by its key."""
    if command.parent is not None:
        return True
    for spec in command.tasks:
        queue = state.queues.get((namespace, spec.queue))
        if queue is None or not queue.known_keys.get(spec.idempotency_key):
            return False
    return True


SUBMIT: Final = CommandSpec(
    SubmitTasks,
    with_receipt(_submit, lambda tables: tables.mail),
    access=Access(
        "coord.v1.Tasks/Submit",
        (
            Need(Verb.SUBMIT, Thing.QUEUE, _submitted_queues),
            Need(Verb.USE, Thing.LIMIT, _submitted_limits),
        ),
        _first_queue,
    ),
    validate=_validate_submit,
    settle=_settle_submit,
    cost=_submit_cost,
    grows=always,
    continues=_continues,
    legacy_digest=legacy.submit_digest,
    trims=(*legacy.SUBMIT_TRIMS, RECEIPT_TRIM, *PARENT_TRIMS, compression_trim("tasks", "payload")),
)


@dataclass(slots=True)
class CancelTask:
    """Cancel an unfinished task. Its holder's token is refused from now on."""

    task_id: str
    reason: str = ""
    follow_replaced: bool = field(default=False, hash=False)


class TaskChanged(NamedTuple):
    """The state of a task after a cancel or a retry."""

    state: int
    revision: int


def _changed(task: Task) -> TaskChanged:
    return TaskChanged(int(task.state), task.mod_revision)


def _validate_cancel(command: CancelTask, level: int) -> Rejected | None:
    return validate_name("task_id", command.task_id) or check_utf8_size(
        "reason", command.reason, LIMITS.max_error_bytes
    )


def _settle_cancel(ctx: Context, tables: TaskTables, command: CancelTask) -> None:
    settle_task(ctx, tables, serial_of(addressed(tables, command)))


def _cancel_cost(state: State, namespace: str, command: CancelTask) -> int:
    return 0 if addressed(state.task_tables, command) == command.task_id else SUCCESSORS_US


def _cancel(ctx: Context, tables: TaskTables, command: CancelTask) -> Rejected | TaskChanged:
    """Cancelling a task again changes nothing. A dead task can be cancelled only while it blocks an
    ordered key or has pending cleanups."""
    task = tables.task_here(ctx, addressed(tables, command))
    if task is None:
        return task_not_found(command.task_id)
    if task.state is CANCELLED:
        successor = merged_into(tables, task)
        return task_replaced(task, successor) if successor else _changed(task)
    if task.finished and not (blocks_key(task) or may_abandon(tables, task)):
        return task_finished(task)
    task = tables.tasks.edit(task.serial)
    if not (task.finished and task.flow is not None):
        note_cancellation(ctx, task, command.reason)
    end = abandon if task.finished else cancel
    end(ctx, tables, tables.queues.edit(task.queue), task)
    return _changed(task)


CANCEL: Final = CommandSpec(
    CancelTask,
    _cancel,
    access=Access("coord.v1.Tasks/Cancel", SUBMITS, task_id_in),
    validate=_validate_cancel,
    settle=_settle_cancel,
    cost=_cancel_cost,
    legacy_digest=legacy.CANCEL_DIGEST,
    trims=(FOLLOW_TRIM,),
)


@dataclass(slots=True)
class RetryTask:
    """Return a dead or cancelled task to its queue, with fresh attempts."""

    task_id: str
    expected: int = field(default=0, hash=False)  # see `coord.core.preconditions`


def _validate_retry(command: RetryTask, level: int) -> Rejected | None:
    return validate_name("task_id", command.task_id)


def _retry(ctx: Context, tables: TaskTables, command: RetryTask) -> Rejected | TaskChanged:
    task = tables.task_here(ctx, command.task_id)
    if task is None:
        return task_not_found(command.task_id)
    refused = check_retry(tables, task, ctx.level)
    if refused is not None:
        return refused
    task = tables.tasks.edit(task.serial)
    readmit(ctx, tables, task)
    return _changed(task)


RETRY: Final = CommandSpec(
    RetryTask,
    _retry,
    access=Access("coord.v1.Tasks/Retry", SUBMITS, task_id_in),
    validate=_validate_retry,
    settle=settle_named,
    legacy_digest=legacy.RETRY_DIGEST,
)

COMMANDS: Final[tuple[CommandSpec, ...]] = (SUBMIT, CANCEL, RETRY)
