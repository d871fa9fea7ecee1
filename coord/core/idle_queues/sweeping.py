"""The sweep that drops idle queues.

A queue is *idle* if it has no settings, tasks or workers, and nothing depends on it. The cluster
keeps the `max_idle_queues` that were used last, and drops the others once their last use is longer
ago than the retention period. Their run history and their costs stay.

Many commands can make a queue idle or end that, so no index of idle queues is maintained. Instead,
while the cluster has more queues than it would keep, a sweep examines them all in name order, a few
in each log entry. It collects the idle ones in a table that is sorted by last use. A queue that
falls out of that table when it overflows is not among the most recently used."""

from __future__ import annotations

from typing import Final

from coord.core.base.context import Context
from coord.core.base.levels import IDLE_QUEUES_LEVEL
from coord.core.base.names import Name
from coord.core.idle_queues.state import USE_RECORDED_SINCE, IdleQueueTables, Sweep, retention_ms
from coord.core.tasks.commands.queues import remove_queue
from coord.core.tasks.covering import count_kept_keys
from coord.core.tasks.extensions import IDLE_QUEUE
from coord.core.tasks.queues.quota import kept_tasks
from coord.core.tasks.queues.records import Queue
from coord.core.tasks.retention import count_extended_keys, drop_extended_keys

_SWEEPS_PER_PERIOD: Final = 100  # at most
_PAUSE_PER_QUEUE_MS: Final = 1  # at least, so that sweeps take about 1% of the time at most
_EXPIRIES_PER_QUEUE: Final = 4  # a step examines fewer queues than a batch may expire timers


def is_idle(tables: IdleQueueTables, queue: Queue) -> bool:
    """Return whether a queue can be dropped without losing anything but its counters and extended
    idempotency keys, which must not use up the limit on queues.

    Schedules, subscriptions, agents, workflows and waiting claims only name a queue. They work
    without it, and the next task creates it again."""
    tasks, name = tables.tasks, queue.name
    return not (
        kept_tasks(queue)
        or name in tasks.sessions.workers_by_queue
        or queue.has_settings
        or name in tasks.retries
        or name in tables.history.excluded
        or queue.paused
        or queue.stones > count_extended_keys(tasks, queue)
        or queue.cached_results
        or name in tasks.declared.ranked
        or name in tasks.events.routes
        or (tasks.family.controls.kept.size and count_kept_keys(tasks, name))
        or _has_jobs(tables, queue)
    )


def _has_jobs(tables: IdleQueueTables, queue: Queue) -> bool:
    tasks, name = tables.tasks, queue.name
    is_reordered = name in tasks.reorders
    return queue.deleting or is_reordered or name in tasks.redrives or tasks.declared.holds(name)


def plan_sweep(ctx: Context, tables: IdleQueueTables) -> None:
    """Plan a sweep if the cluster has begun to need them."""
    if not tables.sweeps.size and needs_sweeps(ctx, tables):
        tables.set_sweep(ctx, Sweep(ctx.now_ms + retention_ms(tables.tasks.settings)))


def needs_sweeps(ctx: Context, tables: IdleQueueTables) -> bool:
    """Return whether the cluster may have more idle queues than it keeps."""
    return ctx.level >= IDLE_QUEUES_LEVEL and tables.tasks.queues.size > ctx.limits.max_idle_queues


def restart_sweep(ctx: Context, tables: IdleQueueTables) -> None:
    """Have all queues examined soon, because the retention period has changed."""
    sweep = tables.sweep
    if sweep is not None:
        tables.set_sweep(ctx, Sweep(ctx.now_ms + 1, sweep.after, ctx.now_ms))


def continue_sweep(ctx: Context, tables: IdleQueueTables, _: int) -> None:
    """Take one step of the sweep. The next one follows in a later log entry."""
    sweep, queues, recent = tables.sweep, tables.tasks.queues, tables.recent
    assert sweep is not None
    period_ms, after = retention_ms(tables.tasks.settings), sweep.after
    next_ms = ctx.now_ms + period_ms if after is None else sweep.next_ms
    steps = max(1, ctx.limits.max_expiries_per_batch // _EXPIRIES_PER_QUEUE)
    while steps > 0:
        steps -= 1
        if recent.size > ctx.limits.max_idle_queues:
            (revision, name), _ = recent.pop_first()
            queue = queues.get(name)
            if queue is None or queue.used_revision != revision or not is_idle(tables, queue):
                continue  # it has changed since an earlier step
            expires_ms = _last_use_ms(tables, queue) + period_ms
            if expires_ms > ctx.now_ms:
                next_ms = min(next_ms, expires_ms)
            else:
                steps -= _drop(ctx, tables, queue, steps + 1)
        elif (found := _queue_after(tables, after)) is not None:
            after = found.name
            if is_idle(tables, found):
                recent.insert((found.used_revision, after), True)
        elif recent.size:
            recent.pop_first()
        else:
            pause_ms = max(period_ms // _SWEEPS_PER_PERIOD, queues.size * _PAUSE_PER_QUEUE_MS)
            following = Sweep(max(next_ms, ctx.now_ms + pause_ms))
            tables.set_sweep(ctx, following if needs_sweeps(ctx, tables) else None)
            return
    tables.set_sweep(ctx, Sweep(ctx.now_ms + 1, after, next_ms))


def _queue_after(tables: IdleQueueTables, after: Name | None) -> Queue | None:
    queues = tables.tasks.queues
    return next(queues.records(queues.keys_between(after, inclusive=(False, False))), None)


def _last_use_ms(tables: IdleQueueTables, queue: Queue) -> int:
    return max(queue.used_ms, tables.tasks.settings.get(USE_RECORDED_SINCE) or 0)


def _drop(ctx: Context, tables: IdleQueueTables, queue: Queue, at_most: int) -> int:
    """Drop a queue, and return how many keys and accounts of its tenants were removed for that. If
    it has more than `at_most` of either, the next step continues with it."""
    keys = drop_extended_keys(ctx, tables.tasks, queue, at_most, IDLE_QUEUE)
    tenants = queue.ready.tenants
    accounts = 0 if tenants is None else len(tenants)
    if queue.stones or (tenants is not None and tenants.clear(at_most)):
        tables.recent.insert((queue.used_revision, queue.name), True)
        return at_most
    remove_queue(tables.tasks, queue)
    return keys + accounts
