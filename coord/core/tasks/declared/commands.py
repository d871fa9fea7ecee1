"""The domain of task types: declaring a catalog, and removing those that are outdated."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import field, replace
from hashlib import blake2b
from itertools import islice
from typing import Any, Final

from coord.common.records import NamedTuple, dataclass
from coord.core.base.access import Access, Need, Span, Thing, Verb, only
from coord.core.base.authors import refuse_task_token
from coord.core.base.bounds import check_items, invalid, too_large, validate_name
from coord.core.base.context import Context
from coord.core.base.invariants import invariant
from coord.core.base.levels import (
    CACHE_SCOPES_LEVEL,
    CLEANUP_DELAY_LEVEL,
    COMPUTED_OPTIONS_LEVEL,
    EARLY_TASKS_LEVEL,
    EXCLUSIVE_KEYS_LEVEL,
    EXCLUSIVE_TYPES_LEVEL,
    FOLLOW_CODE_LEVEL,
    TYPE_HANDLERS_LEVEL,
)
from coord.core.base.limits import LIMITS, Limits
from coord.core.base.names import Name
from coord.core.base.refusal import Rejected, limit_exceeded, session_required
from coord.core.base.replies import ReplyKind
from coord.core.base.table import Table
from coord.core.domain import Chore, CommandSpec, Domain, Holding, Trim, under_way
from coord.core.scheduling.commands import follow_workers
from coord.core.scheduling.declarations import MAX_DECLARATIONS
from coord.core.scheduling.mentions import Mention, Mentions
from coord.core.sessions.state import SessionEnd, known_session
from coord.core.state import State
from coord.core.tasks.declared.catching_up import catch_up
from coord.core.tasks.declared.conflicts import refuse_other_application
from coord.core.tasks.declared.records import (
    Catalog,
    CatalogKey,
    TaskType,
    size_of_code,
    size_of_types,
)
from coord.core.tasks.declared.state import DECLARATION, Declarations, DeclarerKey, precedence
from coord.core.tasks.declared.validation import check_type
from coord.core.tasks.legacy import clear_exclusive, cleared
from coord.core.tasks.records import task_id_of
from coord.core.tasks.tables import TaskTables

_DECLARER_BYTES: Final = 300
_TYPE_US: Final = 100
_MENTION_US: Final = 30
_SEARCH_US: Final = 2_000
_TASKS_EXAMINED: Final = 2_000
_TASKS_REPORTED: Final = 10


class TypeTables:
    """The declarations, which `TaskTables` holds because every submit consults them."""

    __slots__ = ("declared", "tasks")

    def __init__(self, limits: Limits, parts: Mapping[str, Any]) -> None:
        self.tasks: TaskTables = parts["tasks"]
        self.declared: Declarations = self.tasks.declared

    def tables(self) -> list[Table[Any, Any]]:
        """Return the tables with rows."""
        return self.declared.tables()


@dataclass(slots=True)
class DeclareTaskTypes:
    """Make a catalog that of the caller's session in a queue. A known one needs no `types`."""

    queue: str
    version: str
    fingerprint: str
    types: tuple[TaskType, ...] = ()
    code: str = ""
    exclusive: bool = False
    application: str = field(default="", hash=False)
    schedules: tuple[str, ...] = field(default=(), hash=False)
    limits: tuple[Mention, ...] = field(default=(), hash=False)

    @property
    def mentions(self) -> list[Mention]:
        """As in its `Catalog`."""
        return [*[(name, ()) for name in sorted(set(self.schedules))], *self.limits]

    @property
    def size(self) -> int:
        """The bytes of its `Catalog`."""
        return size_of_types(self.types) + size_of_code(self.application, self.mentions)

    @property
    def build(self) -> str:
        """The last part of its `CatalogKey`."""
        if any(rest := (self.application, self.mentions)):
            digest = blake2b(ascii(rest).encode(), digest_size=8).hexdigest()
            return f"{self.fingerprint}/{self.code}/{digest}"
        return f"{self.fingerprint}/{self.code}" if self.code else self.fingerprint


class TypesDeclared(NamedTuple):
    """See coord.v1.DeclareTaskTypesResponse."""

    declared: bool
    earlier_task_ids: tuple[str, ...] = ()


def _validate(command: DeclareTaskTypes, level: int) -> Rejected | None:
    refused = (
        validate_name("queue", command.queue)
        or validate_name("version", command.version, empty_allowed=True)
        or validate_name("fingerprint", command.fingerprint)
        or validate_name("code", command.code, empty_allowed=True)
        or validate_name("application", command.application, empty_allowed=True)
        or _check_count("schedules", len(command.schedules))
        or _check_count("rates", len(command.limits))
        or (check_items("types", command.types, check_type) if command.types else None)
    )
    if refused is not None:
        return refused
    names = [name for one in command.types for name in (one.name, *one.aliases)]
    if len(set(names)) < len(names):
        return invalid("types", "types must have distinct names and aliases")
    size, limit = command.size, LIMITS.max_declaration_bytes
    return too_large("types", size, limit, "bytes") if size > limit else None


