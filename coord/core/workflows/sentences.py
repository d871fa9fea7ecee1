"""Refusals about workflows in words; see `coord.core.base.sentences`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from coord.core.base.refusal import Reason
from coord.core.base.sentences import Case, Sentence, Values
from coord.core.workflows.refusals import BUSY, COMMIT, EARLY, GUARD, OPTION, OTHERS, RENAMED

_WANTED: Final = {
    "open": "only one that has not ended is skipped or completed",
    "asks": "only a dead task that its node asks about is retried (on_exhausted: ask)",
    "handled": "the new definition needs a node that comes after this failure",
    "tasks": "its dead tasks went with their queue; skip or complete it",
    "approval": "only an open approval takes decisions",
    "upgrade": "an upgrade changes only nodes that have not opened",
    "ending": "a handler runs again only for the latest ending of its workflow",
}
_COMMITS: Final = {
    "part": "this task is a part of its node (of a map, or a compensation), so it commits no {}",
    "name": "the names of these nodes are too long together with that of the node that adds them",
    "limits": "with the budgets of the task that adds them, these nodes have too many limits",
    "handler": "this task is a handler of a workflow that has ended, so it commits no {}",
    "cleanup": "maps that finish all items and loops over workflows need feature level 8",
}


def _workflow_not_found(values: Values) -> str:
    name = values["workflow"]
    return f"workflow {name!a} is not known: it never existed, or its retention is over"


def _definition_not_found(values: Values) -> str:
    name = values["definition"]
    return f"no definition has the name or the digest {name!a}: start its file, or store it first"


def _node_not_found(values: Values) -> str:
    name, node = values["workflow"], values["node"]
    return f"workflow {name!a} has no node {node!a}: 'coord workflow get' lists those that it has"


def _workflow_ended(values: Values) -> str:
    name, state = values["workflow"], values["state"]
    return f"workflow {name!a} is {state}: it takes nothing any more; start another one"


def _node_not_open(values: Values) -> str:
    node, state = values["node"], values["state"]
    return (
        f"node {node!a} of workflow {values['workflow']!a} is {state}: {_WANTED[values['wanted']]}"
    )


def _busy(values: Values) -> str:
    name, node = values["workflow"], values["node"]
    if not node:
        return f"the cluster still evaluates many workflows, perhaps {name!a} as well: try again"
    return f"workflow {name!a} is just going on from node {node!a}: try again"


def _too_early(values: Values) -> str:
    return (
        f"approval {values['node']!a} of workflow {values['workflow']!a} is not open yet, so the"
        " decision was not recorded: wait for it with 'coord workflow decide --wait', or with"
        " wait_for_approval() in Python"
    )


def _already_decided(values: Values) -> str:
    user, node = values["user"], values["node"]
    return f"user {user!a} has decided otherwise about {node!a} before, and that decision counts"


def _others_decide(values: Values) -> str:
    user, node, roles = values["user"], values["node"], values["roles"]
    if roles:
        return f"user {user!a} may not decide about {node!a}: that takes the role {roles}"
    return (
        f"user {user!a} has started workflow {values['workflow']!a}, so somebody else has to decide"
        f" about {node!a} (starter_may_decide allows it)"
    )


def _conflict(values: Values) -> str:
    name, field = values["workflow"], values["field"]
    these = f"these {field}" if field.endswith("s") else f"this {field}"
    return (
        f"workflow {name!a} exists, and was not started with {these}: choose another id to start"
        " another one"
    )


def _renamed(values: Values) -> str:
    return (
        f"workflow {values['workflow']!a} has a definition with the name {values['name']!a}: an"
        " upgrade keeps that name"
    )


def _bad_commit(values: Values) -> str:
    return f"commit refused, and the task is still held: {_COMMITS[values['why']]}".format(
        values["field"]
    )


def _bad_option(values: Values) -> str:
    is_missing = values["problem"] == "missing"
    problem = "is missing" if is_missing else "is not a short line of text or a whole number"
    return (
        f"the workflow was not started: it takes its {values['option']} from {values['source']!a},"
        f" which {problem}; fix the input, or pass null to run without the key"
    )


def _guard_met(values: Values) -> str:
    guard, limit = values["guard"], values["limit"]
    return f"the guard {guard} of the definition allows {limit}; nothing was done"


SENTENCES: Final[Mapping[Case, Sentence]] = {
    Reason.WORKFLOW_NOT_FOUND: _workflow_not_found,
    Reason.DEFINITION_NOT_FOUND: _definition_not_found,
    Reason.NODE_NOT_FOUND: _node_not_found,
    Reason.WORKFLOW_ENDED: _workflow_ended,
    Reason.NODE_NOT_OPEN: _node_not_open,
    (Reason.NODE_NOT_OPEN, BUSY): _busy,
    (Reason.NODE_NOT_OPEN, EARLY): _too_early,
    Reason.ALREADY_DECIDED: _already_decided,
    (Reason.IDEMPOTENCY_CONFLICT, "workflow"): _conflict,
    (Reason.PERMISSION_DENIED, OTHERS): _others_decide,
    (Reason.INVALID_ARGUMENT, COMMIT): _bad_commit,
    (Reason.INVALID_ARGUMENT, RENAMED): _renamed,
    (Reason.INVALID_ARGUMENT, OPTION): _bad_option,
    (Reason.LIMIT_EXCEEDED, GUARD): _guard_met,
}
