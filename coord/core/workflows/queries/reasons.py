"""Messages that say why a node or a workflow did not succeed. Only the `Reason` is stored."""

from __future__ import annotations

from typing import Final

from coord.common.released_messages import DELETED
from coord.core.state import State
from coord.core.tasks.causes import error_text
from coord.core.tasks.records import serial_of, task_id_of
from coord.core.workflows.data.lost_results import (
    FORK_REPEATS,
    LIST_DELETED,
    are_tasks_deleted,
    is_lost,
)
from coord.core.workflows.data.results import without_result
from coord.core.workflows.definitions.graph import SUCCESS
from coord.core.workflows.state.records import NodeState, Reason, Why, Workflow, WorkflowState
from coord.core.workflows.state.tables import FlowTables, find_workflow

_MAX_ERROR: Final = 500
_MAX_JOINS: Final = 100
_NO_FAILURE: Final = frozenset({Why.NONE, Why.OPERATOR, Why.ADDER, Why.STOPPED})

_TEXTS: Final = {
    Why.NONE: "",
    Why.TASK: "task {} did not complete",
    Why.JOIN: "upstream failures left {} of its dependencies unsatisfied",
    Why.REFUSED: "its task or workflow could not be created: {}",
    Why.GUARD: "it was stopped by the definition's {} guard",
    Why.TIMEOUT: "it timed out",
    Why.REJECTED: "{} rejected it",
    Why.CHILD: "workflow {} did not complete",
    Why.ITEMS: "{} of its items failed, which is more than it tolerates",
    Why.NODE: "node {} failed",
    Why.ASKED: "cancelled: {}",
    Why.STOPPED: "its workflow was stopped",
    Why.LOOP: "its loop condition was not met after {} iterations",
    Why.PARENT: "its parent workflow {} was stopped",
    Why.OPERATOR: "decided by an operator: {}",
    Why.UNKNOWN_EFFECT: "the outcome of an effect in task {} is unknown: check whether it happened",
    Why.ADDER: "node {}, which added it, finished without it",
    Why.CHILD_UNDO: "child workflow {} could not be fully compensated",
    Why.NO_VALUE: "cannot set {}: the value is missing",
    Why.BAD_KEY: "cannot set {}: the value must be a whole number or one line of up to 256 bytes",
    Why.BAD_DELAY: "cannot set {}: the value must be milliseconds or a duration, 0 to 366 days",
    Why.KEY_IN_USE: "its concurrency key was in use by workflow {}",
    Why.MADE_WAY: "it was superseded by workflow {}, which has the same concurrency key",
    Why.NOT_A_LIST: "the map needs a list, but {} is missing or is not a JSON list",
    Why.COMPUTED_OPTION: (
        "cannot set {}: that task type computes it with a function, property or validator, so set"
        " the option on the node"
    ),
    Why.MISSING_FACT: (
        "its condition uses the fact {}, which was not set: correct the name or the task, or test"
        " whether the fact is present"
    ),
    Why.MISTYPED_FACT: (
        "its condition compares the fact {} with a value of another type: correct the condition or"
        " the task that sets the fact"
    ),
    Why.LARGE_OPTION: (
        "cannot set {}: the cluster does not read values of more than 1 MiB, so take it from a"
        " fact or a smaller result"
    ),
    Why.LARGE_LIST: (
        "the map needs {}, but the cluster does not read values of more than 1 MiB: map over"
        " small items, such as the names of blobs"
    ),
    Why.UNEQUAL_LISTS: "the lists of the map have different lengths ({}), so no item was run",
    Why.INPUT_DELETED: (
        "the map needs {}, a result of an ancestor workflow that was deleted with its queue: to"
        f" compute it again, fork that ancestor at the result's node. {FORK_REPEATS}"
    ),
    Why.RESULT_DELETED: (
        f"it needs a result of node {{}}, which was {DELETED}: to compute that result again, fork"
        f" the workflow at that node. {FORK_REPEATS}"
    ),
    Why.INPUT_INCOMPLETE: (
        f"the workflow's input lacks a result of an ancestor workflow that was {DELETED}: to"
        f" compute it again, fork that ancestor at the result's node. {FORK_REPEATS}"
    ),
    Why.TOO_MANY_ITEMS: (
        "{} exceeds a map's limit of 10,000 items or 4 MiB: use fewer items or smaller ones"
    ),
}


