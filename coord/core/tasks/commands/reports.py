"""The commands with which a holder reports on its tasks: heartbeat, complete, fail and release.

The items of a batch are independent: each is checked and applied before the next."""

from __future__ import annotations

from dataclasses import field, replace
from enum import IntEnum
from functools import partial
from typing import Final

from coord.common.pointers import POINTER_BYTES
from coord.common.records import NamedTuple, dataclass
from coord.core.base.access import Access
from coord.core.base.bounds import (
    Check,
    check_bytes,
    check_duration,
    check_items,
    check_range,
    check_utf8_size,
    invalid,
    validate_name,
)
from coord.core.base.context import Context
from coord.core.base.levels import (
    ATTEMPT_PAUSE_LEVEL,
    CAUSES_LEVEL,
    HEDGE_WINNER_LEVEL,
    LIFECYCLE_LEVEL,
    MAILBOXES_LEVEL,
    STOPPING_LEVEL,
    WORKER_REPORTS_LEVEL,
)
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Rejected
from coord.core.base.values import Value, size_of
from coord.core.blobs.attaching import RESULT, check_marks, check_upload, take_upload
from coord.core.blobs.store import FILE_US
from coord.core.domain import CommandSpec, Trim, compression_trim
from coord.core.scheduling.limits.breakers import Result
from coord.core.scheduling.needs import check_charges
from coord.core.state import State
from coord.core.tasks import legacy
from coord.core.tasks.accounting import resize, task_size
from coord.core.tasks.attempts import stopping
from coord.core.tasks.attempts.leases import (
    ItemOutcome,
    held_under,
    note_progress,
    postpone_timeouts,
    settle_task,
)
from coord.core.tasks.attempts.reservations import waive_estimates
from coord.core.tasks.attempts.retrying import MAX_OVERLOADS, end_failed_attempt
from coord.core.tasks.cache.entries import keep_result
from coord.core.tasks.cache.sharing import Unshared, unshare
from coord.core.tasks.causes import note_error
from coord.core.tasks.commands.shared import HOLDS, ITEM_US, validate_lease
from coord.core.tasks.errors import not_in_workflow, task_finished
from coord.core.tasks.flows import MAP_ITEM_US, CheckCommit, Commit, NodeRow
from coord.core.tasks.lifecycle.ending import end, lose_hedge, win_hedge
from coord.core.tasks.lifecycle.hedges import hedged_callers, winner_over
from coord.core.tasks.mail import Restart
from coord.core.tasks.parking import note_return, return_cause
from coord.core.tasks.pinning import undo_pin
from coord.core.tasks.records import Lease, Task, serial_of
from coord.core.tasks.states import COMPLETED
from coord.core.tasks.tables import TaskTables
from coord.core.tasks.transitions import arm, requeue
from coord.core.tasks.versioning import clear_rejections, reject

_MAX_REASON: Final = 1_024
_NODE_US: Final = 50  # that a commit adds, or one of its messages
_ENTRY_US: Final = 5  # that a restart removes from a journal


class ItemOutcomes(NamedTuple):
    """One outcome for each item of the batch, in order."""

    items: tuple[ItemOutcome, ...]


def _settle_items(ctx: Context, tables: TaskTables, command: _Report) -> None:
    for item in command.items:
        settle_task(ctx, tables, serial_of(item.task_id))


def _items_cost(state: State, namespace: str, command: _Report) -> int:
    return len(command.items) * ITEM_US


def _done(task: Task) -> ItemOutcome:
    return ItemOutcome(int(task.state), task.mod_revision)


@dataclass(slots=True)
class HeartbeatItem:
    task_id: str
    fencing_token: int
    checkpoint: Value | None = None
    progress_permille: int | None = None
    paused_ms: int = 0
    stop_error: str = ""


@dataclass(slots=True)
class HeartbeatTasks:
    """Renew leases. An item takes a revision only if it has a checkpoint or progress."""

    items: list[HeartbeatItem]


def _validate_heartbeat(command: HeartbeatTasks, level: int) -> Rejected | None:
    return check_items("items", command.items, _validate_heartbeat_item)


def _validate_heartbeat_item(item: HeartbeatItem) -> Rejected | None:
    refused = validate_lease(item.task_id, item.fencing_token)
    if refused:
        return refused
    if item.checkpoint is not None and size_of(item.checkpoint) > LIMITS.max_payload_bytes:
        return check_bytes("checkpoint", item.checkpoint, LIMITS.max_payload_bytes)
    if item.progress_permille is not None:
        return check_range("progress_permille", item.progress_permille, 0, 1_000)
    return None


def _heartbeat(ctx: Context, tables: TaskTables, command: HeartbeatTasks) -> ItemOutcomes:
    return ItemOutcomes(tuple([_heartbeat_item(ctx, tables, item) for item in command.items]))


