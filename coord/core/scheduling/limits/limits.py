"""Named limits, shared by all queues of a namespace: slots, a rate, a budget, a breaker, a pause.

A limit has any of these. A task that names a limit starts only when all of them have capacity for
it. The task says how much it takes, which is its *cost* of that limit.

A limit *by* a task label gives each value of that label a limit of its own, called a *key*. The
limit's own record says what new keys begin with. A key has a row only while it differs from a new
one: something is in use, its rate has not recovered, its budget was spent in this period, its
breaker counts something, it is paused, or a ready task costs more than its whole budget."""

from __future__ import annotations

from collections.abc import Collection

from coord.common.records import NamedTuple, dataclass
from coord.core.base.names import Name, name_in_row, name_row
from coord.core.base.table import GivenRow, Row
from coord.core.scheduling.limits import breakers, budgets, rates
from coord.core.scheduling.limits.breakers import Breaker, Result, numbers_of
from coord.core.scheduling.limits.budgets import LimitBudget
from coord.core.scheduling.limits.origins import (
    Origin,
    Setting,
    budget_numbers,
    origin_in,
    origin_row,
    rate_numbers,
)
from coord.core.scheduling.limits.rates import Rate
from coord.core.scheduling.needs import UNBOUNDED


class Moment(NamedTuple):
    """A point on both clocks."""

    now_ms: int  # cluster time
    wall_ms: int


@dataclass(slots=True)
class Limit:
    """`slots`: how much may be in use at a time. `paused_until_ms`: in cluster time. `by`: the
    label that tells its keys apart; none: it has no keys."""

    name: Name
    slots: int | None = None
    rate: Rate | None = None
    budget: LimitBudget | None = None
    breaker: Breaker | None = None
    paused_until_ms: int = 0
    by: str = ""
    version: int = 0  # of a limit with keys: the revision at which it was last changed
    origin: Origin | None = None  # None if its rate or budget was last set below level 15


class Obstacle(NamedTuple):
    """A part of a limit that lets nothing through. `kind`: pause, limit, rate, budget or breaker; a
    limit with keys has one more (`coord.core.scheduling.limits.keys`). `opens_in_ms`: None if that
    does not depend on time."""

    kind: str
    opens_in_ms: int | None


def encode_limit(_: Name, limit: Limit) -> Row:
    """The row of a limit. Other builds know no keys."""
    row = (name_row(limit.name), *parts_row(limit))
    if limit.origin is not None:
        return (*row, limit.by, limit.version if limit.by else 0, origin_row(limit.origin))
    return (*row, limit.by, limit.version) if limit.by else row


def decode_limit(row: GivenRow) -> tuple[Name, Limit]:
    """The limit in a row, and its key."""
    limit = limit_with(name_in_row(row[0]), row[1:6])
    if len(row) > 6:
        limit.by, limit.version = row[6:8]
    if len(row) > 8:
        limit.origin = origin_in(row[8])
    return limit.name, limit


def parts_row(limit: Limit) -> Row:
    """The parts of a limit, and what was used of them."""
    return (
        limit.slots,
        limit.rate and rates.rate_row(limit.rate),
        limit.budget and budgets.budget_row(limit.budget),
        limit.breaker and breakers.breaker_row(limit.breaker),
        limit.paused_until_ms,
    )


def limit_with(name: Name, parts: GivenRow) -> Limit:
    """The limit with these parts."""
    slots, rate, budget, breaker, paused_until_ms = parts
    return Limit(
        name,
        slots,
        rate and rates.rate_in(rate),
        budget and budgets.budget_in(budget),
        breaker and breakers.breaker_in(breaker),
        paused_until_ms,
    )


def are_alike(one: Limit, other: Limit) -> bool:
    """Return whether two limits have the same numbers, whatever was used of them."""
    return _numbers(one) == _numbers(other)


