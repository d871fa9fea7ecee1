"""Invariants of tasks and queues: in one state, and from one state to a later one."""

from __future__ import annotations

from collections.abc import Sized
from typing import Any

from coord.common.records import NamedTuple
from coord.core.base.invariants import invariant
from coord.core.base.levels import CHARGES_LEVEL, LOST_LEASES_LEVEL, RETRY_RULES_LEVEL
from coord.core.base.names import DEFAULT_NAMESPACE, Name
from coord.core.base.values import Value, same_content
from coord.core.scheduling.backlog import PLAIN_LANE, Backlog
from coord.core.scheduling.lanes import MAJOR_SHIFT, SchedulingClass
from coord.core.scheduling.needs import hold_name
from coord.core.sessions.holdings import TASK
from coord.core.sessions.state import held_by
from coord.core.state import State
from coord.core.tasks.accounting import is_compact, task_size, tombstone_size
from coord.core.tasks.attempts.invariants import check_reservations
from coord.core.tasks.attempts.reservations import gates_for
from coord.core.tasks.attempts.retrying import MAX_OVERLOADS, attempts_allowed
from coord.core.tasks.parking import is_kept_from_workers, parked_reason
from coord.core.tasks.queues.exclusion import former_holders, is_holder
from coord.core.tasks.queues.indexes import KeyedTasks
from coord.core.tasks.queues.quota import kept_tasks, taken_by_tasks
from coord.core.tasks.queues.ranks import is_in_views, rank_of
from coord.core.tasks.queues.records import Queue, Retained
from coord.core.tasks.queues.turns import blocks_key, is_in_line, line_name
from coord.core.tasks.records import RETENTION_TIMER, TASK_TIMER, Task
from coord.core.tasks.retention import kept_ms, purged_at_ms, stone_ends_ms
from coord.core.tasks.states import REACHABLE, TaskState
from coord.core.tasks.transitions import indexed_needs, keeps_key


def check(state: State) -> None:
    """Check the invariants. Raises InvariantViolation."""
    check_reservations(state)
    for task in state.tasks.values():
        _check_task(state, task)
        _check_lease(state, task)
    for queue in state.queues.values():
        _check_queue(state, queue)
        _check_retained(state, queue)
    for session_id, session in state.sessions.items():
        for serial in held_by(session, TASK):
            held = serial in state.tasks and state.tasks[serial].lease is not None
            invariant(held, "session holds a claimed task", (session_id, serial))
    parked = [(one.queue[0], one.serial) for one in state.tasks.values() if parked_reason(one)]
    invariant(
        sorted(parked) == list(state.task_tables.parked_tasks), "index of parked tasks", parked
    )
    dead = [(name[0], serial) for name, queue in state.queues.items() for serial in queue.dead]
    invariant(sorted(dead) == list(state.task_tables.dead), "index of dead tasks", dead)
    _check_finished(state)
    _check_retries(state)
    _check_gangs(state)
    _check_released_keys(state)
    _check_account(state)


