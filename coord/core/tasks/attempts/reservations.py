"""What a task reserves of named limits, and how its estimates are settled.

The labels of a task select its keys of a limit (`coord.core.scheduling.limits.keys`). When a lease
or an attempt ends, budgets and tenants are charged the estimate, unless the worker has reported the
real amount. The callers account for the task's new size."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from coord.core.base.context import Context
from coord.core.base.levels import CHARGES_LEVEL
from coord.core.base.names import Name
from coord.core.scheduling.admission import Ending, tenants_of
from coord.core.scheduling.backlog import NO_GATES
from coord.core.scheduling.lanes import Gate
from coord.core.scheduling.limits.breakers import Result
from coord.core.scheduling.limits.keys import gates_of, key_of
from coord.core.scheduling.limits.limits import KeyName
from coord.core.scheduling.needs import pinned_to, with_costs
from coord.core.scheduling.state import SchedulingTables
from coord.core.scheduling.tenants import BY_COUNT, FairnessCharge
from coord.core.tasks.attempts.spending import Spending
from coord.core.tasks.queues.records import Queue
from coord.core.tasks.records import Lease, Task
from coord.core.tasks.tables import TaskTables

TOKENS: Final = "tokens"  # the name under which workers report what a tenant is charged


def gates_for(tables: SchedulingTables, task: Task) -> tuple[Gate, ...]:
    """Return the gates at which a ready task waits."""
    if not tables.keyed or task.needs is None or task.needs.demands is None:
        return NO_GATES
    return gates_of(tables, task.queue[0], task.needs.demands, task.labels, task.serial)


def key_for(tables: SchedulingTables, limit: Name, task: Task) -> KeyName | None:
    """Return a task's key of a limit, or None if it uses the limit itself."""
    return key_of(tables, limit, task.labels, task.serial)


def reserved_limits(task: Task) -> tuple[tuple[str, int], ...]:
    """Return the limits that a task was submitted with, and their costs minus what its present
    lease has charged against them."""
    if task.needs is None or task.needs.demands is None:
        return ()
    costs = task.needs.demands.limits
    record = None if task.spending is None else task.spending.leases.get(task.token)
    if record is None or not record.drawn:
        return costs
    return tuple([(name, cost - record.drawn.get(name, 0)) for name, cost in costs])


def held_limits(task: Task) -> list[tuple[Name, int]]:
    """Return the limits that a running task holds: those that it was submitted with, and those that
    it has taken since."""
    namespace, lease = task.queue[0], task.lease
    held = [((namespace, name), cost) for name, cost in reserved_limits(task)]
    if lease is not None and lease.uses:
        held += [((namespace, name), use.cost) for (name, _), use in sorted(lease.uses.items())]
    return held


def refund_rates(tables: TaskTables, task: Task) -> None:
    """Undo what the claim of a task has used of rates. Its lease must end next, which notifies the
    tasks that wait for those limits."""
    scheduling = tables.scheduling
    for name, cost in reserved_limits(task):
        at = (task.queue[0], name)
        key = key_for(scheduling, at, task)
        if key is not None:
            rate = scheduling.limit_keys.edit(key).limit.rate  # the lease keeps the row
        else:
            rate = scheduling.limits.edit(at).rate if at in scheduling.limits else None
        if rate is not None:
            rate.arrival = max(0, rate.arrival - cost * rate.period_ms)


def spending_of(task: Task) -> Spending:
    """Return the record of a task's charges, and create it if necessary."""
    if task.spending is None:
        task.spending = Spending()
    return task.spending


def final_charges(task: Task, lease: Lease) -> Mapping[str, int] | None:
    """Return the amounts that replace estimates when a lease ends. Reported ones are paid."""
    if task.spending is None:
        return lease.charges
    paid = (*task.spending.names, *task.spending.awaited)
    return {**dict.fromkeys(paid, 0), **(lease.charges or {})}


def ending_of(task: Task, lease: Lease) -> Ending:
    """Return how a lease ends for the limits that its task was submitted with."""
    return Ending(lease.result, final_charges(task, lease))


def ending_of_use(task: Task, lease: Lease, name: str, number: int) -> Ending:
    """Return how it ends for a limit that the task has taken and still holds."""
    use, spending = (lease.uses or {})[name, number], task.spending
    if use.is_request:
        return ending_of_request(name)
    is_paid = spending is not None and name in spending.names
    if use.is_itemized and spending is not None:
        record = spending.leases.get(task.token)
        is_paid = bool(record and record.itemized and number in record.itemized.paid)
    result = Result.LOST if lease.result is Result.LOST else Result.NONE
    return Ending(result, {name: 0} if is_paid else None)


