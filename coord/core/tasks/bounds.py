"""Bounds of the commands about tasks and queues."""

from __future__ import annotations

from dataclasses import fields
from typing import Final

from coord.core.base.bounds import (
    MAX_TOKEN,
    Check,
    check_bytes,
    check_duration,
    check_items,
    check_namespace,
    check_queues,
    check_range,
    check_ttl,
    check_utf8_size,
    invalid,
    too_large,
    validate_name,
)
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Rejected
from coord.core.cluster.bounds import _MAX_QUOTA
from coord.core.scheduling.limits.breakers import Result
from coord.core.scheduling.needs import MAX_AMOUNT, check_amounts, check_charges
from coord.core.scheduling.policies import MAX_SPEED, MAX_SPEEDS, OrderPolicy
from coord.core.scheduling.tenants import MAX_WEIGHT, FairnessCharge
from coord.core.tasks.commands import (
    CancelTask,
    ChargeTask,
    ClaimTasks,
    CompleteItem,
    CompleteTasks,
    DeleteQueue,
    ErrorClass,
    FailItem,
    FailTasks,
    HeartbeatItem,
    HeartbeatTasks,
    MatchTasks,
    PauseQueue,
    RedriveQueue,
    ReleaseItem,
    ReleaseTasks,
    RetryTask,
    ReturnLimit,
    SetNamespaceQuota,
    SetQueue,
    SubmitTasks,
    TakeLimit,
)
from coord.core.tasks.queue_retries import MAX_RETRIES_PER_MINUTE
from coord.core.tasks.records import RetentionPolicy
from coord.core.tasks.spec import TaskSpec, check_spec
from coord.core.tasks.spending import MAX_NAMES, Charges
from coord.core.workflows.checking import check_commit

_POLICIES: Final = frozenset(int(policy) for policy in RetentionPolicy)
_POLICY_NAMES: Final = ", ".join(policy.name for policy in RetentionPolicy)
_ERROR_CLASSES: Final = frozenset(int(one) for one in ErrorClass)
_ERROR_CLASS_NAMES: Final = ", ".join(one.name for one in ErrorClass)
_STRATEGY_WEIGHT: Final = 4  # it may end another task, and counts as so many labels
_AFFINITY_WEIGHT: Final = 2
_ORDERS: Final = frozenset(int(order) for order in OrderPolicy)
_ORDER_NAMES: Final = ", ".join(order.name for order in OrderPolicy)
_CHARGES: Final = frozenset(int(charge) for charge in FairnessCharge)
_CHARGE_NAMES: Final = ", ".join(charge.name for charge in FairnessCharge)


def _held_task(task_id: str, fencing_token: int) -> Rejected | None:
    if not task_id or len(task_id) > LIMITS.max_name_bytes or not task_id.isascii():
        return validate_name("task_id", task_id)
    return check_range("fencing_token", fencing_token, 0, MAX_TOKEN)


_MAY_DIFFER_IN_GANG: Final = frozenset({"payload", "idempotency_key", "labels"})
_GANG_FIELDS: Final = tuple(
    [one.name for one in fields(TaskSpec) if one.name not in _MAY_DIFFER_IN_GANG]
)


def _submit(command: SubmitTasks, level: int) -> Rejected | None:
    refused = check_items("tasks", command.tasks, check_spec)
    if refused is None and level >= 1:
        refused = _labels_and_keys(command)
    if refused is None and command.gang:
        refused = _gang(command.tasks)
    if refused is None and command.parent is not None:
        refused = _held_task(command.parent.task_id, command.parent.fencing_token)
    if refused is None and command.version:
        refused = validate_name("version", command.version)
    return refused


def _gang(tasks: list[TaskSpec]) -> Rejected | None:
    """All tasks of a gang need the same, so that any free slots will do."""
    first, most = tasks[0], LIMITS.max_gang_tasks
    if not 2 <= len(tasks) <= most:
        return invalid("gang", f"a gang has 2 to {most} tasks, not {len(tasks)}")
    for position, task in enumerate(tasks):
        for field in _GANG_FIELDS:
            if getattr(task, field) != getattr(first, field):
                why = "a gang may differ in payload, idempotency_key and labels only"
                return invalid(f"tasks[{position}].{field}", f"tasks[{position}].{field}: {why}")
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


def _labels_and_keys(command: SubmitTasks) -> Rejected | None:
    """Each of them costs a fifth of a task."""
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


def _claim(command: ClaimTasks, level: int) -> Rejected | None:
    if not command.queues:
        return invalid("queues", f"queues is empty; name 1 to {LIMITS.max_queues_per_call}")
    return (
        check_queues(command.queues)
        or check_range("max_tasks", command.max_tasks, 1, LIMITS.max_batch_items)
        or check_ttl("lease_ttl_ms", command.lease_ttl_ms)
        or validate_name("worker", command.worker, empty_allowed=True)
    )


def _match(command: MatchTasks, level: int) -> Rejected | None:
    refused = validate_name("queue", command.queue)
    if refused is None and len(command.claims) > LIMITS.max_matched_claims:
        return too_large("claims", len(command.claims), LIMITS.max_matched_claims, "items")
    for claim in command.claims:
        refused = refused or _claim(claim.command, level)
    return refused


def _heartbeat_item(item: HeartbeatItem) -> Rejected | None:
    refused = _held_task(item.task_id, item.fencing_token)
    if refused:
        return refused
    if item.checkpoint is not None and len(item.checkpoint) > LIMITS.max_payload_bytes:
        return check_bytes("checkpoint", item.checkpoint, LIMITS.max_payload_bytes)
    if item.progress_permille is not None:
        return check_range("progress_permille", item.progress_permille, 0, 1_000)
    return None