def _check_task(state: State, task: Task) -> None:
    where = (task.task_id, task.state)
    options = task.options
    invariant(0 < task.serial <= task.mod_revision <= state.revision, "task revisions", where)
    most = attempts_allowed(state.level, task)
    invariant(0 <= task.attempt <= most, "attempts are bounded", where)
    if state.level < LOST_LEASES_LEVEL:
        invariant(not options.max_lost_leases, "a bound of lost leases needs its level", where)
        invariant(task.given_back is None, "reasons need their level", where)
    invariant(task.token <= task.mod_revision, "token is a past revision", where)
    invariant(task.since_ms <= state.now_ms, "state was entered in the past", where)
    queue = state.queues.get(task.queue)
    invariant(queue is not None, "queue of a task exists", where)
    if queue is not None:
        invariant(_is_indexed(state, queue, task), "task is in the index of its state", where)
        if task.idempotency_key:
            known = queue.known_keys.get(task.idempotency_key)
            invariant(known == task.serial, "idempotency key names its task", where)
    if task.dies_at_ms and not task.finished:
        lives = state.ctx.behind or task.dies_at_ms > state.now_ms
        invariant(lives, "total time-out is not over", where)
    if task.state is TaskState.READY and options.schedule_to_start_timeout_ms:
        starts_by_ms = task.since_ms + options.schedule_to_start_timeout_ms
        waits = state.ctx.behind or starts_by_ms > state.now_ms or is_kept_from_workers(task)
        invariant(waits, "schedule-to-start time-out is not over", where)
    invariant(task.wait is None or not task.finished, "a finished task waits for nothing", where)
    invariant(0 <= task.overloads <= MAX_OVERLOADS, "overloads are bounded", where)
    invariant(
        task.spending is None or state.level >= CHARGES_LEVEL, "reports need their level", where
    )
    if state.level < RETRY_RULES_LEVEL:
        new = options.schedule_to_start_timeout_ms or options.retry_jitter_permille
        plain = not (new or options.on_exhausted or task.overloads)
        invariant(plain, "options of retries need their level", where)
    if task.state is TaskState.SCHEDULED:
        _check_scheduled(state, task)
    elif task.state is TaskState.SUSPENDED:
        _check_suspended(state, task)
    elif is_compact(state.task_tables, task) or (task.finished and _has_owner(task)):
        armed = state.ctx.timers.deadline_of(TASK_TIMER, task.serial)
        invariant(armed is None, "a line, a workflow or a parent forgets a task", where)
        compact = task.state is not TaskState.COMPLETED or not task.payload or task.journal_size > 0
        invariant(compact, "completed task is compact", where)
    elif task.finished:
        armed = state.ctx.timers.deadline_of(TASK_TIMER, task.serial)
        due = purged_at_ms(task)
        invariant(armed == due, "retention timer", (where, armed))
        kept = state.ctx.behind or due > state.now_ms
        invariant(kept, "retention is not over", where)


def _has_owner(task: Task) -> bool:
    return task.kept or task.flow is not None or blocks_key(task)


def _check_scheduled(state: State, task: Task) -> None:
    calendar = task.options.not_before_unix_ms
    if task.ready_at_ms:
        armed = state.ctx.timers.deadline_of(TASK_TIMER, task.serial)
        in_time = armed is not None and armed <= task.ready_at_ms
        invariant(in_time, "scheduled task has a timer", (task.task_id, armed))
        waits = state.ctx.behind or (armed or 0) > state.now_ms
        invariant(waits, "scheduled task is not ready", (task.task_id, armed))
    else:
        armed = state.ctx.wall_timers.deadline_of(TASK_TIMER, task.serial)
        invariant(armed == calendar > 0, "task waits for its calendar time", (task.task_id, armed))


def _check_suspended(state: State, task: Task) -> None:
    wait, where = task.wait, task.task_id
    if task.parked:
        armed = state.ctx.timers.deadline_of(TASK_TIMER, task.serial)
        awaits_turn = state.task_tables.family.controls.awaits_turn(task.serial)
        ends = [at for at in (task.ready_at_ms if awaits_turn else 0, task.dies_at_ms) if at]
        invariant(armed == min(ends, default=None), "timer of a parked task", (where, armed))
        return
    invariant(wait is not None and task.last_attempt is not None, "a suspended task waits", where)
    if wait is not None:
        invariant(bool(wait.names or wait.ends_at_ms), "a wait can end", where)
        invariant(wait.ends_at_ms == task.ready_at_ms, "end of a wait", where)
        armed = state.ctx.timers.deadline_of(TASK_TIMER, task.serial)
        ends = [at for at in (wait.ends_at_ms, task.dies_at_ms) if at]
        invariant(armed == min(ends, default=None), "timer of a wait", (where, armed))
        waits = state.ctx.behind or armed is None or armed > state.now_ms
        invariant(waits, "a wait is not over", (where, armed))


