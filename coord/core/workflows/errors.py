"""The refusals of the workflow domain, and their messages."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from enum import StrEnum
from typing import Final

from coord.common.advice import Quoted, cited
from coord.core.base.refusal import Reason, Rejected, refuse
from coord.core.base.sentences import Case, Sentence, Values
from coord.core.workflows.state.records import Why, Workflow

COMMIT: Final = "commit"
GUARD: Final = "guard"
EARLY: Final = "early"
_REPEATED: Final = "repeated_node"
_OTHER_REQUEST: Final = "other_request"
BUSY: Final = "busy"
RENAMED: Final = "renamed"
OTHERS: Final = "others"
BYPASS: Final = "bypass"
OPTION: Final = "option"
_DELETED: Final = "deleted"
_OF_PROBLEMS: Final = {
    "missing": Why.NO_VALUE,
    "key": Why.BAD_KEY,
    "delay": Why.BAD_DELAY,
    "large": Why.LARGE_OPTION,
    "code": Why.COMPUTED_OPTION,
}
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
    CLEANED_UP = "cleaned_up"
    CUT = "cut"
    LOOP = "loop"
    GUARD = "guard"
    OPTION = "option"
    LISTS = "lists"
    FACT = "fact"
    DELETED = "deleted"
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


def needs_request_id(workflow: Workflow, node: str, request_id: int) -> Rejected:
    """The refusal of a decision without an ID about an approval that has opened again."""
    return refuse(
        Reason.INVALID_ARGUMENT,
        ("field", "request_id"),
        ("node", node),
        ("of", _REPEATED),
        ("request_id", str(request_id)),
        ("workflow", workflow.name[1]),
    )


def other_request(workflow: Workflow, node: str, request_id: int) -> Rejected:
    """The refusal of a decision about a request that is not the latest one of its node."""
    return refuse(
        Reason.APPROVAL_NOT_PENDING,
        ("given", str(request_id)),
        ("node", node),
        ("of", _OTHER_REQUEST),
        ("workflow", workflow.name[1]),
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
    """The refusal of data that gives a computed option no value. `problem`: "missing", "large",
    that the value is no "key" or no "delay", or that it needs the "code" of the task `source`."""
    return refuse(
        Reason.INVALID_ARGUMENT,
        ("field", "input"),
        ("of", OPTION),
        ("option", option),
        ("problem", problem),
        ("source", source),
    )


def result_deleted(node: str) -> Rejected:
    """The refusal to start a reader of a node's lost result. It is stored only as a `Why`."""
    return refuse(Reason.NODE_NOT_OPEN, ("node", node), ("of", _DELETED))


def input_incomplete() -> Rejected:
    """The same, for a reader of a workflow's input that lacks such a result."""
    return result_deleted("")


def reason_of(refused: Rejected) -> tuple[int, str]:
    """Return why a node has failed whose task, or workflow, was refused."""
    values = dict(refused.metadata)
    if values.get("of") == OPTION:
        return (int(_OF_PROBLEMS[values["problem"]]), f"{values['option']}={values['source']}")
    if values.get("of") == _DELETED:
        return (int(Why.RESULT_DELETED if values["node"] else Why.INPUT_INCOMPLETE), values["node"])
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