def reason_text(reason: Reason) -> str:
    """Return a reason in words; empty if there is none."""
    why, detail = reason
    if why == Why.NOT_A_LIST and detail.endswith(LIST_DELETED):
        return (
            f"the map needs the results of {detail.removesuffix(LIST_DELETED)}, but at least one"
            " was deleted with its queue: to compute them again, fork the workflow at that node."
            f" {FORK_REPEATS}"
        )
    return _TEXTS[Why(why)].format(detail).removesuffix(": ")


def whole_reason(state: State, tables: FlowTables, workflow: Workflow, reason: Reason) -> str:
    """Return a reason in words, followed by its causes down to the error of a task: through nodes,
    joins, maps and child workflows."""
    why, detail = reason
    text = reason_text(reason)
    if why == Why.NODE:
        behind = node_reason(state, tables, workflow, tables.graph(workflow).places.get(detail, -1))
    elif why == Why.TASK:
        task = state.tasks.get(serial_of(detail))
        behind = "" if task is None else error_text(task).partition("\n")[0][:_MAX_ERROR]
    elif why == Why.CHILD:
        child = find_workflow(tables, workflow.name[0], detail)
        is_own = child is not None and child.parent[0] == workflow.serial
        behind = _child_reason(state, tables, child) if is_own else ""
    else:
        behind = ""
    return f"{text}: {behind}" if behind else text


def _child_reason(state: State, tables: FlowTables, child: Workflow | None) -> str:
    return "" if child is None else whole_reason(state, tables, child, child.why)


def node_reason(state: State, tables: FlowTables, workflow: Workflow, place: int) -> str:
    """Return why a node did not succeed. A join names the first failure that led to it, and a map
    its latest failed item."""
    node = tables.nodes.get((workflow.serial, place))
    if node is None:
        return ""
    if node.why[0] == Why.JOIN and (cause := _cause_of_join(tables, workflow, place)) != place:
        text = f"upstream node {tables.graph(workflow).nodes[cause].name} failed"
        return f"{text}: {node_reason(state, tables, workflow, cause)}"
    text = whole_reason(state, tables, workflow, node.why)
    if node.why[0] != Why.ITEMS or not node.task:
        return text
    latest = (int(Why.TASK), task_id_of(node.task))
    if tables.graph(workflow).starts_workflows(place):
        child = tables.workflows.get(node.task)
        if child is None:
            return text
        latest = (int(Why.CHILD), child.name[1])
    return f"{text}: {whole_reason(state, tables, workflow, latest)}"


def no_result_reason(state: State, tables: FlowTables, workflow: Workflow) -> str:
    """Return why a completed workflow has no result; empty for any other workflow."""
    if workflow.state is not WorkflowState.COMPLETED:
        return ""
    graph = tables.graph(workflow)
    if is_lost(tables, workflow, graph.output) or are_tasks_deleted(tables, workflow, graph.output):
        name = graph.nodes[graph.output].name
        return f"the result of the output node {name} was deleted with its queue"
    found = without_result(tables, workflow)
    if found is None:
        return ""
    owner, place = found
    node, name = tables.nodes[owner.serial, place], tables.graph(owner).nodes[place].name
    where = "" if owner.serial == workflow.serial else f" of workflow {owner.name[1]}"
    how = "failed" if node.state is NodeState.FAILED else f"was {node.state.name.lower()}"
    why = node_reason(state, tables, owner, place)
    return f"the output node {name}{where} {how}" + (f": {why}" if why else "")


def _cause_of_join(tables: FlowTables, workflow: Workflow, place: int) -> int:
    """Follow failed joins upstream to the node that failed first."""
    graph, nodes, serial = tables.graph(workflow), tables.nodes, workflow.serial
    for _ in range(_MAX_JOINS):
        if nodes[serial, place].why[0] != Why.JOIN:
            return place
        before = [graph.places[name] for name, on in graph.nodes[place].after if on == SUCCESS]
        failed = [
            (node.mod_revision, one)
            for one in before
            if (node := nodes.get((serial, one))) is not None and node.why[0] not in _NO_FAILURE
        ]
        if not failed:
            break
        place = min(failed)[1]
    return place
