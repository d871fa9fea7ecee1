"""The eviction of extended keys and runs from the scopes that are under pressure.

Keys go first, so that a day's worth of them does not displace failed runs. Overdue messages come
next, so that a forgotten subscription does not either. Within each kind, the oldest goes first."""

from __future__ import annotations

from itertools import islice
from typing import Final

from coord.core.base.bounds import may_be_beyond
from coord.core.base.context import Context
from coord.core.extensions.members import settle_orphan
from coord.core.extensions.state import ExtensionTables
from coord.core.journal.state import remove_left_journals, tables_size
from coord.core.tasks.extensions import (
    DISK,
    MEMORY,
    NAMESPACE,
    QUEUE,
    TASK_COUNT,
    WORKFLOW_COUNT,
    ExtendedKey,
    Scope,
)
from coord.core.tasks.queues.quota import kept_tasks, taken_by
from coord.core.tasks.retention import drop_extended_stone
from coord.core.topics.lifecycle import forget_id
from coord.core.topics.records import MESSAGE_ID_BYTES
from coord.core.topics.retention import drop_overdue
from coord.core.workflows.evaluation import engine
from coord.core.workflows.lifecycle.instances import evict

_KEYS_A_STEP: Final = 4


def has_work(tables: ExtensionTables) -> bool:
    extensions = tables.tasks.extensions
    return extensions.pressure.size > 0 or (
        extensions.rows.size > 0 and len(extensions.orphaned) > 0
    )


def work(ctx: Context, tables: ExtensionTables, max_steps: int) -> int:
    """Evict until no scope is under pressure, and return the number of steps."""
    extensions = tables.tasks.extensions
    left = _clean_up(ctx, tables, max_steps)
    for scope in list(islice(extensions.pressure, max(0, left))):
        while left > 0:
            left -= 1
            if _evict_keys(ctx, tables, scope):
                continue
            topics = extensions.pool(scope).topics
            if len(topics) and _is_over_quota(ctx, tables, scope, by_keys=True):
                left -= drop_overdue(ctx, tables.topics, topics.first()[1]) // _KEYS_A_STEP
                left = _clean_up(ctx, tables, left)
                continue
            if not len(extensions.pool(scope).serials) or not _is_over_quota(ctx, tables, scope):
                extensions.pressure.remove(scope)
                break
            if scope[0] == NAMESPACE:
                extensions.pressure.replace(scope, 0)
            root = extensions.root_of(extensions.pools[scope].serials.first())
            if not evict(ctx, tables.flows, root, scope[0]):
                break
            left = _clean_up(ctx, tables, left)
    return max_steps - max(0, left)


def _evict_keys(ctx: Context, tables: ExtensionTables, scope: Scope) -> bool:
    """Evict a few keys if that helps, and return whether it did."""
    extensions = tables.tasks.extensions
    keys = extensions.pool(scope).keys
    for done in range(_KEYS_A_STEP):
        if not len(keys) or not _is_over_quota(ctx, tables, scope, by_keys=True):
            return done > 0
        key = keys.first()
        _drop_key(ctx, tables, key)
        if key.until_ms > ctx.now_ms:
            extensions.count_key_eviction(scope[0])
    return True


def expire_keys(ctx: Context, tables: ExtensionTables, at_most: int) -> int:
    """Purge the keys whose extensions have ended, and return their number."""
    keys, done = tables.tasks.extensions.pool(MEMORY).keys, 0
    while done < at_most and len(keys) and keys.first().until_ms <= ctx.now_ms:
        _drop_key(ctx, tables, keys.first())
        done += 1
    return done


def _drop_key(ctx: Context, tables: ExtensionTables, key: ExtendedKey) -> None:
    if key.message_id:
        forget_id(ctx, tables.topics, (key.serial, key.message_id))
    else:
        drop_extended_stone(tables.tasks, key.serial)


def _clean_up(ctx: Context, tables: ExtensionTables, left: int) -> int:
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


def _is_over_quota(
    ctx: Context, tables: ExtensionTables, scope: Scope, *, by_keys: bool = False
) -> bool:
    """With `by_keys`, ignore the task quotas of queues and namespaces, which count no keys."""
    tasks = tables.tasks
    kind, namespace, name = scope
    if kind == QUEUE:
        queue = tasks.queues[namespace, name]
        has_too_many = not by_keys and 0 < queue.quota_tasks < kept_tasks(queue)
        return has_too_many or 0 < queue.quota_bytes < queue.size
    if kind == NAMESPACE:
        max_tasks, max_bytes = tasks.namespace_quotas.get(namespace) or (0, 0)
        taken = taken_by(tasks, namespace)
        return (not by_keys and 0 < max_tasks < taken.tasks) or 0 < max_bytes < taken.size
    if scope == TASK_COUNT:
        return may_be_beyond(len(tasks.tasks) + len(tasks.tombstones), ctx.limits.max_tasks)
    if scope == WORKFLOW_COUNT:
        return len(tables.flows.workflows) > ctx.limits.max_workflows
    return used_bytes(ctx, tables, scope) > tasks.extensions.pressure[scope]


def used_bytes(ctx: Context, tables: ExtensionTables, scope: Scope) -> int:
    """Return a number that falls by the bytes of memory or disk that an eviction frees."""
    if scope == DISK:
        return ctx.refs.size
    tasks = tables.tasks
    journals = tables_size(tables.flows.journals)
    runs = tasks.tasks_size + journals + tables.flows.size + tasks.extensions.size
    pool = tasks.extensions.pool
    message_ids = len(pool(MEMORY).keys) - len(pool(TASK_COUNT).keys)
    others = tasks.blobs.size + tasks.boards.size + message_ids * MESSAGE_ID_BYTES
    return runs + others + pool(MEMORY).message_bytes - ctx.refs.saved_bytes
