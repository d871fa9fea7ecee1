"""The commands of submitters: submit, cancel and retry tasks."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field, fields
from typing import Final, NamedTuple

from coord.core.base.access import Access, Need, Span, Thing, Verb, only
from coord.core.base.bounds import check_items, check_utf8_size, invalid, too_large, validate_name
from coord.core.base.context import Context
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Rejected
from coord.core.blobs.attaching import NO_UPLOAD, PAYLOAD, attach, find_upload, use_up
from coord.core.domain import CommandSpec, always, compression_trim
from coord.core.scheduling.gangs import in_gang
from coord.core.scheduling.versions import AppVersion
from coord.core.state import State
from coord.core.tasks import legacy
from coord.core.tasks.attempts.leases import settle_task
from coord.core.tasks.causes import note_error
from coord.core.tasks.commands.shared import (
    LIMIT_KEY_US,
    SUBMITS,
    limits_in,
    settle_named,
    task_id_in,
    validate_lease,
)
from coord.core.tasks.creation import (
    MAX_REPLACED,
    check_parent,
    create_task,
    link_to,
    queue_for_edit,
    replaced_by_each,
    trace_of_parent,
)
from coord.core.tasks.errors import task_finished, task_not_finished, task_not_found
from coord.core.tasks.family import Parent
from coord.core.tasks.flows import Commit, CommittedAck
from coord.core.tasks.queues.quota import Digests, check_gang, check_pins, check_submit
from coord.core.tasks.queues.records import Queue
from coord.core.tasks.queues.turns import blocks_key
from coord.core.tasks.records import Task, serial_of, task_id_of
from coord.core.tasks.spec import TaskSpec, check_spec
from coord.core.tasks.states import CANCELLED, DEAD
from coord.core.tasks.tables import TaskTables
from coord.core.tasks.transitions import cancel, revive, unblock_key
from coord.core.tasks.versioning import pinned_needs, version_of_parent
from coord.pointers import POINTER_BYTES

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
_ACK_US: Final = 20
_LOOKS_US: Final = 10_000  # at workers: coord.core.scheduling.feasibility

_STRATEGY_WEIGHT: Final = 4  # in labels; a strategy may cancel another task
_AFFINITY_WEIGHT: Final = 2

_MAY_DIFFER_IN_GANG: Final = frozenset({"payload", "idempotency_key", "labels"})
_GANG_FIELDS: Final = tuple(
    [one.name for one in fields(TaskSpec) if one.name not in _MAY_DIFFER_IN_GANG]
)


@dataclass(slots=True)
class SubmitTasks:
    """Submit a batch of tasks. All of them are accepted, or none."""

    tasks: list[TaskSpec]
    refuse_infeasible: bool = False  # see `coord.core.scheduling.feasibility`
    gang: bool = False  # all tasks start together: see `coord.core.scheduling.gangs`
    parent: Parent | None = None  # from level 8 on
    version: str = ""  # of the submitter; from level 8 on
    traces: tuple[str, ...] = field(default=(), hash=False)  # one for all tasks, or one for each
    acks: tuple[CommittedAck, ...] = ()  # deliveries that the tasks replace; from level 9 on


class Submitted(NamedTuple):
    """One (task_id, revision, existed) per task, in order."""

    tasks: tuple[tuple[str, int, bool], ...]


def _submitted_queues(state: State, namespace: str, command: SubmitTasks) -> Iterable[Span]:
    return [only(queue) for queue in {spec.queue for spec in command.tasks}]


def _submitted_limits(state: State, namespace: str, command: SubmitTasks) -> Iterable[Span]:
    return {only(name) for spec in command.tasks for name in limits_in(spec.needs)}


def _first_queue(command: SubmitTasks) -> str:
    return command.tasks[0].queue if command.tasks else ""


def _validate_submit(command: SubmitTasks, level: int) -> Rejected | None:
    refused = check_items("tasks", command.tasks, check_spec)
    if refused is None and level >= 1:
        refused = _validate_label_count(command)
    if refused is None and command.gang:
        refused = _validate_gang(command.tasks)
    if refused is None and command.parent is not None:
        refused = validate_lease(command.parent.task_id, command.parent.fencing_token)
    if refused is None and command.version:
        refused = validate_name("version", command.version)
    if refused is None and len(command.traces) not in {0, 1, len(command.tasks)}:
        refused = invalid("traces", "traces must have one item, or one for each task")
    return refused


def _validate_gang(tasks: list[TaskSpec]) -> Rejected | None:
    """Check that all tasks of a gang have the same needs, so that any free slots suit them."""
    first, most = tasks[0], LIMITS.max_gang_tasks
    if not 2 <= len(tasks) <= most:
        return invalid("gang", f"a gang has 2 to {most} tasks, not {len(tasks)}")
    for position, task in enumerate(tasks):
        for name in _GANG_FIELDS:
            if getattr(task, name) != getattr(first, name):
                why = "a gang may differ in payload, idempotency_key and labels only"
                return invalid(f"tasks[{position}].{name}", f"tasks[{position}].{name}: {why}")
    if first.cache_ms:
        return invalid("gang", "tasks of a gang start together, so they cannot have cache_ms")
    needs = first.needs
    if needs is not None and needs.affinity_key:
        return invalid("gang", "tasks of a gang begin on any workers, so they have no affinity_key")
    if needs is None or not needs.concurrency_key:
        return None
    if needs.concurrency_strategy:
        return invalid("gang", "tasks of a gang have the concurrency strategy QUEUE")
    if needs.concurrency_limit < len(tasks):
        return invalid(
            "gang",
            f"concurrency_limit is {needs.concurrency_limit}, so a gang of {len(tasks)} tasks with "
            "one concurrency_key could never begin",
        )
    return None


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
    each += _CHILD_US if command.parent is not None else 0
    looks = _LOOKS_US if command.refuse_infeasible else 0
    options = special * _OPTIONS_US + labels * _LABEL_US + needs * _NEEDS_US
    known = len(command.tasks) * each + options + looks + len(command.acks) * _ACK_US
    return known + _keys_cost(state, namespace, command) if needs else known


def _keys_cost(state: State, namespace: str, command: SubmitTasks) -> int:
    """Return the cost of affinity keys, keys of limits, the cache, and concurrency strategies,
    which may cancel other tasks."""
    affinity = count = waiting = limited = 0
    cached = sum([_CACHE_US for spec in command.tasks if spec.cache_ms])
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
                waiting += len(queue.keyed.waiting.get(needs.concurrency_key, ()))
    strategies = count * _STRATEGY_US + min(waiting, MAX_REPLACED) * _CANCEL_US
    return affinity * _AFFINITY_US + strategies + limited * LIMIT_KEY_US + cached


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
            key = needs.concurrency_key
            if queue.keyed.count(key):
                settle_task(ctx, tables, queue.keyed.oldest(key))


def submit(ctx: Context, tables: TaskTables, command: SubmitTasks) -> Rejected | Submitted:
    """Create the tasks whose idempotency keys are new. Each takes a revision, which is also its
    id."""
    digests = _admit(ctx, tables, command) if ctx.level else {}  # level 0 accepts everything
    if isinstance(digests, Rejected):
        return digests
    submitted, parent = [], command.parent
    gang = len(command.tasks) if command.gang else 0
    needs = in_gang(command.tasks[0].needs, ctx.revision + 1, gang) if gang else None
    replaced = replaced_by_each(len(command.tasks))
    queue: Queue | None = None
    traces, inherited = command.traces, trace_of_parent(tables, parent)
    for spec in command.tasks:
        if queue is None or spec.queue != queue.name[1]:  # mostly, all go to one queue
            queue = queue_for_edit(tables, ctx.name(spec.queue))
        known = queue.known_keys.get(spec.idempotency_key) if spec.idempotency_key else None
        if known is not None:
            submitted.append((task_id_of(known), known, True))
            continue
        digest = digests.get((spec.queue, spec.idempotency_key), 0) if digests else 0
        link = None if parent is None else link_to(tables, parent, is_workflow=False)
        own = needs or spec.needs
        if tables.scheduling.versions.exist:
            run = version_of_parent(tables, parent)
            own = pinned_needs(tables, queue.name, spec.type, own, run, command.version)
            needs = needs and own  # a gang has one version
        trace = (traces[len(submitted) % len(traces)] or inherited) if traces else inherited
        serial = create_task(ctx, tables, queue, spec, own, digest, replaced, None, link, trace)
        submitted.append((task_id_of(serial), serial, False))
    return Submitted(tuple(submitted))


def _submit(ctx: Context, tables: TaskTables, command: SubmitTasks) -> Rejected | Submitted:
    if not command.acks:
        return _submit_tasks(ctx, tables, command)
    hooks, commit = tables.mail.hooks, Commit(acks=command.acks)
    reply = hooks.check_commit(ctx, commit) or _submit_tasks(ctx, tables, command)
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


def _admit(ctx: Context, tables: TaskTables, command: SubmitTasks) -> Rejected | Digests:
    """Return why a submit is refused, or the digests of its new tasks that have a key."""
    specs, refuse_infeasible = command.tasks, command.refuse_infeasible
    checked = check_parent(ctx, tables, command.parent) or check_submit(
        ctx, tables, specs, refuse_infeasible
    )
    if isinstance(checked, Rejected):
        return checked
    refused = check_gang(ctx, tables, specs, refuse_infeasible) if command.gang else None
    if refused is None and (command.version or tables.scheduling.versions.exist):
        refused = _admit_versions(ctx, tables, command)
    return checked if refused is None else refused


def _admit_versions(ctx: Context, tables: TaskTables, command: SubmitTasks) -> Rejected | None:
    """Return why the tasks of a submit cannot get versions, or None. In that case, record that the
    submitter's version handles them."""
    queues = tuple(dict.fromkeys([spec.queue for spec in command.tasks]))
    for queue in queues:
        refused = check_pins(ctx, tables.queues.get(ctx.name(queue)))
        if refused is not None:
            return refused
    if not command.version:
        return None
    types = tuple(dict.fromkeys([spec.type for spec in command.tasks]))
    declared = AppVersion(command.version, queues, types)
    found = tables.scheduling.versions.declare(ctx, declared, Verb.SUBMIT)
    return found if isinstance(found, Rejected) else None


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
    _submit,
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
    trims=(*legacy.SUBMIT_TRIMS, compression_trim("tasks", "payload")),
)


