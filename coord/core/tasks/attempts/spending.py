"""The record of what a task has spent. `coord.core.tasks.commands.limits` counts the charges."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import field
from typing import Final

from coord.common.records import NamedTuple, dataclass
from coord.core.base.sizes import ITEM_BYTES
from coord.core.base.table import GivenRow, Row
from coord.core.tasks.attempts.model_calls import ReportedCall

MAX_PAID_USES: Final = 1_024
"""The cluster reads no more of a report's `paid_uses`. A lease holds far fewer uses."""

_MAX_LEASES: Final = 8
_MAX_ATTEMPTS: Final = 8
_PART_BYTES: Final = 600

Amounts = dict[str, int]


class Charges(NamedTuple):
    """The running totals of one lease, sorted by name. `new` is what no other run of the handler
    repeats, such as the charges inside steps. `replayed` is what every run of an attempt charges
    again, because it starts from the top."""

    new: tuple[tuple[str, int], ...] = ()
    replayed: tuple[tuple[str, int], ...] = ()
    calls: tuple[ReportedCall, ...] = ()
    # ---- see `coord.core.tasks.attempts.itemized`
    paid_uses: tuple[int, ...] = ()
    paid_uses_version: int = 0


def _first_attempt() -> dict[int, Amounts]:
    return {0: {}}


class OpenRequest(NamedTuple):
    """A model request whose end has not been reported. `call` is its start while the lease lasts,
    and then the unknown call that was booked for it at `booked_wall_ms`."""

    call: ReportedCall
    names_budgets: bool  # False if the cluster has chosen the budgets in `call.charges`
    booked_wall_ms: int = 0
    guesses: tuple[tuple[str, int], ...] = ()  # the `charges` of its start, once it is booked


@dataclass(slots=True)
class Requests:
    """The model requests under one lease: see `coord.core.tasks.attempts.requests`."""

    open: dict[int, OpenRequest] = field(default_factory=dict)  # by `request`
    was_served: bool = False  # a request has ended, and was not rejected
    has_booked_estimates: bool = False  # the `assumed` ones; older feature levels booked none
    # ---- names of budgets
    billed: set[str] = field(default_factory=set)  # that billed calls have charged
    released: set[str] = field(default_factory=set)  # of rejected requests
    estimated: set[str] = field(default_factory=set)  # whose estimate an unknown request has taken


@dataclass(slots=True)
class Itemized:
    """The itemized uses of limits under one lease: see `coord.core.tasks.attempts.itemized`."""

    version: int = 0
    paid: tuple[int, ...] = ()  # by their numbers
    # The name, number and cost of each use that was charged when the lease ended.
    assumed: tuple[tuple[str, int, int], ...] = ()
    ended_wall_ms: int = 0


@dataclass(slots=True)
class LeaseSpending:
    """The charges under one lease."""

    new: Amounts = field(default_factory=dict)  # the highest totals reported
    drawn: Amounts = field(default_factory=dict)  # from the reservation, while the lease lasts
    tokens: int = 0  # for the tenant's account, which is charged when the lease ends
    # ---- the estimates that were charged when the lease ended; a late report replaces them
    assumed: Amounts = field(default_factory=dict)
    assumed_tokens: int = 0
    ended_wall_ms: int = 0
    # ---- the highest numbers of its model calls
    calls: int = 0
    replayed_calls: int = 0
    requests: Requests | None = None
    itemized: Itemized | None = None


@dataclass(slots=True)
class Spending:
    """The charges of one task. Only the latest leases and attempts are kept, so reports with a
    fencing token up to `horizon` come too late."""

    names: list[str] = field(default_factory=list)  # all that the task has charged
    uncounted: Amounts = field(default_factory=dict)  # what no budget or tenant was charged
    leases: dict[int, LeaseSpending] = field(default_factory=dict)  # by fencing token
    # The highest replayed totals of each attempt, by the last token before the attempt.
    attempts: dict[int, Amounts] = field(default_factory=_first_attempt)
    horizon: int = 0
    # The costs that the task was submitted with, while its needs hold lower ones.
    estimates: tuple[tuple[str, int], ...] = ()
    replayed_calls: int = 0  # the highest number of such a model call in the present attempt
    # The last lease with whose end the estimates were settled, once a lease has had `requests`.
    settled: int = 0
    # ---- see `coord.core.tasks.attempts.hard_budgets`
    refused: tuple[str, ...] = ()  # budgets that have refused the present lease's latest request
    awaited: tuple[str, ...] = ()  # budgets that were added to the task's limits

    def lease(self, token: int) -> LeaseSpending:
        """Return the record of a lease, and create it if necessary."""
        record = self.leases.setdefault(token, LeaseSpending())
        if len(self.leases) > _MAX_LEASES:
            oldest = min(self.leases)
            del self.leases[oldest]
            self.horizon = max(self.horizon, oldest)
        return record

    def replayed_in(self, token: int) -> Amounts:
        """Return the replayed totals of the attempt that a lease belongs to."""
        return self.attempts[max([before for before in self.attempts if before < token])]

    def count_calls(self, token: int, calls: tuple[ReportedCall, ...]) -> list[ReportedCall]:
        """Return the model calls that have not been reported before."""
        lease, is_present, new = self.lease(token), token > max(self.attempts), []
        for call in calls:
            if not call.replayed:
                counted, lease.calls = lease.calls, max(lease.calls, call.number)
            else:
                counted = self.replayed_calls if is_present else lease.replayed_calls
                lease.replayed_calls = max(counted, call.number)
                if is_present:
                    self.replayed_calls = lease.replayed_calls
            if call.number > counted:
                new.append(call)
        return new

    def start_attempt(self, last_token: int) -> None:
        """Count replayed charges from zero for leases after this one."""
        self.attempts.setdefault(last_token, {})
        self.replayed_calls = 0
        if len(self.attempts) > _MAX_ATTEMPTS:
            del self.attempts[min(self.attempts)]
            self.horizon = max(self.horizon, min(self.attempts))


