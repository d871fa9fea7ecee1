"""Conditions over the facts of nodes: their evaluation, and the detection of unusable facts.

A comparison is a *doubt* if a node succeeded without setting the fact, or set it to a value of
another type. The condition then has no meaningful value, so its node fails. In a spared workflow
the condition is evaluated anyway, and only the history and `explain` report the doubt."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final

from coord.common.records import NamedTuple
from coord.core.base.context import Context
from coord.core.base.levels import MISSING_FACTS_LEVEL
from coord.core.base.values import Ref
from coord.core.tasks.sparing import is_spared
from coord.core.workflows.data.json_text import is_list, is_null
from coord.core.workflows.data.results import GATHERED, has_list, single_result
from coord.core.workflows.definitions.graph import needed_of
from coord.core.workflows.definitions.model import (
    Combine,
    Comparison,
    Condition,
    Edge,
    FactValue,
    Loop,
    facts_in,
)
from coord.core.workflows.state.history import note
from coord.core.workflows.state.records import (
    GOES_ON,
    EventKind,
    Facts,
    FlowNode,
    NodeState,
    Reason,
    Why,
    Workflow,
)
from coord.core.workflows.state.tables import FlowTables, unended_needs

Look = Callable[[str, str], FactValue | None]
"""A function that returns the fact of a node with this name; None if it has none."""

_FACT: Final = int(Combine.FACT)
_ALL: Final = int(Combine.ALL)
_ANY: Final = int(Combine.ANY)
_EQUAL: Final = int(Comparison.EQUAL)
_NOT_EQUAL: Final = int(Comparison.NOT_EQUAL)
_LESS: Final = int(Comparison.LESS)
_LESS_OR_EQUAL: Final = int(Comparison.LESS_OR_EQUAL)
_GREATER: Final = int(Comparison.GREATER)
_PRESENT: Final = int(Comparison.PRESENT)


def holds(condition: Condition, look: Look) -> bool:
    """Return whether a condition holds.

    Every comparison with an absent fact is false, also "not equal". Values of different types are
    not equal, and neither is less than the other. Integers and floats are one type."""
    kind = condition.kind
    if kind == _FACT:
        found = look(condition.node, condition.name)
        return found is not None and _compares(found, condition.comparison, condition.value)
    if kind == _ALL:
        return all(holds(one, look) for one in condition.of)
    if kind == _ANY:
        return any(holds(one, look) for one in condition.of)
    return not holds(condition.of[0], look)


def _compares(found: FactValue, comparison: int, wanted: FactValue) -> bool:
    if comparison == _PRESENT:
        return True
    if not _are_comparable(found, wanted):
        return comparison == _NOT_EQUAL
    if comparison == _EQUAL:
        return found == wanted
    if comparison == _NOT_EQUAL:
        return found != wanted
    if comparison == _LESS:
        return _is_less(found, wanted)
    if comparison == _LESS_OR_EQUAL:
        return not _is_less(wanted, found)
    return _is_less(wanted, found) if comparison == _GREATER else not _is_less(found, wanted)


def _are_comparable(one: FactValue, other: FactValue) -> bool:
    """Return whether two values are both text, both numbers or both flags."""
    return type(one) is type(other) or {type(one), type(other)} == {int, float}


def _is_less(one: FactValue, other: FactValue) -> bool:
    """Compare two values of one type. Text is ordered by code points."""
    if isinstance(one, str) and isinstance(other, str):
        return one < other
    return not isinstance(one, str) and not isinstance(other, str) and one < other


_ITERATION: Final = "iteration"
"""The fact of a loop that says how often it has run."""


def fact_of(node: FlowNode | None, name: str) -> FactValue | None:
    """Return a fact of a node; None if it has none with this name."""
    if node is None:
        return None
    for known, value in node.facts:
        if known == name:
            return value
    return node.iteration if name == _ITERATION and node.iteration else None


def condition_holds(tables: FlowTables, workflow: Workflow, condition: Condition) -> bool:
    """Return whether a condition holds in a workflow."""
    places, nodes, serial = tables.graph(workflow).places, tables.nodes, workflow.serial

    def look(node: str, name: str) -> FactValue | None:
        return fact_of(nodes.get((serial, places[node])), name)

    return holds(condition, look)


def map_facts(node: FlowNode) -> Facts:
    """Return the facts that every map has."""
    return (("done", node.done), ("failed", node.failed - node.cancelled), ("total", node.total))


_SUCCEEDED: Final = frozenset(
    {NodeState.DONE, NodeState.COMPENSATING, NodeState.COMPENSATED, NodeState.COMPENSATION_FAILED}
)
_MAX_SHOWN: Final = 60
UNUSABLE_FACT: Final = frozenset({Why.MISSING_FACT, Why.MISTYPED_FACT})
_AFTER_A_ROUND: Final = UNUSABLE_FACT | {Why.LOOP}


class Doubt(NamedTuple):
    """A comparison, the node that should have its fact, and the value found there, if any."""

    comparison: Condition
    source: FlowNode
    found: FactValue | None

    @property
    def fact(self) -> str:
        return f"{self.comparison.node}.{self.comparison.name}"

    @property
    def reason(self) -> Reason:
        return int(Why.MISSING_FACT if self.found is None else Why.MISTYPED_FACT), self.fact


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
            is_doubtful = one.comparison != Comparison.PRESENT and not _are_comparable(
                value, one.value
            )
        if is_doubtful:
            found.setdefault((one.node, one.name), Doubt(one, source, value))
    return list(found.values())


def check_condition(
    ctx: Context, tables: FlowTables, workflow: Workflow, place: int, condition: Condition
) -> Reason | None:
    """Record the doubts about a `when` condition. Return why its node fails, or None."""
    doubts = _doubts_in(tables, workflow, place, condition)
    _note(ctx, tables, workflow, place, doubts)
    return _failure(ctx, tables, workflow, condition, doubts)


def undecided_source(
    tables: FlowTables, workflow: Workflow, edges: Iterable[Edge]
) -> Reason | None:
    """Return the failure of a source whose own condition had an unusable fact. That condition may
    also have required an approval, so no edge may treat this as the failure of its work."""
    places = tables.graph(workflow).places
    for edge in edges:
        source = tables.nodes.get((workflow.serial, places[edge.node]))
        if source is not None and source.why[0] in UNUSABLE_FACT and not source.iteration:
            return source.why
    return None


def check_loop(
    ctx: Context, tables: FlowTables, workflow: Workflow, place: int, node: FlowNode, loop: Loop
) -> Reason | None:
    """Do the same for the `until` condition after a round of a loop. Until the last round, the
    loop's own facts may be missing."""
    is_last = node.iteration >= loop.max_iterations or condition_holds(tables, workflow, loop.until)
    doubts = _doubts_in(tables, workflow, place, loop.until)
    if not is_last:
        name = tables.graph(workflow).nodes[place].name
        doubts = [one for one in doubts if one.found is not None or one.comparison.node != name]
    failure = _failure(ctx, tables, workflow, loop.until, doubts)
    if failure is not None or (is_last and workflow.state in GOES_ON):
        _note(ctx, tables, workflow, place, doubts)
    return failure


