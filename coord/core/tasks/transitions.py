"""The transitions of a task (`coord.core.tasks.states`). They cannot fail, and run after all
checks.

Every transition takes the next revision, moves the task between the indexes of its queue, and
resets its one timer. `task` and `queue` come from `edit`."""

from __future__ import annotations

from typing import Final

from coord.core.base.context import Context
from coord.core.base.invariants import InvariantViolation
from coord.core.base.levels import (
    CONTROLS_LEVEL,
    EMPTY_LANE_LEVEL,
    HANDOVER_LEVEL,
    MODEL_REQUESTS_LEVEL,
)
from coord.core.base.request import EventKind, labels_of
from coord.core.base.sorted_keys import SortedKeys
from coord.core.locks.of_runs import resume_blocks
from coord.core.scheduling import admission
from coord.core.scheduling.admission import Holder, pins_of, tenants_of
from coord.core.scheduling.backlog import NO_GATES
from coord.core.scheduling.lanes import Gate
from coord.core.scheduling.limits.breakers import Result
from coord.core.scheduling.limits.keys import look_for
from coord.core.scheduling.needs import Needs, with_costs, with_rejections
from coord.core.sessions.holdings import TASK
from coord.core.tasks.accounting import resize, task_size
from coord.core.tasks.asking import review_requests
from coord.core.tasks.attempts import reservations
from coord.core.tasks.attempts.hard_budgets import await_refused, stop_awaiting
from coord.core.tasks.attempts.requests import settle_lease
from coord.core.tasks.attempts.reservations import gates_for, key_for, reserved_limits
from coord.core.tasks.cache.state import takes_turns
from coord.core.tasks.covering import keeper_ahead, review_waiters, yield_key
from coord.core.tasks.events import Change
from coord.core.tasks.holding import holding_pause, mark_active
from coord.core.tasks.orphans import come_to_rest, must_rest
from coord.core.tasks.parking import clear_return, index_parked, is_kept_from_workers
from coord.core.tasks.queues import ranks
from coord.core.tasks.queues.exclusion import choose_gate, take_key
from coord.core.tasks.queues.records import Queue
from coord.core.tasks.queues.turns import blocks_key
from coord.core.tasks.records import (
    TASK_TIMER,
    UNKNOWN_ATTEMPT,
    LastAttempt,
    Lease,
    LimitUse,
    Task,
    UseKey,
    rank_key,
)
from coord.core.tasks.retention import (
    purged_at_ms,
)
from coord.core.tasks.states import (
    CANCELLED,
    CLAIMED,
    COMPLETED,
    DEAD,
    READY,
    SCHEDULED,
    SUSPENDED,
    TaskState,
)
from coord.core.tasks.tables import TaskTables

_TASK_READY: Final = EventKind.TASK_READY
_SUCCESS: Final = Result.SUCCESS
_STATE: Final = Change.STATE

_WAIT_FOR_A_TIME: Final = frozenset({SCHEDULED, SUSPENDED})
_ARRIVALS_SLACK: Final = 64
_TRIMMED_AT_ONCE: Final = 8  # more than one, so that trimming ends while more arrive


def wait_or_ready(
    ctx: Context, tables: TaskTables, queue: Queue, task: Task, ready_at_ms: int
) -> None:
    """To READY, or to SCHEDULED if its time (cluster or calendar) has not come, or to SUSPENDED
    if it is held.

    The task is in no index: it is new, or `leave` was called."""
    if task.token and task.serial in tables.locks.blocks.stopping:
        stopping = tables.locks.blocks.stopping.edit(task.serial)
        stopping.ready_at_ms = ready_at_ms
        ready_at_ms = stopping.retry_at_ms(ctx.now_ms)
    had_key = task.needs is not None and keeps_key(task)
    task.parked = task.parked and ctx.level < CONTROLS_LEVEL
    task.holds_key = False
    task.ready_at_ms = ready_at_ms
    task.since_ms = ctx.now_ms
    task.mod_revision = ctx.next_revision()
    if ready_at_ms > ctx.now_ms:
        task.state = SCHEDULED
    elif task.options.not_before_unix_ms > ctx.wall_ms:
        task.state = SCHEDULED
        task.ready_at_ms = 0
    else:
        task.state = READY
    if tables.family.controls.in_use:
        _apply_controls(ctx, tables, task, had_key=had_key)
    enter(ctx, tables, queue, task)
    if task.mod_revision != task.serial or has_timer(task):  # a new task has none to remove
        arm(ctx, task)
    resize(tables, queue, task, task_size(task, compact=False))
    if task.state is READY:
        announce_ready(ctx, queue)
    if task.flow is not None and tables.flows.halted:
        tables.flows.set_aside(task)


