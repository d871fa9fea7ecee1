"""Refuses new nodes that break the rule in `coord.common.gating`."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final

from coord.common.gating import APPROVED, Outline, ignored_decision_text, ignored_decisions
from coord.core.base.bounds import invalid
from coord.core.base.refusal import Rejected
from coord.core.workflows.definitions.graph import NO_NODE, Graph, is_partial, names_needed
from coord.core.workflows.definitions.model import (
    Approval,
    ArgumentKind,
    Child,
    Comparison,
    Condition,
    Node,
    facts_in,
)

_MAX_DEPTH: Final = 8  # workflows that are nested deeper cannot start

Graphs = Callable[[str], Graph]
"""Returns the graph of the stored definition with a digest."""


def check_decisions(field: str, nodes: Sequence[Node], graphs: Graphs) -> Rejected | None:
    """Return the refusal for the first node that ignores an approval's decision, or None."""
    approvals = {node.name for node in nodes if _is_approval(node, graphs)}
    if not approvals:
        return None
    found = next(ignored_decisions(_outline(one, one.name in approvals) for one in nodes), None)
    if found is None:
        return None
    in_python = f'. In Python, pass that node\'s `facts["{APPROVED}"]` or its `.present` to `when`'
    return invalid(field, ignored_decision_text(*found) + in_python)


def check_added_approvals(
    graph: Graph, adder: int, nodes: Sequence[Node], graphs: Graphs
) -> Rejected | None:
    """Refuse an added approval that no added node follows, if other nodes wait for the task that
    adds it. They cannot name the approval, so they would run whatever it decides."""
    while not graph.successors[adder]:
        adder = graph.parents[adder]
        if adder == NO_NODE:
            return None
    approvals = [node.name for node in nodes if _is_approval(node, graphs)]
    if not approvals:
        return None
    followed = {name for one in nodes for name in (*dict(one.after), *names_needed(one))}
    unused = next((name for name in approvals if name not in followed), None)
    if unused is None:
        return None
    return invalid(
        "commit.children",
        f"{graph.nodes[graph.successors[adder][0][0]].name!a} cannot see the decision of the added"
        f" approval {unused!a}, so it would also run after a rejection. Declare the approval in the"
        " workflow, or ask in the task with `ctx.approve`",
    )


def _is_approval(node: Node, graphs: Graphs) -> bool:
    """Return whether a node ends with a decision. A child workflow has its output node's facts, and
    a loop that compares the decision has already acted on it."""
    for _ in range(_MAX_DEPTH):
        if not isinstance(node.does, Child) or node.map is not None:
            break
        if node.loop is not None and node.name in _compared(node.loop.until):
            return False
        graph = graphs(node.does.digest)
        if graph.output == NO_NODE:
            return False
        node = graph.nodes[graph.output]
    return isinstance(node.does, Approval)


def _decisions_in(condition: Condition | None) -> list[Condition]:
    return [one for one in facts_in(condition) if one.name == APPROVED] if condition else []


def _compared(condition: Condition | None) -> list[str]:
    return [one.node for one in _decisions_in(condition) if one.comparison != Comparison.PRESENT]


def _outline(node: Node, is_approval: bool) -> Outline:
    given = [one.of for one in node.input if (one.kind, one.field) == (ArgumentKind.FACT, APPROVED)]
    return Outline(
        node.name,
        is_approval,
        node.after,
        not is_partial(node),
        names_needed(node),
        _compared(node.when),
        [*given, *[one.node for one in _decisions_in(node.when)]],
    )
