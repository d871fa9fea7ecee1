"""Charges the budgets and the tenant of a task for one of its leases, and collects the bookings."""

from __future__ import annotations

from coord.core.base.access import Thing, Verb
from coord.core.base.context import Context
from coord.core.scheduling import admission
from coord.core.scheduling.limits.budgets import period_at
from coord.core.scheduling.limits.limits import Limit
from coord.core.scheduling.needs import MAX_AMOUNT
from coord.core.scheduling.tenants import FairnessCharge
from coord.core.tasks.attempts.booking import Booking, assumed_estimate
from coord.core.tasks.attempts.reservations import TOKENS, key_for, reserved_limits, spending_of
from coord.core.tasks.labels import RUN_LABEL_PREFIX
from coord.core.tasks.records import Task
from coord.core.tasks.tables import TaskTables


class Accounts:
    """The accounts of the lease `token` during one command. `task` comes from `edit`. The caller
    books the `bookings`, and accounts for the task's new size."""

    __slots__ = ("bookings", "ctx", "is_late", "lease", "spending", "tables", "task")

    def __init__(self, ctx: Context, tables: TaskTables, task: Task, token: int) -> None:
        self.ctx, self.tables, self.task = ctx, tables, task
        self.spending = spending_of(task)
        self.lease = self.spending.lease(token)
        self.is_late = task.lease is None or token != task.token
        self.bookings: list[Booking] = []

    def may_charge(self, name: str) -> bool:
        """Return whether the task has a budget of this name that the reporting worker may use."""
        return may_charge(self.ctx, self.tables, self.task, name)

    def is_tenants(self, name: str) -> bool:
        """Return whether the task's queue charges tenants by this name."""
        return _is_tenants(self.tables, self.task, name)

    def charge(self, name: str, amount: int, *, draws: bool = False) -> None:
        """Charge a budget, in place of the estimate that it was charged when the lease ended.
        With `draws`, the amount comes out of what a running task has reserved."""
        lease, drawn = self.lease, 0
        if assumed := lease.assumed.pop(name, 0):
            amount -= assumed if self._is_this_period(name, lease.ended_wall_ms) else 0
            if lease.requests is not None and lease.requests.has_booked_estimates:
                self.bookings.append(assumed_estimate(name, assumed, lease.ended_wall_ms, -1))
        if draws and not self.is_late:
            reserved = dict(reserved_limits(self.task)).get(name, 0)
            drawn = max(0, min(amount, reserved - 1))  # 1 stays: the limit is in use
        if drawn:
            lease.drawn[name] = lease.drawn.get(name, 0) + drawn
        self._spend(name, amount, drawn)

    def refund(self, name: str, amount: int, charged_wall_ms: int) -> None:
        """Undo a charge of a budget, unless a new period has begun since."""
        if self._is_this_period(name, charged_wall_ms):
            self._spend(name, -amount, 0)

    def charge_tenant(self, name: str, amount: int) -> bool:
        """Charge the task's tenant, or refund a negative amount. Return `is_tenants(name)`."""
        task, lease, scheduling = self.task, self.lease, self.tables.scheduling
        queue = self.tables.queues[task.queue]
        if not self.is_tenants(name):
            return False
        lease.tokens = max(0, min(lease.tokens + amount, MAX_AMOUNT))
        tenant = "" if task.needs is None else task.needs.fairness_key
        has_account = tenant or (queue.name, tenant) in scheduling.accounts
        if self.is_late and has_account and (amount or lease.assumed_tokens):
            admission.tenants_of(scheduling, queue.name, queue.ready)
            queue.ready.correct(tenant, lease.assumed_tokens + max(0, -amount), max(0, amount))
            lease.assumed_tokens = 0
        return True

    def _spend(self, name: str, amount: int, drawn: int) -> None:
        if amount:
            scheduling, at = self.tables.scheduling, (self.task.queue[0], name)
            key = key_for(scheduling, at, self.task)
            admission.spend(self.ctx, scheduling, at, key, amount, drawn)

    def _is_this_period(self, name: str, wall_ms: int) -> bool:
        limit = self.tables.scheduling.limits.get((self.task.queue[0], name))
        if limit is None or limit.budget is None:
            return False
        return period_at(limit.budget, wall_ms) == period_at(limit.budget, self.ctx.wall_ms)


def may_charge(ctx: Context, tables: TaskTables, task: Task, name: str) -> bool:
    """Return whether a task has a budget of this name that the caller may use."""
    at = (task.queue[0], name)
    limit = tables.scheduling.limits.get(at)
    if limit is None or limit.budget is None:
        return False
    if name in dict(reserved_limits(task)):
        return True
    may_use = ctx.caller is None or ctx.caller.may(Verb.USE, Thing.LIMIT, at)
    return may_use and not _is_foreign(limit, task)


def is_unaccounted(ctx: Context, tables: TaskTables, task: Task, name: str) -> bool:
    """Return whether a name is neither a budget that the caller may use, nor what tenants are
    charged by. The budget of another workflow exists, although it does not apply to this task."""
    if may_charge(ctx, tables, task, name) or _is_tenants(tables, task, name):
        return False
    limit = tables.scheduling.limits.get((task.queue[0], name))
    return limit is None or limit.budget is None or not _is_foreign(limit, task)


def _is_tenants(tables: TaskTables, task: Task, name: str) -> bool:
    return name == TOKENS and tables.queues[task.queue].fairness_charge == FairnessCharge.TOKENS


def has_budget(tables: TaskTables, task: Task, name: str) -> bool:
    """Return whether the limit of this name has a budget."""
    limit = tables.scheduling.limits.get((task.queue[0], name))
    return limit is not None and limit.budget is not None


def _is_foreign(limit: Limit, task: Task) -> bool:
    """Return whether a limit is the budget of a workflow that the task is not a part of."""
    return limit.by.startswith(RUN_LABEL_PREFIX) and limit.by not in dict(task.labels)
