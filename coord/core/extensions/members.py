"""The members of an extended run: its tasks and children, once nothing else would keep them."""

from __future__ import annotations

from bisect import bisect_right
from itertools import chain, islice
from typing import Final

from coord.core.base.context import Context
from coord.core.children.jobs import release_child
from coord.core.children.state import ChildTables
from coord.core.tasks.attempts.leases import expire_task
from coord.core.tasks.extensions import RETENTION_TIMER, Extension
from coord.core.tasks.lifecycle.ending import unblock_key
from coord.core.tasks.queues.turns import blocks_key
from coord.core.tasks.retention import (
    KEY_MS,
    RESULT_MS,
    extend_key,
    forget_completed,
    kept_ms,
    key_outlasts,
    task_extension,
)
from coord.core.tasks.states import COMPLETED
from coord.core.workflows.evaluation.engine import workflow_due
from coord.core.workflows.lifecycle import keys
from coord.core.workflows.lifecycle.extending import workflow_extension
from coord.core.workflows.lifecycle.transitions import due_of, has_pending_handlers
from coord.core.workflows.state.records import TERMINAL, WORKFLOW_TIMER

_MIN_RESCAN_MS: Final = 60_000


def scan(ctx: Context, tables: ChildTables, owner: int, at_most: int) -> int:
    """Continue the scan for the members of a run, and return how many runs it has examined."""
    extensions = tables.tasks.extensions
    row = extensions.rows.edit(owner)
    serials = _kept_for(tables, owner, row.scanned, at_most)
    for serial in serials:
        if serial in extensions.rows:
            continue
        _stop_blocking(ctx, tables, serial)
        member = _as_member(tables, serial, row.since_ms)
        if member is not None and member.since_ms <= ctx.now_ms:
            member.owner = owner
            extensions.add(serial, member)
        else:
            at_ms = ctx.now_ms + RESULT_MS if member is None else member.since_ms
            row.rescan_ms = min(row.rescan_ms or at_ms, at_ms)
    if len(serials) == at_most:
        row.scanned = serials[-1]
    else:
        row.scan_ms = row.rescan_ms and max(row.rescan_ms, ctx.now_ms + _MIN_RESCAN_MS)
        row.scanned = row.rescan_ms = 0
    if row.scan_ms:
        extensions.scans.arm(RETENTION_TIMER, owner, row.scan_ms)
    return len(serials)


def _kept_for(tables: ChildTables, owner: int, after: int, at_most: int) -> list[int]:
    """Return the next serials of the runs that a task or workflow may keep."""
    workflow = tables.flows.workflows.get(owner)
    if workflow is None:
        children = tables.family.children.get(owner)
        later = () if children is None else children.between(after + 1)
        return list(islice(filter(lambda one: tables.family.links[one].kept, later), at_most))
    made = islice(workflow.made, bisect_right(workflow.made, after), None)
    serials = list(islice(filter(lambda one: one in tables.tasks.tasks, made), at_most))
    serials += [one for one in chain(*(workflow.undoable or {}).values()) if one > after]
    return sorted(serials)[:at_most]


def _stop_blocking(ctx: Context, tables: ChildTables, serial: int) -> None:
    """A dead task blocks its ordered key only for the retention period of its workflow."""
    tasks = tables.tasks
    task = tasks.tasks.get(serial)
    if task is not None and task.flow is not None and blocks_key(task):
        unblock_key(ctx, tasks, tasks.queues.edit(task.queue), tasks.tasks.edit(serial))


def _as_member(tables: ChildTables, serial: int, released_ms: int) -> Extension | None:
    """Return the row of a run whose owner would have been purged at `released_ms`, or None if its
    own retention period has not begun."""
    task = tables.tasks.tasks.get(serial)
    if task is None:
        workflow = tables.flows.workflows[serial]
        is_busy = workflow.state not in TERMINAL or has_pending_handlers(workflow)
        if is_busy or keys.blocks_key(workflow):
            return None
        since_ms = max(released_ms, workflow.ended_ms + workflow.retention_ms)
        return workflow_extension(tables.flows, workflow, since_ms)
    if not task.finished or blocks_key(task):
        return None
    if task.flow is not None:
        return task_extension(tables.tasks, task, released_ms)
    if task.state is COMPLETED:
        released_ms += kept_ms(task)
    # A member can be evicted with its idempotency key, whose guaranteed period must have ended too.
    key_ends_ms = task.since_ms + (task.options.retention_ms or KEY_MS)
    return task_extension(tables.tasks, task, max(released_ms, key_ends_ms))


def settle_orphan(ctx: Context, tables: ChildTables) -> None:
    """End the extension of one member whose owner has lost its own. If the owner was retried, the
    member stays. If it was purged, the member's retention period has already expired."""
    tasks, flows, extensions = tables.tasks, tables.flows, tables.tasks.extensions
    owner = extensions.orphaned.first()
    serial = extensions.members[owner].first()
    extensions.remove(serial)
    if owner in tasks.tasks or owner in flows.workflows:
        return
    link = tables.family.links.get(serial)
    if link is not None and link.kept:
        release_child(ctx, tables, serial)
    task = tasks.tasks.get(serial)
    if task is None:
        _expire_workflow(ctx, tables, serial)
    elif task.state is COMPLETED:
        key_stays = key_outlasts(ctx, tasks, task)
        forget_completed(ctx, tasks, tasks.queues.edit(task.queue), task)
        if key_stays:
            extend_key(ctx, tasks, task)
    else:
        expire_task(ctx, tasks, serial)


def _expire_workflow(ctx: Context, tables: ChildTables, serial: int) -> None:
    workflow = tables.flows.workflows[serial]
    if 0 < due_of(workflow) <= ctx.now_ms:
        ctx.timers.disarm(WORKFLOW_TIMER, serial)
        workflow_due(ctx, tables.flows, serial)
    if not workflow.retention_ms:  # its purge may take several entries; quotas must not count it
        row = workflow_extension(tables.flows, workflow, ctx.now_ms)
        row.until_ms = workflow.extended_until_ms = ctx.now_ms
        tables.tasks.extensions.add(serial, row)
