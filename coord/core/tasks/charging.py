"""Charges that a worker reports while its task runs, or after its lease has ended (level 8).

A report holds the running totals of one lease, and only what exceeds the totals that were counted
before is charged. So a report can be repeated, overtaken or sent along with any other request, and
each charge still counts once.

A charge goes to its budget immediately, and is taken off the task's reservation. A task that has
charged a budget is never charged its estimate for that budget. If the first report arrives after
the lease has ended, it replaces the estimate that was charged then."""

from __future__ import annotations

from typing import Final

from coord.core.base.access import Thing, Verb
from coord.core.base.context import Context
from coord.core.base.refusal import Rejected, stale_token
from coord.core.scheduling import admission
from coord.core.scheduling.limits.limits import Limit
from coord.core.scheduling.needs import MAX_AMOUNT
from coord.core.scheduling.tenants import FairnessCharge
from coord.core.tasks.attempts import check_holder, not_held
from coord.core.tasks.commands import Charged, ChargeTask
from coord.core.tasks.estimates import TOKENS, spending_of
from coord.core.tasks.journals import grow_task
from coord.core.tasks.keys import key_for, reserved_limits
from coord.core.tasks.records import Task
from coord.core.tasks.refusals import task_not_found
from coord.core.tasks.spending import MAX_NAMES, Amounts, Charges, LeaseSpending, spending_size
from coord.core.tasks.tables import TaskTables

_OF_ONE_WORKFLOW: Final = "workflow:"  # the start of the labels that key the budgets of workflows


def charge_task(ctx: Context, tables: TaskTables, command: ChargeTask) -> Rejected | Charged:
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
    grow_task(tables, task, spending_size(spending) - size)
    ctx.next_revision()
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
