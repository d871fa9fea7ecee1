"""The life of a model request, which ends as billed, rejected or unknown.

A billed request costs what its worker reports. A rejected one costs nothing, and an attempt that
has had only rejected requests is not charged the task's estimate. An unknown one is charged an
estimate, in place of the task's: the first of a lease takes the amount that the task has declared,
and further ones what their worker has guessed. So a stopped fan-out does not multiply that amount.

A request that is still open when its lease ends is booked as unknown. Its record stays with the
lease's, so that a late report of its real end can take that booking back."""

from __future__ import annotations

from typing import Final

from coord.core.base.context import Context
from coord.core.scheduling.limits.breakers import Result
from coord.core.tasks.attempts import reservations
from coord.core.tasks.attempts.accounts import Accounts, has_budget
from coord.core.tasks.attempts.booking import Booking, assumed_estimate, book, other_charges
from coord.core.tasks.attempts.itemized import book_unpaid
from coord.core.tasks.attempts.model_calls import (
    EMPTY_CALL,
    MAX_NAMES,
    PROVISIONAL,
    CallKind,
    ReportedCall,
)
from coord.core.tasks.attempts.reservations import TOKENS
from coord.core.tasks.attempts.spending import (
    Amounts,
    LeaseSpending,
    OpenRequest,
    Requests,
    Spending,
)
from coord.core.tasks.records import Lease, Task
from coord.core.tasks.tables import TaskTables

MAX_OPEN: Final = 256
"""The open requests that one lease keeps. Further ones count only if their end is reported."""

_MAX_TOKENS: Final = 10**15
_UNNAMED: Final = ""  # in `Requests.released`, for a request that has named no budget


def count_requests(accounts: Accounts, calls: list[ReportedCall], charged: Amounts) -> None:
    """Apply the new calls of a report, whose totals have just `charged` budgets these amounts. What
    no billed call accounts for is booked as a charge of its own."""
    wall_ms = accounts.ctx.wall_ms
    if calls:
        requests = _requests_of(accounts.lease)
        for call in calls:
            if call.kind != CallKind.STARTED:
                _end(accounts, requests, call, charged)
            elif len(requests.open) < MAX_OPEN and call.request not in requests.open:
                requests.open[call.request] = _opened(accounts, call)
        if accounts.is_late:
            _presume_unknown(accounts, requests)
            for name in sorted(_released([requests], _declared(accounts.task))):
                accounts.charge(name, 0)
                accounts.charge_tenant(name, 0)
    accounts.bookings += other_charges(CallKind.CHARGE, charged, wall_ms)


def settle_lease(ctx: Context, tables: TaskTables, task: Task, lease: Lease) -> None:
    """Book what a lease costs as it ends, before its limits are released."""
    bookings: list[Booking] = []
    if (spending := task.spending) is not None:
        record = spending.leases.get(task.token)
        if record is not None and record.requests is not None and record.requests.open:
            accounts = Accounts(ctx, tables, task, task.token)
            _presume_unknown(accounts, record.requests)
            bookings = accounts.bookings
        _waive_estimates(spending, task, lease)
    reservations.note_assumed(ctx, tables, task, lease)
    bookings += _final_bookings(ctx, tables, task, lease)
    if lease.uses:
        bookings += book_unpaid(ctx, tables, task, lease)
    if bookings:
        ctx.next_revision()
        book(ctx, tables, task, task.token, bookings)


def _requests_of(lease: LeaseSpending) -> Requests:
    if lease.requests is None:
        lease.requests = Requests()
    return lease.requests


def _declared(task: Task) -> Amounts:
    """Return the costs that a task was submitted with."""
    if task.needs is None or task.needs.demands is None:
        return {}
    return dict((task.spending and task.spending.estimates) or task.needs.demands.limits)


def _opened(accounts: Accounts, start: ReportedCall) -> OpenRequest:
    """Choose the budgets of a request now, while it is known what its worker may use. If it names
    none, they are those of the task's budgets that evidently count model calls."""
    guesses = start.charges
    if not guesses:
        earlier = [one.requests for one in accounts.spending.leases.values() if one.requests]
        names = {TOKENS}.union(*[one.billed for one in earlier]) & _declared(accounts.task).keys()
        guesses = tuple([(name, 0) for name in sorted(names)])
    charges = tuple([one for one in guesses if accounts.may_charge(one[0])])
    return OpenRequest(start._replace(charges=charges), bool(start.charges))


