"""The domain of the result cache: its command, its background work and its invariants.

A new entry is offered to the equal tasks that wait right after the request that stored it, within
the expiry budget of the log entry. Later entries do the rest."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sized
from functools import partial
from itertools import islice
from typing import Any, Final

from coord.common.records import NamedTuple, dataclass
from coord.core.base.access import Access, Need, Span, Thing, Verb, only
from coord.core.base.bounds import MAX_TOKEN, check_bytes, invalid, validate_name
from coord.core.base.context import Context
from coord.core.base.invariants import invariant
from coord.core.base.levels import CACHE_LEVEL, CACHE_SHARING_LEVEL
from coord.core.base.limits import LIMITS, Limits
from coord.core.base.refusal import Rejected
from coord.core.base.replies import ReplyKind
from coord.core.base.table import Table
from coord.core.base.timers import Timers
from coord.core.cache.review import review
from coord.core.domain import Chore, CommandSpec, Domain, Follow, Retention
from coord.core.state import State
from coord.core.tasks.cache.clears import note_clear
from coord.core.tasks.cache.entries import count_entry, remove_entry, remove_span, span_with_baggage
from coord.core.tasks.cache.hits import digest_of_payload, offer
from coord.core.tasks.cache.state import (
    ONE_TASK,
    RETENTION_TIMER,
    ROW_BYTES,
    ResultCache,
    candidate_key,
    entry_size,
    values_of,
)
from coord.core.tasks.errors import queue_not_found
from coord.core.tasks.states import COMPLETED
from coord.core.tasks.tables import TaskTables
from coord.core.tasks.transitions import announce_ready
from coord.core.workflows.evaluation import engine
from coord.core.workflows.state.tables import FlowTables

_CLEARED_AT_ONCE: Final = 500
_REMOVAL_US: Final = 15


class CacheTables:
    """The cache, and the tasks and workflows that use it."""

    __slots__ = ("cache", "flows", "tasks")

    def __init__(self, flows: FlowTables) -> None:
        self.flows = flows
        self.tasks: TaskTables = flows.tasks
        self.cache: ResultCache = flows.tasks.cache
        self.cache.review = partial(review, flows)

    def tables(self) -> list[Table[Any, Any]]:
        """Return the tables with rows."""
        return self.cache.tables()


def _make_tables(limits: Limits, parts: Mapping[str, Any]) -> CacheTables:
    return CacheTables(parts["workflows"])


@dataclass(slots=True)
class ClearCache:
    """Remove cached results of a queue: all, those of a type, or that of one payload."""

    queue: str
    type: str | None = None
    payload: bytes | None = None


class CacheCleared(NamedTuple):
    """With `more`, the command must be repeated."""

    removed: int
    more: bool


def _cleared_queue(state: State, namespace: str, command: ClearCache) -> Iterable[Span]:
    return (only(command.queue),)


def _queue_name(command: ClearCache) -> str:
    return command.queue


def _validate_clear(command: ClearCache, level: int) -> Rejected | None:
    if command.payload is not None and command.type is None:
        return invalid("type", "a payload identifies a cached result only together with a type")
    return (
        validate_name("queue", command.queue)
        or validate_name("type", command.type or "", empty_allowed=True)
        or check_bytes("payload", command.payload or b"", LIMITS.max_payload_bytes)
    )


def _clear_cost(state: State, namespace: str, command: ClearCache) -> int:
    queue = state.queues.get((namespace, command.queue))
    return 0 if queue is None else min(queue.cached_results, _CLEARED_AT_ONCE) * _REMOVAL_US


def _clear(ctx: Context, tables: CacheTables, command: ClearCache) -> Rejected | CacheCleared:
    name = ctx.name(command.queue)
    if name not in tables.tasks.queues:
        return queue_not_found(command.queue)
    digest = b"" if command.payload is None else digest_of_payload(command.payload)
    span = span_with_baggage(name, command.type, digest)
    removed = remove_span(ctx, tables.tasks, span, _CLEARED_AT_ONCE)
    queue = tables.tasks.queues[name]
    if ctx.level >= CACHE_SHARING_LEVEL and (queue.unfinished or queue.dead or queue.cancelled):
        note_clear(ctx, tables.tasks.queues.edit(name), command.type, digest)
    elif removed:
        ctx.next_revision()
    return CacheCleared(removed, next(tables.cache.entries.keys_between(*span), None) is not None)


CLEAR: Final = CommandSpec(
    ClearCache,
    _clear,
    access=Access(
        "coord.v1.Tasks/ClearCache", (Need(Verb.SUBMIT, Thing.QUEUE, _cleared_queue),), _queue_name
    ),
    validate=_validate_clear,
    cost=_clear_cost,
)


def _jobs(tables: CacheTables) -> Sized:
    return tables.cache.jobs


def _has_jobs(tables: CacheTables) -> bool:
    return tables.cache.jobs.size > 0


def _follow(ctx: Context, tables: CacheTables) -> None:
    done = _serve(ctx, tables, ctx.expiries_left // 2)
    ctx.expiries_left -= done


def _serve(ctx: Context, tables: CacheTables, max_steps: int) -> int:
    """Offer new entries to their candidates, and return the number of those."""
    cache, done = tables.cache, 0
    while len(cache.jobs) and done < max_steps:
        call, first = cache.jobs.pop_first()
        namespace, queue, kind, digest = call
        if digest == ONE_TASK:
            offer(ctx, tables.tasks, first)
            if (known := tables.tasks.queues.get((namespace, queue))) is not None:
                announce_ready(ctx, known)  # claims may have stopped at the task
            done += 1
            continue
        low = (namespace, queue, kind, digest, first)
        high = (namespace, queue, kind, digest, MAX_TOKEN)
        room = max_steps - done
        serials = [key[4] for key in islice(cache.candidates.keys_between(low, high), room)]
        if len(serials) == room:
            cache.jobs.insert(call, serials[-1] + 1)
        for serial in serials:
            offer(ctx, tables.tasks, serial)
        done += max(1, len(serials))
    if tables.flows.jobs:
        engine.follow(ctx, tables.flows)
    return done


def _timers(tables: CacheTables) -> Timers:
    return tables.cache.timers


def _expire(ctx: Context, tables: CacheTables) -> None:
    """Remove expired entries, a bounded number for each batch. Lookups ignore the others."""
    left = ctx.limits.max_expiries_per_batch if tables.cache.entries.size else 0
    while left > 0 and (due := tables.cache.timers.pop_due(ctx.now_ms)) is not None:
        left -= remove_entry(ctx, tables.tasks, due[1])


def _rebuild(ctx: Context, tables: CacheTables) -> None:
    for key, entry in tables.cache.entries.items():
        count_entry(tables.tasks, key, entry, 1)
        for value in values_of(entry):
            ctx.refs.restored(key[0], value)


def _size(tables: CacheTables) -> int:
    """Entries count towards their queues."""
    return (len(tables.cache.candidates) + len(tables.cache.jobs)) * ROW_BYTES


def _check(state: State) -> None:
    cache = state.task_tables.cache
    is_unused = not sum([len(table) for table in cache.tables()])
    invariant(is_unused or state.level >= CACHE_LEVEL, "the cache needs its level", state.level)
    counts: Counter[tuple[str, str]] = Counter()
    sizes: Counter[tuple[str, str]] = Counter()
    for key, entry in cache.entries.items():
        invariant(key[:2] in state.queues, "a cached result has a queue", key)
        armed = cache.timers.deadline_of(RETENTION_TIMER, key)
        invariant(armed == entry.expires_at_ms, "timer of a cached result", key)
        source = state.tasks.get(entry.source)
        invariant(source is None or source.state is COMPLETED, "only results are cached", key)
        counts[key[:2]] += 1
        sizes[key[:2]] += entry_size(key, entry)
    for name, queue in state.queues.items():
        counted = (queue.cached_results, queue.cached_size)
        invariant(counted == (counts[name], sizes[name]), "cached results of a queue", name)
    for candidate in cache.candidates:
        task = state.tasks.get(candidate[4])
        waits = task is not None and not task.finished and candidate_key(task) == candidate
        invariant(waits, "a candidate is an unfinished task", candidate)


CACHE: Final = Domain(
    "cache",
    tables=_make_tables,
    commands=(CLEAR,),
    rebuild=_rebuild,
    check=_check,
    size=_size,
    replies={415: ReplyKind(CacheCleared)},
    chore=Chore(415, _has_jobs, _serve),
    follow=Follow(_jobs, _follow),
    retention=Retention(_timers, _expire),
)