def ending_of_request(name: str) -> Ending:
    """Return how the reservation of a model request ends: its cost is charged separately."""
    return Ending(Result.NONE, {name: 0})


def waive_estimates(ctx: Context, task: Task, lease: Lease) -> None:
    """Charge a free attempt only what it has reported. Otherwise an outage of the provider would
    use up the budget that the next attempt needs."""
    if ctx.level >= CHARGES_LEVEL:
        names = [TOKENS, *[name for name, _ in reserved_limits(task)]]
        lease.charges = {**dict.fromkeys(names, 0), **(lease.charges or {})}


def settle_tenant(ctx: Context, tables: TaskTables, queue: Queue, task: Task, lease: Lease) -> None:
    """Charge the tenant of a task what the lease has used, in place of the estimate."""
    if queue.fairness_charge == BY_COUNT:  # since the task was handed out
        return
    charge, charges = lease.charged, final_charges(task, lease)
    if queue.fairness_charge == FairnessCharge.TIME:
        charge = ctx.now_ms - task.since_ms
    elif charges is not None and TOKENS in charges:
        reported = None if task.spending is None else task.spending.leases.get(task.token)
        charge = charges[TOKENS] + (0 if reported is None else reported.tokens)
    elif lease.result is Result.RETURNED:
        charge = 0
    elif _may_report_late(ctx, lease):
        spending_of(task).lease(task.token).assumed_tokens = charge
    tenants_of(tables.scheduling, queue.name, queue.ready)
    tenant = "" if task.needs is None else task.needs.fairness_key
    queue.ready.correct(tenant, lease.charged, charge)


def note_assumed(ctx: Context, tables: TaskTables, task: Task, lease: Lease) -> None:
    """Record the estimates that budgets are charged as a lease ends, for a late report."""
    if not _may_report_late(ctx, lease):
        return
    reported, limits = final_charges(task, lease) or {}, tables.scheduling.limits
    taken = sorted((lease.uses or {}).items())
    uses = [(name, use.cost) for (name, _), use in taken if not (use.is_request or use.is_itemized)]
    for name, cost in (*reserved_limits(task), *uses):
        limit = limits.get((task.queue[0], name))
        if name not in reported and limit is not None and limit.budget is not None:
            record = spending_of(task).lease(task.token)
            record.assumed[name] = record.assumed.get(name, 0) + cost
            record.ended_wall_ms = ctx.wall_ms


def _may_report_late(ctx: Context, lease: Lease) -> bool:
    is_settled = lease.result is Result.SUCCESS or lease.result is Result.RETURNED
    return ctx.level >= CHARGES_LEVEL and not is_settled


def end_attempt(ctx: Context, task: Task) -> None:
    """Have the next attempt's charges count in full, because the present one has failed."""
    timed_out = task.lease is not None and task.lease.result is Result.LOST
    may_get_report = ctx.level >= CHARGES_LEVEL and (timed_out or reserved_limits(task))
    if task.spending is not None or may_get_report:
        spending_of(task).start_attempt(task.token)


def carry_over(ctx: Context, tables: TaskTables, queue: Queue, task: Task) -> None:
    """Set what the next lease reserves. The task is in no index.

    An attempt that continues needs only the rest of its estimate: it must not wait for room that
    its own charges have used. The rest is rounded down to a power of two, because each distinct
    cost is a scheduling class. The next attempt needs the whole estimate again."""
    spending, needs = task.spending, task.needs
    if spending is None or needs is None or needs.demands is None:
        return
    record, costs = spending.leases.get(task.token), needs.demands.limits
    if task.token in spending.attempts:
        costs, spending.estimates = spending.estimates or costs, ()
    elif record is not None and record.drawn and not needs.demands.gang:
        rest = tuple(
            [
                (name, 1 << (cost.bit_length() - 1) if name in record.drawn else cost)
                for name, cost in reserved_limits(task)
            ]
        )
        kinds, kind = queue.keyed.kinds, (task.type, pinned_to(0, with_costs(needs, rest).demands))
        if kind in kinds or len(kinds) < ctx.limits.max_classes_per_queue:
            costs, spending.estimates = rest, spending.estimates or costs
    if record is not None:
        record.drawn.clear()
    task.needs = tables.share_needs(with_costs(needs, costs))
