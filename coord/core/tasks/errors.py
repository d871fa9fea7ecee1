"""Refusals about tasks and queues, and their messages (`coord.core.base.sentences`)."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from coord.core.base.refusal import Reason, Rejected, refuse
from coord.core.base.sentences import Case, Earlier, Sentence, Values, without
from coord.core.tasks.queues.records import Queue, Tombstone
from coord.core.tasks.records import Task, task_id_of
from coord.core.tasks.states import COMPLETED, TaskState

_REDRIVES: Final = "redrives_of_one_queue"
_ALONE: Final = "task_without_workflow"
_COST_OF_LIMIT: Final = "cost_of_a_limit"


def task_not_found(task_id: str) -> Rejected:
    return refuse(Reason.TASK_NOT_FOUND, ("task_id", task_id))


def task_forgotten(stone: Tombstone) -> Rejected:
    return refuse(
        Reason.TASK_NOT_FOUND,
        ("forgotten", "early" if stone.early else "in_time"),
        ("queue", stone.queue[1]),
        *([] if stone.state == COMPLETED else [("state", TaskState(stone.state).name)]),
        ("task_id", task_id_of(stone.serial)),
    )


def _task_not_found(values: Values) -> str:
    task_id = values["task_id"]
    if "forgotten" not in values:
        return (
            f"task {task_id!r} was not found: it never existed, or its retention period has expired"
        )
    if "state" in values:
        is_dead = values["state"] == "dead"
        ending = "failed and was evicted" if is_dead else "was cancelled and purged"
        return f"task {task_id} {ending}; only its idempotency key is still stored"
    how = (
        f"the retention policy of queue {values['queue']!r} purged it early"
        if values["forgotten"] == "early"
        else "its retention period has expired"
    )
    return f"task {task_id} completed, and {how}; only its idempotency key is still stored"


def task_not_claimed(task: Task, token: int) -> Rejected:
    return refuse(
        Reason.TASK_NOT_CLAIMED,
        ("state", task.state.name),
        ("task_id", task.task_id),
        ("token", str(token)),
    )


def _task_not_claimed(values: Values) -> str:
    task_id, state, token = values["task_id"], values["state"], values["token"]
    return f"task {task_id} is {state} and was never claimed with token {token}"


def type_conflict(queue: str, kind: str, own: str, other: str) -> Rejected:
    """`own` and `other` are the two handlers, as MODULE:FUNCTION."""
    return refuse(
        Reason.TASK_TYPE_CONFLICT, ("other", other), ("own", own), ("queue", queue), ("type", kind)
    )


def _type_conflict(values: Values) -> str:
    return (
        f"task type {values['type']!r} in queue {values['queue']!r} is handled by {values['own']!r}"
        f" here, and by {values['other']!r} on workers of another application, so each would run"
        " the other's tasks. Give each application its own queue with Agent(queue=...). If this is"
        " a deploy of the same application, stop its old workers first"
    )


def task_finished(task: Task) -> Rejected:
    return refuse(Reason.TASK_FINISHED, ("state", task.state.name), ("task_id", task.task_id))


def lost_hedge(task: Task, winner: int) -> Rejected:
    values = (("state", task.state.name), ("task_id", task.task_id), ("winner", task_id_of(winner)))
    return refuse(Reason.TASK_FINISHED, *values)


def task_replaced(task: Task, successor: str) -> Rejected:
    values = (("merged_into", successor), ("state", task.state.name), ("task_id", task.task_id))
    return refuse(Reason.TASK_FINISHED, *values)


def _task_finished(values: Values) -> str:
    if "merged_into" in values:
        return (
            f"a later submit has replaced the debounced task {values['task_id']}: cancel task "
            f"{values['merged_into']} instead"
        )
    if "winner" in values:
        return (
            f"task {values['task_id']} cannot be retried, because it belongs to the losing copy of "
            f"a hedged call: see the winner, task {values['winner']}"
        )
    return f"task {values['task_id']} is already {values['state']}"


def task_not_finished(task: Task) -> Rejected:
    return refuse(Reason.TASK_NOT_FINISHED, ("state", task.state.name), ("task_id", task.task_id))


def _task_not_finished(values: Values) -> str:
    task_id, state = values["task_id"], values["state"]
    return f"task {task_id} is {state}; only a dead or cancelled task can be retried"


def task_cleaned_up(task: Task) -> Rejected:
    return refuse(Reason.TASK_CLEANED_UP, ("task_id", task.task_id))


def _task_cleaned_up(values: Values) -> str:
    return (
        f"task {values['task_id']} cannot be retried, because its cleanups (ctx.on_exit) or those"
        " of a caller have been triggered and release what it was using: submit a new task"
    )


def not_in_workflow(task: Task) -> Rejected:
    """The refusal of a commit that only the task of a workflow can have."""
    return refuse(
        Reason.INVALID_ARGUMENT, ("field", "commit"), ("of", _ALONE), ("task_id", task.task_id)
    )


def _not_in_workflow(values: Values) -> str:
    task_id = values["task_id"]
    return f"task {task_id} is not part of a workflow, so it can only commit a result"


def queue_not_found(queue: str) -> Rejected:
    return refuse(Reason.QUEUE_NOT_FOUND, ("queue", queue))


def _queue_not_found(values: Values) -> str:
    return (
        f"queue {values['queue']!r} does not exist: a queue is created when its first task is "
        "submitted"
    )


def queue_not_empty(queue: Queue, unfinished: int) -> Rejected:
    return refuse(Reason.QUEUE_NOT_EMPTY, ("queue", queue.name[1]), ("unfinished", str(unfinished)))


def _queue_not_empty(values: Values) -> str:
    return (
        f"queue {values['queue']!r} has {values['unfinished']} unfinished tasks: wait for them to "
        "finish, or force the deletion to cancel them"
    )


def being_deleted(queue: Queue) -> Rejected:
    return refuse(Reason.QUEUE_BEING_DELETED, ("queue", queue.name[1]))


def _queue_being_deleted(values: Values) -> str:
    return (
        f"queue {values['queue']!r} is being deleted: repeat the delete request until it finishes"
    )


def being_redriven(queue: str) -> Rejected:
    return refuse(Reason.LIMIT_EXCEEDED, ("limit", "1"), ("of", _REDRIVES), ("queue", queue))


def _queue_being_redriven(values: Values) -> str:
    return f"queue {values['queue']!r} is still being redriven: retry when that has finished"


def beyond_limit(name: str, cost: int) -> Rejected:
    """The refusal of a cost that a limit never has room for."""
    return refuse(
        Reason.LIMIT_EXCEEDED, ("cost", str(cost)), ("name", name), ("of", _COST_OF_LIMIT)
    )


def _beyond_limit(values: Values) -> str:
    return (
        f"a cost of {values['cost']} exceeds the capacity of limit {values['name']!r}: raise the "
        "limit or lower the cost"
    )


def over_quota(queue: Queue, quota: str, limit: int, used: int) -> Rejected:
    """`quota`: "tasks" or "bytes"."""
    return refuse(
        Reason.QUOTA_EXCEEDED,
        ("limit", str(limit)),
        ("queue", queue.name[1]),
        ("quota", quota),
        ("scope", "queue"),
        ("used", str(used)),
    )


def _quota_exceeded(values: Values) -> str:
    used, limit, what = values["used"], values["limit"], values["quota"]
    return (
        f"queue {values['queue']!r} would exceed its quota ({used} of {limit} {what} used), so "
        "nothing was submitted: wait for its tasks to finish, or raise the quota"
    )


def over_namespace_quota(
    namespace: str, quota: str, limit: int, used: int, of: str = "namespace"
) -> Rejected:
    return refuse(
        Reason.QUOTA_EXCEEDED,
        ("limit", str(limit)),
        ("namespace", namespace),
        ("of", of),
        ("quota", quota),
        ("scope", "namespace"),
        ("used", str(used)),
    )


def _namespace_quota_exceeded(values: Values) -> str:
    used, limit, what = values["used"], values["limit"], values["quota"]
    name = values["namespace"]
    whose = f"namespace {name!r}" if name else "the default namespace"
    if values["of"] == "files":
        return (
            f"{whose} would exceed its quota ({used} of {limit} bytes), so the files were not"
            " stored: write less, delete blobs, or ask an operator to raise the quota"
        )
    return (
        f"{whose} would exceed its quota ({used} of {limit} {what} used), so nothing was "
        "submitted: wait for its tasks to finish, or ask an operator to raise the quota"
    )


def partly_known_gang(queue: str, known: int, size: int) -> Rejected:
    """The refusal of a gang of which only some idempotency keys are known."""
    return refuse(
        Reason.IDEMPOTENCY_CONFLICT,
        ("field", "gang"),
        ("known", str(known)),
        ("queue", queue),
        ("size", str(size)),
    )


def idempotency_conflict(position: int, queue: str, key: str, serial: int) -> Rejected:
    """The key is that of the task `serial` or, if that is 0, of a task before it in the submit."""
    return refuse(
        Reason.IDEMPOTENCY_CONFLICT,
        ("field", f"tasks[{position}].idempotency_key"),
        ("key", key),
        ("queue", queue),
        ("task_id", task_id_of(serial) if serial else ""),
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
        f"{place}: idempotency key {values['key']!r} is already used by {whose}, which has "
        "different content; nothing was submitted"
    )


SENTENCES: Final[Mapping[Case, Sentence]] = {
    (Reason.INVALID_ARGUMENT, _ALONE): _not_in_workflow,
    Reason.TASK_NOT_FOUND: _task_not_found,
    Reason.TASK_NOT_CLAIMED: _task_not_claimed,
    Reason.TASK_FINISHED: _task_finished,
    Reason.TASK_NOT_FINISHED: _task_not_finished,
    Reason.TASK_CLEANED_UP: _task_cleaned_up,
    Reason.TASK_TYPE_CONFLICT: _type_conflict,
    Reason.QUEUE_NOT_FOUND: _queue_not_found,
    Reason.QUEUE_NOT_EMPTY: _queue_not_empty,
    Reason.QUEUE_BEING_DELETED: _queue_being_deleted,
    (Reason.LIMIT_EXCEEDED, _REDRIVES): _queue_being_redriven,
    (Reason.LIMIT_EXCEEDED, _COST_OF_LIMIT): _beyond_limit,
    Reason.QUOTA_EXCEEDED: _quota_exceeded,
    (Reason.QUOTA_EXCEEDED, "namespace"): _namespace_quota_exceeded,
    (Reason.QUOTA_EXCEEDED, "files"): _namespace_quota_exceeded,
    Reason.IDEMPOTENCY_CONFLICT: _idempotency_conflict,
}

EARLIER: Final[Mapping[Case, Earlier]] = {
    (Reason.LIMIT_EXCEEDED, _REDRIVES): without("limit", "of"),
    Reason.TASK_NOT_CLAIMED: without("task_id", "token"),
    Reason.TASK_FINISHED: without("task_id"),
    Reason.TASK_NOT_FINISHED: without("task_id"),
    Reason.IDEMPOTENCY_CONFLICT: without("key"),
}