def _apply_controls(ctx: Context, tables: TaskTables, task: Task, *, had_key: bool) -> None:
    """Suspend a task that is an orphan or a pending cleanup, is paused, or waits for the cleanups
    of an earlier run. In the last case, `ready_at_ms` is its schedule-to-start deadline."""
    controls, starts_by_ms = tables.family.controls, 0
    controls.held.discard(task.serial)
    if controls.orphans.rows.size and must_rest(tables, task):
        if task.state is READY:
            task.state, task.parked, task.ready_at_ms = SUSPENDED, True, 0
        return
    mark_active(tables, task.serial)
    if task.state is SCHEDULED:
        review_waiters(ctx, tables, task.serial)
    if controls.kept.size:
        yield_key(ctx, tables, task)
    if task.serial in controls.pending.rows:
        task.dies_at_ms = 0  # the total timeout of a cleanup counts from its start
    elif task.state is READY and (
        run := holding_pause(tables, task) or -keeper_ahead(tables, task)
    ):
        controls.held.add(task.serial, run)
        task.holds_key = had_key and not takes_turns(task)
        timeout_ms = task.options.schedule_to_start_timeout_ms
        if timeout_ms and controls.awaits_turn(task.serial) and not is_kept_from_workers(task):
            starts_by_ms = ctx.now_ms + timeout_ms
    else:
        return
    task.state, task.parked, task.ready_at_ms = SUSPENDED, True, starts_by_ms


def announce_ready(ctx: Context, queue: Queue) -> None:
    """Notify the claims that wait, once per queue and batch. The event means "look again", and does
    not say how many tasks there are."""
    if not queue.paused and not queue.deleting:
        ctx.announce(_TASK_READY, queue.name)


def claim(ctx: Context, tables: TaskTables, queue: Queue, task: Task, lease: Lease) -> int:
    """READY to CLAIMED. Return the fencing token."""
    gates = NO_GATES if task.needs is None else gates_for(tables.scheduling, task)
    if queue.plain:
        rank = rank_key(task.serial, task.priority)
        lease.charged = queue.ready.take(task.type, task.needs, rank, gates)
        queue.ready_uneven -= task.priority != 0
    else:
        lease.charged = ranks.take(queue, task, gates)
    if task.token and task.last_attempt is None and ctx.level >= HANDOVER_LEVEL:
        task.last_attempt = UNKNOWN_ATTEMPT
    if task.needs is not None and _is_in_burst(task):
        queue.keyed.leave_burst(task.type, task.needs, task.options.debounce_user, task.serial)
    token = ctx.next_revision()
    task.state = CLAIMED
    task.token = task.mod_revision = token
    lease.queued_ms = ctx.now_ms - task.since_ms
    queue.starts.note(ctx.now_ms, ctx.now_ms - task.since_ms)
    task.since_ms = ctx.now_ms
    task.attempt += 1
    task.progress_permille = 0
    if task.given_back is not None:
        clear_return(tables, task)
    task.lease = lease
    queue.claimed.add(task.serial)
    tables.sessions.hold(lease.session_id, TASK, task.serial)
    if task.needs is not None:
        if task.needs.hold_limit > 0:
            take_key(tables, queue, task)
        queue.keyed.start(task.type, task.needs, task.serial)
        holder = Holder(task.serial, lease.session_id, task.labels)
        admission.start(ctx, tables.scheduling, queue.name, queue.ready, task.needs, holder)
        _look_behind_gang(ctx, queue, task.type, task.needs)
    arm(ctx, task)
    if tables.locks.blocks.rows.size:
        resume_blocks(ctx, tables.locks, task.serial)
    if tables.family.controls.orphans.rows.size:  # its own may wait for its key and locks
        tables.family.controls.review(task.serial)
    # One arrival becomes outdated and up to two go, so that no reader finds very many of them.
    drop_outdated_arrivals(tables, queue, 2)
    return token


