"""Refusals about workflows; `coord.core.workflows.sentences` puts them in words."""

from __future__ import annotations

from collections.abc import Iterable
from enum import StrEnum
from typing import Final

from coord.core.base.refusal import Reason, Rejected, refuse
from coord.core.workflows.records import Reason as Cause
from coord.core.workflows.records import Why, Workflow

COMMIT: Final = "commit"
GUARD: Final = "guard"
EARLY: Final = "early"
BUSY: Final = "busy"
RENAMED: Final = "renamed"
OTHERS: Final = "others"
BYPASS: Final = "bypass"
OPTION: Final = "option"
_OF_PROBLEMS: Final = {"missing": Why.NO_VALUE, "key": Why.BAD_KEY, "delay": Why.BAD_DELAY}
RESUME: Final = "resume"
FORK: Final = "fork"


class Obstacle(StrEnum):
    """Why a workflow cannot be resumed. The values are in the metadata of the refusal."""

    FINAL = "final"
    STOPPING = "stopping"
    HANDLERS = "handlers"
    COMPENSATING = "compensating"
    COMPENSATED = "compensated"
    HANDLED = "handled"
    KEPT = "kept"
    PURGED = "purged"
    CUT = "cut"
    LOOP = "loop"
    GUARD = "guard"
    OPTION = "option"
    LISTS = "lists"
    TOO_LARGE = "too_large"


def workflow_not_found(name: str) -> Rejected:
    return refuse(Reason.WORKFLOW_NOT_FOUND, ("workflow", name))


def definition_not_found(name: str) -> Rejected:
    return refuse(Reason.DEFINITION_NOT_FOUND, ("definition", name))


def node_not_found(workflow: Workflow, node: str) -> Rejected:
    return refuse(Reason.NODE_NOT_FOUND, ("node", node), ("workflow", workflow.name[1]))


def workflow_ended(workflow: Workflow) -> Rejected:
    """The refusal of what comes too late: the workflow has ended, or is about to."""
    pairs = (("state", workflow.state.name), ("workflow", workflow.name[1]))
    return Rejected(Reason.WORKFLOW_ENDED, "", pairs)


def workflow_conflict(workflow: Workflow, differs: str) -> Rejected:
    """The refusal of an id that belongs to another workflow. `differs`: the field that tells."""
    return refuse(
        Reason.IDEMPOTENCY_CONFLICT,
        ("field", differs),
        ("of", "workflow"),
        ("workflow", workflow.name[1]),
    )


def node_not_open(workflow: Workflow, node: str, state: str, wanted: str) -> Rejected:
    """The refusal of what a node in this state does not take. `wanted`: what it has to be."""
    return refuse(
        Reason.NODE_NOT_OPEN,
        ("node", node),
        ("state", state),
        ("wanted", wanted),
        ("workflow", workflow.name[1]),
    )


def definition_renamed(workflow: Workflow, name: str) -> Rejected:
    """The refusal of an upgrade to the definition of another workflow. `name`: that of the first
    one."""
    return refuse(
        Reason.INVALID_ARGUMENT,
        ("field", "definition"),
        ("name", name),
        ("of", RENAMED),
        ("workflow", workflow.name[1]),
    )


def workflow_busy(workflow: Workflow, node: str) -> Rejected:
    """The refusal of an upgrade while the evaluation still goes on from a node. Without one, so
    much is left of all workflows that it may be so."""
    return refuse(
        Reason.NODE_NOT_OPEN, ("node", node), ("of", BUSY), ("workflow", workflow.name[1])
    )


def too_early_to_decide(workflow: Workflow, node: str) -> Rejected:
    """The refusal of a decision about an approval that has not opened yet."""
    return refuse(
        Reason.NODE_NOT_OPEN,
        ("node", node),
        ("of", EARLY),
        ("state", "BLOCKED"),
        ("wanted", "approval"),
        ("workflow", workflow.name[1]),
    )


def already_decided(workflow: Workflow, node: str, user: str) -> Rejected:
    """The refusal of a user who has decided otherwise before."""
    return refuse(
        Reason.ALREADY_DECIDED, ("node", node), ("user", user), ("workflow", workflow.name[1])
    )


def bad_commit(field: str, why: str) -> Rejected:
    """The refusal of a commit that does not fit to its task. `why`: a key of the sentences."""
    return refuse(Reason.INVALID_ARGUMENT, ("field", field), ("of", COMMIT), ("why", why))


def guard_met(guard: str, limit: int) -> Rejected:
    """The refusal of what a guard of the definition forbids."""
    return refuse(Reason.LIMIT_EXCEEDED, ("guard", guard), ("limit", str(limit)), ("of", GUARD))


def bad_option(option: str, source: str, problem: str) -> Rejected:
    """The refusal of data that gives a computed option no value. `problem`: "missing", or that the
    value is no "key" or no "delay"."""
    return refuse(
        Reason.INVALID_ARGUMENT,
        ("field", "input"),
        ("of", OPTION),
        ("option", option),
        ("problem", problem),
        ("source", source),
    )


def reason_of(refused: Rejected) -> Cause:
    """Return why a node has failed whose task, or workflow, was refused."""
    values = dict(refused.metadata)
    if values.get("of") == OPTION:
        return (int(_OF_PROBLEMS[values["problem"]]), f"{values['option']}={values['source']}")
    guard = values.get("guard", "")
    return (int(Why.GUARD), guard) if guard else (int(Why.REFUSED), refused.reason.value)


def others_decide(workflow: Workflow, node: str, user: str, roles: Iterable[str] = ()) -> Rejected:
    """The refusal of a user who has none of the roles of an approval; without roles, of the one who
    has started the workflow."""
    return refuse(
        Reason.PERMISSION_DENIED,
        ("node", node),
        ("of", OTHERS),
        ("roles", " or ".join(roles)),
        ("user", user),
        ("workflow", workflow.name[1]),
    )


def bypasses_approval(workflow: Workflow, node: str, user: str, roles: Iterable[str]) -> Rejected:
    """The refusal of an operator's command that would get around an approval."""
    return refuse(
        Reason.PERMISSION_DENIED,
        ("node", node),
        ("of", BYPASS),
        ("roles", " or ".join(roles)),
        ("user", user),
        ("workflow", workflow.name[1]),
    )


def not_resumable(workflow: Workflow, obstacle: Obstacle, subject: str, fork: str) -> Rejected:
    """The refusal of a resume. `subject`: the node or workflow that the obstacle concerns. `fork`:
    the node from which to fork instead."""
    return refuse(
        Reason.WORKFLOW_ENDED,
        ("fork", fork),
        ("obstacle", obstacle.value),
        ("of", RESUME),
        ("state", workflow.state.name),
        ("subject", subject),
        ("workflow", workflow.name[1]),
    )


def bad_fork(workflow: Workflow, why: str, node: str, instead: str = "") -> Rejected:
    """The refusal of a fork because of one node. `why`: a key of the sentences."""
    return refuse(
        Reason.NODE_NOT_OPEN,
        ("instead", instead),
        ("node", node),
        ("of", FORK),
        ("why", why),
        ("workflow", workflow.name[1]),
    )
