"""Task commands that name no attempt: submit, cancel, retry, redrive, pause."""

from __future__ import annotations

from itertools import islice
from typing import Final

from coord.core.base.context import Context
from coord.core.base.names import Name
from coord.core.base.refusal import Rejected
from coord.core.base.request import Done, labels_of
from coord.core.scheduling.gangs import in_gang
from coord.core.scheduling.needs import Needs
from coord.core.scheduling.versions import version_in
from coord.core.tasks.causes import note_error
from coord.core.tasks.commands import (
    CancelTask,
    PauseQueue,
    Redriven,
    RedriveQueue,
    RetryTask,
    SubmitTasks,
    Submitted,
    TaskChanged,
)
from coord.core.tasks.family import Link
from coord.core.tasks.keys import gates_for
from coord.core.tasks.namespaces import enter_namespace
from coord.core.tasks.parents import check_parent, link_to
from coord.core.tasks.quota import Digests, check_gang, check_new_queues, check_submit, drop_surplus
from coord.core.tasks.ranks import rank_of
from coord.core.tasks.records import (
    FlowPlace,
    Hints,
    Queue,
    Redrive,
    Task,
    TaskOptions,
    task_id_of,
)
from coord.core.tasks.redriving import go_on_redriving, may_revive
from coord.core.tasks.refusals import (
    being_redriven,
    queue_not_found,
    task_finished,
    task_not_finished,
    task_not_found,
)
from coord.core.tasks.retrying import note_resumed
from coord.core.tasks.spec import TaskSpec
from coord.core.tasks.states import CANCELLED, DEAD, READY
from coord.core.tasks.strategies import enter_by_strategy, replaced_by_each
from coord.core.tasks.tables import TaskTables
from coord.core.tasks.transitions import (
    announce_ready,
    cancel,
    revive,
    unblock_key,
    wait_or_ready,
)
from coord.core.tasks.turns import blocks_key
from coord.core.tasks.versioning import admit_versions, pinned_needs, version_of_parent

DEFAULT_OPTIONS: Final = TaskOptions(
    max_attempts=3,
    backoff_initial_ms=1_000,
    backoff_max_ms=60_000,
    backoff_multiplier_permille=2_000,
    attempt_timeout_ms=0,
    progress_timeout_ms=0,
    total_timeout_ms=0,
    retention_ms=3_600_000,
    delay_ms=0,
    not_before_wall_ms=0,
)

# From level 1 on: no retention of its own, so what `coord.core.tasks.retention` says.
_DEFAULTS: Final = DEFAULT_OPTIONS._replace(retention_ms=0)


def submit(ctx: Context, tables: TaskTables, command: SubmitTasks) -> Rejected | Submitted:
    """Accepts every task of the batch, or none; each takes a revision, which is also its id."""
    digests: Digests = {}
    if ctx.level:
        checked = check_parent(ctx, tables, command.parent) or check_submit(ctx, tables, command)
        if isinstance(checked, Rejected):
            return checked
        digests = checked
        refused = check_gang(ctx, tables, command) if command.gang else None
        if refused is None and (command.version or tables.scheduling.versions.exist):
            refused = admit_versions(ctx, tables, command)
        if refused is not None:
            return refused
    submitted, parent = [], command.parent
    gang = len(command.tasks) if command.gang else 0
    needs = in_gang(command.tasks[0].needs, ctx.revision + 1, gang) if gang else None
    replaced = replaced_by_each(len(command.tasks))
    queue: Queue | None = None
    for spec in command.tasks:
        if queue is None or spec.queue != queue.name[1]:  # mostly, all go to one queue
            queue = queue_for_edit(tables, ctx.name(spec.queue))
        known = queue.known_keys.get(spec.idempotency_key) if spec.idempotency_key else None
        if known is not None:
            submitted.append((task_id_of(known), known, True))
            continue
        digest = digests.get((spec.queue, spec.idempotency_key), 0) if digests else 0
        link = None if parent is None else link_to(tables, parent, is_workflow=False)
        own = needs or spec.needs
        if tables.scheduling.versions.exist:
            run = version_of_parent(tables, parent)
            own = pinned_needs(tables, queue.name, spec.type, own, run, command.version)
            needs = needs and own  # a gang has one version
        serial = create_task(ctx, tables, queue, spec, own, digest, replaced, link=link)
        submitted.append((task_id_of(serial), serial, False))
    return Submitted(tuple(submitted))


