"""The commands with which a running task uses named limits and budgets.

A limit that a task takes is a part of its lease: it counts as in use, and is released with the
lease unless the task returns it earlier. A task already has the limits that it was submitted with,
so it takes nothing more of those. Otherwise it could wait for itself.

A report of charges holds the running totals of one lease, and only what exceeds the totals counted
so far is charged. So a report can be repeated, overtaken or sent along with any other request, and
each charge still counts once. A charge goes to its budget immediately, and is taken off the task's
reservation. A task that has charged a budget is never charged its estimate for that budget. If the
first report arrives after the lease has ended, it replaces the estimate that was charged then."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from coord.common.records import NamedTuple, dataclass
from coord.core.base.access import Access, Need, Span, Thing, Verb, only
from coord.core.base.bounds import check_range, validate_name
from coord.core.base.context import Context
from coord.core.base.levels import (
    BREAKER_REPORTS_LEVEL,
    CHECKED_BUDGETS_LEVEL,
    ITEMIZED_USES_LEVEL,
    MODEL_CALLS_LEVEL,
    MODEL_REQUESTS_LEVEL,
    PLANS_LEVEL,
    RESERVING_LEVEL,
)
from coord.core.base.names import Name
from coord.core.base.refusal import Rejected, limit_exceeded, stale_token
from coord.core.base.request import Done
from coord.core.domain import CommandSpec, Trim
from coord.core.scheduling import admission
from coord.core.scheduling.admission import Ending
from coord.core.scheduling.errors import limit_not_found
from coord.core.scheduling.limits import limits, turns
from coord.core.scheduling.limits.breakers import Result
from coord.core.scheduling.limits.keys import is_beyond, obstacles_of, subject_of
from coord.core.scheduling.limits.limits import Moment, Obstacle
from coord.core.scheduling.needs import MAX_AMOUNT, check_amounts
from coord.core.scheduling.queries import moment
from coord.core.scheduling.state import SchedulingTables
from coord.core.state import State
from coord.core.tasks import legacy
from coord.core.tasks.accounting import grow_task
from coord.core.tasks.attempts.accounts import Accounts, has_budget, is_unaccounted
from coord.core.tasks.attempts.booking import Booking, book, other_charges
from coord.core.tasks.attempts.exhaustion import is_newly_exhausted
from coord.core.tasks.attempts.hard_budgets import admit_request, note_refusal, obstacle_to_request
from coord.core.tasks.attempts.itemized import note_paid
from coord.core.tasks.attempts.leases import ItemOutcome, check_holder, held_under, not_held
from coord.core.tasks.attempts.model_calls import MAX_NAMES, CallKind, as_billed, check_calls
from coord.core.tasks.attempts.requests import count_requests
from coord.core.tasks.attempts.reservations import ending_of_request, key_for
from coord.core.tasks.attempts.spending import (
    Amounts,
    Charges,
    spending_size,
)
from coord.core.tasks.commands.shared import (
    HOLDS,
    ITEM_US,
    limits_of_task,
    settle_named,
    task_id_in,
    validate_lease,
)
from coord.core.tasks.errors import beyond_limit, task_not_found
from coord.core.tasks.events import Change
from coord.core.tasks.lifecycle.inheriting import note_slot_taken
from coord.core.tasks.queues.reserving import Reservations
from coord.core.tasks.records import Lease, LimitUse, Task, serial_of
from coord.core.tasks.tables import TaskTables

_LOOK_AGAIN_MS: Final = 500  # no event reports a new rival, or every end of a reservation


@dataclass(slots=True)
class TakeLimit:
    """Take a named limit for a part of a running task. `use` is a number with which the holder
    distinguishes its uses of one limit, so a repeated request takes nothing more. With
    `for_request`, see `coord.core.tasks.attempts.hard_budgets`, and with `itemized`,
    `coord.core.tasks.attempts.itemized`."""

    task_id: str
    fencing_token: int
    name: str
    use: int
    cost: int
    for_request: bool = False
    itemized: bool = False
    expected_cost: int = 0


class LimitTaken(NamedTuple):
    """If not `taken`, the limit has no room now."""

    taken: bool
    revision: int


def _taken_limit(state: State, namespace: str, command: TakeLimit) -> Iterable[Span]:
    if command.for_request:  # `_take` treats a budget that the caller may not use as missing
        return ()
    is_own = command.name in limits_of_task(state, namespace, command.task_id)
    return () if is_own else (only(command.name),)


def _validate_take(command: TakeLimit, level: int) -> Rejected | None:
    return (
        validate_lease(command.task_id, command.fencing_token)
        or validate_name("name", command.name)
        or check_range("cost", command.cost, 1, MAX_AMOUNT)
        or check_range("expected_cost", command.expected_cost, 0, MAX_AMOUNT)
    )


def _take(ctx: Context, tables: TaskTables, command: TakeLimit) -> Rejected | LimitTaken:
    """Take a limit if it has room."""
    held = held_under(ctx, tables, command.task_id, command.fencing_token)
    if isinstance(held, ItemOutcome):
        return held.rejected or LimitTaken(False, held.revision)
    task, lease = held
    name, cost, uses = ctx.name(command.name), command.cost, lease.uses or {}
    if _has_it(task, command):
        return LimitTaken(True, ctx.revision)
    if command.for_request:
        if command.expected_cost and is_unaccounted(ctx, tables, task, command.name):
            return limit_not_found(command.name)
        costs = (cost, command.expected_cost or cost)
        is_admitted = admit_request(ctx, tables, task, lease, (command.name, command.use), costs)
        return LimitTaken(is_admitted, ctx.revision)
    limit = tables.scheduling.limits.get(name)
    if limit is None:
        return limit_not_found(command.name)
    key = key_for(tables.scheduling, name, task)
    if is_beyond(tables.scheduling, limit, key, cost):
        return beyond_limit(command.name, cost)
    if len(uses) >= ctx.limits.max_limit_uses:
        return limit_exceeded("limits_taken_by_one_task", ctx.limits.max_limit_uses)
    at = Moment(ctx.now_ms, ctx.wall_ms)
    scope, user = turns.scope_of(name, key), (task.serial, task.token, command.use)
    found = obstacles_of(tables.scheduling, limit, at, cost, key)
    if found or Reservations(ctx, tables, at).against_block(task, scope, cost):
        if _lacks_only_capacity(found) and turns.is_wanted(tables.scheduling, scope):
            turns.note_waiting(ctx, tables.scheduling, scope, user, cost)
        if is_newly_exhausted(tables, task, command.name, cost, at):
            tables.events.note(Change.CHARGED, task, cost, command.name)
        return LimitTaken(False, ctx.revision)
    task.mod_revision = since = ctx.next_revision()
    use = LimitUse(cost, since, is_itemized=command.itemized)
    lease.uses = {**uses, (command.name, command.use): use}
    admission.start_use(ctx, tables.scheduling, name, key, cost, since)
    turns.note_block(ctx, tables.scheduling, scope, user)
    note_slot_taken(ctx, tables, task, command.name)
    return LimitTaken(True, since)


def _lacks_only_capacity(found: list[Obstacle]) -> bool:
    return all(one.kind in {"limit", "rate"} for one in found)


def _has_it(task: Task, command: TakeLimit) -> bool:
    if task.lease is not None and (command.name, command.use) in (task.lease.uses or {}):
        return True
    demands = None if task.needs is None else task.needs.demands
    return not command.for_request and demands is not None and command.name in dict(demands.limits)


def _without_request(command: TakeLimit) -> None:
    command.for_request = False


def _without_itemized(command: TakeLimit) -> None:
    command.itemized = False


def _without_expected_cost(command: TakeLimit) -> None:
    command.expected_cost = 0


TAKE_LIMIT: Final = CommandSpec(
    TakeLimit,
    _take,
    access=Access(
        "coord.v1.Scheduling/TakeLimit",
        (*HOLDS, Need(Verb.USE, Thing.LIMIT, _taken_limit)),
        task_id_in,
    ),
    validate=_validate_take,
    settle=settle_named,
    legacy_digest=legacy.take_limit_digest,
    trims=(
        Trim(PLANS_LEVEL, _without_request),
        Trim(ITEMIZED_USES_LEVEL, _without_itemized, optional=True),
        Trim(CHECKED_BUDGETS_LEVEL, _without_expected_cost, optional=True),
    ),
)


def awaited(state: State, command: TakeLimit, limit: Name) -> Name:
    """Return what a task waits for in order to take a limit: the limit, or the subject of its
    key."""
    tables: SchedulingTables = state.parts["scheduling"]
    task = state.tasks.get(serial_of(command.task_id))
    key = None if task is None else key_for(tables, limit, task)
    return limit if key is None else subject_of(key)


def opens_in_ms(
    state: State, command: TakeLimit, name: Name, now_ms: int, under_way: int, *, waits: bool
) -> int | None:
    """Return how long a task must wait before it tries to take a limit, or None if that does not
    depend on time. The result is also 0 if the limit would be refused or is already taken.
    `under_way` is the amount that other requests are about to take. A request that `waits` also
    tries in vain, to get its place among the queued tasks that need the limit."""
    tables: SchedulingTables = state.parts["scheduling"]
    task, limit = state.tasks.get(serial_of(command.task_id)), tables.limits.get(name)
    if task is None or task.token != command.fencing_token or _has_it(task, command):
        return 0
    if command.for_request:
        at, max_uses = moment(state, now_ms), state.limits.max_limit_uses
        obstacle = obstacle_to_request(state.task_tables, task, command.name, at, max_uses)
        return None if under_way else 0 if obstacle is None else obstacle.opens_in_ms
    key = key_for(tables, name, task)
    if limit is None or is_beyond(tables, limit, key, command.cost):
        return 0
    if under_way and limits.keeps_account(limit):
        return None
    at = moment(state, now_ms)
    if is_newly_exhausted(state.task_tables, task, command.name, command.cost, at):
        return 0  # the request takes nothing, but it publishes the event
    found = obstacles_of(tables, limit, at, command.cost, key, under_way)
    known = [one.opens_in_ms for one in found if one.opens_in_ms is not None]
    opens_ms = None if len(known) < len(found) else max(known, default=0)
    if state.level < RESERVING_LEVEL or not _lacks_only_capacity(found):
        return opens_ms
    scope, user = turns.scope_of(name, key), (task.serial, task.token, command.use)
    reservations = Reservations(state.ctx, state.task_tables, at)
    if not found and not reservations.against_block(task, scope, command.cost):
        return 0
    may_ask = waits and not under_way and not state.ctx.on_hold
    if may_ask and turns.lacks_place(tables, scope, user, at.now_ms):
        return 0
    return min(opens_ms or _LOOK_AGAIN_MS, _LOOK_AGAIN_MS)


@dataclass(slots=True)
class ReturnLimit:
    """Release what `TakeLimit` took. `result` is a `Result` for the limit's breaker. `charge` is
    the real cost to a budget, if it differs from the estimate.

    Without a `name`, this releases nothing, and counts a failure that the task is going to retry:
    for the uses with this number or, with 0, for the limits that the task was submitted with. With
    a `name` and the number 0, it withdraws a request that this budget has refused."""

    task_id: str
    fencing_token: int
    name: str
    use: int
    result: int = 0
    charge: int | None = None


def _validate_return(command: ReturnLimit, level: int) -> Rejected | None:
    is_report = (
        level >= BREAKER_REPORTS_LEVEL and not command.name and command.result == Result.FAILURE
    )
    return (
        validate_lease(command.task_id, command.fencing_token)
        or (None if is_report else validate_name("name", command.name))
        or check_range("outcome", command.result, 0, int(Result.FAILURE))
        or check_range("charge", command.charge or 0, 0, MAX_AMOUNT)
    )


def _return(ctx: Context, tables: TaskTables, command: ReturnLimit) -> Rejected | Done:
    """Release a use of a limit. Releasing it again changes nothing."""
    held = held_under(ctx, tables, command.task_id, command.fencing_token)
    if isinstance(held, ItemOutcome):
        return held.rejected or Done(held.revision)
    task, lease = held
    if not command.name:
        return _count_failure(ctx, tables, task, lease, command.use)
    use = None if lease.uses is None else lease.uses.pop((command.name, command.use), None)
    if use is None:
        if not command.use:
            note_refusal(ctx, tables, task, command.name, is_refused=False)
        return Done(ctx.revision)
    task.mod_revision = ctx.next_revision()
    charges = None if command.charge is None else {command.name: command.charge}
    ending, name = Ending(Result(command.result), charges), ctx.name(command.name)
    if use.is_request:
        ending = ending_of_request(command.name)
    key = key_for(tables.scheduling, name, task)
    admission.end_use(ctx, tables.scheduling, name, key, use.cost, use.since, ending)
    if (
        ctx.level >= MODEL_REQUESTS_LEVEL
        and not use.is_request
        and has_budget(tables, task, command.name)
    ):
        kind = CallKind.ESTIMATE if charges is None else CallKind.CHARGE
        amounts = {command.name: ending.charge_for(command.name, use.cost)}
        book(ctx, tables, task, task.token, other_charges(kind, amounts, ctx.wall_ms))
        tables.events.note(Change.CHARGED, task, use.cost, command.name)
    return Done(ctx.revision)


def _count_failure(ctx: Context, tables: TaskTables, task: Task, lease: Lease, number: int) -> Done:
    uses = sorted((lease.uses or {}).items())
    users = [(name, use.since) for (name, one), use in uses if one == number]
    if not number and task.needs is not None and task.needs.demands is not None:
        users += [(name, task.serial) for name, _ in task.needs.demands.limits]
    scheduling = tables.scheduling
    for name, user in users:
        limit = scheduling.limits.get(at := ctx.name(name))
        if limit is not None and limit.breaker is not None:
            task.mod_revision = ctx.next_revision()
            admission.count_failure(ctx, scheduling, at, key_for(scheduling, at, task), user)
    return Done(ctx.revision)


RETURN_LIMIT: Final = CommandSpec(
    ReturnLimit,
    _return,
    access=Access("coord.v1.Scheduling/ReturnLimit", HOLDS, task_id_in),
    validate=_validate_return,
    settle=settle_named,
    legacy_digest=legacy.return_limit_digest,
)


@dataclass(slots=True)
class ChargeTask:
    """Report what a task has spent under a lease, which may have ended."""

    task_id: str
    fencing_token: int
    totals: Charges


class Charged(NamedTuple):
    """`uncounted`: the names in the report for which there is neither a budget nor a tenant."""

    uncounted: tuple[str, ...]


def _validate_charge(command: ChargeTask, level: int) -> Rejected | None:
    return validate_lease(command.task_id, command.fencing_token) or check_report(command.totals)


def check_report(charges: Charges) -> Rejected | None:
    """Return why a report of charges is refused, or None."""
    return (
        check_amounts("charges", charges.new, MAX_NAMES, least=0)
        or check_amounts("charges", charges.replayed, MAX_NAMES, least=0)
        or check_calls(charges.calls)
    )


def _charge_cost(state: State, namespace: str, command: ChargeTask) -> int:
    return charges_us(command.totals)


def charges_us(charges: Charges | None) -> int:
    """Return the time that it takes to count a report of charges."""
    if charges is None:
        return 0
    calls = sum([1 + len(call.charges) for call in charges.calls])
    return (1 + len(charges.new) + len(charges.replayed) + len(charges.paid_uses) + calls) * ITEM_US


def _charge(ctx: Context, tables: TaskTables, command: ChargeTask) -> Rejected | Charged:
    """Count what is new in a report."""
    return count_charges(ctx, tables, command.task_id, command.fencing_token, command.totals)


def count_charges(
    ctx: Context, tables: TaskTables, task_id: str, token: int, charges: Charges
) -> Rejected | Charged:
    """Count what is new in the report of the present or an earlier holder of a task."""
    task = tables.task_here(ctx, task_id)
    if task is None:
        return task_not_found(task_id)
    refused = _check_reporter(ctx, tables, task, token)
    if refused is not None:
        return refused
    task = tables.tasks.edit(task.serial)
    size = 0 if task.spending is None else spending_size(task.spending)
    accounts = Accounts(ctx, tables, task, token)
    spending, lease = accounts.spending, accounts.lease
    replayed, charged = spending.replayed_in(token), Amounts()
    new_totals, replayed_totals = dict(charges.new), dict(charges.replayed)
    uncounted = []
    for name in sorted(new_totals | replayed_totals):
        if name not in spending.names:
            if len(spending.names) >= MAX_NAMES:
                uncounted.append(name)
                continue
            spending.names.append(name)
        amount = _raise_to(lease.new, name, new_totals) + _raise_to(replayed, name, replayed_totals)
        if accounts.may_charge(name):
            accounts.charge(name, amount, draws=True)
            charged[name] = amount
        if not accounts.charge_tenant(name, amount) and name not in charged:
            uncounted.append(name)
            spending.uncounted[name] = min(spending.uncounted.get(name, 0) + amount, MAX_AMOUNT)
    if charges.paid_uses_version:
        note_paid(accounts, charges)
    calls = spending.count_calls(token, charges.calls) if charges.calls else []
    if ctx.level >= MODEL_REQUESTS_LEVEL:
        count_requests(accounts, calls, charged)
        starts = [call for call in charges.calls if call.kind == CallKind.STARTED]
        named = {name for call in starts for name, _ in call.charges}.difference(uncounted)
        uncounted += [
            name
            for name in sorted(named)[:MAX_NAMES]
            if not (accounts.may_charge(name) or accounts.is_tenants(name))
        ]
    else:
        accounts.bookings += [Booking(call, ctx.wall_ms) for call in calls]
    grow_task(tables, task, spending_size(spending) - size)
    ctx.next_revision()
    book(ctx, tables, task, token, accounts.bookings)
    return Charged(tuple(uncounted))


def _check_reporter(ctx: Context, tables: TaskTables, task: Task, token: int) -> Rejected | None:
    """Only the holder may report under the present lease. Earlier holders are not on record, so any
    worker of the queue may report under an earlier one."""
    if ctx.caller is not None:
        if not ctx.caller.may(Verb.WORK, Thing.QUEUE, task.queue):
            return task_not_found(task.task_id)
        is_earlier = task.serial < token < task.token
        if not is_earlier and (refused := check_holder(ctx.caller, tables, task, token)):
            return refused
    if not task.serial < token <= task.token:
        return not_held(task, token)
    if task.spending is not None and token <= task.spending.horizon:
        return stale_token(("task_id", task.task_id), token, 0)
    return None


def _raise_to(counted: Amounts, name: str, reported: Amounts) -> int:
    """Raise a counted total to the reported one, and return the difference."""
    more = max(0, reported.get(name, 0) - counted.get(name, 0))
    if more:
        counted[name] = reported[name]
    return more


def _without_calls(command: ChargeTask) -> None:
    command.totals = Charges(command.totals.new, command.totals.replayed)


def _without_requests(command: ChargeTask) -> None:
    command.totals = command.totals._replace(calls=as_billed(command.totals.calls))


def _without_paid_uses(command: ChargeTask) -> None:
    command.totals = command.totals._replace(paid_uses=(), paid_uses_version=0)


CHARGE: Final = CommandSpec(
    ChargeTask,
    _charge,
    access=Access("coord.v1.Scheduling/Charge", HOLDS, task_id_in),
    validate=_validate_charge,
    settle=settle_named,
    cost=_charge_cost,
    trims=(
        Trim(MODEL_CALLS_LEVEL, _without_calls, optional=True),
        Trim(MODEL_REQUESTS_LEVEL, _without_requests, optional=True),
        Trim(ITEMIZED_USES_LEVEL, _without_paid_uses, optional=True),
    ),
)

COMMANDS: Final[tuple[CommandSpec, ...]] = (TAKE_LIMIT, RETURN_LIMIT, CHARGE)
