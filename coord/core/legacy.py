"""Reads stored data: replies below feature level 2, where a kept refusal contains its text.

The state digest covers that text, so it must never change. `LEVEL_1_SENTENCES` has it for each
refusal that is worded differently today. Before you reword another refusal that exists at level 1,
copy its text here."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from coord.core.base.refusal import Reason, Rejected
from coord.core.base.sentences import Case, Sentence, Values, Wording
from coord.core.batch import Reply
from coord.core.tasks.attempts.leases import ItemOutcome
from coord.core.tasks.commands.reports import ItemOutcomes


def _template(text: str) -> Sentence:
    return text.format_map


def _limit_exceeded(values: Values) -> str:
    of, limit = values["of"].replace("_", " "), values["limit"]
    if "owner" not in values:
        return f"at most {limit} {of} are allowed"
    owner = f"clients named {values['name']!a}" if "name" in values else f"the {values['owner']}"
    what = "tasks (finished ones included)" if of == "tasks" else of
    return (
        f"{owner} has {values['used']} {what}; at most {limit} are allowed in the "
        "cluster, and nobody may have more than nine times as many as are still free"
    )


def _stale_token(values: Values) -> str:
    what = f"lock {values['lock']!a}" if "lock" in values else f"task {values['task_id']}"
    current = values["current"] if values["current"] != "0" else "none"
    return f"{what}: token {values['presented']} is stale, the current one is {current}"


def _task_not_found(values: Values) -> str:
    task_id = values["task_id"]
    if "forgotten" not in values:
        return f"task {task_id!a} is not known: it never existed, or its retention is over"
    how = (
        f"the policy of queue {values['queue']!a} had it forgotten early"
        if values["forgotten"] == "early"
        else "its retention is over"
    )
    return f"task {task_id} completed, and {how}; its idempotency key is still known"


def _idempotency_conflict(values: Values) -> str:
    task_id, place = values["task_id"], values["field"].removesuffix(".idempotency_key")
    whose = f"task {task_id}" if task_id else "another task of this request"
    return (
        f"{place}: idempotency key {values['key']!a} is that of {whose}, which has other content; "
        "nothing was submitted"
    )


LEVEL_1_SENTENCES: Final[Mapping[Case, Sentence]] = {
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


def before_level_2(reply: Reply, wording: Wording) -> Reply:
    """Return a reply in the form that builds without level 2 keep and digest: refusals contain
    their text."""
    if isinstance(reply, Rejected):
        return wording.with_text(reply, LEVEL_1_SENTENCES)
    if isinstance(reply, ItemOutcomes):
        return ItemOutcomes(tuple([_in_words(one, wording) for one in reply.items]))
    return reply


def _in_words(item: ItemOutcome, wording: Wording) -> ItemOutcome:
    if item.rejected is None:
        return item
    return item._replace(rejected=wording.with_text(item.rejected, LEVEL_1_SENTENCES))