def _check_count(name: str, count: int) -> Rejected | None:
    return too_large(name, count, MAX_DECLARATIONS, "items") if count > MAX_DECLARATIONS else None


def _declare(
    ctx: Context, tables: TypeTables, command: DeclareTaskTypes
) -> Rejected | TypesDeclared:
    if not ctx.session_id:
        return session_required("declaring_task_types")
    declared, queue = tables.declared, ctx.name(command.queue)
    key, declarer = (*queue, command.build), (ctx.session_id, command.queue)
    if declared.declarers.get(declarer) == key:
        return TypesDeclared(declared=True)
    if command.exclusive and (refused := _refuse_conflict(declared, key, command)):
        return refused
    earlier: tuple[str, ...] = ()
    if key not in declared.catalogs:
        if not command.types:
            return TypesDeclared(declared=False)
        size = command.size
        if refused := _make_room(ctx, tables, queue, size):
            return refused
        new = _new_names(tables, queue, command.types)
        earlier = _earlier_tasks(tables, queue, new)
        if new and ctx.level >= EARLY_TASKS_LEVEL and _has_waiting_tasks(tables, queue):
            declared.catch_up(queue, 0)
        created = Catalog(key, command.version, command.types, size=size, limits=command.limits)
        created.application, created.schedules = command.application, frozenset(command.schedules)
        declared.catalogs.insert(key, created)
        declared.index(declared.catalogs[key])
    catalog = declared.catalogs.edit(key)
    catalog.workers += 1
    if catalog.workers == 1:  # before the session's former catalog leaves
        tables.tasks.scheduling.mentions.count(queue, catalog.mentions, 1)
    if declarer in declared.declarers:
        _withdraw(ctx, tables, declarer, SessionEnd.CLOSED)
    declared.declarers.insert(declarer, key)
    tables.tasks.sessions.hold(ctx.session_id, DECLARATION, declarer)
    _touch(ctx, tables, catalog)
    if catalog.workers == 1:
        _follow(ctx, tables, catalog)
        _remove_superseded(ctx, tables, catalog)
    return TypesDeclared(declared=True, earlier_task_ids=earlier)


def _remove_superseded(ctx: Context, tables: TypeTables, catalog: Catalog) -> None:
    for one in list(tables.declared.ranked[catalog.key[:2]]):
        if not one.workers and _supersedes(ctx, tables, catalog, one):
            tables.declared.remove(one)


def _refuse_conflict(
    declared: Declarations, key: CatalogKey, command: DeclareTaskTypes
) -> Rejected | None:
    types = (declared.catalogs.get(key) or command).types
    return refuse_other_application(command.queue, types, declared.ranked.get(key[:2], []))


def _withdraw(ctx: Context, tables: TypeTables, declarer: DeclarerKey, why: SessionEnd) -> None:
    declared = tables.declared
    tables.tasks.sessions.let_go(declarer[0], DECLARATION, declarer)
    catalog = declared.catalogs.edit(declared.declarers.remove(declarer))
    catalog.workers -= 1
    if catalog.workers:
        return
    _touch(ctx, tables, catalog)
    tables.tasks.scheduling.mentions.count(catalog.key[:2], catalog.mentions, -1)
    _follow(ctx, tables, catalog)
    for one in declared.ranked[catalog.key[:2]]:
        if one.workers and _supersedes(ctx, tables, one, catalog):
            declared.remove(catalog)
            return


def _follow(ctx: Context, tables: TypeTables, catalog: Catalog) -> None:
    """Apply what the workers declare, after a catalog has got its first one or lost its last."""
    tables.declared.on_change(ctx, catalog)
    for name, _ in catalog.limits:
        follow_workers(ctx, tables.tasks.scheduling, (catalog.key[0], name))


def _touch(ctx: Context, tables: TypeTables, catalog: Catalog) -> None:
    catalog.revision, catalog.seen_ms = ctx.next_revision(), ctx.now_ms
    tables.declared.rank(catalog.key[:2])


def _supersedes(ctx: Context, tables: TypeTables, live: Catalog, idle: Catalog) -> bool:
    """Return whether a catalog with workers makes one without obsolete. If it lacks some of the
    other's types, those may belong to another application, so they get a grace period."""
    if live.version != idle.version and _is_in_use(tables, idle):
        return False
    is_known = (idle.key[0], idle.version) in tables.tasks.scheduling.versions.known
    shared = sum([one.name in live.by_name for one in idle.types])
    if shared == len(idle.types) and (live.version == idle.version or not is_known):
        return True
    return shared > 0 and _is_stale(ctx, idle)


