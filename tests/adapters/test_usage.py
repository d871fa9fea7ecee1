"""Reported token usage is charged to budgets."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from coord.integrations.usage import charge_usage, overloaded


def charges(budget: Any, usage: object) -> dict[str, int]:
    found: dict[str, int] = {}
    charge_usage(SimpleNamespace(charge=found.__setitem__), budget, usage)
    return found


@pytest.mark.parametrize(
    "usage",
    [
        {"prompt_tokens": 100, "completion_tokens": 20, "total_tokens": 120},
        {"prompt_tokens": 100, "completion_tokens": 5, "total_tokens": 120},  # hidden reasoning
        {"input_tokens": 100, "output_tokens": 20, "cache_read_tokens": 90},
        {"input_tokens": 10, "cache_read_input_tokens": 90, "output_tokens": 20},
        {"prompt_tokens": 100, "completion_tokens": 20, "cache_read_input_tokens": 90},  # LiteLLM
        {
            "input_tokens": 30,
            "output_tokens": 5,
            "iterations": [
                {
                    "input_tokens": 10,
                    "cache_read_input_tokens": 60,
                    "output_tokens": 15,
                },  # compaction
                SimpleNamespace(input_tokens=30, output_tokens=5),
            ],
        },
        SimpleNamespace(input_tokens=100, output_tokens=20, cache_creation_input_tokens=None),
    ],
)
def test_every_form_of_usage_is_read(usage: object) -> None:
    assert charges("tokens", usage) == {"tokens": 120}
    prices = {"usd": lambda used: 0.151 * used.input + 2 * used.output, "n": lambda _: 1}
    assert charges(prices, usage) == {"usd": 56, "n": 1}


@pytest.mark.parametrize("usage", [None, {}, {"input_tokens": 0, "output_tokens": None}])
def test_unreported_usage_leaves_the_estimate_in_place(usage: object) -> None:
    assert charges("tokens", usage) == {}


@pytest.mark.parametrize("budget", ["", 5_000, ["tokens"], {"usd": 3}])
def test_a_wrong_budget_is_explained(budget: object) -> None:
    with pytest.raises(TypeError, match="budget must be the name of a limit"):
        charges(budget, None)


def test_the_error_of_another_library_is_no_overload() -> None:
    error = RuntimeError("too many requests")
    error.status_code, error.__cause__ = 429, error
    assert overloaded(error) is None


@pytest.mark.parametrize(("code", "waits"), [("enforced_spend_limit_reached", False), (None, True)])
def test_a_spending_cap_is_no_overload(code: str | None, waits: bool) -> None:
    error = type("RateLimitError", (Exception,), {"__module__": "anthropic", "status_code": 429})()
    error.body = {"error": {"type": "rate_limit_error", "details": {"error_code": code}}}
    assert (overloaded(error) is not None) is waits
