"""Debounce: a new task waits for a quiet period, and supersedes those of its burst that still wait.

A *burst* is the unclaimed, debounced tasks with one concurrency key, type, fairness key, user and
`tenant` label. A task stores what is left of the burst's maximum wait, so its successor needs no
other state."""

from __future__ import annotations

from itertools import islice
from typing import Final

from coord.core.base.context import Context
from coord.core.base.levels import TENANT_LABEL_LEVEL
from coord.core.base.values import key_of
from coord.core.tasks.causes import Cause, note_cause
from coord.core.tasks.labels import TENANT_LABEL
from coord.core.tasks.lifecycle.ending import cancel
from coord.core.tasks.queues.indexes import burst_name
from coord.core.tasks.queues.records import Queue
from coord.core.tasks.records import Task
from coord.core.tasks.tables import TaskTables

_MAX_HOPS: Final = 16


def join_burst(
    ctx: Context, tables: TaskTables, queue: Queue, task: Task, at_most: int
) -> list[int]:
    """Set the delay of a new task, and return the tasks that it supersedes. The first one that is
    due stays, or steady submits would keep sending the work to the back of a busy queue. A task
    that has received a signal stays too, because the signal would be lost with it."""
    assert task.needs is not None
    user = _submitter_of(ctx, task)
    burst = queue.keyed.bursts.get(burst_name(task.type, task.needs, user), ())
    older = [one for one in islice(burst, at_most + 1) if one < task.serial]
    older = [one for one in older if not tables.tasks[one].journal_size]
    if older and tables.tasks[older[0]].ready_at_ms <= ctx.now_ms:
        del older[0]
    quiet_ms, left_ms = task.options.debounce_ms, task.options.debounce_max_wait_ms
    for serial in older:
        old = tables.tasks[serial]
        if old.options.debounce_max_wait_ms:
            rest_ms = max(1, old.submitted_ms + old.options.debounce_max_wait_ms - ctx.now_ms)
            left_ms = min(left_ms or rest_ms, rest_ms)
    delay_ms = min(quiet_ms, left_ms or quiet_ms)
    task.options = task.options._replace(
        delay_ms=delay_ms, debounce_max_wait_ms=left_ms, debounce_user=user
    )
    return older


def _submitter_of(ctx: Context, task: Task) -> int:
    """Return the number that separates the bursts of users, and of the tenants that one user
    submits for: the revision that created the user, or a 63-bit hash of it and the tenant."""
    user = task.options.debounce_user if ctx.caller is None else ctx.caller.since
    tenant = dict(task.labels).get(TENANT_LABEL) if ctx.level >= TENANT_LABEL_LEVEL else None
    if not tenant:
        return user
    return int.from_bytes(key_of(f"{user}/{tenant}".encode())[:8], "big") >> 1


def supersede(ctx: Context, tables: TaskTables, queue: Queue, older: list[int], by: int) -> None:
    """Cancel the tasks that `join_burst` has returned, unless the key's strategy already has."""
    for serial in older:
        if not tables.tasks[serial].finished:
            old = tables.tasks.edit(serial)
            note_cause(ctx, old, Cause.MADE_WAY, by)
            cancel(ctx, tables, queue, old)


def merged_into(tables: TaskTables, task: Task | None, hops: int = _MAX_HOPS) -> str:
    """Return the ID of a later task that runs in this one's place, or "". It skips some that were
    replaced in turn, which saves the caller round trips. All of them are in one queue."""
    if task is None or task.cause is None:
        return ""
    last, burst = task, _burst_of(task)
    for _ in range(hops):
        if not last.finished or last.token or last.cause is None or last.cause[0] != Cause.MADE_WAY:
            break
        newer = tables.tasks.get(last.cause[1])
        if newer is None or not burst or _burst_of(newer) != burst:
            break  # a key's strategy also cancels tasks of other types, tenants and users
        last = newer
    return "" if last is task else last.task_id


def _burst_of(task: Task) -> str:
    if task.needs is None or not task.options.debounce_ms:
        return ""
    return burst_name(task.type, task.needs, task.options.debounce_user)
