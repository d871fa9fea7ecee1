"""Warnings about valid definitions that probably do not do what their author expects."""

from __future__ import annotations

from collections.abc import Iterator

from coord.pb import workflow_pb2 as pb
from coord.workflow.conditions import comparisons
from coord.workflow.problems import Problem, did_you_mean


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
