"""Why nodes and workflows did not succeed, in words. The words are made where they are shown."""

from __future__ import annotations

from typing import Final

from coord.core.state import State
from coord.core.tasks.causes import error_text
from coord.core.tasks.records import serial_of, task_id_of
from coord.core.workflows.records import FlowNode, Reason, Why, Workflow
from coord.core.workflows.results import without_result
from coord.core.workflows.states import NodeState, WorkflowState
from coord.core.workflows.tables import FlowTables

_MAX_ERROR: Final = 500

_TEXTS: Final = {
    Why.NONE: "",
    Why.TASK: "task {} did not complete",
    Why.JOIN: "{} of its edges do not hold, because nodes have failed",
    Why.REFUSED: "its task or workflow could not be made: {}",
    Why.GUARD: "the guard {} of the definition stopped it",
    Why.TIMEOUT: "its time was over",
    Why.REJECTED: "{} rejected it",
    Why.CHILD: "workflow {} did not complete",
    Why.ITEMS: "{} of its items failed, more than are tolerated",
    Why.NODE: "node {} failed",
    Why.ASKED: "cancelled: {}",
    Why.STOPPED: "its workflow was stopped",
    Why.LOOP: "its condition did not hold after {} times",
    Why.PARENT: "workflow {}, which waits for it, was stopped",
    Why.OPERATOR: "decided by an operator: {}",
    Why.UNKNOWN_EFFECT: "nobody knows whether an effect of task {} has happened: look at it",
    Why.ADDER: "node {}, whose task has added it, has ended without it",
    Why.CHILD_UNDO: "child workflow {} could not be compensated completely",
    Why.NO_VALUE: "cannot set {}: the value is missing",
    Why.BAD_KEY: "cannot set {}: the value must be a whole number or one line of up to 256 bytes",
    Why.BAD_DELAY: "cannot set {}: the value must be milliseconds or a duration, 0 to 366 days",
    Why.KEY_IN_USE: "its concurrency key was in use by workflow {}",
    Why.MADE_WAY: "it made way for workflow {}, which has the same concurrency key",
    Why.NOT_A_LIST: "the map needs a list, but {} is missing or is not a JSON list",
    Why.UNEQUAL_LISTS: "the lists of the map have different lengths ({}), so none of it has run",
    Why.TOO_MANY_ITEMS: "{} exceeds the 10,000 items or 4 MiB of a map: give each item more to do",
}


def reason_text(reason: Reason) -> str:
    """Return a reason in words; empty if there is none."""
    why, detail = reason
    return _TEXTS[Why(why)].format(detail).removesuffix(": ")


def whole_reason(state: State, tables: FlowTables, workflow: Workflow, reason: Reason) -> str:
    """Return a reason in words, with what lies behind it: the reason of the node, and the error of
    its task."""
    why, detail = reason
    text = reason_text(reason)
    if why == Why.NODE:
        place = tables.graph(workflow).places.get(detail, -1)
        node = tables.nodes.get((workflow.serial, place))
        behind = "" if node is None else node_reason(state, tables, workflow, node)
    elif why == Why.TASK:
        task = state.tasks.get(serial_of(detail))
        behind = "" if task is None else error_text(task).partition("\n")[0][:_MAX_ERROR]
    else:
        behind = ""
    return f"{text}: {behind}" if behind else text


def node_reason(state: State, tables: FlowTables, workflow: Workflow, node: FlowNode) -> str:
    """Return why a node did not succeed. A map also names the latest task that failed."""
    text = whole_reason(state, tables, workflow, node.why)
    if node.why[0] != Why.ITEMS or not node.task:
        return text
    latest = (int(Why.TASK), task_id_of(node.task))
    return f"{text}: {whole_reason(state, tables, workflow, latest)}"


def no_result_reason(state: State, tables: FlowTables, workflow: Workflow) -> str:
    """Return why a completed workflow has no result; empty for any other workflow."""
    found = without_result(tables, workflow) if workflow.state is WorkflowState.COMPLETED else None
    if found is None:
        return ""
    owner, place = found
    node, name = tables.nodes[owner.serial, place], tables.graph(owner).nodes[place].name
    where = "" if owner.serial == workflow.serial else f" of workflow {owner.name[1]}"
    how = "failed" if node.state is NodeState.FAILED else f"was {node.state.name.lower()}"
    why = node_reason(state, tables, owner, node)
    return f"the output node {name}{where} {how}" + (f": {why}" if why else "")
