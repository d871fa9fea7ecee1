"""Texts that are part of the replicated state or its replies, and so must never change.

Up to feature level 1, a kept reply contains the text of its refusal, and the state digest covers
it. `LEVEL_1_SENTENCES` has that text for each refusal that is worded differently today. To reword
another refusal that exists at level 1, first copy its text here."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final

from coord.core.base.refusal import Reason, Rejected

_Values = Mapping[str, str]


def shown_message(rejected: Rejected) -> str:
    """Return the message of a refusal that carries its own, in today's wording. The state machine
    returns such a message at every level, so all builds must produce the same one."""
    if rejected.reason is Reason.SEQUENCE_FORGOTTEN:
        first = dict(rejected.metadata)["acked_below"]
        return f"the reply to this request was discarded; replies are kept from sequence {first} on"
    before, found, allowed = rejected.message.rpartition("; allowed is ")
    if found and allowed[-1:].isdigit():  # a range, not a name that the caller chose
        return f"{before}; allowed values are {allowed}"
    return rejected.message


def _template(text: str) -> Callable[[_Values], str]:
    return text.format_map


def _limit_exceeded(values: _Values) -> str:
    of, limit = values["of"].replace("_", " "), values["limit"]
    if "owner" not in values:
        return f"at most {limit} {of} are allowed"
    owner = f"clients named {values['name']!a}" if "name" in values else f"the {values['owner']}"
    what = "tasks (finished ones included)" if of == "tasks" else of
    return (
        f"{owner} has {values['used']} {what}; at most {limit} are allowed in the "
        "cluster, and nobody may have more than nine times as many as are still free"
    )


def _stale_token(values: _Values) -> str:
    what = f"lock {values['lock']!a}" if "lock" in values else f"task {values['task_id']}"
    current = values["current"] if values["current"] != "0" else "none"
    return f"{what}: token {values['presented']} is stale, the current one is {current}"


def _task_not_found(values: _Values) -> str:
    task_id = values["task_id"]
    if "forgotten" not in values:
        return f"task {task_id!a} is not known: it never existed, or its retention is over"
    how = (
        f"the policy of queue {values['queue']!a} had it forgotten early"
        if values["forgotten"] == "early"
        else "its retention is over"
    )
    return f"task {task_id} completed, and {how}; its idempotency key is still known"


def _idempotency_conflict(values: _Values) -> str:
    task_id, place = values["task_id"], values["field"].removesuffix(".idempotency_key")
    whose = f"task {task_id}" if task_id else "another task of this request"
    return (
        f"{place}: idempotency key {values['key']!a} is that of {whose}, which has other content; "
        "nothing was submitted"
    )


LEVEL_1_SENTENCES: Final[Mapping[Reason | tuple[Reason, str], Callable[[_Values], str]]] = {
    Reason.LIMIT_EXCEEDED: _limit_exceeded,
    Reason.STALE_FENCING_TOKEN: _stale_token,
    Reason.TASK_NOT_FOUND: _task_not_found,
    Reason.IDEMPOTENCY_CONFLICT: _idempotency_conflict,
    Reason.LOCK_NOT_HELD: _template("lock {name!a} is held by nobody"),
    Reason.TASK_FINISHED: _template("task {task_id} is {state} already"),
    Reason.TASK_NOT_FINISHED: _template(
        "task {task_id} is {state}; only a dead or cancelled one is retried"
    ),
    Reason.QUEUE_NOT_FOUND: _template("queue {queue!a} is not known: its first submit makes it"),
    Reason.QUEUE_NOT_EMPTY: _template(
        "queue {queue!a} has {unfinished} unfinished tasks: let them end, or delete it with force,"
        " which cancels them"
    ),
    Reason.QUEUE_BEING_DELETED: _template(
        "queue {queue!a} is being deleted: repeat the delete until it is done"
    ),
    (Reason.LIMIT_EXCEEDED, "redrives_of_one_queue"): _template(
        "queue {queue!a} is still being redriven: ask again when that is done"
    ),
    Reason.QUOTA_EXCEEDED: _template(
        "queue {queue!a} has {used} of {limit} {quota} that its quota allows; nothing was"
        " submitted: let its tasks be worked off, or raise the quota"
    ),
}