def _check_lease(state: State, task: Task) -> None:
    lease = task.lease
    where = (task.task_id, task.state, lease)
    invariant((lease is not None) == (task.state is TaskState.CLAIMED), "lease = claimed", where)
    if lease is None:
        return
    session = state.sessions.get(lease.session_id)
    held = session is not None and task.serial in held_by(session, TASK)
    invariant(held, "claimed task is held by an open session", where)
    within = session is not None and session.namespace == task.queue[0]
    invariant(within, "tasks of a session are in its namespace", where)
    ends = [lease.expires_at_ms, lease.attempt_ends_at_ms, lease.progress_due_at_ms]
    deadline = min(at for at in [*ends, task.dies_at_ms] if at)
    invariant(state.ctx.behind or deadline > state.now_ms, "lease is not over", where)
    armed = state.ctx.timers.deadline_of(TASK_TIMER, task.serial)
    invariant(armed == deadline, "lease timer", (where, armed))
    invariant(task.attempt > 0 and task.token > 0, "a claim is an attempt", where)
    uses = lease.uses or {}
    invariant(len(uses) <= state.limits.max_limit_uses, "uses of limits are bounded", where)
    own = all(task.token < use.since <= task.mod_revision for use in uses.values())
    invariant(own, "limits were taken under this lease", where)


def _is_indexed(state: State, queue: Queue, task: Task) -> bool:
    indexes: dict[TaskState, Any] = {
        TaskState.SCHEDULED: queue.scheduled,
        TaskState.SUSPENDED: queue.suspended,
        TaskState.CLAIMED: queue.claimed,
        TaskState.COMPLETED: queue.completed,
        TaskState.DEAD: queue.dead,
        TaskState.CANCELLED: queue.cancelled,
    }
    if task.state is TaskState.READY:
        return is_in_views(queue, task, gates_for(state.task_tables.scheduling, task))
    return task.serial in indexes[task.state]


def _check_queue(state: State, queue: Queue) -> None:
    own = [task for task in state.tasks.values() if task.queue == queue.name]
    indexes: list[Sized] = [queue.ready, queue.scheduled, queue.suspended, queue.claimed]
    indexes += [queue.completed, queue.dead, queue.cancelled]
    invariant(sum(map(len, indexes)) == len(own), "every index entry has its task", queue.name)
    ready = [task for task in own if task.state is TaskState.READY]
    uneven = sum(1 for task in ready if rank_of(queue, task) != task.serial)
    invariant(uneven == queue.ready_uneven, "count of priorities", (queue.name, uneven))
    for backlog in (queue.ready, *queue.ready.views):
        _check_classes(queue, backlog)
    for view in queue.ready.views:
        complete = queue.reorder is not None or len(view) == len(ready)
        invariant(complete, "every view has every task", queue.name)
    keyed = sum(1 for task in own if task.idempotency_key) + queue.stones
    invariant(keyed == len(queue.known_keys), "every key has its task", queue.name)
    _check_concurrency_keys(queue, own)
    _check_holders(state, queue, own)
    invariant(queue.unfinished <= queue.submitted_total, "submitted total", queue.name)
    invariant(len(queue.completed) <= queue.completed_total, "completed total", queue.name)
    invariant(len(queue.dead) <= queue.dead_total, "dead total", queue.name)
    invariant(len(queue.cancelled) <= queue.cancelled_total, "cancelled total", queue.name)


