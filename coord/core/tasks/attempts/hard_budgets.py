"""Hard and checked budgets, which admit each model request of a running task.

A request is admitted while some of the budget is neither spent nor reserved. Of a hard budget it
then reserves the most that it can cost, until its real cost has been charged. So when the last
request is admitted, all earlier ones fit into the budget, and only that one can overspend it. Of a
checked budget it reserves only its expected cost, so each request in flight can overspend it.

A task that suspends after a refusal must not resume until the budget has room. If it does not name
the budget among its limits, the budget is added to them for its next lease."""

from __future__ import annotations

from typing import Final

from coord.core.base.context import Context
from coord.core.scheduling import admission
from coord.core.scheduling.limits import budgets, keys
from coord.core.scheduling.limits.limits import Moment, Obstacle
from coord.core.scheduling.needs import Demands, pinned_to, with_demands
from coord.core.tasks.accounting import grow_task
from coord.core.tasks.attempts.accounts import may_charge
from coord.core.tasks.attempts.reservations import key_for, reserved_limits, spending_of
from coord.core.tasks.attempts.spending import spending_size
from coord.core.tasks.queues.records import Queue
from coord.core.tasks.records import Lease, LimitUse, Task, UseKey
from coord.core.tasks.tables import TaskTables

_UNTIL_FREED: Final = Obstacle("budget", None)


def obstacle_to_request(
    tables: TaskTables, task: Task, name: str, at: Moment, max_uses: int
) -> Obstacle | None:
    """Return what keeps a running task from sending a request now, or None."""
    scheduling, limit_name = tables.scheduling, (task.queue[0], name)
    if task.lease is None or not _checks_requests(tables, task, name):
        return None
    limit, uses = scheduling.limits[limit_name], task.lease.uses or {}
    if len(uses) >= max_uses or keys.is_sorting(scheduling, limit):
        return _UNTIL_FREED
    reserved, key = scheduling.in_use.get(limit_name, 0), key_for(scheduling, limit_name, task)
    if key is not None:
        limit, reserved = keys.state_of(scheduling, key, at.now_ms)
    # The task's own estimates were reserved for requests like this one.
    reserved -= dict(reserved_limits(task)).get(name, 0)
    reserved -= sum([use.estimate for (of, _), use in uses.items() if of == name])
    if limit.budget is None or budgets.room(limit.budget, at.wall_ms, reserved, 1):
        return None
    opens_ms = budgets.opens_at_wall_ms(limit.budget, reserved, 1)
    return _UNTIL_FREED if opens_ms is None else Obstacle("budget", opens_ms - at.wall_ms)


def admit_request(
    ctx: Context, tables: TaskTables, task: Task, lease: Lease, use: UseKey, costs: tuple[int, int]
) -> bool:
    """Return whether a request may be sent, and reserve its cost unless the budget is soft. `costs`
    are the most that it can cost, and what it is expected to. `task` comes from `edit`."""
    name, now = use[0], Moment(ctx.now_ms, ctx.wall_ms)
    is_asked = _checks_requests(tables, task, name) and may_charge(ctx, tables, task, name)
    is_refused = is_asked and bool(
        obstacle_to_request(tables, task, name, now, ctx.limits.max_limit_uses)
    )
    note_refusal(ctx, tables, task, name, is_refused=is_refused)
    if is_asked and not is_refused:
        at = (task.queue[0], name)
        cost = costs[0] if name in tables.scheduling.hard_budgets.get(at[0], ()) else costs[1]
        task.mod_revision = since = ctx.next_revision()
        lease.uses = {**(lease.uses or {}), use: LimitUse(cost, since, is_request=True)}
        admission.reserve(ctx, tables.scheduling, at, key_for(tables.scheduling, at, task), cost)
    return not is_refused


def _checks_requests(tables: TaskTables, task: Task, name: str) -> bool:
    limit = tables.scheduling.limits.get((task.queue[0], name))
    return limit is not None and limit.budget is not None and not limit.budget.is_soft


def note_refusal(
    ctx: Context, tables: TaskTables, task: Task, name: str, *, is_refused: bool
) -> None:
    """Record whether the task waits for a budget if it suspends. `task` comes from `edit`."""
    before = () if task.spending is None else task.spending.refused
    if is_refused == (name in before):
        return
    size = 0 if task.spending is None else spending_size(task.spending)
    spending = spending_of(task)
    spending.refused = tuple(sorted({*before} ^ {name}))[: ctx.limits.max_limits_per_task]
    grow_task(tables, task, spending_size(spending) - size)
    task.mod_revision = ctx.next_revision()


def stop_awaiting(tables: TaskTables, task: Task) -> None:
    """Remove the budgets that `await_refused` has added. The task is in no index."""
    spending, demands = task.spending, task.needs and task.needs.demands
    if spending is not None and spending.awaited and demands:
        costs = tuple([one for one in demands.limits if one[0] not in spending.awaited])
        needs = with_demands(task.needs, demands._replace(limits=costs))
        task.needs, spending.awaited = needs and tables.share_needs(needs), ()


def awaits_in_vain(tables: TaskTables, task: Task, name: str) -> bool:
    """Return whether a task waits for a budget that has refused it, but is now soft or gone."""
    is_awaited = task.spending is not None and name in task.spending.awaited
    return is_awaited and not _checks_requests(tables, task, name)


def await_refused(
    ctx: Context, tables: TaskTables, queue: Queue, task: Task, *, continues: bool
) -> None:
    """As a lease ends, have the attempt that `continues` wait for the budgets that refused it. If
    the task or its queue has no capacity for that, it resumes early and is refused again."""
    spending = task.spending
    if spending is None or not spending.refused:
        return
    refused = [name for name in spending.refused if _checks_requests(tables, task, name)]
    spending.refused = ()
    demands = (task.needs and task.needs.demands) or Demands()
    added = tuple([name for name in refused if name not in dict(demands.limits)])
    costs = tuple(sorted([*demands.limits, *[(name, 1) for name in added]]))
    if not (continues and added) or demands.gang or len(costs) > ctx.limits.max_limits_per_task:
        return
    demands, kinds = demands._replace(limits=costs), queue.keyed.kinds
    if (task.type, pinned_to(0, demands)) in kinds or len(kinds) < ctx.limits.max_classes_per_queue:
        needs = with_demands(task.needs, demands)
        task.needs, spending.awaited = needs and tables.share_needs(needs), added
