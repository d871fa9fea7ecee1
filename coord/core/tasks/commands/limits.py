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
from coord.core.base.names import Name
from coord.core.base.refusal import Rejected, limit_exceeded, stale_token
from coord.core.base.request import Done
from coord.core.domain import CommandSpec, Trim
from coord.core.scheduling import admission
from coord.core.scheduling.admission import Ending
from coord.core.scheduling.errors import limit_not_found
from coord.core.scheduling.limits import limits
from coord.core.scheduling.limits.breakers import Result
from coord.core.scheduling.limits.keys import is_beyond, obstacles_of, subject_of
from coord.core.scheduling.limits.limits import Limit, Moment
from coord.core.scheduling.needs import MAX_AMOUNT, check_amounts
from coord.core.scheduling.queries import moment
from coord.core.scheduling.state import SchedulingTables
from coord.core.scheduling.tenants import FairnessCharge
from coord.core.state import State
from coord.core.tasks import legacy
from coord.core.tasks.accounting import grow_task
from coord.core.tasks.attempts.leases import ItemOutcome, check_holder, held_under, not_held
from coord.core.tasks.attempts.model_calls import CALLS_LEVEL, check_calls
from coord.core.tasks.attempts.reservations import TOKENS, key_for, reserved_limits, spending_of
from coord.core.tasks.attempts.spending import (
    MAX_NAMES,
    Amounts,
    Charges,
    LeaseSpending,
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
from coord.core.tasks.lifecycle.inheriting import note_slot_taken
from coord.core.tasks.records import LimitUse, Task, serial_of
from coord.core.tasks.tables import TaskTables

_OF_ONE_WORKFLOW: Final = "workflow:"  # the start of the labels that key the budgets of workflows


@dataclass(slots=True)
class TakeLimit:
    """Take a named limit for a part of a running task. `use` is a number with which the holder
    distinguishes its uses of one limit, so a repeated request takes nothing more."""

    task_id: str
    fencing_token: int
    name: str
    use: int
    cost: int


class LimitTaken(NamedTuple):
    """If not `taken`, the limit has no room now, and nothing has changed."""

    taken: bool
    revision: int


def _taken_limit(state: State, namespace: str, command: TakeLimit) -> Iterable[Span]:
    is_own = command.name in limits_of_task(state, namespace, command.task_id)
    return () if is_own else (only(command.name),)


def _validate_take(command: TakeLimit, level: int) -> Rejected | None:
    return (
        validate_lease(command.task_id, command.fencing_token)
        or validate_name("name", command.name)
        or check_range("cost", command.cost, 1, MAX_AMOUNT)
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
    limit = tables.scheduling.limits.get(name)
    if limit is None:
        return limit_not_found(command.name)
    key = key_for(tables.scheduling, name, task)
    if is_beyond(tables.scheduling, limit, key, cost):
        return beyond_limit(command.name, cost)
    if len(uses) >= ctx.limits.max_limit_uses:
        return limit_exceeded("limits_taken_by_one_task", ctx.limits.max_limit_uses)
    at = Moment(ctx.now_ms, ctx.wall_ms)
    if obstacles_of(tables.scheduling, limit, at, cost, key):
        return LimitTaken(False, ctx.revision)
    task.mod_revision = since = ctx.next_revision()
    lease.uses = {**uses, (command.name, command.use): LimitUse(cost, since)}
    admission.start_use(ctx, tables.scheduling, name, key, cost, since)
    note_slot_taken(ctx, tables, task, command.name)
    return LimitTaken(True, since)


def _has_it(task: Task, command: TakeLimit) -> bool:
    if task.lease is not None and (command.name, command.use) in (task.lease.uses or {}):
        return True
    demands = None if task.needs is None else task.needs.demands
    return demands is not None and command.name in dict(demands.limits)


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
)


def awaited(state: State, command: TakeLimit, limit: Name) -> Name:
    """Return what a task waits for in order to take a limit: the limit, or the subject of its
    key."""
    tables: SchedulingTables = state.parts["scheduling"]
    task = state.tasks.get(serial_of(command.task_id))
    key = None if task is None else key_for(tables, limit, task)
    return limit if key is None else subject_of(key)


def opens_in_ms(
    state: State, command: TakeLimit, name: Name, now_ms: int, under_way: int
) -> int | None:
    """Return how long a task must wait before it tries to take a limit, or None if that does not
    depend on time. The result is also 0 if the limit would be refused or is already taken.
    `under_way` is the amount that other requests are about to take."""
    tables: SchedulingTables = state.parts["scheduling"]
    task, limit = state.tasks.get(serial_of(command.task_id)), tables.limits.get(name)
    if task is None or task.token != command.fencing_token or _has_it(task, command):
        return 0
    key = key_for(tables, name, task)
    if limit is None or is_beyond(tables, limit, key, command.cost):
        return 0
    if under_way and limits.keeps_account(limit):
        return None
    found = obstacles_of(tables, limit, moment(state, now_ms), command.cost, key, under_way)
    waits = [one.opens_in_ms for one in found]
    known = [one for one in waits if one is not None]
    return None if len(known) < len(waits) else max(known, default=0)


@dataclass(slots=True)
class ReturnLimit:
    """Release what `TakeLimit` took. `result` is a `Result` for the limit's breaker. `charge` is
    the real cost to a budget, if it differs from the estimate."""

    task_id: str
    fencing_token: int
    name: str
    use: int
    result: int = 0
    charge: int | None = None


def _validate_return(command: ReturnLimit, level: int) -> Rejected | None:
    return (
        validate_lease(command.task_id, command.fencing_token)
        or validate_name("name", command.name)
        or check_range("outcome", command.result, 0, int(Result.FAILURE))
        or check_range("charge", command.charge or 0, 0, MAX_AMOUNT)
    )


def _return(ctx: Context, tables: TaskTables, command: ReturnLimit) -> Rejected | Done:
    """Release a use of a limit. Releasing it again changes nothing."""
    held = held_under(ctx, tables, command.task_id, command.fencing_token)
    if isinstance(held, ItemOutcome):
        return held.rejected or Done(held.revision)
    task, lease = held
    use = None if lease.uses is None else lease.uses.pop((command.name, command.use), None)
    if use is None:
        return Done(ctx.revision)
    task.mod_revision = ctx.next_revision()
    charges = None if command.charge is None else {command.name: command.charge}
    ending, name = Ending(Result(command.result), charges), ctx.name(command.name)
    key = key_for(tables.scheduling, name, task)
    admission.end_use(ctx, tables.scheduling, name, key, use.cost, use.since, ending)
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
    return (1 + len(charges.new) + len(charges.replayed) + len(charges.calls)) * ITEM_US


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
    spending = spending_of(task)
    lease, replayed = spending.lease(token), spending.replayed_in(token)
    is_late = task.lease is None or token != task.token
    new_totals, replayed_totals = dict(charges.new), dict(charges.replayed)
    uncounted = []
    for name in sorted(new_totals | replayed_totals):
        if name not in spending.names:
            if len(spending.names) >= MAX_NAMES:
                uncounted.append(name)
                continue
            spending.names.append(name)
        amount = _raise_to(lease.new, name, new_totals) + _raise_to(replayed, name, replayed_totals)
        to_budget = _charge_budget(ctx, tables, task, lease, name, amount, is_late=is_late)
        to_tenant = name == TOKENS and _charge_tenant(tables, task, lease, amount, is_late=is_late)
        if not (to_budget or to_tenant):
            uncounted.append(name)
            spending.uncounted[name] = min(spending.uncounted.get(name, 0) + amount, MAX_AMOUNT)
    calls = spending.count_calls(token, charges.calls) if charges.calls else None
    grow_task(tables, task, spending_size(spending) - size)
    ctx.next_revision()
    if calls and tables.recorder is not None:
        tables.recorder.models_called(task, token, calls)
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


def _charge_budget(
    ctx: Context,
    tables: TaskTables,
    task: Task,
    lease: LeaseSpending,
    name: str,
    amount: int,
    *,
    is_late: bool,
) -> bool:
    """Charge the budget of this name. Return whether the task has one that its worker may use."""
    at = (task.queue[0], name)
    limit, reserved = tables.scheduling.limits.get(at), dict(reserved_limits(task)).get(name, 0)
    if limit is None or limit.budget is None or (not reserved and _is_foreign(limit, task)):
        return False
    if not reserved and ctx.caller is not None and not ctx.caller.may(Verb.USE, Thing.LIMIT, at):
        return False
    assumed, period_ms = lease.assumed.pop(name, 0), limit.budget.period_ms
    if not period_ms or lease.ended_wall_ms // period_ms == ctx.wall_ms // period_ms:
        amount -= assumed
    drawn = 0 if is_late else max(0, min(amount, reserved - 1))  # 1 stays: the limit is in use
    if drawn:
        lease.drawn[name] = lease.drawn.get(name, 0) + drawn
    if amount:
        key = key_for(tables.scheduling, at, task)
        admission.spend(ctx, tables.scheduling, at, key, amount, drawn)
    return True


def _is_foreign(limit: Limit, task: Task) -> bool:
    """Return whether a limit is the budget of a workflow that the task is not a part of."""
    return limit.by.startswith(_OF_ONE_WORKFLOW) and limit.by not in dict(task.labels)


def _charge_tenant(
    tables: TaskTables, task: Task, lease: LeaseSpending, amount: int, *, is_late: bool
) -> bool:
    """Charge the task's tenant. Return whether its queue charges tenants by tokens."""
    queue = tables.queues[task.queue]
    if queue.fairness_charge != FairnessCharge.TOKENS:
        return False
    lease.tokens = min(lease.tokens + amount, MAX_AMOUNT)
    tenant = "" if task.needs is None else task.needs.fairness_key
    has_account = tenant or (queue.name, tenant) in tables.scheduling.accounts
    if is_late and has_account and (amount or lease.assumed_tokens):
        admission.tenants_of(tables.scheduling, queue.name, queue.ready)
        queue.ready.correct(tenant, lease.assumed_tokens, amount)
        lease.assumed_tokens = 0
    return True


def _without_calls(command: ChargeTask) -> None:
    command.totals = Charges(command.totals.new, command.totals.replayed)


CHARGE: Final = CommandSpec(
    ChargeTask,
    _charge,
    access=Access("coord.v1.Scheduling/Charge", HOLDS, task_id_in),
    validate=_validate_charge,
    settle=settle_named,
    cost=_charge_cost,
    trims=(Trim(CALLS_LEVEL, _without_calls, optional=True),),
)

COMMANDS: Final[tuple[CommandSpec, ...]] = (TAKE_LIMIT, RETURN_LIMIT, CHARGE)
