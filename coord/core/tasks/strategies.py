"""The strategies of concurrency keys, decided when a task is submitted.

A key is *in use* while as many of its tasks are unfinished as may run at a time, whether they run
or wait. Then a new task waits, is cancelled, or has the oldest one cancelled. With `REPLACE`, it
takes the place of all that wait, whether the key is in use or not. Tasks that come back later
(retries, lost leases, redrives) only ever wait. For ordered keys, see `coord.core.tasks.turns`."""

from __future__ import annotations

from itertools import islice
from typing import Final

from coord.core.base.context import Context
from coord.core.scheduling.needs import ORDERED, Needs, Strategy
from coord.core.tasks.causes import Cause, note_cause
from coord.core.tasks.records import Queue, Task
from coord.core.tasks.states import CANCELLED
from coord.core.tasks.tables import TaskTables
from coord.core.tasks.transitions import cancel, enter_finished, wait_or_ready
from coord.core.tasks.turns import join_line

MAX_REPLACED: Final = 500  # by the tasks of one request together, or one by each
_CANCEL_NEWEST: Final = int(Strategy.CANCEL_NEWEST)
_CANCEL_OLDEST: Final = int(Strategy.CANCEL_OLDEST)
_REPLACE: Final = int(Strategy.REPLACE)


def replaced_by_each(submitted: int) -> int:
    """Return how many waiting tasks each task of a request may replace."""
    return max(1, MAX_REPLACED // submitted)


def enter_by_strategy(
    ctx: Context,
    tables: TaskTables,
    queue: Queue,
    task: Task,
    needs: Needs,
    ready_at_ms: int,
    replaced: int,
) -> None:
    """Put a new task in its queue and cancel what makes way for it, or cancel the new one.
    `replaced`: so many waiting tasks at most, the oldest first."""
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