def _end(accounts: Accounts, requests: Requests, call: ReportedCall, charged: Amounts) -> None:
    opened, wall_ms = requests.open.pop(call.request, None), accounts.ctx.wall_ms
    requests.was_served |= call.kind != CallKind.REJECTED
    if call.kind == CallKind.UNKNOWN:
        _end_unknown(accounts, requests, call, opened or _opened(accounts, call))
        return
    if opened is not None and opened.call.kind == CallKind.UNKNOWN:
        _take_back(accounts, opened)
        if call.kind != CallKind.REJECTED:
            _assume_again(accounts, requests, opened)
    if call.kind == CallKind.BILLED:
        parts = [(name, min(amount, charged.get(name, 0))) for name, amount in call.charges]
        charges = tuple([one for one in parts if one[1]])
        for name, amount in charges:
            charged[name] -= amount
            requests.billed.add(name)
        accounts.bookings.append(Booking(call._replace(charges=charges), wall_ms))
    elif call.kind == CallKind.REJECTED:
        names = {TOKENS, *_declared(accounts.task)}
        named = names & dict(call.charges).keys()
        requests.released |= named if call.charges else {TOKENS, _UNNAMED}
        accounts.bookings.append(Booking(_without_usage(call, CallKind.REJECTED), wall_ms))


def _end_unknown(
    accounts: Accounts, requests: Requests, call: ReportedCall, opened: OpenRequest
) -> None:
    """Charge a request its estimate, or what its worker has seen of its usage if that is more."""
    is_booked = opened.call.kind == CallKind.UNKNOWN
    amounts = dict(opened.call.charges) if is_booked else _estimate(accounts, requests, opened)
    guesses = dict(opened.guesses if is_booked else opened.call.charges)
    seen = {
        name: amount
        for name, amount in call.charges
        if name in guesses and amount != guesses[name] and amount > amounts.get(name, 0)
    }
    if is_booked and not seen:
        return
    if is_booked:
        _take_back(accounts, opened)
    _book_unknown(accounts, call, {**amounts, **seen})


def _estimate(accounts: Accounts, requests: Requests, opened: OpenRequest) -> Amounts:
    """Return the estimate of an unknown request, and keep the task's from being charged on top."""
    declared, names, amounts = _declared(accounts.task), accounts.spending.names, {}
    for name, guess in opened.call.charges:
        if not has_budget(accounts.tables, accounts.task, name):
            continue
        amounts[name] = guess
        if name in declared and name not in requests.estimated:
            # A cost of 1 only says that the task uses the budget, as each task of a workflow does.
            amounts[name] = declared[name] if declared[name] > 1 else max(1, guess)
            requests.estimated.add(name)
        if opened.names_budgets and name not in names and len(names) < MAX_NAMES:
            names.append(name)
    return amounts


def _book_unknown(accounts: Accounts, call: ReportedCall, amounts: Amounts) -> ReportedCall:
    for name, amount in sorted(amounts.items()):
        accounts.charge(name, amount)
        accounts.charge_tenant(name, amount)
    call = _without_usage(call, CallKind.UNKNOWN)._replace(
        charges=tuple([one for one in sorted(amounts.items()) if one[1]]),
        estimated_tokens=min(amounts.get(TOKENS) or call.estimated_tokens, _MAX_TOKENS),
    )
    accounts.bookings.append(Booking(call, accounts.ctx.wall_ms))
    return call


def _without_usage(call: ReportedCall, kind: CallKind) -> ReportedCall:
    return EMPTY_CALL._replace(
        number=call.number,
        step=call.step,
        model=call.model,
        provider=call.provider,
        latency_ms=call.latency_ms,
        kind=int(kind),
        request=call.request,
    )


