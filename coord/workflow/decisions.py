"""Finds the nodes of a definition that would run although an approval was not given."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable

from coord.common.gating import APPROVED, Outline, ignored_decision_text, ignored_decisions
from coord.pb import workflow_pb2 as pb
from coord.workflow.bundle import Bundle, needed_by
from coord.workflow.bypasses import unguarded_timeouts, unseen_rejections
from coord.workflow.conditions import comparisons
from coord.workflow.lists import nodes_mapped
from coord.workflow.problems import DefinitionError, Problem
from coord.workflow.sparing import is_caller_spared


def decision_problems(
    definition: pb.WorkflowDefinition,
    python_fact: Callable[[str], str] = lambda approval: "",
    children: Iterable[Bundle] = (),
) -> list[Problem]:
    """Return a problem for each node of a valid definition that ignores an approval's decision.
    `python_fact` returns the Python expression for a decision, if the definition is in Python."""
    known = {one.digest: one.definition for one in needed_by(children)}
    found = [*unseen_rejections(definition, known)] if known else []
    if not any(node.HasField("approve") for node in definition.nodes):
        return found
    found += [
        Problem(ignored_decision_text(node, one, python_fact(one)), ("nodes", node, "after"))
        for node, one in ignored_decisions(map(_outline, definition.nodes))
    ]
    return [*found, *unguarded_timeouts(definition)]


def ignoring_nodes(
    definition: pb.WorkflowDefinition, approvals: Collection[str]
) -> list[tuple[str, str]]:
    """Return each node that ignores the decision of one of `approvals`, with that approval. Those
    may include child workflows, which only a caller that has their definitions can recognize."""
    nodes = (_outline(one)._replace(is_approval=one.name in approvals) for one in definition.nodes)
    return [*ignored_decisions(nodes)] if approvals else []


def reject_unless_spared(problems: list[Problem]) -> list[Problem]:
    """Raise DefinitionError for any problems. For a spared caller, return them as warnings."""
    if problems and not is_caller_spared():
        raise DefinitionError(problems)
    return problems


def _outline(node: pb.NodeSpec) -> Outline:
    facts = [fact for _, fact in comparisons(node.when)]
    decisions = [fact for fact in facts if fact.name == APPROVED]
    reads = [fact.node for fact in facts]
    reads += [fact.node for _, fact in comparisons(node.loop.until)]
    reads += [one.node or one.fact_of for one in (*node.input, *node.computed)]
    return Outline(
        node.name,
        node.HasField("approve"),
        [(edge.node, edge.on) for edge in node.after],
        not 0 < node.join < len(node.after),
        [*reads, *nodes_mapped(node.map)],
        [fact.node for fact in decisions if fact.comparison != pb.COMPARISON_PRESENT],
        [fact.node for fact in decisions]
        + [one.fact_of for one in node.input if one.field == APPROVED],
    )
