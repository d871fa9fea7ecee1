"""Conditions over the facts that nodes have committed."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from coord.core.workflows.definitions import Combine, Comparison, Condition, FactValue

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
    if not are_comparable(found, wanted):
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


def are_comparable(one: FactValue, other: FactValue) -> bool:
    """Return whether two values are both text, both numbers or both flags."""
    return type(one) is type(other) or {type(one), type(other)} == {int, float}


def _is_less(one: FactValue, other: FactValue) -> bool:
    """Compare two values of one type. Text is ordered by code points."""
    if isinstance(one, str) and isinstance(other, str):
        return one < other
    return not isinstance(one, str) and not isinstance(other, str) and one < other


def facts_in(condition: Condition) -> list[Condition]:
    """Return all comparisons in a condition."""
    if condition.kind == _FACT:
        return [condition]
    return [fact for one in condition.of for fact in facts_in(one)]