def has_setting(limit: Limit, setting: Setting) -> bool:
    """Return whether a limit has a declared rate or budget."""
    rate, budget = limit.rate, limit.budget
    if budget is None:
        numbers = rate and rate_numbers(rate.count, rate.period_ms, rate.burst)
        return numbers == setting.numbers
    months = (budget.months is not None, "" if budget.months is None else budget.months.time_zone)
    kind = (budget.is_hard, budget.is_checked)
    numbers = budget_numbers(budget.amount, budget.period_ms, *months, *kind)
    return (numbers, limit.by) == (setting.numbers, setting.by)


def _numbers(limit: Limit) -> Row:
    rate, budget, breaker = limit.rate, limit.budget, limit.breaker
    return (
        limit.slots,
        rate and (rate.count, rate.period_ms, rate.burst),
        budget and (budget.amount, budget.period_ms, budget.months, budget.is_hard, budget.is_soft),
        breaker and numbers_of(breaker),
    )


def adopt(limit: Limit, wanted: Limit, now_ms: int, *, exact: bool) -> None:
    """Give a limit the parts of another one. What is in use, was spent or has failed still counts
    where it can be compared: not if a budget has other periods, or a breaker other numbers.
    See `rates.changed` for `exact`."""
    rate, budget, breaker = wanted.rate, wanted.budget, wanted.breaker
    limit.slots = wanted.slots
    if rate is None:
        limit.rate = None
    else:
        numbers = (rate.count, rate.period_ms, rate.burst)
        limit.rate = rates.changed(limit.rate, now_ms, *numbers, exact=exact)
    limit.budget = budget and budgets.adopted(limit.budget, budget)
    if breaker is None:
        limit.breaker = None
    elif limit.breaker is None or numbers_of(limit.breaker) != numbers_of(breaker):
        limit.breaker = Breaker(*numbers_of(breaker))


def room(limit: Limit, at: Moment, in_use: int, cost: int, *, together: bool = False) -> int:
    """Return how many tasks of this cost the limit lets through now. With `together`, they begin at
    the same moment, and all of them may try out whether a breaker can close again."""
    if limit.paused_until_ms > at.now_ms:
        return 0
    most = UNBOUNDED if limit.slots is None else max(0, limit.slots - in_use) // cost
    if limit.rate is not None:
        most = min(most, rates.room(limit.rate, at.now_ms, cost))
    if limit.budget is not None:
        most = min(most, budgets.room(limit.budget, at.wall_ms, in_use, cost))
    if limit.breaker is not None:
        tried = breakers.room(limit.breaker, at.now_ms)
        most = min(most, UNBOUNDED if tried and together else tried)
    return most