def _check_classes(queue: Queue, backlog: Backlog) -> None:
    """Claims look at the first task of all plain classes, and at every other class, unless it is
    pinned to another worker."""
    plain, special, pinned = [], [], 0
    for key, one in backlog.classes.items():
        lanes = list(one.lanes.values())
        if key[1] is None and [lane.key for lane in lanes] == [PLAIN_LANE]:
            plain += [lane.ranks.first() for lane in lanes if lane is not backlog.only]
        elif one.pins is not None:
            pinned += 1
            invariant(key in one.pins, "a pinned class is known", key)
        else:
            special.append(key)
    invariant(sorted(plain) == list(backlog.heads), "first tasks of plain classes", queue.name)
    invariant(set(special) == set(backlog.special), "classes that are not plain", special)
    if backlog is queue.ready or queue.reorder is None:  # an unfinished view shares all the pins
        invariant(pinned == len(backlog.pins or ()), "pinned classes", (queue.name, pinned))
    counted = backlog.special.keys() <= queue.keyed.kinds.keys()
    invariant(counted, "classes that are not plain are bounded", queue.name)
    for one in backlog.special.values():
        _check_order(queue, backlog, one)


def _check_order(queue: Queue, backlog: Backlog, one: SchedulingClass) -> None:
    """The next task of a class is the first of the lanes that are open."""
    places = []
    for lane in one.lanes.values():
        if lane.room():
            rank = lane.ranks.first()
            passed = 0 if backlog.tenants is None else backlog.tenants.passed(lane.key[0])
            places.append((rank >> MAJOR_SHIFT, passed, rank))
    found = (backlog.next_in(one), backlog.takeable_in(one) > 0, backlog.blocked_in(one) >= 0)
    wanted = (min(places, default=None), len(places) > 0, True)
    invariant(found == wanted, "order of a class", (queue.name, one.name, found, wanted))


def _check_holders(state: State, queue: Queue, own: list[Task]) -> None:
    """The holders of exclusive keys are unfinished, and are counted."""
    holders: dict[str, tuple[int, ...]] = {}
    for task in sorted(filter(is_holder, own), key=lambda one: one.serial):
        assert task.needs is not None
        invariant(task.keeps_locks, "a finished or resting task holds no key", task.serial)
        key = task.needs.concurrency_key
        holders[key] = (*holders.get(key, ()), task.serial)
    indexed = {
        at[1]: one for at, one in state.task_tables.key_holders.items() if at[0] == queue.name
    }
    invariant(indexed == holders, "holders of exclusive keys", (indexed, holders))
    for key, serials in holders.items():
        invariant(queue.ready.keys[hold_name(key)].running == len(serials), "holders count", key)


def _check_released_keys(state: State) -> None:
    tables = state.task_tables
    for serial in tables.released_keys:
        invariant(serial in tables.tasks, "the task of a released key exists", serial)
    indexed = tables.former_holders
    invariant(indexed == former_holders(tables), "former holders of exclusive keys", indexed)


def _check_concurrency_keys(queue: Queue, own: list[Task]) -> None:
    """The unfinished tasks with needs, and those of each concurrency key, are known."""
    counted = KeyedTasks()
    for task in own:
        if task.needs is not None and not task.finished:
            runs = task.state is TaskState.CLAIMED or keeps_key(task)
            counted.enter(task.type, indexed_needs(task, task.needs), task.serial, runs=runs)
        if task.needs is not None and is_in_line(task):
            waits = task.needs.waits_turn
            counted.lines.add(line_name(task.needs), task.serial, waits=waits)
            invariant(not waits or task.lease is None, "a task runs only in its turn", task.serial)
    lines = queue.keyed.lines.entries()
    invariant(counted.lines.entries() == lines, "lines of ordered keys", lines)
    invariant(all(holders for holders, _ in lines.values()), "every line has a holder", lines)
    invariant(counted.kinds == queue.keyed.kinds, "kinds of tasks with needs", queue.keyed.kinds)
    for name in ("running", "waiting"):
        known, wanted = [
            {
                (kind, key): list(serials)
                for kind, keys in getattr(one, name).items()
                for key, serials in keys.items()
            }
            for one in (queue.keyed, counted)
        ]
        invariant(known == wanted, f"{name} tasks of concurrency keys", (known, wanted))


