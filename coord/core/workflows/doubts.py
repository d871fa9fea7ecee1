"""Conditions that were decided without a usable fact: a node succeeded but never set the fact, or
set it to a value of another type than the condition compares it with.

Such a comparison is simply false, which hides a misspelt name. So the history and `explain` report
it."""

from __future__ import annotations

from typing import Final, NamedTuple

from coord.core.base.context import Context
from coord.core.workflows.conditions import are_comparable, facts_in
from coord.core.workflows.definitions import Comparison, Condition, FactValue, Loop
from coord.core.workflows.facts import condition_holds, fact_of
from coord.core.workflows.graph import needed_of
from coord.core.workflows.history import note
from coord.core.workflows.json_slices import is_list, is_null
from coord.core.workflows.records import EventKind, FlowNode, Why, Workflow
from coord.core.workflows.results import has_list, single_result
from coord.core.workflows.states import GOES_ON, NodeState
from coord.core.workflows.tables import FlowTables
from coord.core.workflows.transitions import unended_needs

_LEVEL: Final = 8
_SUCCEEDED: Final = frozenset(
    {NodeState.DONE, NodeState.COMPENSATING, NodeState.COMPENSATED, NodeState.COMPENSATION_FAILED}
)
_MAX_SHOWN: Final = 60


class Doubt(NamedTuple):
    """A comparison, the node that should have its fact, and the value found there, if any."""

    comparison: Condition
    source: FlowNode
    found: FactValue | None

    @property
    def fact(self) -> str:
        return f"{self.comparison.node}.{self.comparison.name}"


def _doubts_in(
    tables: FlowTables, workflow: Workflow, place: int, condition: Condition
) -> list[Doubt]:
    """Return the doubtful comparisons of a node's condition, one for each fact. A condition that
    tests whether a fact is present expects that it may be absent."""
    places, comparisons = tables.graph(workflow).places, facts_in(condition)
    optional = {(one.node, one.name) for one in comparisons if one.comparison == Comparison.PRESENT}
    found: dict[tuple[str, str], Doubt] = {}
    for one in comparisons:
        source = tables.nodes.get((workflow.serial, places[one.node]))
        if source is None or (source.state not in _SUCCEEDED and places[one.node] != place):
            continue
        value = fact_of(source, one.name)
        if value is None:
            is_doubtful = (one.node, one.name) not in optional
        else:
            is_doubtful = one.comparison != Comparison.PRESENT and not are_comparable(
                value, one.value
            )
        if is_doubtful:
            found.setdefault((one.node, one.name), Doubt(one, source, value))
    return list(found.values())


def note_doubts(
    ctx: Context, tables: FlowTables, workflow: Workflow, place: int, condition: Condition
) -> None:
    """Add the doubts about a condition that is being decided to the history."""
    for doubt in _doubts_in(tables, workflow, place, condition) if ctx.level >= _LEVEL else ():
        kind = EventKind.FACT_MISSING if doubt.found is None else EventKind.FACT_MISTYPED
        note(ctx, tables, workflow, kind, place, detail=doubt.fact)


def note_doubts_of_loop(
    ctx: Context, tables: FlowTables, workflow: Workflow, place: int, node: FlowNode, loop: Loop
) -> None:
    """Do the same after a round of a loop, if it is the last. Earlier rounds often set no facts."""
    is_last = node.iteration >= loop.max_iterations or condition_holds(tables, workflow, loop.until)
    if is_last and workflow.state in GOES_ON:
        note_doubts(ctx, tables, workflow, place, loop.until)


def doubts_about(tables: FlowTables, workflow: Workflow, place: int) -> str:
    """Return in words what is doubtful about the conditions of a node that have been decided, or
    about an empty map; empty if nothing is."""
    spec, node = tables.graph(workflow).nodes[place], tables.nodes.get((workflow.serial, place))
    if node is None or node.state is NodeState.BLOCKED or node.why[0] == Why.OPERATOR:
        return ""
    found = []
    has_joined = node.held >= needed_of(spec) and not unended_needs(tables, workflow, place)
    if spec.when is not None and has_joined:
        found += _doubts_in(tables, workflow, place, spec.when)
    if spec.loop is not None and (node.state is NodeState.DONE or node.why[0] == Why.LOOP):
        found += _doubts_in(tables, workflow, place, spec.loop.until)
    texts = [_in_words(one) for one in found]
    if spec.map is not None and node.state is NodeState.DONE and not node.total:
        texts += _lacking_items(tables, workflow, spec.map.over)
    return "; ".join(texts)


def _lacking_items(tables: FlowTables, workflow: Workflow, name: str) -> list[str]:
    """Explain an empty map over a node that has a result, but said nothing about items."""
    place = tables.graph(workflow).places.get(name) if name else None
    if place is None or (workflow.serial, place) in tables.items:
        return []
    result = b"" if has_list(tables, workflow, place) else single_result(tables, workflow, place)
    if not result or is_null(result) or is_list(result):
        return []
    return [f"it had nothing to do: {name} committed no items, and its result is not a list"]


def _in_words(doubt: Doubt) -> str:
    if doubt.found is not None:
        found, wanted = [ascii(one)[:_MAX_SHOWN] for one in (doubt.found, doubt.comparison.value)]
        return (
            f"its condition compares the fact {doubt.fact} with {wanted}, but the fact is {found}, "
            "which has a different type"
        )
    known = ", ".join([name for name, _ in doubt.source.facts]) or "none"
    return (
        f"its condition uses the fact {doubt.fact}, which {doubt.comparison.node} finished without"
        f" setting (its facts: {known})"
    )
