"""What a model call is charged to, and how much."""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping
from operator import attrgetter
from typing import NamedTuple


class Tokens(NamedTuple):
    """The tokens of one model call. `input` includes cached tokens."""

    input: int
    output: int

    @property
    def total(self) -> int:
        """The sum of input and output tokens."""
        return self.input + self.output


Budgets = str | Mapping[str, Callable[[Tokens], float]] | None
"""What a model call is charged to: nothing, one budget that counts tokens, or several budgets, each
with a function that converts `Tokens` to its own unit."""


def check_budgets(budget: Budgets) -> Budgets:
    """Return `budget` if it is valid, and raise TypeError otherwise."""
    if isinstance(budget, Mapping):
        is_valid = all(isinstance(name, str) and callable(price) for name, price in budget.items())
    else:
        is_valid = budget is None or (isinstance(budget, str) and budget != "")
    if not is_valid:
        raise TypeError(
            'budget must be the name of a limit, such as "tokens", or map names to prices, such as'
            f' {{"dollars": lambda tokens: 3 * tokens.input + 15 * tokens.output}}, not {budget!r}'
        )
    return budget


Prices = dict[str, Callable[[Tokens], float]]


def prices_of(budget: Budgets) -> Prices:
    """Return the function that converts tokens to the unit of each budget."""
    return {budget: attrgetter("total")} if isinstance(budget, str) else dict(budget or {})


def amounts(prices: Prices, tokens: Tokens) -> dict[str, int]:
    """Return what each budget is charged, rounded up. Without tokens, none is."""
    found = {name: math.ceil(price(tokens)) for name, price in prices.items() if tokens.total}
    for name, amount in found.items():
        if amount < 0:
            raise ValueError(f"the price for budget {name!r} must be 0 or more, not {amount}")
    return found
