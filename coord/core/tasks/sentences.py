"""Refusals about tasks and queues in words; see `coord.core.base.sentences`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from coord.core.base.refusal import Reason
from coord.core.base.sentences import Case, Earlier, Sentence, Values, without
from coord.core.tasks.refusals import ALONE, COST_OF_LIMIT, REDRIVES


def _task_not_found(values: Values) -> str:
    task_id = values["task_id"]
    if "forgotten" not in values:
        return (
            f"task {task_id!a} was not found: it never existed, or its retention period has expired"
        )
    how = (
        f"the retention policy of queue {values['queue']!a} purged it early"
        if values["forgotten"] == "early"
        else "its retention period has expired"
    )
    return f"task {task_id} completed, and {how}; only its idempotency key is still stored"


def _task_not_claimed(values: Values) -> str:
    task_id, state, token = values["task_id"], values["state"], values["token"]
    return f"task {task_id} is {state} and was never claimed with token {token}"


def _task_finished(values: Values) -> str:
    return f"task {values['task_id']} is already {values['state']}"


def _task_not_finished(values: Values) -> str:
    task_id, state = values["task_id"], values["state"]
    return f"task {task_id} is {state}; only a dead or cancelled task can be retried"


def _queue_not_found(values: Values) -> str:
    return (
        f"queue {values['queue']!a} does not exist: a queue is created when its first task is "
        "submitted"
    )


def _queue_not_empty(values: Values) -> str:
    return (
        f"queue {values['queue']!a} has {values['unfinished']} unfinished tasks: wait for them to "
        "finish, or force the deletion to cancel them"
    )


def _queue_being_deleted(values: Values) -> str:
    return (
        f"queue {values['queue']!a} is being deleted: repeat the delete request until it finishes"
    )


def _queue_being_redriven(values: Values) -> str:
    return f"queue {values['queue']!a} is still being redriven: retry when that has finished"


def _beyond_limit(values: Values) -> str:
    return (
        f"a cost of {values['cost']} exceeds the capacity of limit {values['name']!a}: raise the "
        "limit or lower the cost"
    )


def _quota_exceeded(values: Values) -> str:
    used, limit, what = values["used"], values["limit"], values["quota"]
    return (
        f"queue {values['queue']!a} would exceed its quota ({used} of {limit} {what} used), so "
        "nothing was submitted: wait for its tasks to finish, or raise the quota"
    )


def _namespace_quota_exceeded(values: Values) -> str:
    used, limit, what = values["used"], values["limit"], values["quota"]
    name = values["namespace"]
    whose = f"namespace {name!a}" if name else "the default namespace"
    return (
        f"{whose} would exceed its quota ({used} of {limit} {what} used), so nothing was "
        "submitted: wait for its tasks to finish, or ask an operator to raise the quota"
    )


def _idempotency_conflict(values: Values) -> str:
    if "known" in values:
        return (
            f"{values['known']} of the {values['size']} tasks in this gang have idempotency keys "
            "that already exist, so nothing was submitted: the keys of a gang must be all new or "
            "all duplicates"
        )
    task_id, place = values["task_id"], values["field"].removesuffix(".idempotency_key")
    whose = f"task {task_id}" if task_id else "another task in this request"
    return (
        f"{place}: idempotency key {values['key']!a} is already used by {whose}, which has "
        "different content; nothing was submitted"
    )


def _not_in_workflow(values: Values) -> str:
    task_id = values["task_id"]
    return f"task {task_id} is not part of a workflow, so it can only commit a result"


SENTENCES: Final[Mapping[Case, Sentence]] = {
    (Reason.INVALID_ARGUMENT, ALONE): _not_in_workflow,
    Reason.TASK_NOT_FOUND: _task_not_found,
    Reason.TASK_NOT_CLAIMED: _task_not_claimed,
    Reason.TASK_FINISHED: _task_finished,
    Reason.TASK_NOT_FINISHED: _task_not_finished,
    Reason.QUEUE_NOT_FOUND: _queue_not_found,
    Reason.QUEUE_NOT_EMPTY: _queue_not_empty,
    Reason.QUEUE_BEING_DELETED: _queue_being_deleted,
    (Reason.LIMIT_EXCEEDED, REDRIVES): _queue_being_redriven,
    (Reason.LIMIT_EXCEEDED, COST_OF_LIMIT): _beyond_limit,
    Reason.QUOTA_EXCEEDED: _quota_exceeded,
    (Reason.QUOTA_EXCEEDED, "namespace"): _namespace_quota_exceeded,
    Reason.IDEMPOTENCY_CONFLICT: _idempotency_conflict,
}

EARLIER: Final[Mapping[Case, Earlier]] = {
    (Reason.LIMIT_EXCEEDED, REDRIVES): without("limit", "of"),
    Reason.TASK_NOT_CLAIMED: without("task_id", "token"),
    Reason.TASK_FINISHED: without("task_id"),
    Reason.TASK_NOT_FINISHED: without("task_id"),
    Reason.IDEMPOTENCY_CONFLICT: without("key"),
}