def _check_retries(state: State) -> None:
    for name, one in state.task_tables.retries.items():
        queue = state.queues.get(name)
        invariant(name == one.queue and queue is not None, "retries of a queue", one)
        invariant(one.rate is not None or one.paused_by > 0, "a record says something", one)
        paused = queue is not None and (queue.paused or not one.paused_by)
        invariant(paused, "a queue that a task has paused is paused", one)


def _check_gangs(state: State) -> None:
    """All tasks of a gang begin in the same entry."""
    begun: dict[int, set[bool]] = {}
    for task in state.tasks.values():
        demands = None if task.needs is None else task.needs.demands
        if demands is not None and demands.gang and not (task.finished and not task.token):
            begun.setdefault(demands.gang, set()).add(task.token > 0)
    for gang, found in begun.items():
        invariant(len(found) == 1, "a gang begins as a whole", gang)


def _check_finished(state: State) -> None:
    finished = [
        task
        for task in state.tasks.values()
        if task.finished and task.flow is None and not is_compact(state.task_tables, task)
    ]
    by_end = [task.serial for task in sorted(finished, key=lambda task: task.mod_revision)]
    invariant(by_end == list(state.finished), "finished tasks are in order of their end", by_end)
    limit = state.limits.max_finished_tasks
    invariant(state.level > 0 or len(by_end) <= limit, "finished tasks are bounded", len(by_end))


def _check_retained(state: State, queue: Queue) -> None:
    """The lines of a queue hold exactly its compact tasks and its tombstones, in order."""
    rows = [serial for line in queue.retained.values() for serial in line.rows]
    stones = [serial for line in queue.retained.values() for serial in line.stones]
    compact = [s for s in queue.completed if is_compact(state.task_tables, state.tasks[s])]
    of_flows = {serial for serial in compact if state.tasks[serial].flow is not None}
    of_parents = {serial for serial in compact if state.tasks[serial].kept}
    in_lines = sorted(set(compact) - of_flows - of_parents)
    invariant(queue.kept_by_parents == len(of_parents), "tasks kept by parents", queue.name)
    invariant(sorted(rows) == in_lines, "lines hold the compact tasks", (queue.name, rows))
    invariant(queue.kept_by_flows == len(of_flows), "tasks kept by workflows", queue.name)
    own = [stone for stone in state.tombstones.values() if stone.queue == queue.name]
    guaranteed = [stone.serial for stone in own if not stone.extended]
    invariant(sorted(stones) == guaranteed, "lines hold the tombstones", (queue.name, stones))
    invariant(queue.stones == len(own), "count of tombstones", queue.name)
    for stone in own:
        known, where = queue.known_keys.get(stone.idempotency_key), (queue.name, stone.serial)
        invariant(known == stone.serial, "idempotency key names its tombstone", where)
        invariant(stone.serial not in state.tasks, "only the forgotten have tombstones", where)
    for retention_ms, line in queue.retained.items():
        _check_line(state, queue, retention_ms, line)
    size = sum(state.tasks[serial].size for serial in rows)
    invariant(size == queue.completed_size, "bytes of completed tasks", (queue.name, size))


def _check_line(state: State, queue: Queue, retention_ms: int, line: Retained) -> None:
    where = (queue.name, retention_ms)
    tasks = [state.tasks[serial] for serial in line.rows]
    stones = [state.tombstones[serial] for serial in line.stones]
    same = all(task.options.retention_ms == retention_ms for task in tasks)
    same = same and all(stone.retention_ms == retention_ms for stone in stones)
    invariant(same, "line of one retention", where)
    ends = [task.mod_revision for task in tasks]
    invariant(ends == sorted(ends), "completed tasks are in order of their end", where)
    ends = [stone.ended_revision for stone in stones]
    invariant(ends == sorted(ends), "tombstones are in order of the end of their tasks", where)
    due = [task.since_ms + kept_ms(task) for task in tasks[:1]]
    due += [stone_ends_ms(stone) for stone in stones[:1]]
    armed = state.task_tables.retention_timers.deadline_of(RETENTION_TIMER, where)
    invariant(bool(due) and armed == min(due), "timer of a line", (where, armed))
    invariant(state.ctx.behind or min(due) > state.now_ms, "retention of a line is not over", where)


