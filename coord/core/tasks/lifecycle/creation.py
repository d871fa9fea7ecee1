"""The creation of tasks and queues: options, links to parents, and concurrency strategies.

The strategy of a concurrency key applies when a task is created. A key is *in use* while as many of
its tasks are unfinished as may run at a time, whether they run or wait. Then a new task waits, is
cancelled, or cancels the oldest one. With `REPLACE`, it replaces all that wait, whether the key is
in use or not. Only tasks of its own type count and are cancelled. Tasks that return later (retries,
lost leases, redrives) only ever wait. For ordered keys, see `coord.core.tasks.queues.turns`."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from coord.core.base.context import Context
from coord.core.base.levels import (
    EARLY_TASKS_LEVEL,
    EXCLUSIVE_KEYS_LEVEL,
    HEDGE_WINNER_LEVEL,
    KEY_BEFORE_CACHE_LEVEL,
    LOST_LEASES_LEVEL,
    QUOTAS_LEVEL,
)
from coord.core.base.names import Name
from coord.core.base.request import labels_of
from coord.core.scheduling.needs import ORDERED, Needs, Strategy
from coord.core.scheduling.versions import version_in
from coord.core.tasks.cache.hits import look_up, offer
from coord.core.tasks.causes import Cause, note_cause
from coord.core.tasks.covering import set_covers
from coord.core.tasks.declared.early import marked_if_early
from coord.core.tasks.family import JobKind
from coord.core.tasks.lifecycle.debouncing import join_burst, supersede
from coord.core.tasks.lifecycle.ending import cancel, enter_finished, lose_hedge
from coord.core.tasks.lifecycle.hedges import is_hedged, winner_over
from coord.core.tasks.lifecycle.origins import SINGLE_FLIGHT, Kind, Origin, applies
from coord.core.tasks.orphans import inherit, owner_of
from coord.core.tasks.pinning import needs_for_pin
from coord.core.tasks.queues.quota import drop_surplus, enter_namespace
from coord.core.tasks.queues.records import Queue
from coord.core.tasks.queues.turns import is_ordered, join_line
from coord.core.tasks.records import Hints, ReleasePin, Task
from coord.core.tasks.releases import Lineage
from coord.core.tasks.retry_policy import marked_if_explicit
from coord.core.tasks.sparing import spare_like
from coord.core.tasks.spec import StoredOptions, TaskSpec, sets_stored_options, stored_options
from coord.core.tasks.states import CANCELLED, READY
from coord.core.tasks.tables import TaskTables
from coord.core.tasks.transitions import wait_or_ready

MAX_REPLACED: Final = 500  # by the tasks of one request together, or one by each
_CANCEL_NEWEST: Final = int(Strategy.CANCEL_NEWEST)
_CANCEL_OLDEST: Final = int(Strategy.CANCEL_OLDEST)
_REPLACE: Final = int(Strategy.REPLACE)

_DEFAULTS: Final = StoredOptions()
_LEVEL_0_DEFAULTS: Final = StoredOptions(retention_ms=3_600_000)  # later, see `retention`


def queue_for_edit(tables: TaskTables, name: Name) -> Queue:
    """Return a queue for editing, and create it if necessary."""
    queue = tables.queues.get(name)
    if queue is not None:
        return tables.queues.edit(name)
    queue = Queue(name)
    tables.queues.insert(name, queue)
    enter_namespace(tables, queue)
    return queue


def create_task(
    ctx: Context,
    tables: TaskTables,
    queue: Queue,
    spec: TaskSpec,
    needs: Needs | None,
    digest: int,
    replaced: int,
    origin: Origin | None,
    trace: str,
) -> int:
    """Create a task and return its serial, which is the next revision. With the strategy `REPLACE`,
    it cancels at most `replaced` waiting tasks."""
    options = options_of(ctx, tables, spec)
    if not spec.payload_form and ctx.level >= EARLY_TASKS_LEVEL:
        options = marked_if_early(ctx, tables, queue.name, spec, needs, origin, options)
    now_ms = ctx.now_ms
    serial = ctx.revision + 1  # which the task is about to take
    task = Task(
        serial,
        queue.name,
        ctx.refs.hold(queue.name[0], spec.payload),
        spec.priority,
        tables.share(spec.type),
        spec.idempotency_key,
        tables.share(labels_of(spec.labels)) if spec.labels else (),
        options,
        now_ms,
        ctx.wall_ms,
        READY,
        serial,
        now_ms,
        now_ms,
        now_ms + options.total_timeout_ms if options.total_timeout_ms else 0,
    )
    task.spec_digest, task.trace = digest, trace
    if origin is not None:
        task.flow = origin.flow
        if origin.link is not None:
            task.kept = True
            tables.family.add(serial, replace(origin.link))
            set_covers(tables, serial, origin.link.blocks)
            if ctx.spared_through or tables.spared.size:
                spare_like(ctx, tables, serial, origin.link.parent)
        if origin.cleans_up or tables.family.controls.orphans.rows.size:
            _hold(tables, task, origin.cleans_up)
        if origin.lineage is not None:
            _inherit_release(tables, task, origin.lineage)
            needs = needs_for_pin(task, needs) if task.pin else needs
    if needs is not None:
        task.needs = tables.share_needs(needs)
        tables.scheduling.versions.count(queue.name[0], version_in(needs), tasks=1)
    if spec.deadline_ms or spec.weight or spec.size:
        task.hints = tables.share(Hints(spec.deadline_ms, spec.weight, spec.size))
    tables.tasks.insert(serial, task)
    if queue.use is not None:
        queue.use.add(1, 0)
    queue.submitted_total += 1
    if spec.idempotency_key:
        queue.known_keys.put(spec.idempotency_key, serial)
    older = join_burst(ctx, tables, queue, task, replaced) if options.debounce_ms else None
    ready_at_ms = now_ms + task.options.delay_ms
    is_copy = origin is not None and origin.kind is Kind.HEDGE and ctx.level >= HEDGE_WINNER_LEVEL
    if is_copy and not is_ordered(task) and (winner := winner_over(tables, task)):
        wait_or_ready(ctx, tables, queue, task, ready_at_ms)
        lose_hedge(ctx, tables, task, winner)
        return serial
    enter_queue(ctx, tables, queue, task, ready_at_ms, older, replaced, origin)
    return serial


def _hold(tables: TaskTables, task: Task, cleans_up: int) -> None:
    """Register a new task as the cleanup of a run, or as an orphan if its owner is one."""
    if not cleans_up:
        inherit(tables, task.serial, owner_of(tables, task))
        return
    if not tables.family.controls.has_cleanups(cleans_up):
        tables.family.visit_children(JobKind.AWAIT, cleans_up)
    tables.family.controls.pending.add(task.serial, cleans_up)


def _inherit_release(tables: TaskTables, task: Task, lineage: Lineage) -> None:
    worker = tables.scheduling.workers.get(lineage.session_id)
    if lineage.types:
        if task.type in lineage.types:
            tables.releases.assign(task, lineage.release, pin=ReleasePin(lineage.target))
    elif worker is None or task.type in worker.types:
        tables.releases.assign(task, lineage.release, is_bound=lineage.is_bound)


def enter_queue(
    ctx: Context,
    tables: TaskTables,
    queue: Queue,
    task: Task,
    ready_at_ms: int,
    older: list[int] | None,
    replaced: int,
    origin: Origin | None,
) -> None:
    """Apply the cache and the strategy of its key to a task that is in no index and has never
    started. It supersedes the `older` tasks of its burst."""
    needs = task.needs
    is_untried = task.options.cache_ms and not task.cache_key
    if is_untried and _try_cache(ctx, tables, queue, task, origin):
        return
    if needs is not None and needs.concurrency_strategy:
        _enter_by_strategy(ctx, tables, queue, task, needs, ready_at_ms, replaced)
    else:
        wait_or_ready(ctx, tables, queue, task, ready_at_ms)
    if older:
        supersede(ctx, tables, queue, older, task.serial)
    if ctx.level >= QUOTAS_LEVEL:
        drop_surplus(ctx, tables, queue)


def _try_cache(
    ctx: Context, tables: TaskTables, queue: Queue, task: Task, origin: Origin | None
) -> bool:
    """Return whether the cache has completed a new task. One with a strategy only becomes a
    candidate, because the strategy comes first."""
    has_strategy = task.needs is not None and task.needs.concurrency_strategy != 0
    later = has_strategy and ctx.level >= KEY_BEFORE_CACHE_LEVEL
    hedged = not applies(SINGLE_FLIGHT, origin) or is_hedged(tables, task)
    return look_up(ctx, tables, queue, task, hedged=hedged, later=later)


def options_of(ctx: Context, tables: TaskTables, spec: TaskSpec) -> StoredOptions:
    """Return the options that a task stores, adjusted where one depends on something else."""
    if not sets_stored_options(spec):
        return _DEFAULTS if ctx.level >= LOST_LEASES_LEVEL else _LEVEL_0_DEFAULTS
    options = marked_if_explicit(ctx.level, spec, stored_options(spec))
    if not spec.backoff_max_ms and options.backoff_initial_ms > options.backoff_max_ms:
        options = options._replace(backoff_max_ms=options.backoff_initial_ms)
    if spec.max_lost_leases > ctx.limits.max_attempts:
        options = options._replace(max_lost_leases=ctx.limits.max_attempts)
    if ctx.level < LOST_LEASES_LEVEL:
        retention_ms = spec.retention_ms or _LEVEL_0_DEFAULTS.retention_ms
        options = options._replace(retention_ms=retention_ms, max_lost_leases=0)
    return tables.share(options)


def replaced_by_each(submitted: int) -> int:
    """Return how many waiting tasks each task of a request may replace."""
    return max(1, MAX_REPLACED // submitted)


def rival_type(level: int, kind: str) -> str | None:
    """Return the type of the tasks that a strategy counts and cancels; None for all types."""
    return kind if level >= EXCLUSIVE_KEYS_LEVEL else None


def _enter_by_strategy(
    ctx: Context,
    tables: TaskTables,
    queue: Queue,
    task: Task,
    needs: Needs,
    ready_at_ms: int,
    replaced: int,
) -> None:
    """Add a new task to its queue and cancel the tasks that it supersedes, or cancel the new task.
    It replaces at most `replaced` waiting tasks, oldest first."""
    strategy, keyed, key = needs.concurrency_strategy, queue.keyed, needs.concurrency_key
    kind = rival_type(ctx.level, task.type)
    is_in_use = keyed.count(key, kind) >= needs.concurrency_limit
    if strategy == _CANCEL_NEWEST and is_in_use:
        note_cause(ctx, task, Cause.KEY_IN_USE, keyed.oldest(key, kind))
        enter_finished(ctx, tables, queue, task, CANCELLED)
        return
    leaving: list[int] = []
    if strategy in ORDERED:
        join_line(ctx, tables, queue, task)
    elif strategy == _REPLACE:
        leaving = keyed.first_waiting(key, kind, replaced)
    elif strategy == _CANCEL_OLDEST and is_in_use:
        leaving = [keyed.oldest(key, kind)]
    wait_or_ready(ctx, tables, queue, task, ready_at_ms)
    for serial in leaving:
        if serial > task.serial:  # it has got its key late, and must not cancel newer work
            break
        old = tables.tasks.edit(serial)
        note_cause(ctx, old, Cause.MADE_WAY, task.serial)
        cancel(ctx, tables, queue, old)
    if task.cache_key and ctx.level >= KEY_BEFORE_CACHE_LEVEL:
        offer(ctx, tables, task.serial)