def _heartbeat(command: HeartbeatTasks, level: int) -> Rejected | None:
    return check_items("items", command.items, _heartbeat_item)


def _complete_item(item: CompleteItem) -> Rejected | None:
    refused = _held_task(item.task_id, item.fencing_token) or check_bytes(
        "result", item.result, LIMITS.max_payload_bytes
    )
    if refused is None and item.commit is not None:
        refused = check_commit(item.commit)
    return refused if item.charges is None else refused or check_charges(item.charges)


def _complete(command: CompleteTasks, level: int) -> Rejected | None:
    return check_items("items", command.items, _complete_item)


def _fail_item(item: FailItem) -> Rejected | None:
    refused = _held_task(item.task_id, item.fencing_token) or check_utf8_size(
        "error", item.error, LIMITS.max_error_bytes
    )
    if refused is None and item.retry_after_ms is not None:
        refused = check_duration("retry_after_ms", item.retry_after_ms)
    if refused is None and item.error_class not in _ERROR_CLASSES:
        refused = invalid("error_class", f"error_class must be one of {_ERROR_CLASS_NAMES}")
    return refused if item.charges is None else refused or check_charges(item.charges)


def _fail(command: FailTasks, level: int) -> Rejected | None:
    return check_items("items", command.items, _fail_item)


def _release_item(item: ReleaseItem) -> Rejected | None:
    return (
        _held_task(item.task_id, item.fencing_token)
        or check_duration("delay_ms", item.delay_ms)
        or validate_name("rejected_by", item.rejected_by, empty_allowed=True)
    )


def _release(command: ReleaseTasks, level: int) -> Rejected | None:
    return check_items("items", command.items, _release_item)


def _take_limit(command: TakeLimit, level: int) -> Rejected | None:
    return (
        _held_task(command.task_id, command.fencing_token)
        or validate_name("name", command.name)
        or check_range("cost", command.cost, 1, MAX_AMOUNT)
    )


def _return_limit(command: ReturnLimit, level: int) -> Rejected | None:
    return (
        _held_task(command.task_id, command.fencing_token)
        or validate_name("name", command.name)
        or check_range("outcome", command.result, 0, int(Result.FAILURE))
        or check_range("charge", command.charge or 0, 0, MAX_AMOUNT)
    )


def _charge(command: ChargeTask, level: int) -> Rejected | None:
    return _held_task(command.task_id, command.fencing_token) or check_report(command.totals)


def check_report(charges: Charges) -> Rejected | None:
    """Return why a report of charges is refused, or None."""
    return check_amounts("charges", charges.new, MAX_NAMES, least=0) or check_amounts(
        "charges", charges.replayed, MAX_NAMES, least=0
    )


def _cancel(command: CancelTask, level: int) -> Rejected | None:
    return validate_name("task_id", command.task_id) or check_utf8_size(
        "reason", command.reason, LIMITS.max_error_bytes
    )


def _retry(command: RetryTask, level: int) -> Rejected | None:
    return validate_name("task_id", command.task_id)


def _redrive(command: RedriveQueue, level: int) -> Rejected | None:
    return validate_name("queue", command.queue) or check_range(
        "limit", command.limit, 1, LIMITS.max_list_items
    )


def _pause(command: PauseQueue, level: int) -> Rejected | None:
    return validate_name("queue", command.queue)


def _set_queue(command: SetQueue, level: int) -> Rejected | None:
    if command.policy and command.policy not in _POLICIES:
        return invalid("retention_policy", f"retention_policy must be one of {_POLICY_NAMES}")
    return (
        validate_name("queue", command.queue)
        or check_range("quota_tasks", command.quota_tasks or 0, 0, _MAX_QUOTA)
        or check_range("quota_bytes", command.quota_bytes or 0, 0, _MAX_QUOTA)
        or check_range(
            "retries_per_minute", command.retries_per_minute or 0, 0, MAX_RETRIES_PER_MINUTE
        )
        or _weights(command.weights or {})
        or _order(command)
    )


def _order(command: SetQueue) -> Rejected | None:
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


def _weights(weights: dict[str, int]) -> Rejected | None:
    if len(weights) > LIMITS.max_weights:
        return too_large("weights", len(weights), LIMITS.max_weights, "items")
    for tenant, weight in weights.items():
        refused = validate_name("weights name", tenant, empty_allowed=True) or check_range(
            f"weights[{tenant}]", weight, 1, MAX_WEIGHT
        )
        if refused is not None:
            return refused
    return None


def _delete_queue(command: DeleteQueue, level: int) -> Rejected | None:
    return validate_name("queue", command.queue) or check_range(
        "limit", command.limit, 1, LIMITS.max_batch_items
    )


def _set_namespace_quota(command: SetNamespaceQuota, level: int) -> Rejected | None:
    return (
        check_namespace(command.namespace)
        or check_range("tasks", command.tasks, 0, LIMITS.max_tasks)
        or check_range("bytes", command.bytes, 0, _MAX_QUOTA)
    )


BOUNDS: Final[dict[type, Check]] = {
    SubmitTasks: _submit,
    ClaimTasks: _claim,
    MatchTasks: _match,
    HeartbeatTasks: _heartbeat,
    CompleteTasks: _complete,
    FailTasks: _fail,
    ReleaseTasks: _release,
    TakeLimit: _take_limit,
    ReturnLimit: _return_limit,
    ChargeTask: _charge,
    CancelTask: _cancel,
    RetryTask: _retry,
    RedriveQueue: _redrive,
    PauseQueue: _pause,
    SetNamespaceQuota: _set_namespace_quota,
    SetQueue: _set_queue,
    DeleteQueue: _delete_queue,
}
