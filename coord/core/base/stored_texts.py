"""Texts that are part of the replicated state or its replies, and so must never change.

Up to feature level 1, a kept reply contains the text of its refusal, and the state digest covers
it. `LEVEL_1_SENTENCES` has that text for each refusal that is worded differently today. To reword
another refusal that exists at level 1, first copy its text here.

The messages of bounds checks are part of the replies that every build must reproduce from a log.
To reword one that was released, add it to `_ENDINGS`."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final

from coord.core.base.refusal import Reason, Rejected

_Values = Mapping[str, str]

# Messages of bounds checks, by how they end. A name that the caller chose is always quoted, so it
# cannot be mistaken for one of these endings.
_ENDINGS: Final = {
    "end must come after first: it is the first name behind the rule": (
        "end must sort after first: the range includes first and excludes end"
    ),
    "a token is for one of: a login, a task, a node": (
        "a token must be for exactly one of a login, a task or a node"
    ),
    "a join token is for a node, so it has neither a user nor roles": (
        "a join token is for a node and cannot have a user or roles"
    ),
    "only a step and an effect that is done have an outcome": (
        "only a step or a completed effect can have an outcome"
    ),
    "is 0, which lets nothing through for ever: pause the limit": (
        "must not be 0, which would block tasks forever: pause the limit instead"
    ),
    "a limit with a budget has neither slots nor a rate: use another": (
        "a limit with a budget cannot also have slots or a rate: use a separate limit"
    ),
    "concurrency_key and concurrency_limit go together": (
        "concurrency_key and concurrency_limit must be set together"
    ),
    "a gang may differ in payload, idempotency_key and labels only": (
        "the tasks of a gang may differ only in payload, idempotency_key and labels"
    ),
    "tasks of a gang begin on any workers, so they have no affinity_key": (
        "the tasks of a gang cannot have an affinity_key, because they may start on any worker"
    ),
    "tasks of a gang have the concurrency strategy QUEUE": (
        "the tasks of a gang must use the concurrency strategy QUEUE"
    ),
    "tasks with one concurrency_key could never begin": (
        "tasks with one concurrency_key could never start"
    ),
    "a wait needs the name of a signal, or a time": "a wait needs a signal name or a time",
    "it tells a repeat from a new one": "it is used to deduplicate signals",
    "the name of a node has no slash": "a node name must not contain a slash",
    "args is the whole input already": "args already defines the whole input",
    "only a map has an item": "item can only be used in a map",
    "is no kind of edge": "is not a valid edge type",
    ": a task of a workflow has none: its node says what it works on": (
        " cannot be set on a workflow task: the node provides it"
    ),
    "only waits may go on without an answer": "only a wait can continue after a timeout",
    "signals, each once": "signals are allowed, without duplicates",
    "only approvals have a default answer": "only an approval can have a default answer",
    "only tasks and workflows are done once for each item": (
        "only a task or a workflow can be mapped over items"
    ),
    "a workflow takes one item": "a child workflow takes one item at a time",
    "a map has neither a loop nor args: each task gets its item": (
        "a map cannot have a loop or args, because each task receives its item"
    ),
    "it tells a repeat from a new signal": "it is used to deduplicate signals",
    "commit.releases names a lock twice": "commit.releases contains a duplicate lock",
}


def shown_message(rejected: Rejected) -> str:
    """Return the message of a refusal that carries its own, in today's wording. The state machine
    returns such a message at every level, so all builds must produce the same one."""
    first = dict(rejected.metadata).get("acked_below")
    if rejected.reason is Reason.SEQUENCE_FORGOTTEN and first is not None:
        return f"the reply to this request was discarded; replies are kept from sequence {first} on"
    before, found, allowed = rejected.message.rpartition("; allowed is ")
    if found and allowed[-1:].isdigit():  # a range, not a name that the caller chose
        return f"{before}; allowed values are {allowed}"
    for ending, shown in _ENDINGS.items():
        if rejected.message.endswith(ending):
            return rejected.message.removesuffix(ending) + shown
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
