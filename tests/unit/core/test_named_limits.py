"""Named limits alone: rates are exact, and obstacles say the same as the room that there is."""

from __future__ import annotations

import msgpack
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from coord.core.base.limits import LIMITS
from coord.core.scheduling.limits import limits, rates
from coord.core.scheduling.limits.breakers import Breaker, Result
from coord.core.scheduling.limits.budgets import LimitBudget
from coord.core.scheduling.limits.limits import Limit, Moment, decode_limit, encode_limit
from coord.core.scheduling.limits.rates import Rate
from coord.core.scheduling.needs import MAX_AMOUNT
from coord.core.scheduling.tenants import (
    STRIDE,
    Account,
    decode_account,
    decode_floor,
    encode_account,
    encode_floor,
)
from tests.support.effort import examples

NOW_MS, WALL_MS = 10_000, 500_000


def take_all(rate: Rate, now_ms: int) -> int:
    """Begin as much as there is room for, one after the other."""
    taken = 0
    while rates.room(rate, now_ms, 1):
        rates.take(rate, now_ms, 1)
        taken += 1
    return taken


@pytest.mark.slow
@pytest.mark.parametrize("step_ms", [1, 3, 7, 99])
@pytest.mark.parametrize(
    ("count", "period_ms"), [(5_000, 1_000), (4_999, 1_000), (7, 3), (1_000_000, 60_000)]
)
def test_a_rate_is_exact_however_often_it_is_asked(
    count: int, period_ms: int, step_ms: int
) -> None:
    """No fraction of a task is lost or gained in the steps of the clock."""
    burst = max(1_000, rates.default_burst(count, period_ms))
    rate = Rate(count, period_ms, burst)
    taken = 0
    for passed_ms in range(0, 2_000, step_ms):
        taken += take_all(rate, NOW_MS + passed_ms)
        assert taken == burst + passed_ms * count // period_ms


def test_idle_time_saves_up_no_more_than_the_burst() -> None:
    rate = Rate(5_000, 1_000, 10)
    assert [take_all(rate, at) for at in (1, 1, 2, 1_000_000)] == [10, 0, 5, 10]


def test_the_largest_numbers_fit_into_snapshots() -> None:
    """Rows hold 64 bits. A node that cannot write a snapshot never gets rid of its log."""
    name, longest_ms = ("", "l"), LIMITS.max_duration_ms
    for count in (1, 1_000_000_000):
        limit = Limit(name, rate=Rate(count, longest_ms, 1), budget=LimitBudget(1, 0))
        for _ in range(3_000):
            now = Moment(100 * longest_ms, WALL_MS)
            limits.take(limit, now, 7, MAX_AMOUNT)
            limits.settle(limit, now, 7, MAX_AMOUNT, Result.SUCCESS)
        row = msgpack.unpackb(msgpack.packb(encode_limit(name, limit)))
        assert decode_limit(row) == (name, limit)
        assert not limits.room(limit, now, 0, 1)


def test_accounts_outlast_billions_of_tasks() -> None:
    account = Account(("", "q"), "t", 10**12 * STRIDE + 5, 3)
    row = msgpack.unpackb(msgpack.packb(encode_account((("", "q"), "t"), account)))
    assert decode_account(row) == ((("", "q"), "t"), account)
    row = msgpack.unpackb(msgpack.packb(encode_floor(("", "q"), account.passed)))
    assert decode_floor(row) == (("", "q"), account.passed)


small = st.integers(1, 6)
times = st.integers(NOW_MS - 300, NOW_MS + 300)
rate_values = st.builds(
    lambda count, period_ms, burst, ahead: Rate(
        count, period_ms, burst, max(0, NOW_MS * count + ahead)
    ),
    small,
    st.integers(1, 50),
    small,
    st.integers(-100, 400),
)
budget_values = st.builds(
    LimitBudget, small, st.sampled_from([0, 100]), st.integers(4_998, 5_002), st.integers(0, 8)
)
breaker_values = st.builds(
    lambda opens_at_ms, probe: Breaker(
        500, 2, 100, 100, opens_at_ms, probe if 0 < opens_at_ms <= NOW_MS else 0
    ),
    st.just(0) | times,
    st.sampled_from([0, 0, 7]),
)
limit_values = st.builds(
    Limit,
    st.just(("", "l")),
    st.none() | small,
    st.none() | rate_values,
    st.none() | budget_values,
    st.none() | breaker_values,
    st.just(0) | times,
)


@settings(max_examples=examples(100), deadline=None)
@given(limit_values, st.integers(0, 6), small)
def test_obstacles_are_what_leaves_no_room(limit: Limit, in_use: int, cost: int) -> None:
    found = limits.obstacles(limit, Moment(NOW_MS, WALL_MS), in_use, cost)
    assert (limits.room(limit, Moment(NOW_MS, WALL_MS), in_use, cost) == 0) == bool(found)


@settings(max_examples=examples(100), deadline=None)
@given(limit_values, st.integers(0, 6), small)
def test_obstacles_of_time_say_exactly_when_there_is_room(
    limit: Limit, in_use: int, cost: int
) -> None:
    found = limits.obstacles(limit, Moment(NOW_MS, WALL_MS), in_use, cost)
    waits_ms = [one.opens_in_ms for one in found if one.opens_in_ms is not None]
    if not found or len(waits_ms) < len(found):
        return  # there is room, or time alone does not help
    wait_ms = max(waits_ms)

    def room(after_ms: int) -> int:
        return limits.room(limit, Moment(NOW_MS + after_ms, WALL_MS + after_ms), in_use, cost)

    assert wait_ms > 0
    assert room(wait_ms)
    assert not room(wait_ms - 1)
