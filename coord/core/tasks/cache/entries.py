"""How results enter the cache and leave it.

Entries count against the byte quotas of their queue and namespace, but take at most half of each,
so a cache never keeps a queue from accepting tasks."""

from __future__ import annotations

from dataclasses import replace
from itertools import islice
from typing import Final

from coord.common.pointers import is_pointer, parse
from coord.core.base.context import Context
from coord.core.base.levels import CACHE_SCOPES_LEVEL, CACHE_SHARING_LEVEL
from coord.core.base.names import Name
from coord.core.blobs.store import DELETED
from coord.core.scheduling.versions import version_in
from coord.core.tasks.accounting import add_size
from coord.core.tasks.cache.clears import predates_clear
from coord.core.tasks.cache.scopes import code_of_holder, digest_with_baggage
from coord.core.tasks.cache.sharing import Unshared, is_cacheable
from coord.core.tasks.cache.state import (
    RETENTION_TIMER,
    Entry,
    EntryKey,
    call_of,
    entry_size,
    entry_weight,
    values_of,
)
from coord.core.tasks.flows import Commit
from coord.core.tasks.queues.records import Queue
from coord.core.tasks.records import Task
from coord.core.tasks.tables import TaskTables

MAX_RESULTS: Final = 100_000  # of one queue
MAX_ITEMS: Final = 1_000  # that a node commits with a cached result
_EVICTED_AT_ONCE: Final = 8
_ITEMS_A_STEP: Final = 20


def keep_result(ctx: Context, tables: TaskTables, task: Task, commit: Commit | None) -> None:
    """Cache the result of a task that its worker is completing, if it can be reused and fits."""
    queue, cache, call = tables.queues.edit(task.queue), tables.cache, call_of(task)
    queue.cache_misses_total += 1
    if ctx.level >= CACHE_SHARING_LEVEL:
        cache.review(ctx, task)
        if is_cacheable(task) and commit is not None and not _can_repeat(commit):
            task.unshared = (str(Unshared.COMMIT), task.serial)
        if is_cacheable(task) and predates_clear(queue, task):
            task.unshared = (str(Unshared.CLEARED), task.serial)
        if not is_cacheable(task):
            return
    if queue.deleting or (commit is not None and not _can_repeat(commit)):
        return
    if task.flow is not None and tables.flows.may_have_used_board(task):
        return
    code = task.release if tables.releases.held_pin(task) else version_in(task.needs)
    digest = call[3] if task.unshared is None else digest_with_baggage(tables, task)
    key: EntryKey = (call[0], call[1], call[2], digest, code)
    expires_at_ms = ctx.now_ms + task.options.cache_ms
    if key in cache.entries:  # a short `cache_ms` does not shorten what another task asked for
        expires_at_ms = max(expires_at_ms, cache.entries[key].expires_at_ms)
        remove_entry(ctx, tables, key)
    form, content = task.options.payload_form, _content_of(tables, task)
    entry = Entry(task.serial, ctx.now_ms, expires_at_ms, form, task.result, content, commit)
    if ctx.level >= CACHE_SHARING_LEVEL:
        entry = entry._replace(labels=task.labels)
    if ctx.level >= CACHE_SCOPES_LEVEL:
        entry = entry._replace(code=code_of_holder(tables, task))
    if not _make_room(ctx, tables, queue, key, entry):
        if ctx.level >= CACHE_SHARING_LEVEL:
            task.unshared = (str(Unshared.FULL), task.serial)
        return
    entry = _held(ctx, key[0], entry)
    cache.entries.insert(key, entry)
    count_entry(tables, key, entry, 1)
    cache.revisit(call)


def _can_repeat(commit: Commit) -> bool:
    """Return whether a commit only describes the result, and does nothing else."""
    if commit.children or commit.signals or commit.releases or commit.has_mail:
        return False
    return len(commit.items) <= MAX_ITEMS and not [item for item in commit.items if item.limits]


def _content_of(tables: TaskTables, task: Task) -> int:
    result = task.result
    if not isinstance(result, bytes) or not is_pointer(result):
        return DELETED
    owner = task.serial if task.flow is None else task.flow.workflow
    return tables.blobs.owned[owner, parse(result).name].content