def requeue(ctx: Context, tables: TaskTables, queue: Queue, task: Task, delay_ms: int) -> None:
    """Return an unfinished task to its queue."""
    leave(ctx, tables, queue, task)
    wait_or_ready(ctx, tables, queue, task, ctx.now_ms + delay_ms)


def relabel(ctx: Context, tables: TaskTables, task: Task, labels: dict[str, str]) -> None:
    """Replace the labels of an unfinished task, which keeps its place. If a worker holds it, the
    keys of the limits that it holds must stay the same."""
    queue, is_ready = tables.queues.edit(task.queue), task.state is READY
    before = gates_for(tables.scheduling, task) if is_ready else NO_GATES
    task.labels = tables.share(labels_of(labels))
    task.mod_revision = ctx.next_revision()
    after = gates_for(tables.scheduling, task) if is_ready else NO_GATES
    if before != after:
        look_for(ctx, tables.scheduling, after)
        ranks.rekey(queue, task, before, after)
        announce_ready(ctx, queue)
    resize(tables, queue, task, task_size(task, compact=False))


def release_from_budgets(ctx: Context, tables: TaskTables, task: Task) -> None:
    """Let a task without a lease run although budgets have refused it. It comes from `edit`."""
    queue = tables.queues.edit(task.queue)
    if task.state is READY:
        leave(ctx, tables, queue, task)
        stop_awaiting(tables, task)
        wait_or_ready(ctx, tables, queue, task, ctx.now_ms)
        return
    assert task.needs is not None
    keeps = keeps_key(task)
    queue.keyed.leave(task.type, indexed_needs(task, task.needs), task.serial, runs=keeps)
    stop_awaiting(tables, task)
    if task.needs is not None:
        queue.keyed.enter(task.type, indexed_needs(task, task.needs), task.serial, runs=keeps)
    task.mod_revision = ctx.next_revision()
    resize(tables, queue, task, task_size(task, compact=False))


def leave(ctx: Context, tables: TaskTables, queue: Queue, task: Task) -> None:
    """Remove a task from the index of its present state, and end its lease if it has one."""
    if task.needs is not None and _is_in_burst(task):
        queue.keyed.leave_burst(task.type, task.needs, task.options.debounce_user, task.serial)
    now_in = task.state
    if now_in is CLAIMED:
        _leave_holder(ctx, tables, queue, task)
    elif now_in is READY:
        gates = gates_for(tables.scheduling, task)
        if queue.plain:
            rank = rank_key(task.serial, task.priority)
            queue.ready.remove(task.type, task.needs, rank, gates)
            queue.ready_uneven -= task.priority != 0
        else:
            ranks.remove(queue, task, gates)
        if task.needs is not None:
            queue.keyed.leave(task.type, task.needs, task.serial, runs=False)
            _look_behind_gang(ctx, queue, task.type, task.needs)
    else:
        sorted_index(queue, now_in).remove(task.serial)
        if now_in is SUSPENDED:
            tables.mail.resumed(task)
        elif now_in is DEAD:
            tables.dead.remove((task.queue[0], task.serial))
        if task.needs is not None and not task.finished:
            leave_keyed(ctx, queue, task)


def leave_keyed(ctx: Context, queue: Queue, task: Task) -> None:
    """Undo `enter_keyed` for a scheduled or suspended task."""
    if task.needs is not None:
        keeps = keeps_key(task)
        queue.keyed.leave(task.type, indexed_needs(task, task.needs), task.serial, runs=keeps)
        if keeps:
            admission.free_key(ctx, queue.name, queue.ready, task.needs)