def _presume_unknown(accounts: Accounts, requests: Requests) -> None:
    """Book the open requests of a lease that has ended."""
    for number, opened in sorted(requests.open.items()):
        if opened.call.kind == CallKind.STARTED:
            start = opened.call._replace(number=PROVISIONAL)
            call = _book_unknown(accounts, start, _estimate(accounts, requests, opened))
            requests.open[number] = OpenRequest(
                call, opened.names_budgets, accounts.ctx.wall_ms, start.charges
            )


def _take_back(accounts: Accounts, opened: OpenRequest) -> None:
    for name, amount in opened.call.charges:
        accounts.refund(name, amount, opened.booked_wall_ms)
        accounts.charge_tenant(name, -amount)
    accounts.bookings.append(Booking(opened.call, opened.booked_wall_ms, -1))


def _assume_again(accounts: Accounts, requests: Requests, opened: OpenRequest) -> None:
    """Let the task's estimate stand after all, where a request that had taken it was answered and
    the task has charged nothing. Later charges still replace it."""
    lease, task, wall_ms = accounts.lease, accounts.task, accounts.ctx.wall_ms
    for name, amount in opened.call.charges:
        if name in accounts.spending.names or not has_budget(accounts.tables, task, name):
            continue
        accounts.charge(name, amount)
        accounts.charge_tenant(name, amount)
        if lease.assumed:  # they share one time, which this estimate does not have
            accounts.bookings += other_charges(CallKind.ESTIMATE, {name: amount}, wall_ms)
        else:
            lease.assumed[name], lease.ended_wall_ms = amount, wall_ms
            requests.has_booked_estimates = True
            accounts.bookings.append(assumed_estimate(name, amount, wall_ms))


def _released(leases: list[Requests], presumed: Amounts) -> set[str]:
    """Return the budgets of rejected requests, if these leases have had no other requests. One
    that has named none has the `presumed` ones."""
    if any(one.was_served or one.open for one in leases):
        return set()
    names = set[str]().union(*[one.released for one in leases])
    return (names - {_UNNAMED}).union(presumed) if _UNNAMED in names else names


def _waive_estimates(spending: Spending, task: Task, lease: Lease) -> None:
    """Waive the estimates that requests have released or taken. A lease that is returned, as by a
    suspension, is charged no estimate, so its requests count with those of the next."""
    leases = [
        one.requests
        for since, one in spending.leases.items()
        if since > spending.settled and one.requests is not None
    ]
    if not leases:
        return
    # A task that succeeds without its model has done what its other budgets count, such as emails.
    presumed = {} if lease.result is Result.SUCCESS else _declared(task)
    if waived := _released(leases, presumed).union(*[one.estimated for one in leases]):
        lease.charges = {**dict.fromkeys(sorted(waived), 0), **(lease.charges or {})}
    if lease.result is not Result.RETURNED:
        spending.settled = task.token


def _final_bookings(ctx: Context, tables: TaskTables, task: Task, lease: Lease) -> list[Booking]:
    """Return the bookings for what budgets are charged when a lease releases its limits."""
    if task.spending is None and not (lease.uses or reservations.reserved_limits(task)):
        return []
    given, estimates, reported = Amounts(), Amounts(), lease.charges or {}
    ending = reservations.ending_of(task, lease)
    for name, cost in reservations.reserved_limits(task):
        if has_budget(tables, task, name):
            (given if name in reported else estimates)[name] = ending.charge_for(name, cost)
    for (name, number), use in (lease.uses or {}).items():
        if has_budget(tables, task, name) and not use.is_itemized:
            ending = reservations.ending_of_use(task, lease, name, number)
            estimates[name] = estimates.get(name, 0) + ending.charge_for(name, use.estimate)
    bookings = other_charges(CallKind.CHARGE, given, ctx.wall_ms)
    record = None if task.spending is None else task.spending.leases.get(task.token)
    if record is not None and record.assumed:
        _requests_of(record).has_booked_estimates = True
        for name, amount in sorted(record.assumed.items()):
            estimates[name] -= amount
            bookings.append(assumed_estimate(name, amount, ctx.wall_ms))
    return bookings + other_charges(CallKind.ESTIMATE, estimates, ctx.wall_ms)
