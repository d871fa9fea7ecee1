"""The state of an approval that a caller waits for."""

from __future__ import annotations

from coord.client.transport.errors import FailedPreconditionError, NotFoundError
from coord.client.workflow_types import NodeState, Workflow, WorkflowNode
from coord.workflow.problems import did_you_mean


def open_approval(workflow: Workflow, name: str) -> WorkflowNode | None:
    """Return an approval if it is open, and None if it may still open. Raises NotFoundError or
    FailedPreconditionError if it cannot."""
    nodes, where = {node.name: node for node in workflow.nodes}, f"workflow {workflow.workflow_id}"
    node = nodes.get(name)
    if node is None:
        adders = [one for one in workflow.nodes if name.startswith(f"{one.name}/")]
        if adders and all(one.state.may_run and one.kind != "workflow" for one in adders):
            return None
        approvals = [one.name for one in workflow.nodes if one.kind == "approve"]
        text = f"{where} has no node {name!r}{did_you_mean(name, approvals)}"
        raise NotFoundError(text, "NODE_NOT_FOUND")
    if node.kind != "approve":
        text = f"node {name!r} of {where} is not an approval"
        raise FailedPreconditionError(text, "NODE_NOT_OPEN")
    if node.state not in {NodeState.BLOCKED, NodeState.OPEN}:
        text = f"approval {name!r} of {where} is {node.state}, so it takes no decisions"
        raise FailedPreconditionError(text, "NODE_NOT_OPEN")
    return node if node.state is NodeState.OPEN else None