@dataclass(slots=True)
class CancelTask:
    """Cancel an unfinished task. Its holder's token is refused from now on."""

    task_id: str
    reason: str = ""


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


def _cancel(ctx: Context, tables: TaskTables, command: CancelTask) -> Rejected | TaskChanged:
    """Cancelling a task again changes nothing. A dead task can be cancelled only while it blocks an
    ordered key."""
    task = tables.task_here(ctx, command.task_id)
    if task is None:
        return task_not_found(command.task_id)
    if task.state is CANCELLED:
        return _changed(task)
    if task.finished and not blocks_key(task):
        return task_finished(task)
    task = tables.tasks.edit(task.serial)
    if command.reason and not (task.finished and task.flow is not None):
        note_error(task, command.reason)
    end = unblock_key if task.finished else cancel
    end(ctx, tables, tables.queues.edit(task.queue), task)
    return _changed(task)


CANCEL: Final = CommandSpec(
    CancelTask,
    _cancel,
    access=Access("coord.v1.Tasks/Cancel", SUBMITS, task_id_in),
    validate=_validate_cancel,
    settle=settle_named,
    legacy_digest=legacy.CANCEL_DIGEST,
)


@dataclass(slots=True)
class RetryTask:
    """Return a dead or cancelled task to its queue, with fresh attempts."""

    task_id: str


def _validate_retry(command: RetryTask, level: int) -> Rejected | None:
    return validate_name("task_id", command.task_id)


def _retry(ctx: Context, tables: TaskTables, command: RetryTask) -> Rejected | TaskChanged:
    task = tables.task_here(ctx, command.task_id)
    if task is None:
        return task_not_found(command.task_id)
    if not task.finished:
        return task_not_finished(task)
    if task.state not in {DEAD, CANCELLED}:
        return task_finished(task)
    refused = (tables.mail.hooks if task.flow is None else tables.flows).check_retry(task)
    if refused is not None:
        return refused
    task = tables.tasks.edit(task.serial)
    revive(ctx, tables, tables.queues.edit(task.queue), task)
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
