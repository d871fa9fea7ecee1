"""Workflow budgets: `@agent.workflow(budget=WorkflowBudget(usd="2"))`."""

from __future__ import annotations

from decimal import Decimal, InvalidOperation
from typing import Final, Literal

from coord.client import LimitBudget

_MICRO: Final = 1_000_000


class WorkflowBudget:
    """The amount that each run of a workflow may spend: money, as in `WorkflowBudget(usd="2")`, or
    whole units of your choice such as tokens, as in `WorkflowBudget(100_000)`. Money is counted in
    millionths; see `micro`.

    Tasks report their spending with `ctx.charge("research/budget", micro("0.02"))`, where
    "research" is the workflow's name. Once the budget is exhausted, the run's tasks and metered
    requests wait until you raise it, in the code or with `coord limit set`. The other options are
    those of `coord.client.LimitBudget`.
    """

    def __init__(
        self,
        amount: int = 0,
        *,
        usd: str = "",
        per: Literal["", "month"] = "",
        timezone: str = "",
        hard: bool | None = None,
    ) -> None:
        if bool(amount) == bool(usd):
            raise TypeError(
                "a budget must be WorkflowBudget(100_000), in units of your choice,"
                ' or WorkflowBudget(usd="2")'
            )
        self.amount = micro(usd) if usd else amount
        if self.amount <= 0:
            raise ValueError("a budget of 0 would prevent any task from starting")
        self._limit = LimitBudget(self.amount, per=per, timezone=timezone, hard=hard)

    def __repr__(self) -> str:
        return f"WorkflowBudget({self.amount})"


Budget = WorkflowBudget  # a documented alias


def micro(money: str) -> int:
    """Convert an amount of money to millionths: `micro("0.02")` is 20,000."""
    if not isinstance(money, str):
        raise TypeError(f'an amount of money must be a string such as "0.02", not {money!r}')
    try:
        found = Decimal(money) * _MICRO
    except InvalidOperation:
        raise ValueError(
            f'{money!r} is not a valid amount of money: use a string such as "0.02"'
        ) from None
    if not found.is_finite() or found != found.to_integral_value():
        raise ValueError(f"{money!r} has more than six decimal places")
    return int(found)
