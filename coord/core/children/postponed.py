"""Whether the work below an ended run is *postponed*: none of it can continue before a deadline.

The run's cleanups wait for that work, so a key, schedule or lock gains nothing by waiting for them.
Every descendant counts, because one that is still working may cancel a delayed one."""

from __future__ import annotations

from itertools import islice
from typing import Final

from coord.core.base.context import Context
from coord.core.children.state import ChildTables
from coord.core.locks.blocks import MAX_WAIT_MS
from coord.core.tasks.family import child_in_signal
from coord.core.tasks.records import Task
from coord.core.tasks.states import SCHEDULED, SUSPENDED

_MAX_EXAMINED: Final = 64  # descendants


def is_postponed(ctx: Context, tables: ChildTables, run: int, until_ms: int) -> bool:
    """Return whether a descendant is delayed until then, and nothing else can continue earlier.
    The search is depth first, so that it reaches the tasks that do the work within its limit."""
    controls, is_delayed, stack = tables.family.controls, False, [run]
    for examined in range(_MAX_EXAMINED):
        if not stack:
            break
        serial = stack.pop()
        task = tables.tasks.tasks.get(serial)
        if serial in tables.tasks.locks.blocks.stopping:
            return False
        if 0 < (controls.exiting.get(serial) or 0) < until_ms:  # that cancels its children
            return False
        below = controls.active.index.between((serial, 0), (serial + 1, 0))
        children = [child for _, child in islice(below, _MAX_EXAMINED - examined)]
        stack += reversed(children)
        if not tables.is_unfinished(serial):
            if not children:  # its review is due, and may start a cleanup
                return False
        elif task is None or 0 < task.dies_at_ms < until_ms:
            return False
        elif _is_delayed(ctx, tables, task, until_ms):
            is_delayed = True
        elif not (children and _awaits_children(task, until_ms)):
            return False
    return is_delayed


def _is_delayed(ctx: Context, tables: ChildTables, task: Task, until_ms: int) -> bool:
    """A task that has begun counts only during a long sleep or backoff, and a cleanup not even
    then. Their waits must expire instead, so that the run reports a `stop_error`."""
    if task.state is not SCHEDULED and _signals_of(task) != ():
        return False
    if not task.token:
        not_before_ms = ctx.now_ms + task.options.not_before_unix_ms - ctx.wall_ms
        return max(task.ready_at_ms, not_before_ms) >= until_ms
    is_long = task.ready_at_ms >= max(until_ms, task.since_ms + MAX_WAIT_MS)
    return is_long and not tables.family.is_cleanup(task.serial)


def _awaits_children(task: Task, until_ms: int) -> bool:
    signals = _signals_of(task)
    if not signals or 0 < task.ready_at_ms < until_ms:
        return False
    return all(map(child_in_signal, signals))


def _signals_of(task: Task) -> tuple[str, ...] | None:
    """Return the signals for which a handler has suspended its task; None if it has not."""
    if task.state is not SUSPENDED or task.parked or task.wait is None:
        return None
    return task.wait.names
