"""What conditions say about facts."""

from __future__ import annotations

import pytest

from coord.core.workflows.data.conditions import holds
from coord.core.workflows.definitions.model import (
    Combine,
    Comparison,
    Condition,
    FactValue,
    facts_in,
)

FACTS: dict[str, FactValue] = {"n": 3, "t": "b", "yes": True}


def fact(name: str, comparison: Comparison, value: FactValue = 0) -> Condition:
    return Condition(Combine.FACT, (), "a", name, comparison, value)


def ask(condition: Condition) -> bool:
    return holds(condition, lambda node, name: FACTS.get(name) if node == "a" else None)


@pytest.mark.parametrize(
    ("name", "comparison", "value", "expected"),
    [
        ("n", Comparison.EQUAL, 3, True),
        ("n", Comparison.NOT_EQUAL, 3, False),
        ("n", Comparison.LESS, 3, False),
        ("n", Comparison.LESS, 4, True),
        ("n", Comparison.LESS_OR_EQUAL, 3, True),
        ("n", Comparison.GREATER, 3, False),
        ("n", Comparison.GREATER, 2, True),
        ("n", Comparison.GREATER_OR_EQUAL, 4, False),
        ("t", Comparison.LESS, "c", True),
        ("t", Comparison.GREATER_OR_EQUAL, "b", True),
        ("yes", Comparison.EQUAL, True, True),
        # A flag is not the number 1.
        ("yes", Comparison.EQUAL, 1, False),
        ("yes", Comparison.NOT_EQUAL, 1, True),
        ("n", Comparison.LESS, "9", False),
        ("n", Comparison.GREATER_OR_EQUAL, "1", False),
        # Nothing is said of what is not there.
        ("none", Comparison.NOT_EQUAL, 3, False),
        ("none", Comparison.PRESENT, 0, False),
        ("n", Comparison.PRESENT, 0, True),
    ],
)
def test_comparisons(name: str, comparison: Comparison, value: FactValue, expected: bool) -> None:
    assert ask(fact(name, comparison, value)) is expected


def test_combinations() -> None:
    true, false = fact("n", Comparison.EQUAL, 3), fact("n", Comparison.EQUAL, 4)
    assert ask(Condition(Combine.ALL, (true, true)))
    assert not ask(Condition(Combine.ALL, (true, false)))
    assert ask(Condition(Combine.ANY, (false, true)))
    assert not ask(Condition(Combine.ANY, (false, false)))
    assert ask(Condition(Combine.NOT, (false,)))
    nested = Condition(Combine.NOT, (Condition(Combine.ALL, (true, false)),))
    assert ask(nested)
    assert facts_in(nested) == [true, false]
