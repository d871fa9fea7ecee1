"""The time between two attempts, and what happens when no attempt is left.

A failed attempt is retried after its backoff, or after the delay that its worker asks for. Two
mechanisms keep retries from overloading what has just failed. *Jitter* lengthens each wait by an
amount that differs between tasks and is the same on every node. A *retry budget* limits a queue's
retries per minute: a retry beyond it waits for its turn before its backoff starts. So no retry is
lost, and an outage is followed by a steady stream instead of a storm."""

from __future__ import annotations

from typing import Final
from zlib import crc32

from coord.core.base.context import Context
from coord.core.base.levels import EXACT_RATES_LEVEL, LOST_LEASES_LEVEL, RETRY_RULES_LEVEL
from coord.core.base.names import Name
from coord.core.scheduling.limits import rates
from coord.core.tasks.attempts.reservations import end_attempt
from coord.core.tasks.events import Change
from coord.core.tasks.lifecycle.ending import end
from coord.core.tasks.queues.records import Queue, QueueRetries
from coord.core.tasks.records import Task
from coord.core.tasks.spec import OnExhausted
from coord.core.tasks.states import DEAD
from coord.core.tasks.tables import TaskTables
from coord.core.tasks.transitions import requeue

_DEFAULT_JITTER_PERMILLE: Final = 200
MAX_OVERLOADS: Final = 100
"""Attempts of a task that do not count because what they called was overloaded."""

DEFAULT_MAX_LOST_LEASES: Final = 10
_RETURN_WINDOW_MS: Final = 500
_MAX_RETURN_WINDOW_MS: Final = 60_000

_MINUTE_MS: Final = 60_000
_BURST_PART: Final = 10  # of the retries of a minute, so many parts may come at once
_PAUSE: Final = int(OnExhausted.PAUSE)


def end_failed_attempt(
    ctx: Context,
    tables: TaskTables,
    task: Task,
    retryable: bool,
    retry_after_ms: int | None,
) -> None:
    """Retry a task after its backoff, or end it if it may not be retried."""
    queue = tables.queues.edit(task.queue)
    end_attempt(ctx, task)
    if not retryable:
        end(ctx, tables, queue, task, DEAD)
    elif task.attempt >= attempts_allowed(ctx.level, task):
        give_up(ctx, tables, queue, task)
    else:
        _retry(ctx, tables, queue, task, retry_after_ms)


def attempts_allowed(level: int, task: Task) -> int:
    """Return how many attempts a task may have, as far as is known. From LOST_LEASES_LEVEL on,
    attempts that lost their lease are added, because they have a limit of their own. From
    RETRY_RULES_LEVEL on, so are those that met an overload."""
    most = task.options.max_attempts
    return most + task.lost_leases + task.overloads if level >= LOST_LEASES_LEVEL else most


def lost_leases_allowed(task: Task) -> int:
    """Return the number of lost leases at which a task is dead."""
    options = task.options
    return options.max_lost_leases or max(DEFAULT_MAX_LOST_LEASES, options.max_attempts)


def return_delay_ms(serial: int, lost_leases: int) -> int:
    """Return the delay before a task returns whose worker was lost.

    It lies in a window that doubles with each loss, so that the tasks of one dead worker neither
    return at the same moment nor meet again."""
    window_ms = min(_RETURN_WINDOW_MS << min(lost_leases - 1, 16), _MAX_RETURN_WINDOW_MS)
    return crc32(f"{serial}:{lost_leases}".encode()) % window_ms


def _retry(
    ctx: Context, tables: TaskTables, queue: Queue, task: Task, retry_after_ms: int | None
) -> None:
    """Put a task whose attempt has failed back in its queue. `queue` and `task` come from
    `edit`."""
    delay_ms = _backoff_ms(task) if retry_after_ms is None else retry_after_ms
    if ctx.level >= RETRY_RULES_LEVEL:
        delay_ms += _jitter_ms(task, delay_ms)
        if len(tables.retries):
            delay_ms += _turn_in_ms(ctx, tables, queue.name)
    try_again(ctx, tables, queue, task, delay_ms)


