"""The room of a limit for many costs equals its room for each."""

from __future__ import annotations

from itertools import product

from coord.core.scheduling.limits import limits
from coord.core.scheduling.limits.breakers import Breaker
from coord.core.scheduling.limits.budgets import LimitBudget
from coord.core.scheduling.limits.rates import Rate


def test_the_rooms_of_many_costs_are_those_of_each() -> None:
    at, costs = limits.Moment(100, 0), range(1, 14)
    for *parts, in_use in product(
        (None, 0, 5, 12, 1 << 62),
        (None, *[Rate(3, 10, 5, arrival) for arrival in (0, 301, 320, 900)]),
        (None, LimitBudget(9, 0, spent=1)),
        (None, *[Breaker(500, 1, 10, 10, opens_at_ms) for opens_at_ms in (0, 50, 200)]),
        (0, 200),  # paused until
        (0, 6),
    ):
        limit = limits.Limit(("", "l"), *parts)
        each = [limits.room(limit, at, in_use, cost) for cost in costs]
        assert limits.rooms(limit, at, in_use, costs) == each, (limit, in_use)
