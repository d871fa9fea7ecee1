"""How a task gets its result from the cache: when it is created, or while it waits for a worker.

Either way it is an ordinary task that completes without an attempt. So handles, parents, workflows,
retention and access rules need to know nothing about the cache."""

from __future__ import annotations

from itertools import islice
from typing import Final

from coord.common.pointers import parse
from coord.core.base.context import Context
from coord.core.base.levels import (
    CACHE_SCOPES_LEVEL,
    CACHE_SHARING_LEVEL,
    KEY_BEFORE_CACHE_LEVEL,
    PINS_LEVEL,
    TENANT_LABEL_LEVEL,
)
from coord.core.base.values import Ref, Value, key_of
from coord.core.blobs.attaching import RESULT
from coord.core.blobs.store import DELETED, Blob
from coord.core.scheduling.needs import Needs
from coord.core.scheduling.versions import MAX_VERSIONS, version_in
from coord.core.tasks.cache.entries import span_of
from coord.core.tasks.cache.scopes import digest_with_baggage, is_outdated
from coord.core.tasks.cache.sharing import Unshared, unshare
from coord.core.tasks.cache.state import (
    Entry,
    EntryKey,
    call_of,
    candidate_key,
    takes_turns,
    turn_key,
    with_tenant,
)
from coord.core.tasks.labels import DUE_LABEL, TENANT_LABEL
from coord.core.tasks.lifecycle.ending import enter_finished
from coord.core.tasks.pinning import late_lineage, stays_unpinned
from coord.core.tasks.queues.records import Queue
from coord.core.tasks.queues.turns import caller_of, is_ordered, join_line
from coord.core.tasks.records import Lease, Task
from coord.core.tasks.releases import Lineage
from coord.core.tasks.states import COMPLETED, READY, SCHEDULED
from coord.core.tasks.tables import TaskTables
from coord.core.tasks.transitions import leave, wait_or_ready
from coord.core.tasks.versioning import late_version

_ACTOR: Final = "result cache"  # in the history of a workflow


def digest_of_payload(payload: Value) -> bytes:
    """Return the digest of the arguments of a task outside workflows."""
    return b"t" + (payload.key if isinstance(payload, Ref) else key_of(payload))


def look_up(
    ctx: Context, tables: TaskTables, queue: Queue, task: Task, *, hedged: bool, later: bool
) -> bool:
    """Complete a new task with `cache_ms` from the cache and return True, or prepare it to run. The
    task is in no index. With `later`, it is only prepared."""
    if task.flow is None:
        task.cache_key = digest_of_payload(task.payload)
    else:
        task.cache_key = tables.flows.digest_of_input(ctx, task)
    labels = dict(task.labels)
    due = labels.get(DUE_LABEL)
    if task.cache_key and due is not None:  # an implicit argument: `ctx.due_time`
        task.cache_key = b"s" + key_of(task.cache_key + due.encode())
    if task.cache_key and ctx.level >= TENANT_LABEL_LEVEL and (tenant := labels.get(TENANT_LABEL)):
        task.cache_key = with_tenant(task.cache_key, tenant)
    if not task.cache_key or task.options.delay_ms or task.options.not_before_unix_ms:
        return False
    key = None if later else _find(ctx, tables, task)
    if key is not None:
        if is_ordered(task):  # its end leaves the line
            join_line(ctx, tables, queue, task)
        _complete(ctx, tables, queue, task, key)
        return True
    tables.cache.candidates.insert(candidate_key(task), True)
    if not hedged:  # a second copy is meant to overtake the first
        _take_turns(ctx, tables, queue, task)
    return False


def _take_turns(ctx: Context, tables: TaskTables, queue: Queue, task: Task) -> None:
    """Let equal tasks run one at a time, so that the others get the first result."""
    needs, kinds = task.needs or Needs(), queue.keyed.kinds
    call = call_of(task)
    first = next(tables.cache.candidates.keys_between((*call, 0), (*call, task.serial + 1)))
    if tables.tasks[first[4]].unshared is not None:  # it may wait for an approval for days
        return
    has_room = len(kinds) < ctx.limits.max_classes_per_queue // 2
    if not needs.concurrency_key and (has_room or (task.type, needs.demands) in kinds):
        task.needs = needs._replace(concurrency_key=turn_key(task), concurrency_limit=1)


