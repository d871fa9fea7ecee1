"""The refusals of decisions, and their messages."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from coord.common.advice import cited
from coord.core.base.refusal import Reason, Rejected, refuse
from coord.core.base.sentences import Case, Sentence, Values
from coord.core.journal.approvals import Decision, Request
from coord.core.tasks.records import Task

_OF: Final = "task_approval"
_REPEATED: Final = "repeated_approval"
_LATER_QUESTION: Final = "later_question"
_LISTED_IDS: Final = 10
_RESERVED: Final = "approval_signal"
_NOT_PENDING: Final = {
    "early": "the task has not requested it",
    "replaced": "the task has no such request, or has discarded it",
    "timed_out": "it has timed out",
    "finished": "the task has finished",
    "withdrawn": "the task no longer waits for it",
}
_OBSTACLES: Final = {
    "": "",
    "own_task": "a task's own token cannot decide its approvals",
    "roles": "it requires the role {0}",
    "submit": "it requires permission to submit to the task's queue",
}


def _refusal(reason: Reason, task: Task, name: str, **more: str) -> Rejected:
    values = {"name": name, "of": _OF, "task_id": task.task_id, **more}
    return refuse(reason, *sorted(values.items()))


def not_pending(task: Task, name: str, why: str) -> Rejected:
    return _refusal(Reason.APPROVAL_NOT_PENDING, task, name, why=why)


def ambiguous(task: Task, name: str, count: int) -> Rejected:
    return _refusal(Reason.INVALID_ARGUMENT, task, name, count=str(count), field="request_id")


def needs_request_id(task: Task, name: str, pending: Sequence[Request]) -> Rejected:
    ids = ", ".join([str(one.request_id) for one in pending[:_LISTED_IDS]])
    more = {"field": "request_id", "of": _REPEATED, "request_id": ids}
    return _refusal(Reason.INVALID_ARGUMENT, task, name, **more)


def needs_question_id(task: Task, name: str, question_id: str) -> Rejected:
    more = {"field": "name", "of": _LATER_QUESTION, "question_id": question_id}
    return _refusal(Reason.INVALID_ARGUMENT, task, name, **more)


def already_decided(task: Task, name: str, decision: Decision) -> Rejected:
    said = "approved" if decision.approved else "rejected"
    return _refusal(Reason.ALREADY_DECIDED, task, name, decision=said, user=decision.by)


def may_not_decide(task: Task, request: Request, user: str, why: str) -> Rejected:
    roles = " or ".join(request.terms.roles)
    return _refusal(Reason.PERMISSION_DENIED, task, request.name, roles=roles, user=user, why=why)


def reserved_signal(field: str) -> Rejected:
    return refuse(Reason.INVALID_ARGUMENT, ("field", field), ("of", _RESERVED))


def obstacle_text(why: str, roles: str) -> str:
    """Return a result of `queries.obstacle` in words."""
    return _OBSTACLES[why].format(roles)


def _approval(values: Values) -> str:
    return f"approval {values['name']!r} of task {values['task_id']}"


def _not_pending(values: Values) -> str:
    return (
        f"{_approval(values)} is not pending: {_NOT_PENDING[values['why']]}."
        f" {cited('coord task approvals', values['task_id'])} lists the pending ones"
    )


def _ambiguous(values: Values) -> str:
    return (
        f"{_approval(values)} has {values['count']} pending requests: pass the ID of one, which"
        f" {cited('coord task approvals', values['task_id'])} shows"
    )


def _repeated(values: Values) -> str:
    return (
        f"{_approval(values)} needs the ID of the request that you reviewed, because the task has"
        f" asked more than once (pending: {values['request_id']}). Review it with"
        f" {cited('coord task approvals', values['task_id'])}, then pass its ID as --request or"
        " request_id"
    )


def _later_question(values: Values) -> str:
    task_id, question_id = values["task_id"], values["question_id"]
    return (
        f"task {task_id} has asked more than one question, so the signal {values['name']!r} could"
        f" be meant for another. Review question {question_id} with"
        f" {cited('coord task journal', task_id)}, then use its ID as the signal's name:"
        f" {cited('coord task signal', task_id, question_id, ('--value', 'ANSWER'))}"
    )


def _already_decided(values: Values) -> str:
    by = f" by {values['user']!r}" if values["user"] else ""
    return f"{_approval(values)} was already {values['decision']}{by}, and a decision is final"


def _may_not_decide(values: Values) -> str:
    why = obstacle_text(values["why"], values["roles"])
    return f"user {values['user']!r} may not decide {_approval(values)}: {why}"


def _reserved(values: Values) -> str:
    return (
        f"{values['field']} is reserved for the decision on an approval: use `coord task approve`"
        " or `coord task reject`"
    )


SENTENCES: Final[Mapping[Case, Sentence]] = {
    Reason.APPROVAL_NOT_PENDING: _not_pending,
    (Reason.INVALID_ARGUMENT, _OF): _ambiguous,
    (Reason.INVALID_ARGUMENT, _REPEATED): _repeated,
    (Reason.INVALID_ARGUMENT, _LATER_QUESTION): _later_question,
    (Reason.INVALID_ARGUMENT, _RESERVED): _reserved,
    (Reason.ALREADY_DECIDED, _OF): _already_decided,
    (Reason.PERMISSION_DENIED, _OF): _may_not_decide,
}