def _heartbeat_item(ctx: Context, tables: TaskTables, item: HeartbeatItem) -> ItemOutcome:
    held = held_under(ctx, tables, item.task_id, item.fencing_token)
    if isinstance(held, ItemOutcome):
        if stopping.may_report(ctx, tables, serial := serial_of(item.task_id), item.fencing_token):
            stopping.note_error(tables, serial, item.stop_error)
            stopping.prolong(ctx, tables, serial)
        return held
    task, lease = held
    lease.expires_at_ms = ctx.now_ms + lease.ttl_ms
    stopping.note_error(tables, task.serial, item.stop_error)
    if item.paused_ms:
        postpone_timeouts(ctx, task, lease, item.paused_ms)
    if item.checkpoint is not None:
        task.checkpoint = ctx.refs.replace(task.queue[0], task.checkpoint, item.checkpoint)
        size = task_size(task, compact=False)
        resize(tables, tables.queues[task.queue], task, size)
    if item.progress_permille is not None:
        task.progress_permille = item.progress_permille
        note_progress(ctx, task, lease)
    if item.checkpoint is not None or item.progress_permille is not None:
        task.mod_revision = ctx.next_revision()
    arm(ctx, task)
    return _done(task)


def _without_pauses(command: HeartbeatTasks) -> None:
    for item in command.items:
        item.paused_ms = 0


def _without_stop_errors(command: HeartbeatTasks) -> None:
    for item in command.items:
        item.stop_error = ""


HEARTBEAT: Final = CommandSpec(
    HeartbeatTasks,
    _heartbeat,
    access=Access("coord.v1.Tasks/Heartbeat", HOLDS),
    validate=_validate_heartbeat,
    settle=_settle_items,
    cost=_items_cost,
    legacy_digest=legacy.heartbeat_digest,
    trims=(
        compression_trim("items", "checkpoint"),
        Trim(ATTEMPT_PAUSE_LEVEL, _without_pauses),
        Trim(STOPPING_LEVEL, _without_stop_errors, optional=True),
    ),
)


@dataclass(slots=True)
class CompleteItem:
    task_id: str
    fencing_token: int
    result: Value
    charges: dict[str, int] | None = None
    commit: Commit | None = None


@dataclass(slots=True)
class CompleteTasks:
    """Commit the results of tasks."""

    items: list[CompleteItem]


def _complete_validator(check_commit: CheckCommit) -> Check:
    def validate_item(item: CompleteItem) -> Rejected | None:
        refused = validate_lease(item.task_id, item.fencing_token) or check_bytes(
            "result", item.result, LIMITS.max_payload_bytes
        )
        if refused is None and item.commit is not None:
            refused = check_commit(item.commit)
        return refused if item.charges is None else refused or check_charges(item.charges)

    def validate(command: CompleteTasks, level: int) -> Rejected | None:
        return check_items("items", command.items, validate_item)

    return validate


def _complete_cost(state: State, namespace: str, command: CompleteTasks) -> int:
    commits = [item.commit for item in command.items if item.commit is not None]
    items = sum([len(commit.items) for commit in commits])
    nodes = sum([len(commit.children) for commit in commits])
    mail = sum([len(commit.messages) + len(commit.acks) for commit in commits])
    return _items_cost(state, namespace, command) + items * MAP_ITEM_US + (nodes + mail) * _NODE_US


def _complete(ctx: Context, tables: TaskTables, command: CompleteTasks) -> ItemOutcomes:
    return ItemOutcomes(tuple([_complete_item(ctx, tables, item) for item in command.items]))


def _complete_item(ctx: Context, tables: TaskTables, item: CompleteItem) -> ItemOutcome:
    held = held_under(ctx, tables, item.task_id, item.fencing_token)
    if isinstance(held, ItemOutcome):
        return held
    task, lease = held
    may_point = isinstance(item.result, bytes) and len(item.result) == POINTER_BYTES
    if may_point and (missing := check_upload(ctx, tables.blobs, item.result)):
        return ItemOutcome(int(task.state), task.mod_revision, missing)
    if task.flow is not None or item.commit is not None:
        refused = _commit(ctx, tables, task, lease, item)
        if refused is not None:
            return ItemOutcome(int(task.state), task.mod_revision, refused)
    task.result = ctx.refs.hold(task.queue[0], item.result)
    if may_point:
        owner = task.serial if task.flow is None else task.flow.workflow
        take_upload(ctx, tables.blobs, item.result, owner, RESULT)
    if task.cache_key:
        keep_result(ctx, tables, task, item.commit)
    lease.result, lease.charges = Result.SUCCESS, item.charges
    if tables.recorder is not None:
        tables.recorder.task_completing(task, lease)
    end(ctx, tables, tables.queues.edit(task.queue), task, COMPLETED)
    return _done(task)