def offer(ctx: Context, tables: TaskTables, serial: int) -> None:
    """Complete a candidate from the cache, unless a worker has it or has recorded a part of it.
    One with an ordered key gets another offer when its turn comes."""
    task = tables.tasks.get(serial)
    if task is None or task.journal_size or not (task.state is READY or task.state is SCHEDULED):
        return
    waits_turn = (
        task.needs is not None and task.needs.waits_turn and ctx.level >= KEY_BEFORE_CACHE_LEVEL
    )
    if waits_turn or candidate_key(task) not in tables.cache.candidates:
        return
    key = _find(ctx, tables, task)
    if key is not None:
        task, queue = tables.tasks.edit(serial), tables.queues.edit(task.queue)
        leave(ctx, tables, queue, task)
        _complete(ctx, tables, queue, task, key)
    elif (
        ctx.level >= CACHE_SHARING_LEVEL
        and takes_turns(task)
        and task.state is READY
        and not _has_entry(tables, task)
    ):
        _stop_taking_turns(ctx, tables, tables.tasks.edit(serial))


def _stop_taking_turns(ctx: Context, tables: TaskTables, task: Task) -> None:
    """Let a task run alongside equal ones, because the first of them has no result for it."""
    assert task.needs is not None
    queue = tables.queues.edit(task.queue)
    leave(ctx, tables, queue, task)
    task.needs = tables.share_needs(task.needs._replace(concurrency_key="", concurrency_limit=0))
    wait_or_ready(ctx, tables, queue, task, ctx.now_ms)


def _has_entry(tables: TaskTables, task: Task) -> bool:
    keys = tables.cache.entries.keys_between(*span_of(task.queue, task.type, task.cache_key))
    return next(keys, None) is not None


def _find(ctx: Context, tables: TaskTables, task: Task) -> EntryKey | None:
    """Return an entry from code that might run the task now. A task without a version accepts any
    version that has workers. A pinned release counts as a version."""
    entries, versions = tables.cache.entries, tables.scheduling.versions
    wanted = version_in(task.needs) or late_version(tables, task)
    if task.pin is not None:
        wanted = task.pin.target or task.release
    elif lineage := late_lineage(tables, task):
        wanted = lineage.target or lineage.release
    for key in _keys_for(ctx, tables, task):
        version = key[4]
        is_live = not wanted and (
            versions.use_of(key[0], version).workers or _pinning_worker(ctx, tables, key)
        )
        if (version == wanted or is_live) and _suits(ctx, tables, task, entries[key]):
            return key
    return None


def _keys_for(ctx: Context, tables: TaskTables, task: Task) -> list[EntryKey]:
    """Return the entries for a task's arguments and baggage, except those of edited functions."""
    entries, has_scopes = tables.cache.entries, ctx.level >= CACHE_SCOPES_LEVEL
    keys: list[EntryKey] = []
    others = [digest_with_baggage(tables, task)] if has_scopes else []
    for digest in task.cache_key, *others:
        keys += islice(entries.keys_between(*span_of(task.queue, task.type, digest)), MAX_VERSIONS)
    return [key for key in keys if not (has_scopes and is_outdated(tables, key, entries[key]))]


def _pinning_worker(ctx: Context, tables: TaskTables, key: EntryKey) -> int:
    return tables.releases.worker_of(key[0], key[4]) if ctx.level >= PINS_LEVEL else 0


def _suits(ctx: Context, tables: TaskTables, task: Task, entry: Entry) -> bool:
    if ctx.now_ms >= min(entry.expires_at_ms, entry.stored_ms + task.options.cache_ms):
        return False
    form = task.options.payload_form
    if form and entry.payload_form and form != entry.payload_form:
        return False
    return entry.commit is None or tables.flows.check_commit(ctx, task, entry.commit) is None


def _complete(ctx: Context, tables: TaskTables, queue: Queue, task: Task, key: EntryKey) -> None:
    entry, owner = tables.cache.entries[key], task.serial
    if task.flow is not None:
        owner = task.flow.workflow
        if key[4] and not (version_in(task.needs) or task.pin or late_lineage(tables, task)):
            # Pin the workflow as if a worker with that code had claimed the task.
            if types := tables.releases.types_of(worker := _pinning_worker(ctx, tables, key)):
                if not stays_unpinned(ctx, tables, task, worker):
                    tables.flows.adopt_release(task, Lineage(key[0], key[4], False, types=types))
            else:
                tables.flows.pin(task, key[4])
        tables.flows.commit(ctx, task, Lease(0, _ACTOR, 0, 0, 0, 0), entry.commit)
    result = task.result = ctx.refs.hold(key[0], entry.result)
    if entry.content != DELETED and isinstance(result, bytes):
        blob = Blob(entry.content, ctx.wall_ms, RESULT)
        tables.blobs.put_owned((owner, parse(result).name), blob)
    if key[3] != task.cache_key and (caller := caller_of(tables, task)) is not None:
        unshare(ctx, tables, caller, Unshared.PER_BAGGAGE)
    task.cached_from = entry.source
    queue.cache_hits_total += 1
    enter_finished(ctx, tables, queue, task, COMPLETED)