def _is_in_use(tables: TypeTables, catalog: Catalog) -> bool:
    """Return whether a catalog's version has a share or unfinished runs."""
    versions, namespace = tables.tasks.scheduling.versions, catalog.key[0]
    known = versions.known.get((namespace, catalog.version))
    return (known is not None and known.share > 0) or catalog.version in versions.uses.get(
        namespace, ()
    )


def _is_stale(ctx: Context, catalog: Catalog) -> bool:
    return ctx.now_ms - catalog.seen_ms >= ctx.limits.idle_declaration_ms


def _make_room(ctx: Context, tables: TypeTables, queue: Name, size: int) -> Rejected | None:
    """Evict unused catalogs, oldest first. Those of other queues must also be stale, so that one
    application cannot remove the options of another."""
    declared, limits = tables.declared, ctx.limits
    own = declared.ranked.get(queue, [])
    leaving: list[Catalog] = []
    if len(own) >= limits.max_declarations_per_queue:
        leaving = _unused(tables, own)[:1]
        if not leaving:
            return limit_exceeded("declarations_in_one_queue", limits.max_declarations_per_queue)
    extra = len(declared.catalogs) + 1 - len(leaving) - limits.max_declarations
    excess = declared.size + size - sum([one.size for one in leaving]) - limits.max_declared_bytes
    if extra > 0 or excess > 0:
        for one in _unused(tables, declared.catalogs.values()):
            may_leave = one.key[:2] == queue or _is_stale(ctx, one)
            if (extra > 0 or excess > 0) and may_leave and one not in leaving[:1]:
                leaving.append(one)
                extra, excess = extra - 1, excess - one.size
    if extra > 0 and not ctx.has_reserve("catalogs"):
        return limit_exceeded("declarations_of_task_types", limits.max_declarations)
    if excess > 0 and not ctx.has_reserve("catalog_bytes", size):
        return limit_exceeded("bytes_of_declared_task_types", limits.max_declared_bytes)
    for one in leaving:
        declared.remove(one)
    return None


def _unused(tables: TypeTables, catalogs: Iterable[Catalog]) -> list[Catalog]:
    found = [one for one in catalogs if not one.workers and not _is_in_use(tables, one)]
    return sorted(found, key=precedence, reverse=True)


def _new_names(tables: TypeTables, queue: Name, types: tuple[TaskType, ...]) -> set[str]:
    """Return the names that get options for the first time."""
    names = [name for one in types if one.has_options for name in (one.name, *one.aliases)]
    return {name for name in names if tables.declared.find(queue, name) is None}


def _has_waiting_tasks(tables: TypeTables, queue: Name) -> bool:
    found = tables.tasks.queues.get(queue)
    return found is not None and len(found.ready) + len(found.scheduled) > 0


def _earlier_tasks(tables: TypeTables, queue: Name, new: set[str]) -> tuple[str, ...]:
    """Return some recent tasks that have missed the options of a new type, and cannot catch up."""
    tasks = tables.tasks.tasks
    recent = tasks.records(islice(tasks.keys_between(reverse=True), _TASKS_EXAMINED if new else 0))
    found = [
        task_id_of(task.serial)
        for task in recent
        if task.type in new and task.queue == queue and not task.options.payload_form
        if not task.finished and (task.token or not task.options.early)
    ]
    return tuple(found[:_TASKS_REPORTED])


def _queue(command: DeclareTaskTypes) -> str:
    return command.queue


def _queues(state: State, namespace: str, command: DeclareTaskTypes) -> Iterable[Span]:
    return (only(command.queue),)


def _limits(state: State, namespace: str, command: DeclareTaskTypes) -> Iterable[Span]:
    known = state.task_tables.declared.catalogs.get((namespace, command.queue, command.build))
    return {only(name) for one in (known or command).types for name in one.limits}


def _refuse_task_token(
    state: State, caller: Any, namespace: str, command: DeclareTaskTypes
) -> Rejected | None:
    return refuse_task_token(state.level, caller, "task_types")


def _cost(state: State, namespace: str, command: DeclareTaskTypes) -> int:
    adopted = state.parts["schedules"].adopted.get((namespace, command.application), ())
    following = (len(command.schedules) + len(command.limits) + len(adopted)) * _MENTION_US
    return following + (_SEARCH_US + len(command.types) * _TYPE_US if command.types else 0)


def _has_types(command: DeclareTaskTypes) -> bool:
    return bool(command.types)


def _without_definitions(command: DeclareTaskTypes) -> None:
    command.types = tuple([one._replace(definition="") for one in command.types])
    command.code = ""


