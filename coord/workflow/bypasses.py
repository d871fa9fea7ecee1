"""Finds nodes that would run without an approval, although they follow the rule in
`coord.common.gating`. Only clients apply these checks, so they can change without a feature level.

Both assume an outcome for an approval, and evaluate conditions to true, false or None (unknown)."""

from __future__ import annotations

import functools
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import NamedTuple

from coord.common.gating import APPROVED
from coord.pb import workflow_pb2 as pb
from coord.pb.task_spec_pb2 import PAYLOAD_FORM_NONE
from coord.workflow.canonical import last_nodes
from coord.workflow.conditions import comparisons
from coord.workflow.lists import nodes_mapped
from coord.workflow.problems import Problem

Decisions = Mapping[str, bool | None]
"""The assumed decision of each approval. None means that it has ended without one."""


class _Rejection(NamedTuple):
    """An approval inside a child workflow, whose rejection lets the child's node succeed."""

    approval: str
    is_decision: bool  # the child ends with the approval; otherwise, it ends without a result
    is_mapped: bool = False  # then the node has a list of results and no facts, whatever is decided


def unseen_rejections(
    definition: pb.WorkflowDefinition, children: Mapping[str, pb.WorkflowDefinition]
) -> Iterator[Problem]:
    """Find nodes that follow the success of a child workflow, but use nothing that a rejection in
    the child changes. `children` has the known definitions of all descendants, by digest."""

    @functools.cache
    def inside(digest: str) -> frozenset[_Rejection]:
        return frozenset(_rejections_in(children[digest], inside) if digest in children else ())

    rejections = {
        node.name: sorted(found)
        for node in definition.nodes
        if (found := _rejections_at(node, inside))
    }
    if not rejections:
        return
    left_to_gating = {node.name for node in definition.nodes if ends_with_decision(node, children)}
    # By node, the children that it or an upstream node uses at all, and whose decision it uses.
    used: dict[str, set[str]] = {}
    decided: dict[str, set[str]] = {}
    for node in definition.nodes:
        for table, own in (used, _nodes_used(node)), (decided, _decisions_used(node)):
            table[node.name] = (own & rejections.keys()).union(
                *(table[edge.node] for edge in node.after)
            )
        # A node that takes a child's result has a success edge even if it also follows `done`.
        accepted = {edge.node for edge in node.after if edge.on == pb.EDGE_KIND_DONE}
        followed = {edge.node for edge in node.after if edge.on == pb.EDGE_KIND_SUCCESS}
        for child in sorted(followed - accepted):
            is_gated = child in left_to_gating or child in decided[node.name]
            for one in rejections.get(child, ()):
                is_seen = is_gated if one.is_decision else child in used[node.name]
                if one.is_mapped or not is_seen:
                    yield Problem(
                        _unseen_text(node.name, child, one), ("nodes", node.name, "after")
                    )
                    break


def ends_with_decision(node: pb.NodeSpec, children: Mapping[str, pb.WorkflowDefinition]) -> bool:
    """Return whether the cluster treats a node as an approval. A child workflow has its output
    node's facts, and a loop that compares the decision has already acted on it."""
    while (child := children.get(node.workflow.digest)) is not None:
        outputs = _outputs(child)
        has_acted = any(
            (fact.node, fact.name) == (node.name, APPROVED)
            and fact.comparison != pb.COMPARISON_PRESENT
            for _, fact in comparisons(node.loop.until)
        )
        if node.HasField("map") or has_acted or len(outputs) != 1:
            return False
        node = next(one for one in child.nodes if one.name in outputs)
    return node.HasField("approve")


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
    """Return the nodes whose results, items or facts a node uses. The input of a child workflow
    does not count, because a child starts with null for a missing result."""
    names = {fact.node for _, fact in comparisons(node.when)}
    names |= {one.node or one.fact_of for one in node.computed}
    names |= {one.fact_of or ("" if node.HasField("workflow") else one.node) for one in node.input}
    has_own_input = node.input or node.HasField("args") or node.HasField("map")
    takes_input = node.HasField("task") and node.task.task.payload_form != PAYLOAD_FORM_NONE
    if takes_input and not has_own_input:
        names |= {edge.node for edge in node.after}
    return names | {*nodes_mapped(node.map)}


def _decisions_used(node: pb.NodeSpec) -> set[str]:
    """Return the nodes whose decision a node tests or receives."""
    tested = {fact.node for _, fact in comparisons(node.when) if fact.name == APPROVED}
    return tested | {one.fact_of for one in node.input if one.field == APPROVED}


def _unseen_text(node: str, child: str, rejection: _Rejection) -> str:
    remedy = (
        f"Make that approval the child's output and test the child's fact `{APPROVED}`, or move the"
        " approval into this workflow"
    )
    if rejection.is_mapped:
        remedy = (
            "Move the node into the mapped workflow, or make that workflow's output a task that"
            f" receives the fact `{APPROVED}`"
        )
    return (
        f"{node!r} follows the child workflow {child!r}, which also completes when its approval"
        f" {rejection.approval!r} is rejected, so it would run after a rejection. {remedy}. To run"
        " the node however the child ends, make it follow the child's `done` outcome"
    )


def _outputs(definition: pb.WorkflowDefinition) -> Sequence[str]:
    """Return the output node, or else the nodes that no other node follows."""
    return [definition.output] if definition.output else last_nodes(definition.nodes)


def _rejections_at(
    node: pb.NodeSpec, inside: Callable[[str], frozenset[_Rejection]]
) -> set[_Rejection]:
    """Return the rejections in a node's child workflow after which the node can succeed."""
    found = {*inside(node.workflow.digest)}
    if node.HasField("map"):
        return {one._replace(is_mapped=True) for one in found}
    if node.HasField("loop"):
        until = node.loop.until
        if _value(until, {node.name: False}) is False:  # it repeats after a rejection
            found = {one for one in found if one.is_mapped or not one.is_decision}
        if any(one.node == node.name and one.name != "iteration" for _, one in comparisons(until)):
            # A child without a result has no facts, and a last iteration fails without them.
            found = {one for one in found if one.is_mapped or one.is_decision}
    return found


def _rejections_in(
    definition: pb.WorkflowDefinition, inside: Callable[[str], frozenset[_Rejection]]
) -> Iterator[_Rejection]:
    """Yield the approvals that a workflow ends with, and those whose rejection skips an output."""
    outputs = _outputs(definition)
    for node in definition.nodes:
        if not node.HasField("approve"):
            yield from _rejections_at(node, inside) if node.name in outputs else ()
        elif node.name in outputs:
            yield _Rejection(node.name, is_decision=True)
        else:
            skipped = _skipped(definition, {node.name: False})
            if not (skipped - _skipped(definition, {node.name: True})).isdisjoint(outputs):
                yield _Rejection(node.name, is_decision=False)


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