def try_again(ctx: Context, tables: TaskTables, queue: Queue, task: Task, delay_ms: int) -> None:
    """Count a failed attempt as a retry, and return the task to its queue."""
    queue.retried_total += 1
    if task.flow is not None:
        tables.flows.attempt_failed(ctx, task)
    requeue(ctx, tables, queue, task, delay_ms)


def _backoff_ms(task: Task) -> int:
    """Return the wait after attempt n: initial * multiplier^(n-1), up to the maximum."""
    options = task.options
    delay_ms = options.backoff_initial_ms
    for _ in range(task.attempt - 1):
        longer_ms = delay_ms * options.backoff_multiplier_permille // 1_000
        if longer_ms == delay_ms or delay_ms >= options.backoff_max_ms:
            break
        delay_ms = longer_ms
    return min(delay_ms, options.backoff_max_ms)


def _jitter_ms(task: Task, delay_ms: int) -> int:
    """Jitter only lengthens a wait, so no task returns earlier than was asked."""
    permille = task.options.retry_jitter_permille or _DEFAULT_JITTER_PERMILLE
    most_ms = delay_ms * permille // 1_000
    return crc32(f"{task.serial}:{task.attempt}".encode()) % (most_ms + 1) if most_ms else 0


def _turn_in_ms(ctx: Context, tables: TaskTables, name: Name) -> int:
    """Take the next retry of the budget of a queue; return how long it is until then."""
    known = tables.retries.get(name)
    if known is None or known.rate is None:
        return 0
    turn_in_ms = rates.opens_at_ms(known.rate, ctx.now_ms, 1) - ctx.now_ms
    if turn_in_ms >= ctx.limits.max_duration_ms:
        return ctx.limits.max_duration_ms
    tables.retries.edit(name)
    rates.take(known.rate, ctx.now_ms, 1)
    return turn_in_ms


def give_up(ctx: Context, tables: TaskTables, queue: Queue, task: Task) -> None:
    """End a task whose attempts or lost leases are used up; or pause its queue, where it keeps its
    place and has fresh attempts. `queue` and `task` come from `edit`."""
    if task.options.on_exhausted != _PAUSE:
        end(ctx, tables, queue, task, DEAD)
        return
    if not queue.paused:
        queue.paused = True
        tables.live_waits.announce_pause(ctx)
        _retries_for_edit(tables, queue.name).paused_by = task.serial
        tables.events.note(Change.PAUSED, task)
    try_again(ctx, tables, queue, task, 0)
    task.attempt = 0
    task.lost_leases = 0
    task.overloads = 0


def _retries_for_edit(tables: TaskTables, name: Name) -> QueueRetries:
    """Return a queue's retry record for editing, and create it if necessary."""
    if name not in tables.retries:
        tables.retries.insert(name, QueueRetries(name))
    return tables.retries.edit(name)


def set_retries_per_minute(ctx: Context, tables: TaskTables, name: Name, count: int) -> None:
    """Limit the retries of a queue, for attempts that fail from now on. 0 means no limit."""
    one = _retries_for_edit(tables, name)
    if count:
        burst = max(1, count // _BURST_PART)
        exact = ctx.level >= EXACT_RATES_LEVEL
        one.rate = rates.changed(one.rate, ctx.now_ms, count, _MINUTE_MS, burst, exact=exact)
    else:
        one.rate = None
    _drop_if_idle(tables, one)


def note_resumed(tables: TaskTables, name: Name) -> None:
    """Record that no task keeps the queue paused."""
    if name in tables.retries:
        one = tables.retries.edit(name)
        one.paused_by = 0
        _drop_if_idle(tables, one)


def forget_retries(tables: TaskTables, name: Name) -> None:
    """Remove the retry record of a deleted queue."""
    if name in tables.retries:
        tables.retries.remove(name)


def _drop_if_idle(tables: TaskTables, one: QueueRetries) -> None:
    if one.rate is None and not one.paused_by:
        tables.retries.remove(one.queue)
