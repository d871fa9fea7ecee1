"""The eviction of extended runs, oldest first, from the scopes that are under pressure."""

from __future__ import annotations

from itertools import islice

from coord.core.base.bounds import may_be_beyond
from coord.core.base.context import Context
from coord.core.children.state import ChildTables
from coord.core.extensions.members import settle_orphan
from coord.core.journal.state import remove_left_journals, tables_size
from coord.core.tasks.extensions import (
    DISK,
    NAMESPACE,
    QUEUE,
    TASK_COUNT,
    WORKFLOW_COUNT,
    Scope,
)
from coord.core.tasks.queues.quota import kept_tasks, taken_by
from coord.core.workflows.evaluation import engine
from coord.core.workflows.lifecycle.instances import evict


def has_work(tables: ChildTables) -> bool:
    extensions = tables.tasks.extensions
    return extensions.pressure.size > 0 or (
        extensions.rows.size > 0 and len(extensions.orphaned) > 0
    )


def work(ctx: Context, tables: ChildTables, max_steps: int) -> int:
    """Evict until no scope is under pressure, and return the number of steps."""
    extensions = tables.tasks.extensions
    left = _clean_up(ctx, tables, max_steps)
    for scope in list(islice(extensions.pressure, max(0, left))):
        while left > 0:
            left -= 1
            if scope not in extensions.pools or not _is_over_quota(ctx, tables, scope):
                extensions.pressure.remove(scope)
                break
            if scope[0] == NAMESPACE:
                extensions.pressure.replace(scope, 0)
            root = extensions.root_of(extensions.pools[scope].serials.first())
            if not evict(ctx, tables.flows, root, scope[0]):
                break
            left = _clean_up(ctx, tables, left)
    return max_steps - max(0, left)


def _clean_up(ctx: Context, tables: ChildTables, left: int) -> int:
    """Free what purged runs have left behind, so that no further run is evicted for it. Return the
    steps that remain; if any do, everything is freed."""
    tasks = tables.tasks
    while True:
        if tables.flows.jobs:
            engine.follow(ctx, tables.flows)
        if left <= 0:
            return left
        if len(tasks.extensions.orphaned):
            settle_orphan(ctx, tables)
            left -= 1
        elif tasks.left_journals_size:
            left -= max(1, remove_left_journals(ctx, tables.flows.journals, left))
        elif tasks.boards.has_dropped():
            left -= max(1, tasks.boards.collect(ctx, left))
        elif len(tasks.blobs.left_owners) or len(tasks.blobs.unused):
            left -= max(1, tasks.blobs.collect(ctx, left))
        else:
            return left


def _is_over_quota(ctx: Context, tables: ChildTables, scope: Scope) -> bool:
    tasks = tables.tasks
    kind, namespace, name = scope
    if kind == QUEUE:
        queue = tasks.queues[namespace, name]
        return 0 < queue.quota_tasks < kept_tasks(queue) or 0 < queue.quota_bytes < queue.size
    if kind == NAMESPACE:
        quota, taken = tasks.namespace_quotas.get(namespace), taken_by(tasks, namespace)
        return quota is not None and (0 < quota[0] < taken.tasks or 0 < quota[1] < taken.size)
    if scope == TASK_COUNT:
        return may_be_beyond(len(tasks.tasks) + len(tasks.tombstones), ctx.limits.max_tasks)
    if scope == WORKFLOW_COUNT:
        return len(tables.flows.workflows) > ctx.limits.max_workflows
    return used_bytes(ctx, tables, scope) > tasks.extensions.pressure[scope]


def used_bytes(ctx: Context, tables: ChildTables, scope: Scope) -> int:
    """Return a number that falls by the bytes of memory or disk that an eviction frees."""
    if scope == DISK:
        return ctx.refs.size
    tasks = tables.tasks
    journals = tables_size(tables.flows.journals)
    runs = tasks.tasks_size + journals + tables.flows.size + tasks.extensions.size
    others = tasks.blobs.size + tasks.boards.size
    return runs + others - ctx.refs.saved_bytes