_WANTED: Final = {
    "open": "only an unfinished node can be skipped or completed",
    "asks": (
        "there is nothing to retry; while a workflow is running, only a dead task with "
        "on_exhausted: ask can be retried"
    ),
    "handled": "the new definition needs a node that handles this failure",
    "tasks": "its dead tasks were deleted with their queue; skip or complete it",
    "approval": "only an open approval accepts decisions",
    "upgrade": "an upgrade can only change nodes that have not started",
    "ending": "a handler can only be retried for the most recent ending of its workflow",
}
_OBSTACLES: Final = {
    Obstacle.FINAL: "it is {state}",
    Obstacle.COMPENSATING: "its compensation is running",
    Obstacle.COMPENSATED: "compensation has run in {where}",
    Obstacle.HANDLED: "workflow {0!r} has already continued without it",
    Obstacle.PURGED: "a task or child workflow of node {0!r} was purged",
    Obstacle.CLEANED_UP: "cleanups (ctx.on_exit) may have released what node {0!r} was using",
    Obstacle.CUT: "the nodes that the task of {0!r} added while it was stopping were dropped",
    Obstacle.LOOP: "loop {0!r} has reached its max_iterations",
    Obstacle.GUARD: "a guard would stop node {0!r} again",
    Obstacle.OPTION: "its data has no valid value for a key, label or delay of node {0!r}",
    Obstacle.LISTS: "map {0!r} would get the same unusable lists again",
    Obstacle.FACT: "the condition of node {0!r} would get the same unusable fact again",
    Obstacle.DELETED: "node {0!r} needs a result that was deleted with its queue",
    Obstacle.TOO_LARGE: "it has more than {0} nodes and items to examine",
}
_FORK: Final = "start a new run with {}"
_INSTEAD: Final[dict[str, str]] = {
    Obstacle.COMPENSATING: "{} starts a new run, which repeats the compensated nodes",
    Obstacle.COMPENSATED: "{} starts a new run, which repeats the compensated nodes",
    Obstacle.TOO_LARGE: "start a new workflow",
}
_SET_KEY: Final = (
    "; fork from an earlier node, or first give the key the value that the fork should start with:"
    " {3}"
)
_FORKS: Final = {
    "board_mixed": "a node that would run again wrote board key {2!r}, and an update that the fork"
    " would inherit is based on that value" + _SET_KEY,
    "board_lost": "the value that board key {2!r} had before node {0!r} is no longer stored"
    + _SET_KEY,
    "board_full": "its board has outgrown its history, so the writes of the nodes that would run"
    " again cannot be undone; retry the failed nodes, or start a new workflow",
    "added": "node {0!r} was added by a task; fork from the node that added it with {1}",
    "child": "node {0!r} belongs to a child workflow; fork from the child's node with {1}",
    "removed": "the new definition has no node {0!r}",
    "input": "the input of node {0!r} cannot be replaced, because it is a map, a wait, an approval,"
    " a task without arguments or a loop with several; fork from an earlier node, or start a new"
    " workflow with another input",
    "purged": "the result of node {0!r} was purged with its queue; fork from a point that runs that"
    " node again, or start a new workflow",
}
_COMMITS: Final = {
    "part": "this task is a map item or a compensation, so it cannot commit {}",
    "name": (
        "the names of these nodes are too long once prefixed with the name of the node that adds "
        "them"
    ),
    "limits": (
        "these nodes have too many limits, counting the budgets inherited from the task that adds "
        "them"
    ),
    "handler": "this task is an exit handler of a finished workflow, so it cannot commit {}",
    "cleanup": "maps that finish all items and loops over workflows need a higher feature level",
}


def _workflow_not_found(values: Values) -> str:
    name = values["workflow"]
    return f"workflow {name!r} was not found: it never existed, or its retention period has expired"


def _definition_not_found(values: Values) -> str:
    name = values["definition"]
    return (
        f"no definition has the name or digest {name!r}: start the workflow from its file, or "
        "store the definition first"
    )


def _node_not_found(values: Values) -> str:
    name, node = values["workflow"], values["node"]
    if node in {"on_failure", "on_exit"}:
        return (
            f"workflow {name!r} has no node {node!r}: a handler is not a node, so retry its task "
            "with `coord task retry`"
        )
    return f"workflow {name!r} has no node {node!r}: list its nodes with `coord workflow get`"


def _workflow_ended(values: Values) -> str:
    name, state = values["workflow"], values["state"]
    text = f"workflow {name!r} is {state}, so it no longer accepts this request"
    if state in {"failed", "timed_out"}:
        return f"{text}; {cited('coord workflow explain', name)} shows how to resume it"
    return text


def not_resumable_text(values: Values) -> str:
    """Return why a workflow cannot be resumed, and what to do instead."""
    name, obstacle, subject = values["workflow"], values["obstacle"], values["subject"]
    fork = cited("coord workflow fork", name, values["fork"])
    if obstacle == Obstacle.STOPPING:
        return f"workflow {name!r} is still stopping its tasks: try again when it has stopped"
    if obstacle == Obstacle.HANDLERS:
        return (
            f"workflow {name!r} can be resumed once the handlers of {subject!r} have finished or"
            " their tasks are cancelled"
        )
    if obstacle == Obstacle.KEPT:
        return (
            f"node {subject!r} is not what stopped workflow {name!r}: resume the workflow with"
            f" {cited('coord workflow redrive', name)}, or run the node again in a new one with"
            f" {fork}"
        )
    where = "it" if subject == name else f"its child {subject!r}"
    why = _OBSTACLES[Obstacle(obstacle)].format(subject, where=where, state=values["state"].lower())
    return (
        f"workflow {name!r} cannot be resumed: {why}; {_INSTEAD.get(obstacle, _FORK).format(fork)}"
    )


def _bad_fork(values: Values) -> str:
    name, node = values["workflow"], values["node"]
    instead = cited("coord workflow fork", name, values["instead"])
    key = Quoted(values["instead"])  # if the obstacle is on the board
    set_key = cited("coord board set", ("--workflow", Quoted(name)), key, "VALUE")
    why = _FORKS[values["why"]].format(node, instead, key, set_key)
    return f"workflow {name!r} cannot be forked: {why}"


def _node_not_open(values: Values) -> str:
    node, state = values["node"], values["state"]
    return (
        f"node {node!r} of workflow {values['workflow']!r} is {state}: {_WANTED[values['wanted']]}"
    )


