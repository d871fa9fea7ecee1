"""What is derived from the rows of tasks, queues and tombstones."""

from __future__ import annotations

from coord.core.base.context import Context
from coord.core.scheduling import admission
from coord.core.scheduling.admission import tenants_of
from coord.core.scheduling.limits.keys import hold_restored
from coord.core.scheduling.needs import with_costs
from coord.core.sessions.liveness import known_session
from coord.core.tasks import ranks, retention
from coord.core.tasks.keys import held_limits, key_for, reserved_limits
from coord.core.tasks.kinds import TASK
from coord.core.tasks.namespaces import count_namespaces
from coord.core.tasks.tables import TaskTables
from coord.core.tasks.transitions import enter_all


def _load_orders(tables: TaskTables) -> None:
    """Prepare the backlogs of queues for their orders."""
    for name, rest in tables.reorders.items():
        tables.queues[name].reorder = rest
    for queue in tables.queues.values():
        queue.ready.charged_by = queue.fairness_charge
        ranks.prepare(queue)


def _load_accounts(tables: TaskTables) -> None:
    """Give the queues the accounts of their tenants."""
    for account in tables.scheduling.accounts.values():
        queue = tables.queues[account.queue]
        account.queue = queue.name
        tenants_of(tables.scheduling, queue.name, queue.ready).load(account)


def _mark_kept(tables: TaskTables) -> None:
    for serial, link in tables.family.links.items():
        if not link.is_workflow:
            tables.tasks[serial].kept = link.kept


def rebuild(ctx: Context, tables: TaskTables) -> None:
    """Derive the rest from the rows of tasks, queues and tombstones."""
    # Arrivals are kept oldest first, and so are the ends of tasks. (A key function of Python lets
    # other threads run meanwhile; attrgetter, a little quicker, would stop them for a second.)
    tasks = sorted(tables.tasks.values(), key=lambda task: (task.since_ms, task.mod_revision))
    count_namespaces(tables)
    _mark_kept(tables)
    for task in tasks:
        queue = tables.queues[task.queue]
        task.queue = queue.name
        task.type = tables.share(task.type)
        if task.labels:
            task.labels = tables.share(task.labels)
        if task.needs is not None:
            task.needs = tables.share_needs(task.needs)
        if task.idempotency_key:
            queue.known_keys.put(task.idempotency_key, task.serial)
    _load_orders(tables)
    _load_accounts(tables)
    enter_all(ctx, tables, tasks)
    for queue in tables.queues.values():
        queue.ready.restored()
    retention.rebuild_stones(ctx, tables)
    for task in sorted((task for task in tasks if task.lease), key=lambda task: task.token):
        if task.lease is not None:
            known_session(tables.sessions, task.lease.session_id)
            tables.sessions.hold(task.lease.session_id, TASK, task.serial)
            if task.needs is not None:
                ready, session_id = tables.queues[task.queue].ready, task.lease.session_id
                needs = with_costs(task.needs, reserved_limits(task))
                admission.hold(tables.scheduling, task.queue[0], ready, needs, session_id)
            for (name, _), use in (task.lease.uses or {}).items():
                admission.hold_use(tables.scheduling, (task.queue[0], name), use.cost)
            for limit, cost in held_limits(task) if tables.scheduling.keyed else ():
                key = key_for(tables.scheduling, limit, task)
                if key is not None:
                    hold_restored(tables.scheduling, key, cost)