def _without_sources(command: DeclareTaskTypes) -> None:
    command.types = tuple([one._replace(source="") for one in command.types])


def _without_computed(command: DeclareTaskTypes) -> None:
    command.types = tuple([one._replace(computed=()) for one in command.types])


def _without_exclusion(command: DeclareTaskTypes) -> None:
    command.exclusive = False


def _without_cleanup_delay(command: DeclareTaskTypes) -> None:
    types = command.types
    command.types = tuple(
        [one._replace(options=replace(one.options, clean_up_after_ms=0)) for one in types]
    )


def _without_exclusive_keys(command: DeclareTaskTypes) -> None:
    types = command.types
    command.types = tuple(
        [one._replace(options=cleared(clear_exclusive, one.options)) for one in types]
    )


def _without_mentions(command: DeclareTaskTypes) -> None:
    command.application, command.schedules, command.limits = "", (), ()


DECLARE: Final = CommandSpec(
    DeclareTaskTypes,
    _declare,
    access=Access(
        "coord.v1.TaskTypes/Declare",
        (Need(Verb.WORK, Thing.QUEUE, _queues), Need(Verb.USE, Thing.LIMIT, _limits)),
        _queue,
        rule=_refuse_task_token,
    ),
    validate=_validate,
    cost=_cost,
    grows=_has_types,
    continues=under_way,
    trims=(
        Trim(TYPE_HANDLERS_LEVEL, _without_definitions, optional=True),
        Trim(CLEANUP_DELAY_LEVEL, _without_cleanup_delay),
        Trim(EXCLUSIVE_KEYS_LEVEL, _without_exclusive_keys, optional=True),
        Trim(FOLLOW_CODE_LEVEL, _without_mentions, optional=True),
        Trim(CACHE_SCOPES_LEVEL, _without_sources, optional=True),
        Trim(COMPUTED_OPTIONS_LEVEL, _without_computed, optional=True),
        Trim(EXCLUSIVE_TYPES_LEVEL, _without_exclusion, optional=True),
    ),
)


def _size(tables: TypeTables) -> int:
    return tables.declared.size + tables.declared.declarers.size * _DECLARER_BYTES


def _is_catching_up(tables: TypeTables) -> bool:
    return tables.declared.catching_up.size > tables.declared.waiting.size


def _catch_up(ctx: Context, tables: TypeTables, max_steps: int) -> int:
    return catch_up(ctx, tables.tasks, max_steps)


def _rebuild(ctx: Context, tables: TypeTables) -> None:
    declared, sessions = tables.declared, tables.tasks.sessions
    for catalog in declared.catalogs.values():
        declared.index(catalog)
    for declarer, key in declared.declarers.items():
        sessions.hold(known_session(sessions, declarer[0]).session_id, DECLARATION, declarer)
        declared.catalogs[key].workers += 1
    for queue in declared.ranked:
        declared.rank(queue)
    _count_mentions(declared, tables.tasks.scheduling.mentions)


def _count_mentions(declared: Declarations, mentions: Mentions) -> None:
    for catalog in declared.catalogs.values():
        if catalog.workers:
            mentions.count(catalog.key[:2], catalog.mentions, 1)


def _check(state: State) -> None:
    declared = state.task_tables.declared
    workers = Counter(declared.declarers.values())
    ranked: dict[Name, list[Catalog]] = {}
    for one in sorted(declared.catalogs.values(), key=precedence):
        invariant(one.workers == workers.pop(one.key, 0), "workers of a catalog", one.key)
        ranked.setdefault(one.key[:2], []).append(one)
    invariant(not workers, "declared catalogs exist", workers)
    invariant(ranked == declared.ranked, "catalogs are ranked", list(ranked))
    invariant(list(declared.queues) == sorted(ranked), "queues with catalogs", list(ranked))
    size = sum([one.size for one in declared.catalogs.values()])
    invariant(size == declared.size, "size of catalogs", declared.size)
    _count_mentions(declared, mentions := Mentions())
    is_counted = mentions.counts == state.task_tables.scheduling.mentions.counts
    invariant(is_counted, "mentions of catalogs", list(mentions.counts))
    for serial, queue in declared.waiting.items():
        invariant(declared.catching_up.get(queue) == serial, "a catch-up waits at its task", queue)
    for session_id, _ in declared.declarers:
        invariant(session_id in state.sessions, "a declarer has a session", session_id)


TASK_TYPES: Final = Domain(
    "task_types",
    tables=TypeTables,
    commands=(DECLARE,),
    rebuild=_rebuild,
    check=_check,
    size=_size,
    replies={177: ReplyKind(TypesDeclared)},
    chore=Chore(8, _is_catching_up, _catch_up),
    holdings={DECLARATION: Holding(_withdraw, by_key=True)},
)