def _busy(values: Values) -> str:
    name, node = values["workflow"], values["node"]
    if not node:
        return (
            f"the cluster is still evaluating many workflows, possibly including {name!r}: try "
            "again"
        )
    return f"workflow {name!r} is still advancing from node {node!r}: try again"


def _too_early(values: Values) -> str:
    return (
        f"approval {values['node']!r} of workflow {values['workflow']!r} is not open yet, so the"
        " decision was not recorded: wait for it with 'coord workflow decide --wait', or with"
        " wait_for_approval() in Python"
    )


def _repeated(values: Values) -> str:
    return (
        f"approval {values['node']!r} of workflow {values['workflow']!r} needs the ID of the"
        " request that you reviewed, because a retry has opened it again (pending:"
        f" {values['request_id']}). Review it with `coord workflow approvals`, then pass its ID as"
        " --request or request_id"
    )


def _other_request(values: Values) -> str:
    return (
        f"request {values['given']} is not the current request of approval {values['node']!r} of"
        f" workflow {values['workflow']!r}, so the decision was not recorded."
        " `coord workflow approvals` lists the pending ones"
    )


def _already_decided(values: Values) -> str:
    user, node = values["user"], values["node"]
    return (
        f"user {user!r} has already made a different decision on {node!r}, which cannot be changed"
    )


def _others_decide(values: Values) -> str:
    user, node, roles = values["user"], values["node"], values["roles"]
    if roles:
        return f"user {user!r} may not decide on {node!r}: that requires the role {roles}"
    return (
        f"user {user!r} started workflow {values['workflow']!r}, so another user must decide on "
        f"{node!r} (set starter_may_decide to allow this)"
    )


def _bypass(values: Values) -> str:
    return (
        f"this would bypass the approval {values['node']!r} in workflow {values['workflow']!r},"
        f" which user {values['user']!r} may not grant alone: ask a user with the role"
        f" {values['roles']} to run `coord workflow decide`, or cancel the workflow"
    )


def _conflict(values: Values) -> str:
    name, field = values["workflow"], values["field"]
    these = f"these {field}" if field.endswith("s") else f"this {field}"
    return (
        f"workflow {name!r} already exists and was not started with {these}: use a different id to "
        "start a new one"
    )


def _renamed(values: Values) -> str:
    return (
        f"the definition of workflow {values['workflow']!r} is named {values['name']!r}: an "
        "upgrade or a fork must keep that name"
    )


def _bad_commit(values: Values) -> str:
    return f"commit rejected (the worker still holds the task): {_COMMITS[values['why']]}".format(
        values["field"]
    )


def _bad_option(values: Values) -> str:
    if values["problem"] == "large":
        return (
            f"the workflow was not started: it takes its {values['option']} from"
            f" {values['source']!r}, but the cluster does not read an input of more than 1 MiB;"
            " store the large part as a blob and pass its name"
        )
    is_missing = values["problem"] == "missing"
    problem = "is missing" if is_missing else "is not a short line of text or a whole number"
    return (
        f"the workflow was not started: it takes its {values['option']} from {values['source']!r},"
        f" which {problem}; fix the input, or pass null to run without the key"
    )


def _guard_met(values: Values) -> str:
    guard, limit = values["guard"], values["limit"]
    return f"the definition's {guard} guard allows at most {limit}; nothing was changed"


SENTENCES: Final[Mapping[Case, Sentence]] = {
    Reason.WORKFLOW_NOT_FOUND: _workflow_not_found,
    Reason.DEFINITION_NOT_FOUND: _definition_not_found,
    Reason.NODE_NOT_FOUND: _node_not_found,
    Reason.WORKFLOW_ENDED: _workflow_ended,
    (Reason.WORKFLOW_ENDED, RESUME): not_resumable_text,
    (Reason.NODE_NOT_OPEN, FORK): _bad_fork,
    Reason.NODE_NOT_OPEN: _node_not_open,
    (Reason.NODE_NOT_OPEN, BUSY): _busy,
    (Reason.NODE_NOT_OPEN, EARLY): _too_early,
    (Reason.INVALID_ARGUMENT, _REPEATED): _repeated,
    (Reason.APPROVAL_NOT_PENDING, _OTHER_REQUEST): _other_request,
    Reason.ALREADY_DECIDED: _already_decided,
    (Reason.IDEMPOTENCY_CONFLICT, "workflow"): _conflict,
    (Reason.PERMISSION_DENIED, OTHERS): _others_decide,
    (Reason.PERMISSION_DENIED, BYPASS): _bypass,
    (Reason.INVALID_ARGUMENT, COMMIT): _bad_commit,
    (Reason.INVALID_ARGUMENT, RENAMED): _renamed,
    (Reason.INVALID_ARGUMENT, OPTION): _bad_option,
    (Reason.LIMIT_EXCEEDED, GUARD): _guard_met,
}
