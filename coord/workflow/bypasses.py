"""Finds nodes that would run without an approval, although they follow the rule in
`coord.common.gating`. Only clients apply these checks, so they can change without a feature level.

Both assume an outcome for an approval, and evaluate conditions to true, false or None (unknown)."""

from __future__ import annotations

import functools
from collections.abc import Callable, Iterator, Mapping

from coord.common.gating import APPROVED
from coord.pb import workflow_pb2 as pb
from coord.pb.task_spec_pb2 import PAYLOAD_FORM_NONE
from coord.workflow.canonical import last_nodes
from coord.workflow.conditions import comparisons
from coord.workflow.lists import nodes_mapped
from coord.workflow.problems import Problem

Decisions = Mapping[str, bool | None]
"""The assumed decision of each approval. None means that it has ended without one."""


def unseen_rejections(
    definition: pb.WorkflowDefinition, children: Mapping[str, pb.WorkflowDefinition]
) -> Iterator[Problem]:
    """Find nodes that follow the success of a child workflow, but use neither its result nor its
    facts, if a rejection makes it complete without a result. `children` has the known definitions
    of all descendants, by digest."""

    @functools.cache
    def emptied_by(digest: str) -> str:
        return _emptied_by(children[digest], emptied_by) if digest in children else ""

    approvals = {
        node.name: approval
        for node in definition.nodes
        if _is_single_child(node) and (approval := emptied_by(node.workflow.digest))
    }
    if not approvals:
        return
    used: dict[str, set[str]] = {}  # by node, the children that it or an upstream node uses
    for node in definition.nodes:
        own = _nodes_used(node) & approvals.keys()
        used[node.name] = own.union(*(used[edge.node] for edge in node.after))
        followed = [edge.node for edge in node.after if edge.on == pb.EDGE_KIND_SUCCESS]
        for child in followed:
            if child in approvals and child not in used[node.name]:
                yield Problem(
                    f"{node.name!r} follows the child workflow {child!r}, which also completes when"
                    f" its approval {approvals[child]!r} is rejected, so it would run after a"
                    " rejection. Make that approval the child's output and test the child's fact"
                    f" `{APPROVED}`, or move the approval into this workflow. To run the node"
                    " however the child ends, make it follow the child's `done` outcome",
                    ("nodes", node.name, "after"),
                )


def unguarded_timeouts(definition: pb.WorkflowDefinition) -> Iterator[Problem]:
    """Find conditions such as "not rejected", which stop their node after a rejection but let it
    run after the approval has timed out."""
    approvals = {node.name: node.approve for node in definition.nodes if node.HasField("approve")}
    undecided = dict.fromkeys(approvals)
    for node in definition.nodes:
        for edge in node.after:
            approval = approvals.get(edge.node)
            if (
                approval is not None
                and approval.timeout_ms
                and approval.on_timeout == pb.ON_TIMEOUT_FAIL
                and edge.on == pb.EDGE_KIND_DONE
                and _value(node.when, undecided) is not False
                and _requires_no_rejection(node.when, edge.node)
            ):
                yield Problem(
                    f"the condition of {node.name!r} only excludes a rejection of {edge.node!r}, so"
                    " the node would also run after that approval has timed out. Set the"
                    ' approval\'s on_timeout to "reject", or to "approve" if that is intended',
                    ("nodes", node.name, "when"),
                )


def _nodes_used(node: pb.NodeSpec) -> set[str]:
    """Return the nodes whose results, items or facts a node uses."""
    names = {fact.node for _, fact in comparisons(node.when)}
    names |= {one.node or one.fact_of for one in (*node.input, *node.computed)}
    has_own_input = node.input or node.HasField("args") or node.HasField("map")
    takes_input = node.HasField("task") and node.task.task.payload_form != PAYLOAD_FORM_NONE
    if takes_input and not has_own_input:
        names |= {edge.node for edge in node.after}
    return names | {*nodes_mapped(node.map)}


def _is_single_child(node: pb.NodeSpec) -> bool:
    return node.HasField("workflow") and not node.HasField("map") and not node.HasField("loop")


def _emptied_by(definition: pb.WorkflowDefinition, emptied_by: Callable[[str], str]) -> str:
    """Return an approval whose rejection leaves a workflow without a result, or "". In a workflow
    without an output node, that is any approval whose rejection skips one of the last nodes."""
    outputs = [definition.output] if definition.output else last_nodes(definition.nodes)
    for node in definition.nodes:
        if node.name in outputs and _is_single_child(node):
            if approval := emptied_by(node.workflow.digest):
                return approval
        elif node.HasField("approve"):
            skipped = _skipped(definition, {node.name: False})
            if not (skipped - _skipped(definition, {node.name: True})).isdisjoint(outputs):
                return node.name
    return ""


def _skipped(definition: pb.WorkflowDefinition, decisions: Decisions) -> set[str]:
    """Return the nodes that cannot run after these decisions."""
    found: set[str] = set()
    for node in definition.nodes:
        possible = sum(
            edge.on == pb.EDGE_KIND_SKIPPED or edge.node not in found for edge in node.after
        )
        if possible < (node.join or len(node.after)) or _value(node.when, decisions) is False:
            found.add(node.name)
    return found


def _requires_no_rejection(condition: pb.Condition, approval: str) -> bool:
    """Return whether a required part of a condition is false only if the approval is rejected."""
    values = [_value(condition, {approval: decision}) for decision in (True, None, False)]
    return values == [True, True, False] or any(
        _requires_no_rejection(one, approval) for one in condition.all.of
    )


def _value(condition: pb.Condition, decisions: Decisions) -> bool | None:
    """Return a condition's value, or None if it depends on other facts."""
    kind = condition.WhichOneof("is")
    if kind is None:
        return True
    if kind == "fact":
        return _compared(condition.fact, decisions)
    if kind == "not":
        inner = _value(getattr(condition, "not"), decisions)
        return None if inner is None else not inner
    values = {_value(one, decisions) for one in getattr(condition, kind).of}
    decisive: bool = kind == "any"
    if decisive in values:
        return decisive
    return None if None in values else not decisive


def _compared(fact: pb.Condition.Fact, decisions: Decisions) -> bool | None:
    if fact.node not in decisions:
        return None
    decision = decisions[fact.node]
    if decision is None:
        return False  # as is every comparison with a fact of a failed node
    if fact.name != APPROVED:
        return None
    if fact.comparison == pb.COMPARISON_PRESENT:
        return True
    is_equal = decision == fact.value.flag
    return is_equal if fact.comparison == pb.COMPARISON_EQUAL else not is_equal