def _check_account(state: State) -> None:
    """The account of bytes is what a recount gives."""
    sizes = {name: queue.cached_size for name, queue in state.queues.items()}
    for task in state.tasks.values():
        size = task_size(task, compact=is_compact(state.task_tables, task))
        invariant(size == task.size, "bytes of a task", (task.serial, size, task.size))
        sizes[task.queue] += size
    for stone in state.tombstones.values():
        sizes[stone.queue] += tombstone_size(stone)
    for name, queue in state.queues.items():
        invariant(queue.size == sizes[name], "bytes of a queue", (name, sizes[name], queue.size))
    whole = sum(sizes.values())
    invariant(
        state.task_tables.tasks_size == whole,
        "bytes of all queues",
        (whole, state.task_tables.tasks_size),
    )
    _check_namespaces(state, sizes)


def _check_namespaces(state: State, sizes: dict[Name, int]) -> None:
    """What is counted for namespaces is what their queues have."""
    tables = state.task_tables
    found: dict[str, tuple[int, int]] = {}
    for name, size in sizes.items():
        tasks, before = found.get(name[0], (0, 0))
        found[name[0]] = (tasks + kept_tasks(state.queues[name]), before + size)
    for namespace, taken in found.items():
        counted = tuple(taken_by_tasks(tables, namespace))
        invariant(counted == taken, "use of a namespace", (namespace, counted, taken))
    others = found.keys() - {DEFAULT_NAMESPACE}
    invariant(others == tables.uses.keys(), "namespaces with queues", (others, tables.uses))


class Marks(NamedTuple):
    """What `check_step` needs to remember of an earlier state."""

    tasks: dict[int, tuple[TaskState, int, int, Value]]
    queues: dict[int, Name]  # of the tasks
    totals: dict[Name, tuple[int, ...]]
    kept: frozenset[int]  # for their parents


def mark(state: State) -> Marks:
    """Return the marks of a state. This visits every task."""
    return Marks(
        {t.serial: (t.state, t.mod_revision, t.token, t.result) for t in state.tasks.values()},
        {t.serial: t.queue for t in state.tasks.values()},
        {q.name: _totals(q) for q in state.queues.values()},
        frozenset([t.serial for t in state.tasks.values() if t.kept]),
    )


def check_step(before: Marks, after: Marks) -> None:
    """Raise InvariantViolation for an impossible step."""
    for serial, (was, mod, token, result) in before.tasks.items():
        if serial not in after.tasks:
            continue
        now_is, now_mod, now_token, now_result = after.tasks[serial]
        where = (serial, was, now_is)
        invariant(mod <= now_mod, "task revision does not go back", where)
        invariant(token <= now_token, "task token does not go back", where)
        invariant((was is now_is) or mod < now_mod, "a transition takes a revision", where)
        possible = now_is is was or now_is in REACHABLE[was]
        invariant(possible, "a task takes the ways there are", where)
        if was is TaskState.COMPLETED:
            released = serial in before.kept and serial not in after.kept  # takes a revision
            same = same_content(now_result, result) and (now_mod == mod or released)
            invariant(same, "a completed task does not change", where)
    lasting = {before.queues[serial] for serial in before.tasks.keys() & after.tasks.keys()}
    for name, totals in before.totals.items():
        if name not in lasting:
            continue  # the queue may have been deleted, and made anew
        grown = all(a <= b for a, b in zip(totals, after.totals[name], strict=True))
        invariant(grown, "queue totals do not decrease", name)


def _totals(queue: Queue) -> tuple[int, ...]:
    return (
        queue.submitted_total,
        queue.completed_total,
        queue.dead_total,
        queue.cancelled_total,
        queue.lost_leases_total,
        queue.retried_total,
    )
