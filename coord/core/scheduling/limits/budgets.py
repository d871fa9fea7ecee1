"""Budgets: how much may be spent, in whole units of the user's choice (tokens, micro-dollars).

What a task is expected to cost is reserved while it runs; what it did cost is charged as its
worker reports it. A task that reports nothing is charged what was reserved."""

from __future__ import annotations

from typing import Final

from coord.common.records import dataclass
from coord.core.base.table import GivenRow, Row
from coord.core.scheduling.limits.months import Months

_MOST: Final = 1 << 62  # rows hold 64 bits


@dataclass(slots=True)
class LimitBudget:
    """`amount` for each period of wall time: `period_ms`, or one of the `months`. With neither, it
    never resets. `period`: the number of the present one; wall time may go back, the period does
    not. See `coord.core.tasks.attempts.hard_budgets` for `is_hard` and `is_checked`.
    `carried_into`: the period in which a declaration changed the length of the periods."""

    amount: int
    period_ms: int
    period: int = 0
    spent: int = 0
    published_at: int | None = None  # the `amount` that an event has reported as exhausted
    months: Months | None = None
    is_hard: bool = False
    carried_into: int | None = None
    is_checked: bool = False  # never together with `is_hard`

    @property
    def is_soft(self) -> bool:
        """True if the budget only keeps tasks from starting, and admits every model request."""
        return not (self.is_hard or self.is_checked)


def budget_row(budget: LimitBudget) -> Row:
    """The budget as a part of a row."""
    row = (budget.amount, budget.period_ms, budget.period, budget.spent)
    if budget.months is not None or not budget.is_soft or budget.carried_into is not None:
        more = (budget.published_at, budget.months and tuple(budget.months), budget.is_hard)
        if budget.is_checked:
            return (*row, *more, budget.carried_into, True)
        return (*row, *more) if budget.carried_into is None else (*row, *more, budget.carried_into)
    return row if budget.published_at is None else (*row, budget.published_at)


def budget_in(row: GivenRow) -> LimitBudget:
    """Decode `budget_row`."""
    budget = LimitBudget(*row)
    if budget.months is not None:
        budget.months = Months(row[5][0], tuple(row[5][1]))
    return budget


def adopted(old: LimitBudget | None, wanted: LimitBudget) -> LimitBudget:
    """Return a budget with the wanted settings. It keeps the old one's spending if their periods
    are of the same length, which months are in every time zone, or if a declaration changes it."""
    new = LimitBudget(wanted.amount, wanted.period_ms, months=wanted.months, is_hard=wanted.is_hard)
    new.carried_into, new.is_checked = wanted.carried_into, wanted.is_checked
    if old is not None and have_equal_periods(old, new):
        new.period, new.spent, new.published_at = old.period, old.spent, old.published_at
    elif old is not None and new.carried_into is not None:
        new.period, new.spent = new.carried_into, old.spent
    return new


def have_equal_periods(one: LimitBudget, other: LimitBudget) -> bool:
    """Return whether the periods of two budgets are of the same length."""
    return (one.period_ms, not one.months) == (other.period_ms, not other.months)


def period_at(budget: LimitBudget, wall_ms: int) -> int:
    """Return the number of the period that a wall time is in; 0 if the budget never resets."""
    if budget.months is not None:
        return budget.months.month_at(wall_ms)
    return wall_ms // budget.period_ms if budget.period_ms else 0


def end_of_period(budget: LimitBudget, wall_ms: int = 0) -> int | None:
    """Return the wall time at which the budget's period ends, or that of `wall_ms` if it is a later
    one. None if the budget never resets."""
    following = max(budget.period, period_at(budget, wall_ms)) + 1
    if budget.months is not None:
        return budget.months.start_ms(following)
    return following * budget.period_ms if budget.period_ms else None


def spent_at(budget: LimitBudget, wall_ms: int) -> int:
    """Return what is spent of the period that this wall time is in."""
    return 0 if period_at(budget, wall_ms) > budget.period else budget.spent


def room(budget: LimitBudget, wall_ms: int, reserved: int, cost: int) -> int:
    """Return how many tasks of this expected cost may begin now."""
    return max(0, budget.amount - spent_at(budget, wall_ms) - reserved) // cost


def opens_at_wall_ms(budget: LimitBudget, reserved: int, cost: int) -> int | None:
    """Return when the next period begins, for a task that has no room in this one.

    None if that does not help: running tasks have reserved too much, or the budget has no
    periods."""
    return None if budget.amount - reserved < cost else end_of_period(budget)


def charge(budget: LimitBudget, wall_ms: int, amount: int) -> None:
    """Note what was spent. A negative amount is a refund."""
    turn_over(budget, wall_ms)
    budget.spent = max(0, min(budget.spent + amount, _MOST))


def turn_over(budget: LimitBudget, wall_ms: int) -> None:
    """Begin the period that this wall time is in, unless a later one has begun."""
    if (period := period_at(budget, wall_ms)) > budget.period:
        budget.period = period
        budget.spent = 0
        budget.published_at = None