def _leave_holder(ctx: Context, tables: TaskTables, queue: Queue, task: Task) -> None:
    lease = task.lease
    if lease is None:
        raise InvariantViolation("claimed task has a lease", task.serial)
    if task.needs is not None or lease.uses or task.spending is not None:
        # First, because the history expects the end of the lease to take the next revision.
        settle = settle_lease if ctx.level >= MODEL_REQUESTS_LEVEL else reservations.note_assumed
        settle(ctx, tables, task, lease)
    if tables.recorder is not None:
        tables.recorder.lease_ended(task, lease)
    queue.claimed.remove(task.serial)
    if lease.wait is not None:
        tables.live_waits.remove(task, lease.session_id, lease.wait)
    tables.sessions.let_go(lease.session_id, TASK, task.serial)
    if task.needs is not None:
        queue.keyed.leave(task.type, task.needs, task.serial, runs=True)
        _give_back(ctx, tables, queue, task, task.needs, lease)
    if lease.uses:
        _end_uses(ctx, tables, task, lease, lease.uses)
    if lease.charged:
        reservations.settle_tenant(ctx, tables, queue, task, lease)
    if task.spending is not None:
        stop_awaiting(tables, task)
        reservations.carry_over(ctx, tables, queue, task)
        await_refused(ctx, tables, queue, task, continues=lease.result is Result.RETURNED)
    if ctx.level >= HANDOVER_LEVEL and lease.result is not _SUCCESS:
        _note_last_attempt(ctx, task, lease)
    if task.needs is not None and task.given_back is None and is_kept_from_workers(task):
        # The run has continued, so what other workers found in its journal is out of date.
        needs = with_rejections(task.needs, None)
        task.needs = needs and tables.share_needs(needs)
    task.lease = None


def _note_last_attempt(ctx: Context, task: Task, lease: Lease) -> None:
    """Record what the next holder learns about this one. A holder that releases a task without a
    reason has not started it."""
    if lease.result is not Result.RETURNED:
        task.last_attempt = LastAttempt(lease.worker, task.attempt, ctx.wall_ms, None)
    elif task.given_back is not None:
        _, reason, _, cause = task.given_back
        task.last_attempt = LastAttempt(lease.worker, task.attempt + 1, ctx.wall_ms, reason, cause)


def _look_behind_gang(ctx: Context, queue: Queue, kind: str, needs: Needs) -> None:
    """Wake the claims that a gang held back, once none of its tasks is waiting."""
    demands = needs.demands
    if demands is not None and demands.gang and (kind, demands) not in queue.ready.gangs:
        announce_ready(ctx, queue)


def _give_back(
    ctx: Context, tables: TaskTables, queue: Queue, task: Task, needs: Needs, lease: Lease
) -> None:
    holder = Holder(task.serial, lease.session_id, task.labels)
    ending = reservations.ending_of(task, lease)
    if task.spending is not None:
        needs = with_costs(needs, reserved_limits(task))
    admission.end(ctx, tables.scheduling, queue.name, queue.ready, needs, holder, ending)


def _end_uses(
    ctx: Context, tables: TaskTables, task: Task, lease: Lease, uses: dict[UseKey, LimitUse]
) -> None:
    """Release the limits that a task has taken and still holds, without a reported result."""
    for (name, number), use in sorted(uses.items()):
        at = (task.queue[0], name)
        key = key_for(tables.scheduling, at, task)
        ending = reservations.ending_of_use(task, lease, name, number)
        admission.end_use(ctx, tables.scheduling, at, key, use.cost, use.since, ending)