def _commit(
    ctx: Context, tables: TaskTables, task: Task, lease: Lease, item: CompleteItem
) -> Rejected | None:
    """Carry out all that a task leaves to its workflow and to topics, or nothing."""
    commit = item.commit
    sends = commit is not None and commit.has_mail and ctx.level >= HEDGE_WINNER_LEVEL
    if sends and (winner := winner_over(tables, task)):  # its cancellation is still queued
        lose_hedge(ctx, tables, task, winner)
        return task_finished(task)
    if task.flow is None:
        refused = None if commit is not None and commit.is_only_mail else not_in_workflow(task)
    else:
        committed = () if commit is None else (commit.items, commit.children, commit.signals)
        refused = check_marks(ctx, item.result, committed)
        if refused is None and commit is not None:
            refused = tables.flows.check_commit(ctx, task, commit)
    if refused is None and commit is not None and commit.has_mail:
        refused = tables.mail.hooks.check_commit(ctx, commit)
        if refused is None:
            tables.mail.hooks.commit(ctx, commit)
            unshare(ctx, tables, task, Unshared.MESSAGES)
            for copy in hedged_callers(tables, task):
                win_hedge(ctx, tables, copy)
    if refused is None and task.flow is not None:
        tables.flows.commit(ctx, task, lease, commit)
    return refused


def _without_mail(command: CompleteTasks) -> None:
    for item in command.items:
        if item.commit is not None and item.commit.has_mail:
            item.commit = replace(item.commit, messages=(), acks=())


def complete_spec(check_commit: CheckCommit, node_row: NodeRow) -> CommandSpec:
    """Declare `CompleteTasks`. A commit can contain workflow nodes, so `coord.core.domains` adds
    this command to the domain with two functions of workflows."""
    return CommandSpec(
        CompleteTasks,
        _complete,
        access=Access("coord.v1.Tasks/Complete", HOLDS),
        validate=_complete_validator(check_commit),
        settle=_settle_items,
        cost=_complete_cost,
        legacy_digest=partial(legacy.complete_digest, node_row),
        trims=(
            *legacy.COMPLETE_TRIMS,
            Trim(MAILBOXES_LEVEL, _without_mail),
            compression_trim("items", "result"),
        ),
    )


class ErrorClass(IntEnum):
    """The kind of error that has ended an attempt. Numbers are those of coord.v1.ErrorClass."""

    UNKNOWN = 0
    PERMANENT = 1
    TRANSIENT = 2
    OVERLOAD = 3


_PERMANENT: Final = int(ErrorClass.PERMANENT)
_OVERLOAD: Final = int(ErrorClass.OVERLOAD)
_ERROR_CLASSES: Final = frozenset(int(one) for one in ErrorClass)
_ERROR_CLASS_NAMES: Final = ", ".join(one.name for one in ErrorClass)


@dataclass(slots=True)
class FailItem:
    task_id: str
    fencing_token: int
    error: str
    retryable: bool
    retry_after_ms: int | None = None
    charges: dict[str, int] | None = None
    fault: bool = False  # of what the limits of the task protect
    error_class: int = 0  # an `ErrorClass`; if known, it overrides `retryable` and `fault`


@dataclass(slots=True)
class FailTasks:
    """End attempts with an error. A task is retried after its backoff, or is dead."""

    items: list[FailItem]


def _validate_fail(command: FailTasks, level: int) -> Rejected | None:
    return check_items("items", command.items, _validate_fail_item)


def _validate_fail_item(item: FailItem) -> Rejected | None:
    refused = validate_lease(item.task_id, item.fencing_token) or check_utf8_size(
        "error", item.error, LIMITS.max_error_bytes
    )
    if refused is None and item.retry_after_ms is not None:
        refused = check_duration("retry_after_ms", item.retry_after_ms)
    if refused is None and item.error_class not in _ERROR_CLASSES:
        refused = invalid("error_class", f"error_class must be one of {_ERROR_CLASS_NAMES}")
    return refused if item.charges is None else refused or check_charges(item.charges)


def _fail(ctx: Context, tables: TaskTables, command: FailTasks) -> ItemOutcomes:
    return ItemOutcomes(tuple([_fail_item(ctx, tables, item) for item in command.items]))


def _fail_item(ctx: Context, tables: TaskTables, item: FailItem) -> ItemOutcome:
    held = held_under(ctx, tables, item.task_id, item.fencing_token)
    if isinstance(held, ItemOutcome):
        return held
    task, lease = held
    note_error(task, item.error)
    retryable, fault = item.retryable, item.fault
    lease.charges = item.charges
    if item.error_class:
        retryable = item.error_class != _PERMANENT
        fault = retryable
        if item.error_class == _OVERLOAD and task.overloads < MAX_OVERLOADS:
            task.overloads += 1
            waive_estimates(ctx, task, lease)
    lease.result = Result.FAILURE if fault else Result.NONE
    end_failed_attempt(ctx, tables, task, retryable, item.retry_after_ms)
    return _done(task)