def queue_for_edit(tables: TaskTables, name: Name) -> Queue:
    """The queue of that name; makes it if there is none."""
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
) -> int:
    """Create a task with the next revision as its serial, which is returned. `replaced`: so many
    waiting tasks at most make way for it, if that is the strategy of its concurrency key."""
    options = _options_of(ctx, tables, spec)
    now_ms = ctx.now_ms
    serial = ctx.revision + 1  # which the task is about to take
    task = Task(
        serial,
        queue.name,
        spec.payload,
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
    task.spec_digest, task.flow = digest, flow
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
    if needs is not None and needs.concurrency_strategy:
        enter_by_strategy(ctx, tables, queue, task, needs, ready_at_ms, replaced)
    else:
        wait_or_ready(ctx, tables, queue, task, ready_at_ms)
    if ctx.level:
        drop_surplus(ctx, tables, queue)
    return serial


def _options_of(ctx: Context, tables: TaskTables, spec: TaskSpec) -> TaskOptions:
    default = _DEFAULTS if ctx.level else DEFAULT_OPTIONS
    if not (
        spec.max_attempts
        or spec.retention_ms
        or spec.delay_ms
        or spec.not_before_unix_ms
        or spec.total_timeout_ms
        or spec.attempt_timeout_ms
        or spec.progress_timeout_ms
        or spec.backoff_initial_ms
        or spec.backoff_max_ms
        or spec.backoff_multiplier_permille
        or spec.max_lost_leases
        or spec.schedule_to_start_timeout_ms
        or spec.retry_jitter_permille
        or spec.on_exhausted
        or spec.payload_form
    ):
        return default
    initial_ms = spec.backoff_initial_ms or default.backoff_initial_ms
    options = TaskOptions(
        spec.max_attempts or default.max_attempts,
        initial_ms,
        spec.backoff_max_ms or max(default.backoff_max_ms, initial_ms),
        spec.backoff_multiplier_permille or default.backoff_multiplier_permille,
        spec.attempt_timeout_ms,
        spec.progress_timeout_ms,
        spec.total_timeout_ms,
        spec.retention_ms or default.retention_ms,
        spec.delay_ms,
        spec.not_before_unix_ms,
        min(spec.max_lost_leases, ctx.limits.max_attempts) if ctx.level >= 1 else 0,
        spec.schedule_to_start_timeout_ms,
        spec.retry_jitter_permille,
        spec.on_exhausted,
        spec.payload_form,
    )
    return tables.share(options)


def cancel_task(ctx: Context, tables: TaskTables, command: CancelTask) -> Rejected | TaskChanged:
    """Ends an unfinished task; its holder's token is refused from now on. Cancelling a cancelled
    task is done already. A dead task can be cancelled only while it blocks an ordered key."""
    task = tables.task_here(ctx, command.task_id)
    if task is None:
        return task_not_found(command.task_id)
    if task.state is CANCELLED:
        return _changed(task)
    if task.finished and not blocks_key(task):
        return task_finished(task)
    task = tables.tasks.edit(task.serial)
    if command.reason and not (task.finished and task.flow is not None):
        note_error(task, command.reason)
    end = unblock_key if task.finished else cancel
    end(ctx, tables, tables.queues.edit(task.queue), task)
    return _changed(task)


def retry_task(ctx: Context, tables: TaskTables, command: RetryTask) -> Rejected | TaskChanged:
    """Puts one dead or cancelled task back in its queue with fresh attempts."""
    task = tables.task_here(ctx, command.task_id)
    if task is None:
        return task_not_found(command.task_id)
    if not task.finished:
        return task_not_finished(task)
    if task.state not in {DEAD, CANCELLED}:
        return task_finished(task)
    refused = None if task.flow is None else tables.flows.check_retry(task)
    if refused is not None:
        kept: Rejected = refused
        return kept
    task = tables.tasks.edit(task.serial)
    revive(ctx, tables, tables.queues.edit(task.queue), task)
    return _changed(task)


def redrive_queue(ctx: Context, tables: TaskTables, command: RedriveQueue) -> Rejected | Redriven:
    """Puts dead tasks of a queue back, in order of submission, up to the limit. From level 1 on,
    the following entries do what is too much for this one."""
    name = ctx.name(command.queue)
    if name not in tables.queues:
        return queue_not_found(command.queue)
    if ctx.level >= 1 and name in tables.redrives:
        return being_redriven(command.queue)
    queue = tables.queues.edit(name)
    serials = [serial for serial in islice(queue.dead, command.limit) if may_revive(tables, serial)]
    at_once = ctx.limits.max_redriven_at_once
    if ctx.level >= 1 and len(serials) > at_once:
        rest = Redrive(name, serials[0], serials[-1], ctx.revision)
        tables.redrives.insert(name, rest)
        go_on_redriving(ctx, tables, name, at_once)
        return Redriven(len(serials), ctx.revision)
    for serial in serials:
        revive(ctx, tables, queue, tables.tasks.edit(serial))
    return Redriven(len(serials), ctx.revision)


def pause_queue(ctx: Context, tables: TaskTables, command: PauseQueue) -> Rejected | Done:
    """Stops or resumes handing out. Makes the queue, so that one can be paused before its start."""
    name = ctx.name(command.queue)
    known = tables.queues.get(name)
    if known is not None and known.paused == command.paused:
        return Done(ctx.revision)
    if known is None and ctx.level:
        refused = check_new_queues(ctx, tables, 1)
        if refused is not None:
            return refused
    queue = queue_for_edit(tables, name)
    queue.paused = command.paused
    if not command.paused:
        note_resumed(tables, name)
    ctx.next_revision()
    if queue.ready:
        announce_ready(ctx, queue)
    return Done(ctx.revision)


def ahead_of(tables: TaskTables, queue: Queue, task: Task) -> int:
    """Return how many ready tasks like this one the queue hands out before it."""
    gates = gates_for(tables.scheduling, task)
    return queue.ready.ahead_of(task.type, task.needs, rank_of(queue, task), gates)


def _changed(task: Task) -> TaskChanged:
    return TaskChanged(int(task.state), task.mod_revision)