def _prepare_needs(ctx: Context, tables: TaskTables, queue: Queue, task: Task) -> tuple[Gate, ...]:
    """Prepare the backlog for a task with needs that becomes ready, and return its gates."""
    if task.needs is not None and task.needs.exclusive:
        choose_gate(ctx, tables, task)
    needs = task.needs
    assert needs is not None
    if ctx.level >= EMPTY_LANE_LEVEL:
        queue.ready.drop_empty_lane()
    queue.ready.compete(queue.name, tables.scheduling.rivals)
    if needs.fairness_key:
        tenants_of(tables.scheduling, queue.name, queue.ready)
    if needs.affinity_key and not needs.affinity_over:
        pins = pins_of(tables.scheduling, queue.name, queue.ready)
        task.needs = tables.share_needs(pins.pin(task.type, needs))
    gates = gates_for(tables.scheduling, task)
    look_for(ctx, tables.scheduling, gates)
    return gates


def enter(ctx: Context, tables: TaskTables, queue: Queue, task: Task) -> None:
    """Add a task to the index of its present state."""
    now_in = task.state
    if now_in is READY:
        gates = NO_GATES if task.needs is None else _prepare_needs(ctx, tables, queue, task)
        if queue.plain:
            queue.ready.add(task.type, task.needs, rank_key(task.serial, task.priority), gates)
            queue.ready_uneven += task.priority != 0
        else:
            ranks.add(queue, task, gates)
        queue.arrivals.extend((task.since_ms, task.serial))
        if queue.old_arrivals or len(queue.arrivals) > 4 * len(queue.ready) + _ARRIVALS_SLACK:
            _trim_arrivals(tables, queue)
    else:
        sorted_index(queue, now_in).add(task.serial)
        if now_in is DEAD:
            tables.dead.add((task.queue[0], task.serial))
    if tables.family.controls.orphans.rows.size and not task.finished:
        tables.family.controls.review(task.serial)  # its own orphans may resume
        if must_rest(tables, task):
            come_to_rest(ctx, tables, queue, task)
    if task.needs is not None and not task.finished:
        enter_keyed(queue, task, task.needs)
    if task.given_back is not None:
        index_parked(tables, task)
    if task.serial in tables.questions.of_run:
        review_requests(ctx, tables, task)
    tables.events.note(_STATE, task)


def enter_keyed(queue: Queue, task: Task, needs: Needs) -> None:
    """Note the needs of an unfinished task."""
    keeps = keeps_key(task)
    indexed = indexed_needs(task, needs) if task.is_at_rest else needs
    queue.keyed.enter(task.type, indexed, task.serial, runs=keeps or task.state is CLAIMED)
    if keeps:
        admission.hold_key(queue.ready, needs)
    if _is_in_burst(task):
        queue.keyed.enter_burst(task.type, needs, task.options.debounce_user, task.serial)


def indexed_needs(task: Task, needs: Needs) -> Needs:
    """Return the needs under which `Queue.keyed` lists a task. Strategies neither count nor cancel
    an orphan at rest."""
    return needs._replace(concurrency_key="") if task.is_at_rest else needs


def _is_in_burst(task: Task) -> bool:
    return task.options.debounce_ms != 0 and not task.token and not task.finished


def keeps_key(task: Task) -> bool:
    """Return whether a task keeps its concurrency key although no worker holds the task."""
    keeps = task.holds_key if task.parked else task.wait is not None and task.wait.keeps
    return keeps and task.state is SUSPENDED


def oldest_ready_since_ms(tables: TaskTables, queue: Queue) -> int | None:
    """Return when the longest-waiting ready task became ready, or None if there is none."""
    drop_outdated_arrivals(tables, queue, len(queue.old_arrivals) + len(queue.arrivals))
    arrivals = queue.old_arrivals or queue.arrivals
    return arrivals[0] if arrivals else None


def has_timer(task: Task) -> bool:
    """Return whether something will happen to an unfinished task by itself."""
    return bool(
        task.state is not READY
        or task.dies_at_ms
        or task.options.schedule_to_start_timeout_ms
        or (task.needs is not None and pinned_until_ms(task))
    )