def rooms(limit: Limit, at: Moment, in_use: int, costs: Collection[int]) -> list[int]:
    """Return `room` for each of many costs. Most take only a division of the free units."""
    free = [] if limit.slots is None else [max(0, limit.slots - in_use)]
    if limit.rate is not None:
        free.append(rates.room(limit.rate, at.now_ms, 1))
    if limit.budget is not None:
        free.append(budgets.room(limit.budget, at.wall_ms, in_use, 1))
    most = room(limit, at, in_use, 1)
    if not free:
        return [most] * len(costs)
    units = min(free)
    found = [min(units // cost, most) for cost in costs]
    if limit.rate is not None and units >= limit.rate.burst:  # a larger cost may then run alone
        return [n or room(limit, at, in_use, cost) for n, cost in zip(found, costs, strict=True)]
    return found


def obstacles(limit: Limit, at: Moment, in_use: int, cost: int) -> list[Obstacle]:
    """Return what keeps a task of this cost from being handed out. It is empty exactly when `room`
    is not 0."""
    now_ms, found = at.now_ms, []
    if limit.paused_until_ms > now_ms:
        found.append(Obstacle("pause", limit.paused_until_ms - now_ms))
    if limit.slots is not None and limit.slots - in_use < cost:
        found.append(Obstacle("limit", None))
    if limit.rate is not None and not rates.room(limit.rate, now_ms, cost):
        found.append(Obstacle("rate", rates.opens_at_ms(limit.rate, now_ms, cost) - now_ms))
    if limit.budget is not None and not budgets.room(limit.budget, at.wall_ms, in_use, cost):
        opens_ms = budgets.opens_at_wall_ms(limit.budget, in_use, cost)
        found.append(Obstacle("budget", None if opens_ms is None else opens_ms - at.wall_ms))
    if limit.breaker is not None and not breakers.room(limit.breaker, now_ms):
        wait_ms = limit.breaker.opens_at_ms - now_ms
        found.append(Obstacle("breaker", wait_ms if wait_ms > 0 else None))
    return found


def never_fits(limit: Limit, cost: int) -> str:
    """Return what of a limit is too small for a task of this cost, whatever runs: "limit" (its
    slots), "budget", or nothing."""
    if limit.slots is not None and cost > limit.slots:
        return "limit"
    return "budget" if limit.budget is not None and cost > limit.budget.amount else ""


def keeps_account(limit: Limit) -> bool:
    """Return whether a task that begins or ends changes the record of the limit."""
    return limit.rate is not None or limit.budget is not None or limit.breaker is not None


def take(limit: Limit, at: Moment, serial: int, cost: int) -> None:
    """Note that a task begins; `limit` comes from `edit`."""
    if limit.rate is not None:
        rates.take(limit.rate, at.now_ms, cost)
    if limit.breaker is not None:
        breakers.take(limit.breaker, serial)


def settle(limit: Limit, at: Moment, serial: int, charge: int, result: Result) -> None:
    """Note how a task has ended, and what it did cost; `limit` comes from `edit`."""
    if limit.budget is not None:
        budgets.charge(limit.budget, at.wall_ms, charge)
    if limit.breaker is not None:
        breakers.settle(limit.breaker, at.now_ms, serial, result)


# ---- the records of keys


KeyName = tuple[Name, str, str]
"""A limit, a label of tasks, and one of its values."""


@dataclass(slots=True)
class LimitKey:
    """One key. `limit`: what it has of its own, with the numbers that the limit had at `version`.

    Tasks that wait for it know its room as of `seen_ms`. It is looked at again at `look_ms`, when
    time may have opened it, or left nothing to be said of it; 0: time changes nothing."""

    name: KeyName
    limit: Limit
    version: int
    seen_ms: int = 0
    look_ms: int = 0
    in_use: int = 0  # derived


@dataclass(slots=True)
class Rekeying:
    """The rest of a change of a limit with keys. Tasks with serials from `first` to `last` still
    have the keys of the label `before`, all others those of `after`; an empty label has none. With
    equal labels, these keys have yet to learn of the change. Once all tasks have theirs, the keys
    of the old label are told, or dropped; `key` is the last one of these."""

    limit: Name
    before: str
    after: str
    version: int  # of the limit that is carried out
    first: int
    last: int
    key: str | None = None


def encode_key(_: KeyName, key: LimitKey) -> Row:
    """The row of a key."""
    limit, label, value = key.name
    numbers = (key.version, key.seen_ms, key.look_ms)
    return (name_row(limit), label, value, *numbers, *parts_row(key.limit))


def decode_key(row: GivenRow) -> tuple[KeyName, LimitKey]:
    """The key in a row, and its name."""
    at, label, value, version, seen_ms, look_ms, *parts = row
    limit = limit_with(name_in_row(at), parts)
    name = (limit.name, label, value)
    return name, LimitKey(name, limit, version, seen_ms, look_ms)


def encode_override(name: KeyName, amount: int) -> Row:
    """Return the row of a key's own budget."""
    return (name_row(name[0]), name[1], name[2], amount)


def decode_override(row: GivenRow) -> tuple[KeyName, int]:
    """Return the key and the amount in a row."""
    return (name_in_row(row[0]), row[1], row[2]), row[3]


def encode_rekeying(_: Name, rest: Rekeying) -> Row:
    """The row of a rekeying."""
    labels = (rest.before, rest.after)
    return (name_row(rest.limit), *labels, rest.version, rest.first, rest.last, rest.key)


def decode_rekeying(row: GivenRow) -> tuple[Name, Rekeying]:
    """The rekeying in a row, and its limit."""
    limit = name_in_row(row[0])
    return limit, Rekeying(limit, *row[1:])
