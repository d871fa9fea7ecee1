"""The derived data of tasks and queues, rebuilt from the rows of a snapshot."""

from __future__ import annotations

from collections.abc import Iterable

from coord.core.base.context import Context
from coord.core.base.names import Name
from coord.core.base.values import Ref
from coord.core.scheduling import admission
from coord.core.scheduling.admission import pins_of, tenants_of
from coord.core.scheduling.backlog import NO_GATES
from coord.core.scheduling.lanes import Gate
from coord.core.scheduling.limits.keys import hold_restored
from coord.core.scheduling.needs import Needs, with_costs
from coord.core.sessions.holdings import TASK
from coord.core.sessions.state import known_session
from coord.core.tasks.accounting import add_size, is_compact, resize, task_size, tombstone_size
from coord.core.tasks.attempts.reservations import gates_for, held_limits, key_for, reserved_limits
from coord.core.tasks.orphans import must_rest
from coord.core.tasks.parking import index_parked
from coord.core.tasks.queues import ranks
from coord.core.tasks.queues.exclusion import former_holders, index_holder, is_holder
from coord.core.tasks.queues.quota import count_namespaces
from coord.core.tasks.queues.records import Queue
from coord.core.tasks.queues.turns import is_in_line, line_name
from coord.core.tasks.records import Task
from coord.core.tasks.retention import arm_line, extension_of, line_of
from coord.core.tasks.states import CLAIMED, FINISHED, READY, TaskState
from coord.core.tasks.tables import TaskTables
from coord.core.tasks.transitions import arm, enter_keyed, has_timer, pinned_until_ms, sorted_index

_ReadyRanks = dict[tuple[Name, str, Needs | None, int, tuple[Gate, ...]], list[int]]
"""Ranks by queue, type, needs, place of the view, and gates."""


def rebuild(ctx: Context, tables: TaskTables) -> None:
    """Derive the rest from the rows of tasks, queues and tombstones."""
    # Arrivals are kept oldest first, and so are the ends of tasks. (A key function of Python lets
    # other threads run meanwhile; attrgetter, a little quicker, would stop them for a second.)
    tasks = sorted(tables.tasks.values(), key=lambda task: (task.since_ms, task.mod_revision))
    count_namespaces(tables)
    _mark_kept(tables)
    _mark_at_rest(tables)
    queues = dict(tables.queues.items())  # a plain dict is several times as fast
    for task in tasks:
        queue = queues[task.queue]
        task.queue = queue.name
        if task.type:
            task.type = tables.share(task.type)
        if type(task.payload) is Ref or type(task.checkpoint) is Ref or type(task.result) is Ref:
            _count_references(ctx, task)
        if task.labels:
            task.labels = tables.share(task.labels)
        if task.needs is not None:
            task.needs = tables.share_needs(task.needs)
        if task.idempotency_key:
            queue.known_keys.put(task.idempotency_key, task.serial)
        if task.given_back is not None:
            index_parked(tables, task)
    tables.former_holders = former_holders(tables)
    _load_orders(tables)
    _load_accounts(tables)
    _enter_all(ctx, tables, queues, tasks)
    for queue in tables.queues.values():
        queue.ready.restored()
    tables.dead.update([(name[0], serial) for name, one in queues.items() for serial in one.dead])
    _rebuild_stones(tables)
    _restore_leases(tables, [task for task in tasks if task.lease])


def _restore_leases(tables: TaskTables, claimed: list[Task]) -> None:
    for task in sorted(claimed, key=lambda task: task.token):
        if task.lease is not None:
            known_session(tables.sessions, task.lease.session_id)
            tables.sessions.hold(task.lease.session_id, TASK, task.serial)
            if task.lease.wait is not None:
                tables.live_waits.add(task, task.lease.session_id, task.lease.wait)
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


def _count_references(ctx: Context, task: Task) -> None:
    for value in (task.payload, task.checkpoint, task.result):
        ctx.refs.restored(task.queue[0], value)


def _load_orders(tables: TaskTables) -> None:
    """Prepare the backlogs of queues for their orders."""
    for name, rest in tables.reorders.items():
        tables.queues[name].reorder = rest
    for queue in tables.queues.values():
        queue.ready.charged_by = queue.fairness_charge
        queue.ready.compete(queue.name, tables.scheduling.rivals)
        ranks.prepare(queue)