def _held(ctx: Context, namespace: str, entry: Entry) -> Entry:
    commit, hold = entry.commit, ctx.refs.hold
    if commit is not None:
        items = [item._replace(payload=hold(namespace, item.payload)) for item in commit.items]
        commit = replace(commit, items=tuple(items))
    return entry._replace(result=hold(namespace, entry.result), commit=commit)


def _make_room(ctx: Context, tables: TaskTables, queue: Queue, key: EntryKey, entry: Entry) -> bool:
    """Evict a few entries of the queue if necessary, and return whether the new one fits. The
    victims follow its key, which is a hash, so they are as good as random."""
    cache, size, weight = tables.cache, entry_size(key, entry), entry_weight(key, entry)
    quota = tables.namespace_quotas.get(key[0])
    in_queue, in_namespace = queue.quota_bytes, 0 if quota is None else quota[1]
    if 0 < in_queue < 2 * size or 0 < in_namespace < 2 * weight:
        return False
    evicted = 0
    while (
        queue.cached_results >= MAX_RESULTS
        or 0 < in_queue < 2 * (queue.cached_size + size)
        or 0 < in_namespace < 2 * (cache.bytes_in.get(key[0], 0) + weight)
    ):
        if not queue.cached_results or evicted == _EVICTED_AT_ONCE:
            return False
        low, high = span_of(queue.name)
        following = next(cache.entries.keys_between(key, high), None)
        remove_entry(ctx, tables, following or next(cache.entries.keys_between(low, high)))
        evicted += 1
    return True


def count_entry(tables: TaskTables, key: EntryKey, entry: Entry, change: int) -> None:
    """Update the derived data for an entry that was added (1) or removed (-1)."""
    cache, queue, size = tables.cache, tables.queues[key[0], key[1]], entry_size(key, entry)
    queue.cached_results += change
    queue.cached_size += change * size
    add_size(tables, queue, change * size)
    cache.bytes_in[key[0]] = cache.bytes_in.get(key[0], 0) + change * entry_weight(key, entry)
    if not cache.bytes_in[key[0]]:
        del cache.bytes_in[key[0]]
    if entry.content != DELETED:
        tables.blobs.borrow(entry.content, change)
    if change > 0:
        cache.timers.arm(RETENTION_TIMER, key, entry.expires_at_ms)
    else:
        cache.timers.disarm(RETENTION_TIMER, key)


def remove_entry(ctx: Context, tables: TaskTables, key: EntryKey) -> int:
    """Remove an entry, and return the number of steps that this took."""
    entry = tables.cache.entries.remove(key)
    values = values_of(entry)
    for value in values:
        ctx.refs.drop(key[0], value)
    count_entry(tables, key, entry, -1)
    return 1 + len(values) // _ITEMS_A_STEP


def span_of(queue: Name, kind: str | None = None, digest: bytes = b"") -> tuple[EntryKey, EntryKey]:
    """Return the bounds of the entries of a queue, of one of its types, or of one call."""
    namespace, name = queue
    if kind is None:
        return (namespace, name, "", b"", ""), (namespace, name + "\0", "", b"", "")
    if not digest:
        return (namespace, name, kind, b"", ""), (namespace, name, kind + "\0", b"", "")
    return (namespace, name, kind, digest, ""), (namespace, name, kind, digest + b"\0", "")


def span_with_baggage(queue: Name, kind: str | None, digest: bytes) -> tuple[EntryKey, EntryKey]:
    """Return the same as `span_of`, but include a call's entries for any tenant and baggage."""
    low, high = span_of(queue, kind, digest)
    return low, (*high[:3], digest + b"\xff", "") if digest else high


def remove_span(
    ctx: Context, tables: TaskTables, span: tuple[EntryKey, EntryKey], max_steps: int
) -> int:
    """Remove the first entries between two bounds, and return their number."""
    removed = 0
    for key in list(islice(tables.cache.entries.keys_between(*span), max(0, max_steps))):
        max_steps -= remove_entry(ctx, tables, key)
        removed += 1
        if max_steps <= 0:
            break
    return removed
