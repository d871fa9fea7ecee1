"""The creation of tasks and queues: options, links to parents, and concurrency strategies.

The strategy of a concurrency key applies when a task is created. A key is *in use* while as many of
its tasks are unfinished as may run at a time, whether they run or wait. Then a new task waits, is
cancelled, or cancels the oldest one. With `REPLACE`, it replaces all that wait, whether the key is
in use or not. Tasks that return later (retries, lost leases, redrives) only ever wait. For ordered
keys, see `coord.core.tasks.queues.turns`."""

from __future__ import annotations

from itertools import islice
from typing import Final

from coord.core.base.context import Context
from coord.core.base.names import Name
from coord.core.base.refusal import Rejected
from coord.core.base.request import labels_of
from coord.core.cache.hits import look_up
from coord.core.scheduling.needs import ORDERED, Needs, Strategy
from coord.core.scheduling.versions import version_in
from coord.core.tasks.attempts.leases import ItemOutcome, held_under
from coord.core.tasks.causes import Cause, note_cause
from coord.core.tasks.family import Link, Parent
from coord.core.tasks.queues.quota import drop_surplus, enter_namespace
from coord.core.tasks.queues.records import Queue
from coord.core.tasks.queues.turns import join_line
from coord.core.tasks.records import FlowPlace, Hints, Task, serial_of
from coord.core.tasks.spec import StoredOptions, TaskSpec, sets_stored_options, stored_options
from coord.core.tasks.states import CANCELLED, READY
from coord.core.tasks.tables import TaskTables
from coord.core.tasks.transitions import cancel, enter_finished, wait_or_ready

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
    flow: FlowPlace | None = None,
    link: Link | None = None,
    trace: str = "",
) -> int:
    """Create a task and return its serial, which is the next revision. With the strategy `REPLACE`,
    it cancels at most `replaced` waiting tasks."""
    options = _options_of(ctx, tables, spec)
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
    task.spec_digest, task.flow, task.trace = digest, flow, trace
    if link is not None:
        task.kept = True
        tables.family.add(serial, link)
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
    ready_at_ms = now_ms + options.delay_ms
    if options.cache_ms and look_up(ctx, tables, queue, task, hedged=is_hedged(tables, task)):
        return serial
    if needs is not None and needs.concurrency_strategy:
        _enter_by_strategy(ctx, tables, queue, task, needs, ready_at_ms, replaced)
    else:
        wait_or_ready(ctx, tables, queue, task, ready_at_ms)
    if ctx.level:
        drop_surplus(ctx, tables, queue)
    return serial


def _options_of(ctx: Context, tables: TaskTables, spec: TaskSpec) -> StoredOptions:
    """Return the options that a task stores, adjusted where one depends on something else."""
    if not sets_stored_options(spec):
        return _DEFAULTS if ctx.level else _LEVEL_0_DEFAULTS
    options = stored_options(spec)
    if not spec.backoff_max_ms and options.backoff_initial_ms > options.backoff_max_ms:
        options = options._replace(backoff_max_ms=options.backoff_initial_ms)
    if spec.max_lost_leases > ctx.limits.max_attempts:
        options = options._replace(max_lost_leases=ctx.limits.max_attempts)
    if not ctx.level:
        retention_ms = spec.retention_ms or _LEVEL_0_DEFAULTS.retention_ms
        options = options._replace(retention_ms=retention_ms, max_lost_leases=0)
    return tables.share(options)


def replaced_by_each(submitted: int) -> int:
    """Return how many waiting tasks each task of a request may replace."""
    return max(1, MAX_REPLACED // submitted)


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
    is_in_use = keyed.count(key) >= needs.concurrency_limit
    if strategy == _CANCEL_NEWEST and is_in_use:
        note_cause(ctx, task, Cause.KEY_IN_USE, keyed.oldest(key))
        enter_finished(ctx, tables, queue, task, CANCELLED)
        return
    leaving: list[int] = []
    if strategy in ORDERED:
        join_line(ctx, tables, queue, task)
    elif strategy == _REPLACE:
        leaving = list(islice(keyed.waiting.get(key, ()), replaced))
    elif strategy == _CANCEL_OLDEST and is_in_use:
        leaving = [keyed.oldest(key)]
    wait_or_ready(ctx, tables, queue, task, ready_at_ms)
    for serial in leaving:
        old = tables.tasks.edit(serial)
        note_cause(ctx, old, Cause.MADE_WAY, task.serial)
        cancel(ctx, tables, queue, old)


def check_parent(ctx: Context, tables: TaskTables, parent: Parent | None) -> Rejected | None:
    """Return the refusal for a caller that does not hold the task that it names as the parent."""
    if parent is None:
        return None
    held = held_under(ctx, tables, parent.task_id, parent.fencing_token)
    return held.rejected if isinstance(held, ItemOutcome) else None


def link_to(tables: TaskTables, parent: Parent, *, is_workflow: bool) -> Link:
    """Return the link of a new child to a parent that was checked."""
    serial = serial_of(parent.task_id)
    hedged = parent.hedged or is_hedged(tables, tables.tasks[serial])
    return Link(serial, is_workflow, parent.called, hedged)


def trace_of(tables: TaskTables, task: Task) -> str:
    """Return the trace context of a task, or of its workflow."""
    return task.trace if task.flow is None else tables.flows.trace_of(task)


def trace_of_parent(tables: TaskTables, parent: Parent | None) -> str:
    """Return the context that a child inherits if the worker of its parent does not trace."""
    return "" if parent is None else trace_of(tables, tables.tasks[serial_of(parent.task_id)])


def is_hedged(tables: TaskTables, task: Task) -> bool:
    """Return whether a second copy of a task may run. The copy has a journal of its own."""
    links = tables.family.links
    if not len(links):
        return False
    link = links.get(task.serial if task.flow is None else tables.flows.outermost(task))
    return link is not None and link.hedged