def _load_accounts(tables: TaskTables) -> None:
    """Give the queues the accounts of their tenants."""
    for account in tables.scheduling.accounts.values():
        queue = tables.queues[account.queue]
        account.queue = queue.name
        tenants_of(tables.scheduling, queue.name, queue.ready).load(account)
    for name in tables.scheduling.floors:  # below EXACT_RESTORE_LEVEL, one outlasts its accounts
        if name in tables.queues:
            tenants_of(tables.scheduling, name, tables.queues[name].ready)


def _mark_kept(tables: TaskTables) -> None:
    for serial, link in tables.family.links.items():
        if not link.is_workflow:
            tables.tasks[serial].kept = link.kept


def _mark_at_rest(tables: TaskTables) -> None:
    for serial in tables.family.controls.orphans.rows:
        if (task := tables.tasks.get(serial)) is not None:
            task.is_at_rest = task.lease is None and must_rest(tables, task)


def _enter_all(
    ctx: Context, tables: TaskTables, queues: dict[Name, Queue], tasks: Iterable[Task]
) -> None:
    """`enter` and `arm` for the tasks of a restored state, the one that is longest in its state
    first. Sorted indexes are built at once, which is quicker than one task after the other."""
    entering: dict[tuple[Name, TaskState], list[int]] = {}
    ready: _ReadyRanks = {}
    for task in tasks:
        now_in = task.state
        queue = queues[task.queue]
        if task.needs is not None and is_in_line(task):
            queue.keyed.lines.add(line_name(task.needs), task.serial, waits=task.needs.waits_turn)
        if now_in in FINISHED:
            _enter_ended(ctx, tables, queue, task)
            entering.setdefault((task.queue, now_in), []).append(task.serial)
            continue
        if task.needs is not None:
            enter_keyed(queue, task, task.needs)
            if is_holder(task):
                index_holder(tables, queue, task)
        if now_in is READY:
            _note_ready(tables, queue, task, ready)
        else:
            entering.setdefault((task.queue, now_in), []).append(task.serial)
        resize(tables, queue, task, task_size(task, compact=False))
        if has_timer(task):
            arm(ctx, task)
    for (name, now_in), keys in entering.items():
        queue = tables.queues[name]
        if now_in is CLAIMED:
            queue.claimed.update(keys)
        else:
            sorted_index(queue, now_in).update(keys)
    for (name, kind, needs, place, gates), found in ready.items():
        backlog = tables.queues[name].ready
        (backlog.views[place - 1] if place else backlog).add_all(kind, needs, found, gates)


def _note_ready(tables: TaskTables, queue: Queue, task: Task, ready: _ReadyRanks) -> None:
    queue.arrivals.extend((task.since_ms, task.serial))
    if task.needs is None and queue.plain and not task.priority:  # its rank is its serial
        ready.setdefault((task.queue, task.type, None, 0, NO_GATES), []).append(task.serial)
        return
    gates = gates_for(tables.scheduling, task)
    if pinned_until_ms(task):
        pins_of(tables.scheduling, queue.name, queue.ready)
    for place, rank in enumerate(ranks.ranks_of(queue, task)):
        ready.setdefault((task.queue, task.type, task.needs, place, gates), []).append(rank)
        queue.ready_uneven += not place and rank != task.serial


def _enter_ended(ctx: Context, tables: TaskTables, queue: Queue, task: Task) -> None:
    """Have a finished task of a restored state kept for as long as was promised."""
    compact = is_compact(tables, task)
    resize(tables, queue, task, task_size(task, compact=compact))
    if task.flow is not None:
        queue.kept_by_flows += compact
    elif compact and task.kept:
        queue.kept_by_parents += 1
    elif compact:
        line_of(queue, task.options.retention_ms).rows.append(task.serial)
        queue.completed_size += task.size
    else:
        tables.finished[task.serial] = None
        arm(ctx, task)


def _rebuild_stones(tables: TaskTables) -> None:
    """Index the tombstones, and arm the timers of all retention lines."""
    for stone in sorted(tables.tombstones.values(), key=lambda stone: stone.ended_revision):
        queue = tables.queues[stone.queue]
        stone.queue = queue.name
        if stone.extended:
            tables.extensions.add_key(*extension_of(stone))
        else:
            line_of(queue, stone.retention_ms).stones.append(stone.serial)
        queue.stones += 1
        add_size(tables, queue, tombstone_size(stone))
        queue.known_keys.put(stone.idempotency_key, stone.serial)
    for queue in tables.queues.values():
        for retention_ms in list(queue.retained):
            arm_line(tables, queue, retention_ms)
