"""Warnings about valid definitions that probably do not do what their author expects."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from coord.pb import workflow_pb2 as pb
from coord.workflow.conditions import comparisons
from coord.workflow.problems import Problem, did_you_mean

_AFTER_A_DECISION = frozenset({pb.EDGE_KIND_SUCCESS, pb.EDGE_KIND_DONE})


def pitfalls_of(definition: pb.WorkflowDefinition, *, in_python: bool = False) -> list[Problem]:
    """Return the warnings about a valid definition. They show each fix as it is written in a file
    or, with `in_python`, in Python."""
    nodes = {node.name: node for node in definition.nodes}
    return [*_ignored_decisions(nodes, in_python), *unknown_signals(definition)]


def _ignored_decisions(nodes: Mapping[str, pb.NodeSpec], in_python: bool) -> Iterator[Problem]:
    """Find nodes that follow an approval, and would run after a rejection too."""
    checked: dict[str, set[str]] = {}  # approvals whose decision was looked at before a node runs
    for name, node in nodes.items():
        checked[name] = _decisions_used(node) | _checked_before(node, checked)
        before = [edge.node for edge in node.after if edge.on in _AFTER_A_DECISION]
        for approval in dict.fromkeys(before):
            if nodes[approval].HasField("approve") and approval not in checked[name]:
                yield Problem(_advice(name, approval, in_python), ("nodes", name, "after"))


def _decisions_used(node: pb.NodeSpec) -> set[str]:
    compared = {fact.node for _, fact in comparisons(node.when) if fact.name == "approved"}
    return compared | {one.fact_of for one in node.input if one.field == "approved"}


def _checked_before(node: pb.NodeSpec, checked: Mapping[str, set[str]]) -> set[str]:
    """Return the approvals that guard a node because it needs the success of a guarded one."""
    if 0 < node.join < len(node.after):
        return set()
    needed = [edge.node for edge in node.after if edge.on == pb.EDGE_KIND_SUCCESS]
    return set().union(*[checked.get(name, set()) for name in needed])


def _advice(name: str, approval: str, in_python: bool) -> str:
    if in_python:
        fact = f"{approval if approval.isidentifier() else 'approval'}.approved"
        fix, either = f".when({fact})", f".when({fact}.present)"
    else:
        fix, either = (
            f"when: {{fact: {approval}.approved, {sign}: true}}" for sign in ("equals", "present")
        )
    return (
        f"{name!r} follows the approval {approval!r} but ignores the decision, so it also runs"
        f" after a rejection. Add `{fix}`, or `{either}` if it should run either way"
    )


def unknown_signals(definition: pb.WorkflowDefinition) -> Iterator[Problem]:
    """Find conditions on a signal that the wait does not wait for."""
    nodes = {node.name: node for node in definition.nodes}
    for name, node in nodes.items():
        for path, fact in comparisons(node.when, ("nodes", name, "when")):
            signals, wanted = nodes[fact.node].wait.signals, fact.value.text
            is_equality = fact.comparison in {pb.COMPARISON_EQUAL, pb.COMPARISON_NOT_EQUAL}
            if signals and fact.name == "signal" and is_equality and wanted not in {*signals, ""}:
                text = f"{fact.node!r} does not wait for the signal {wanted!r}"
                yield Problem(text + did_you_mean(wanted, signals), path)