def spending_size(spending: Spending) -> int:
    """Return the size in memory: see `coord.core.base.sizes`."""
    parts: list[Iterable[str]] = [spending.names, spending.uncounted, *spending.attempts.values()]
    parts += [spending.refused, spending.awaited]
    records = 1 + len(spending.leases)
    for lease in spending.leases.values():
        parts += [lease.new, lease.drawn, lease.assumed]
        if (itemized := lease.itemized) is not None:
            records += 1
            parts += [[""] * len(itemized.paid), [name for name, _, _ in itemized.assumed]]
        if (requests := lease.requests) is not None:
            records += 1 + len(requests.open)
            parts += [requests.billed, requests.released, requests.estimated]
            for call, _, _, guesses in requests.open.values():
                parts += [(call.step, call.model, call.provider), dict(call.charges + guesses)]
    names = sum([ITEM_BYTES + len(name) for part in parts for name in part])
    return names + _PART_BYTES * records


def spending_row(spending: Spending) -> Row:
    """Encode the record as a part of its task's row."""
    row = (
        tuple(spending.names),
        _pairs(spending.uncounted),
        tuple([(token, *_lease_row(one)) for token, one in sorted(spending.leases.items())]),
        tuple([(token, _pairs(one)) for token, one in sorted(spending.attempts.items())]),
        spending.horizon,
        spending.estimates,
    )
    if spending.refused or spending.awaited:
        return (*row, spending.replayed_calls, spending.settled, spending.refused, spending.awaited)
    if spending.settled:
        return (*row, spending.replayed_calls, spending.settled)
    return (*row, spending.replayed_calls) if spending.replayed_calls else row


def spending_in(row: GivenRow) -> Spending:
    """Decode `spending_row`."""
    names, uncounted, leases, attempts, horizon, estimates = row[:6]
    spending = Spending(
        list(names),
        dict(uncounted),
        {one[0]: _lease_in(one[1:]) for one in leases},
        {token: dict(totals) for token, totals in attempts},
        horizon,
        _pairs(dict(estimates)),
        *row[6:8],
    )
    if len(row) > 8:
        spending.refused, spending.awaited = tuple(row[8]), tuple(row[9])
    return spending


def _lease_row(one: LeaseSpending) -> Row:
    ended = (_pairs(one.assumed), one.assumed_tokens, one.ended_wall_ms)
    row = (_pairs(one.new), _pairs(one.drawn), one.tokens, *ended)
    if (uses := one.itemized) is not None:
        requests = None if one.requests is None else _requests_row(one.requests)
        itemized = (uses.version, uses.paid, uses.assumed, uses.ended_wall_ms)
        return (*row, one.calls, one.replayed_calls, requests, itemized)
    if one.requests is not None:
        return (*row, one.calls, one.replayed_calls, _requests_row(one.requests))
    return (*row, one.calls, one.replayed_calls) if one.calls or one.replayed_calls else row


def _lease_in(row: GivenRow) -> LeaseSpending:
    new, drawn, tokens, assumed, *ended = row[:8]
    lease = LeaseSpending(dict(new), dict(drawn), tokens, dict(assumed), *ended)
    if len(row) > 8 and row[8] is not None:
        lease.requests = _requests_in(row[8])
    if len(row) > 9:
        version, paid, uses, wall_ms = row[9]
        lease.itemized = Itemized(version, tuple(paid), tuple(map(tuple, uses)), wall_ms)
    return lease


def _requests_row(one: Requests) -> Row:
    opened = tuple([(tuple(call), *rest) for _, (call, *rest) in sorted(one.open.items())])
    names = [tuple(sorted(part)) for part in (one.billed, one.released, one.estimated)]
    return (opened, one.was_served, one.has_booked_estimates, *names)


def _requests_in(row: GivenRow) -> Requests:
    opened, was_served, has_booked, billed, released, estimated = row
    requests = Requests({}, was_served, has_booked, set(billed), set(released), set(estimated))
    for fields, names_budgets, wall_ms, guesses in opened:
        call = ReportedCall(*fields)
        call = call._replace(charges=_pairs(dict(call.charges)))
        requests.open[call.request] = OpenRequest(
            call, names_budgets, wall_ms, _pairs(dict(guesses))
        )
    return requests


def _pairs(amounts: Amounts) -> tuple[tuple[str, int], ...]:
    return tuple(sorted(amounts.items()))