FAIL: Final = CommandSpec(
    FailTasks,
    _fail,
    access=Access("coord.v1.Tasks/Fail", HOLDS),
    validate=_validate_fail,
    settle=_settle_items,
    cost=_items_cost,
    legacy_digest=legacy.fail_digest,
    trims=legacy.FAIL_TRIMS,
)


@dataclass(slots=True)
class ReleaseItem:
    task_id: str
    fencing_token: int
    delay_ms: int = 0
    reason: str = ""
    rejected_by: str = ""  # see `coord.core.tasks.versioning`
    restart: Restart | None = None
    cause: str = field(default="", hash=False)


@dataclass(slots=True)
class ReleaseTasks:
    """Return tasks to their queues. The attempt does not count."""

    items: list[ReleaseItem]


def _validate_release(command: ReleaseTasks, level: int) -> Rejected | None:
    return check_items("items", command.items, _validate_release_item)


def _validate_release_item(item: ReleaseItem) -> Rejected | None:
    return (
        validate_lease(item.task_id, item.fencing_token)
        or check_duration("delay_ms", item.delay_ms)
        or validate_name("rejected_by", item.rejected_by, empty_allowed=True)
    )


def _release(ctx: Context, tables: TaskTables, command: ReleaseTasks) -> ItemOutcomes:
    return ItemOutcomes(tuple([_release_item(ctx, tables, item) for item in command.items]))


def _release_item(ctx: Context, tables: TaskTables, item: ReleaseItem) -> ItemOutcome:
    held = held_under(ctx, tables, item.task_id, item.fencing_token)
    if isinstance(held, ItemOutcome):
        if stopping.may_report(ctx, tables, serial := serial_of(item.task_id), item.fencing_token):
            stopping.finish(ctx, tables, serial)
        return held
    task, lease = held
    if item.restart is not None:
        refused = tables.mail.hooks.restart(ctx, task, lease, item.restart)
        return ItemOutcome(int(task.state), task.mod_revision, refused)
    task.attempt -= 1
    lease.result = Result.RETURNED
    if item.reason and ctx.level >= WORKER_REPORTS_LEVEL:
        note_return(ctx, task, item.reason[:_MAX_REASON], item.cause, parks=bool(item.rejected_by))
    delay_ms = item.delay_ms
    if item.rejected_by or not (item.reason or task.last_attempt):
        undo_pin(ctx, tables, task, lease)
    if item.rejected_by:
        delay_ms = max(delay_ms, reject(ctx, tables, task, lease, item.rejected_by))
    elif not tables.releases.note_return(ctx.level, task, return_cause(task)):
        clear_rejections(ctx, tables, task)
    requeue(ctx, tables, tables.queues.edit(task.queue), task, delay_ms)
    return _done(task)


def _release_cost(state: State, namespace: str, command: ReleaseTasks) -> int:
    journals = state.parts["journal"].journals
    restarted = [serial_of(one.task_id) for one in command.items if one.restart]
    found = [journals.get(serial) for serial in restarted]
    files = sum([state.task_tables.blobs.files.get(serial, 0) for serial in restarted])
    entries: int = sum([journal.last for journal in found if journal is not None])
    return _items_cost(state, namespace, command) + entries * _ENTRY_US + files * FILE_US


def _without_restarts(command: ReleaseTasks) -> None:
    for item in command.items:
        item.restart = None


def _without_causes(command: ReleaseTasks) -> None:
    for item in command.items:
        item.cause = ""


def _without_labels(command: ReleaseTasks) -> None:
    for item in command.items:
        if item.restart is not None:
            item.restart = Restart(item.restart.state, item.restart.form)


RELEASE: Final = CommandSpec(
    ReleaseTasks,
    _release,
    access=Access("coord.v1.Tasks/Release", HOLDS),
    validate=_validate_release,
    settle=_settle_items,
    cost=_release_cost,
    legacy_digest=legacy.release_digest,
    trims=(
        *legacy.RELEASE_TRIMS,
        Trim(MAILBOXES_LEVEL, _without_restarts),
        Trim(LIFECYCLE_LEVEL, _without_labels),
        Trim(CAUSES_LEVEL, _without_causes, optional=True),
    ),
)

_Report = HeartbeatTasks | CompleteTasks | FailTasks | ReleaseTasks

COMMANDS: Final[tuple[CommandSpec, ...]] = (HEARTBEAT, FAIL, RELEASE)
