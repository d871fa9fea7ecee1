"""How the dashboard and the command line show a node of a workflow. Not public API."""

from __future__ import annotations

from typing import Final

from coord.client.workflow_types import NodeState, WorkflowNode
from coord.common.gating import APPROVED

REJECTED: Final = "rejected"


def shown_state(node: WorkflowNode) -> NodeState | str:
    """Return the state of a node for people. A rejected approval is DONE for its edges, but must
    not look like a success."""
    is_decided = node.kind == "approve" and node.state is NodeState.DONE
    return REJECTED if is_decided and node.facts.get(APPROVED) is False else node.state


def items_text(node: WorkflowNode) -> str:
    """Return how far a map is: "3 of 10, 1 failed, 7 cancelled"."""
    others = {"failed": node.failed, "cancelled": node.cancelled}
    counts = [f", {count:,} {name}" for name, count in others.items() if count]
    return f"{node.done + node.failed:,} of {node.total:,}{''.join(counts)}"