def arm(ctx: Context, task: Task) -> None:
    """Set the timer of a task to the first thing that will happen to it by itself.

    This depends on the task alone and not on the time, so a restored node has the same timers,
    including overdue ones."""
    deadline = _deadline_of(task)
    if task.needs is not None and (until_ms := pinned_until_ms(task)):
        deadline = min(deadline, until_ms) if deadline else until_ms
    if deadline:
        ctx.timers.arm(TASK_TIMER, task.serial, deadline)
    else:
        ctx.timers.disarm(TASK_TIMER, task.serial)
    not_before = task.options.not_before_unix_ms
    if not_before:
        if task.state is SCHEDULED and not task.ready_at_ms:
            ctx.wall_timers.arm(TASK_TIMER, task.serial, not_before)
        else:
            ctx.wall_timers.disarm(TASK_TIMER, task.serial)


def _deadline_of(task: Task) -> int:
    """Return the first deadline of a task, or 0."""
    lease, deadline = task.lease, task.dies_at_ms
    if lease is not None:
        if deadline or lease.attempt_ends_at_ms or lease.progress_due_at_ms:
            return _first_end(lease, deadline)
        return lease.expires_at_ms
    if task.finished:
        return 0 if task.kept or blocks_key(task) else purged_at_ms(task)
    if task.state in _WAIT_FOR_A_TIME and task.ready_at_ms:
        return min(deadline, task.ready_at_ms) if deadline else task.ready_at_ms
    if task.options.schedule_to_start_timeout_ms and task.state is READY:
        if is_kept_from_workers(task):  # it has started, and waits for an operator
            return deadline
        starts_by_ms = task.since_ms + task.options.schedule_to_start_timeout_ms
        return min(deadline, starts_by_ms) if deadline else starts_by_ms
    return deadline


def pinned_until_ms(task: Task) -> int:
    """Return when any worker may claim a ready task that waits for its affinity key's owner, or 0
    if it does not wait."""
    needs = task.needs
    if needs is None or needs.demands is None or not needs.demands.pin or task.state is not READY:
        return 0
    return task.since_ms + needs.affinity_wait_ms


def is_overdue(ctx: Context, task: Task) -> bool:
    """Return whether a task should have ended by itself, or have become ready."""
    return 0 < _deadline_of(task) <= ctx.now_ms


def _first_end(lease: Lease, dies_at_ms: int) -> int:
    ends = (lease.expires_at_ms, lease.attempt_ends_at_ms, lease.progress_due_at_ms, dies_at_ms)
    return min([at for at in ends if at])


def sorted_index(queue: Queue, of: TaskState) -> SortedKeys[int]:
    """Return the serials of a queue's tasks in a state other than READY and CLAIMED."""
    if of is SCHEDULED:
        return queue.scheduled
    if of is SUSPENDED:
        return queue.suspended
    if of is COMPLETED:
        return queue.completed
    if of is DEAD:
        return queue.dead
    if of is CANCELLED:
        return queue.cancelled
    raise InvariantViolation("a state whose tasks are kept in order", of)


def drop_outdated_arrivals(tables: TaskTables, queue: Queue, at_most: int) -> bool:
    """Remove the leading arrivals whose tasks are no longer ready. Return False if `at_most` were
    removed, so that there may be more."""
    while at_most:
        arrivals = queue.old_arrivals or queue.arrivals
        if not arrivals or _is_current(tables, arrivals[0], arrivals[1]):
            return True
        arrivals.popleft()
        arrivals.popleft()
        at_most -= 1
    return False


def _is_current(tables: TaskTables, since_ms: int, serial: int) -> bool:
    task = tables.tasks.get(serial)
    return task is not None and task.state is READY and task.since_ms == since_ms


def _trim_arrivals(tables: TaskTables, queue: Queue) -> None:
    """Remove outdated arrivals behind a task that is never claimed. There may be millions, so this
    moves a few at a time: those that are still current go to `old_arrivals`, until all have."""
    arrivals = queue.arrivals
    for _ in range(_TRIMMED_AT_ONCE):
        if not arrivals:
            queue.arrivals, queue.old_arrivals = queue.old_arrivals, arrivals
            break
        since_ms, serial = arrivals.popleft(), arrivals.popleft()
        if _is_current(tables, since_ms, serial):
            queue.old_arrivals.extend((since_ms, serial))
