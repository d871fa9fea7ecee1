"""The admission of tasks: who may take which task now.

One predicate, `room_for`, says how many tasks of a scheduling class a worker may take. Claims ask
it in apply, the claim queue of the leader asks it before it lets a claim through, and explanations
ask its parts. What a task takes of its key, its limits and its worker is taken when it is handed
out, all at once, and given back when its lease ends."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from typing import Final

from coord.common.records import NamedTuple
from coord.core.base.context import Context
from coord.core.base.names import Name
from coord.core.base.refusal import Rejected
from coord.core.base.request import EventKind, Labels
from coord.core.scheduling.affinity import Circle, Pins
from coord.core.scheduling.backlog import Backlog
from coord.core.scheduling.errors import limit_not_found
from coord.core.scheduling.lanes import ClassKey, SchedulingClass
from coord.core.scheduling.limits import budgets, keys, limits, turns
from coord.core.scheduling.limits.breakers import Result
from coord.core.scheduling.limits.limits import KeyName, Moment
from coord.core.scheduling.needs import UNBOUNDED, Demands, Needs
from coord.core.scheduling.placement import could_take, rejects, undeclared_room
from coord.core.scheduling.state import SchedulingEvent, SchedulingTables
from coord.core.scheduling.tenants import Tenants
from coord.core.scheduling.workers import resource_room, suits_class

_MAX_LEVELLED: Final = 4_000  # places of tenants that change with what they are charged for


def worker_room(tables: SchedulingTables, session_id: int, one: SchedulingClass) -> int:
    """Return how many tasks of a class the offer of a worker is enough for."""
    if one.pins is not None and one.pins.owner(one.key) not in {0, session_id}:
        return 0
    return offered_room(tables, session_id, one.key)


def offered_room(tables: SchedulingTables, session_id: int, key: ClassKey) -> int:
    """The same for a class that its queue need not have."""
    worker, demands = tables.workers.get(session_id), key[1]
    if worker is None:
        return undeclared_room(tables, session_id, demands)
    if worker.draining or not suits_class(worker, key):
        return 0
    if demands is None:
        return UNBOUNDED
    if demands.rejections is not None and rejects(tables, worker, demands):
        return 0
    return resource_room(worker, demands)


def handles_all(tables: SchedulingTables, session_id: int) -> bool:
    """Return whether a worker takes tasks of all types, as far as they demand nothing else."""
    worker = tables.workers.get(session_id)
    return worker is None or not (worker.draining or worker.types)


def handles_some(tables: SchedulingTables, session_id: int, backlog: Backlog) -> bool:
    """Return whether a worker may take any ready task of a plain class."""
    if handles_all(tables, session_id):
        return backlog.next_plain() is not None
    return bool(named_classes(tables, session_id, backlog))


def named_classes(
    tables: SchedulingTables, session_id: int, backlog: Backlog
) -> list[SchedulingClass]:
    """Return the plain classes of the types that a worker names."""
    worker = tables.workers.get(session_id)
    if worker is None or worker.draining:
        return []
    found = [backlog.classes.get((kind, None)) for kind in worker.types]
    return [one for one in found if one is not None and one.plain]


def pinned_classes(backlog: Backlog, session_id: int) -> list[SchedulingClass]:
    """Return the classes of ready tasks that only this worker may have; see `Pins.of_worker`."""
    if backlog.pins is None:
        return []
    return [backlog.classes[key] for key in backlog.pins.of_worker(session_id)]


def limits_room(
    tables: SchedulingTables,
    namespace: str,
    demands: Demands,
    at: Moment,
    *,
    together: bool = False,
) -> int:
    """Return how many tasks with these demands the named limits let through now, one after the
    other or all `together`. What their keys let through is known to the lanes of the backlog."""
    most = UNBOUNDED
    for name, cost in demands.limits:
        limit = tables.limits.get((namespace, name))
        if limit is None:
            continue
        if limit.name not in tables.keyed:
            in_use = tables.in_use.get(limit.name, 0)
            most = min(most, limits.room(limit, at, in_use, cost, together=together))
        elif keys.obstacles_of(tables, limit, at, cost):
            return 0
    return most


def held_until(
    tables: SchedulingTables, namespace: str, demands: Demands, at: Moment
) -> int | None:
    """Milliseconds until time alone may let a task with these demands through; None if it will
    not. Something else may still hold it then."""
    waits = []
    for name, cost in demands.limits:
        limit = tables.limits.get((namespace, name))
        if limit is not None:
            for obstacle in keys.obstacles_of(tables, limit, at, cost):
                if obstacle.opens_in_ms is None:
                    return None
                waits.append(obstacle.opens_in_ms)
    return max(waits, default=None)


def room_for(
    tables: SchedulingTables,
    namespace: str,
    backlog: Backlog,
    one: SchedulingClass,
    session_id: int,
    at: Moment,
) -> int:
    """Return how many ready tasks of a class a worker may take now, one by one: none of a gang."""
    most, demands = worker_room(tables, session_id, one), one.key[1]
    if most and demands is not None:
        if demands.gang:
            return 0
        most = min(most, limits_room(tables, namespace, demands, at))
    return min(most, backlog.takeable_in(one)) if most else 0


class Holder(NamedTuple):
    """A task and the session that has it. Its labels tell which keys of limits it has."""

    serial: int
    session_id: int
    labels: Labels = ()


class Ending(NamedTuple):
    """How a lease has ended. `charges`: what it did cost of budgets, where its worker says so."""

    result: Result
    charges: Mapping[str, int] | None = None

    def charge_for(self, name: str, cost: int) -> int:
        """Return what the budget of a limit is charged, of which `cost` was reserved."""
        charge = 0 if self.result is Result.RETURNED else cost
        return charge if self.charges is None else self.charges.get(name, charge)


def start(
    ctx: Context,
    tables: SchedulingTables,
    queue: Name,
    backlog: Backlog,
    needs: Needs,
    holder: Holder,
) -> None:
    """Take what a task needs, because it is handed out."""
    hold(tables, queue[0], backlog, needs, holder.session_id)
    if needs.demands is not None:
        for name, cost in needs.demands.limits:
            at = (queue[0], name)
            key = keys.key_of(tables, at, holder.labels, holder.serial)
            _note_start(ctx, tables, at, key, cost, holder.serial)
            turns.note_task(ctx, tables, turns.scope_of(at, key), queue, needs.demands)


def start_use(
    ctx: Context, tables: SchedulingTables, at: Name, key: KeyName | None, cost: int, user: int
) -> None:
    """Take a limit, or a key of it, whose room was checked. `user`: a number by which a breaker
    knows who it is."""
    hold_use(tables, at, cost)
    _note_start(ctx, tables, at, key, cost, user)


def reserve(
    ctx: Context, tables: SchedulingTables, at: Name, key: KeyName | None, cost: int
) -> None:
    """Hold a part of a budget until `end_use`. Unlike `start_use`, this bypasses its breaker."""
    hold_use(tables, at, cost)
    if key is not None:
        keys.reserve(ctx, tables, key, cost)


def _note_start(
    ctx: Context, tables: SchedulingTables, at: Name, key: KeyName | None, cost: int, user: int
) -> None:
    if key is not None:
        keys.take(ctx, tables, key, cost, user)
    elif _keeps_account(tables, at):
        limits.take(tables.limits.edit(at), Moment(ctx.now_ms, ctx.wall_ms), user, cost)


def _keeps_account(tables: SchedulingTables, at: Name) -> bool:
    """Return whether a task that has a limit itself, and no key of it, changes its record."""
    limit = tables.limits.get(at)
    return limit is not None and limits.keeps_account(limit) and not limit.by


def hold_use(tables: SchedulingTables, at: Name, cost: int) -> None:
    """Note that so much of a limit is in use."""
    tables.in_use[at] = tables.in_use.get(at, 0) + cost


def hold(
    tables: SchedulingTables, namespace: str, backlog: Backlog, needs: Needs, session_id: int
) -> None:
    """Note what a running task has. What rates, budgets and breakers note stands in their rows."""
    hold_key(backlog, needs)
    demands = needs.demands
    if demands is not None:
        for name, cost in demands.limits:
            hold_use(tables, (namespace, name), cost)
        _change_free(tables, demands, session_id, -1)


def hold_key(backlog: Backlog, needs: Needs) -> None:
    """Take a place of the concurrency key of a task."""
    if needs.concurrency_limit:
        backlog.started(needs.concurrency_key)


def free_key(ctx: Context, queue: Name, backlog: Backlog, needs: Needs) -> None:
    """Give that back."""
    if needs.concurrency_limit and backlog.ended(needs.concurrency_key):
        ctx.announce(EventKind.TASK_READY, queue)


def end(
    ctx: Context,
    tables: SchedulingTables,
    queue: Name,
    backlog: Backlog,
    needs: Needs,
    holder: Holder,
    ending: Ending,
) -> None:
    """Give back what a task took, because its lease has ended."""
    free_key(ctx, queue, backlog, needs)
    demands = needs.demands
    if demands is None:
        return
    for name, cost in demands.limits:
        at = (queue[0], name)
        key = keys.key_of(tables, at, holder.labels, holder.serial)
        end_use(ctx, tables, at, key, cost, holder.serial, ending)
    if _change_free(tables, demands, holder.session_id, 1):
        ctx.announce(SchedulingEvent.WORKER_CHANGED, str(holder.session_id))


def end_use(
    ctx: Context,
    tables: SchedulingTables,
    at: Name,
    key: KeyName | None,
    cost: int,
    user: int,
    ending: Ending,
) -> None:
    """Give back what was taken of a limit. `key`, `user`: as when it was taken."""
    left = tables.in_use[at] - cost
    if left:
        tables.in_use[at] = left
    else:
        del tables.in_use[at]
    charge = ending.charge_for(at[1], cost)
    if key is not None:
        keys.settle(ctx, tables, key, cost, user, charge, ending.result)
        return
    if at in tables.limits:
        ctx.announce(SchedulingEvent.LIMIT_FREED, at)
    if _keeps_account(tables, at):
        limit, now = tables.limits.edit(at), Moment(ctx.now_ms, ctx.wall_ms)
        limits.settle(limit, now, user, charge, ending.result)


def count_failure(
    ctx: Context, tables: SchedulingTables, at: Name, key: KeyName | None, user: int
) -> None:
    """Count a failure for the breaker of a limit that `user` continues to hold."""
    if key is not None:
        keys.settle(ctx, tables, key, 0, user, 0, Result.FAILURE)
    elif _keeps_account(tables, at):
        ctx.announce(SchedulingEvent.LIMIT_FREED, at)  # the time of the next probe may have changed
        now = Moment(ctx.now_ms, ctx.wall_ms)
        limits.settle(tables.limits.edit(at), now, user, 0, Result.FAILURE)


def spend(
    ctx: Context, tables: SchedulingTables, at: Name, key: KeyName | None, amount: int, drawn: int
) -> None:
    """Charge a budget outside the end of a lease; a negative amount is a refund. `drawn` is the
    part that a running task had reserved, and no longer has."""
    if drawn:
        tables.in_use[at] -= drawn
    if key is not None:
        keys.spend(ctx, tables, key, amount, drawn)
    elif _keeps_account(tables, at) and (budget := tables.limits.edit(at).budget) is not None:
        budgets.charge(budget, ctx.wall_ms, amount)
        if amount < 0:
            ctx.announce(SchedulingEvent.LIMIT_FREED, at)


def _change_free(tables: SchedulingTables, demands: Demands, session_id: int, times: int) -> bool:
    """Change the free resources of a worker by those of a task; return whether there are any."""
    worker = tables.workers.get(session_id) if demands.resources else None
    if worker is None:
        return False
    for name, amount in demands.resources:
        worker.free[name] = worker.free.get(name, 0) + times * amount
    return True


def pins_of(tables: SchedulingTables, queue: Name, backlog: Backlog) -> Pins:
    """The pins of a queue, which has them from now on."""
    pins = backlog.pins
    if pins is None:
        pins = Pins(Circle(queue, tables.sessions, partial(could_take, tables)))
        backlog.have_pins(pins)
    return pins


def tenants_of(tables: SchedulingTables, queue: Name, backlog: Backlog) -> Tenants:
    """The accounts of a queue, which has them from now on."""
    tenants = backlog.tenants
    if tenants is None:
        tenants = Tenants(queue, tables.accounts, tables.floors)
        backlog.have_tenants(tenants)
    return tenants


def set_weights(
    tables: SchedulingTables, queue: Name, backlog: Backlog, weights: Mapping[str, int]
) -> None:
    """Give tenants of a queue other weights, also for their standing backlog."""
    tenants = tenants_of(tables, queue, backlog)
    for tenant, weight in sorted(weights.items()):
        backlog.open_default()
        tenants.set_weight(tenant, weight, ready=backlog.has_tenant(tenant))
        backlog.replace_tenant(tenant)


def charge_by(backlog: Backlog, charged_by: int) -> None:
    """Charge tenants of a queue for something else. They start level: what they are ahead by says
    nothing of it."""
    if backlog.charged_by == charged_by:
        return
    backlog.charged_by = charged_by
    if backlog.tenants is not None:
        classes = len(backlog.special) + len(backlog.pins or ())
        at_most = _MAX_LEVELLED // (1 + classes * (1 + len(backlog.views)))
        for tenant in backlog.tenants.level(max(1, at_most), backlog.has_tenant):
            backlog.replace_tenant(tenant)


def unknown_limit(tables: SchedulingTables, namespace: str, needs: Needs) -> Rejected | None:
    """Why a task cannot name its limits, or None."""
    if needs.demands is not None:
        for name, _ in needs.demands.limits:
            if (namespace, name) not in tables.limits:
                return limit_not_found(name)
    return None