def _note(
    ctx: Context, tables: FlowTables, workflow: Workflow, place: int, doubts: list[Doubt]
) -> None:
    for doubt in doubts if ctx.level >= MISSING_FACTS_LEVEL else ():
        kind = EventKind.FACT_MISSING if doubt.found is None else EventKind.FACT_MISTYPED
        note(ctx, tables, workflow, kind, place, detail=doubt.fact)


def _failure(
    ctx: Context, tables: FlowTables, workflow: Workflow, condition: Condition, doubts: list[Doubt]
) -> Reason | None:
    """A condition also fails if it reads the facts of a node that failed for an unusable fact.
    Otherwise an approval that failed this way would look like one that was not required."""
    if is_spared(ctx, tables.tasks, workflow.serial):
        return None
    if doubts:
        return doubts[0].reason
    places = tables.graph(workflow).places
    for one in facts_in(condition):
        source = tables.nodes.get((workflow.serial, places[one.node]))
        if source is not None and source.why[0] in UNUSABLE_FACT:
            return source.why
    return None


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
    has_failed = node.iteration > 0 and node.why[0] in _AFTER_A_ROUND
    if spec.loop is not None and (node.state is NodeState.DONE or has_failed):
        found += _doubts_in(tables, workflow, place, spec.loop.until)
    texts = [_in_words(one) for one in found]
    if spec.map is not None and node.state is NodeState.DONE and not node.total:
        texts += _lacking_items(tables, workflow, place, spec.map.over)
    return "; ".join(texts)


def _lacking_items(tables: FlowTables, workflow: Workflow, of_map: int, name: str) -> list[str]:
    """Explain an empty map over a node that has a result, but said nothing about items."""
    place = tables.graph(workflow).places.get(name) if name else None
    if place is None or (workflow.serial, place) in tables.items:
        return []
    result = b"" if has_list(tables, workflow, place) else single_result(tables, workflow, place)
    if isinstance(result, Ref):  # the map has looked inside it, and gathered it if it is a list
        gathered = tables.lists.get((workflow.serial, of_map, GATHERED))
        if gathered is not None and gathered.items and gathered.items[0] is not None:
            return []
    elif not result or is_null(result) or is_list(result):
        return []
    return [f"it had nothing to do: {name} committed no items, and its result is not a list"]


def _in_words(doubt: Doubt) -> str:
    if doubt.found is not None:
        found, wanted = [repr(one)[:_MAX_SHOWN] for one in (doubt.found, doubt.comparison.value)]
        return (
            f"its condition compares the fact {doubt.fact} with {wanted}, but the fact is {found}, "
            "which has a different type"
        )
    known = ", ".join([name for name, _ in doubt.source.facts]) or "none"
    return (
        f"its condition uses the fact {doubt.fact}, which {doubt.comparison.node} finished without"
        f" setting (its facts: {known})"
    )
