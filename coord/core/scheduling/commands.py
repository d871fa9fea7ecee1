"""The scheduling domain and its commands, which change named limits and the offers of workers.

A change applies from the next task that is assigned. Running tasks are left alone: if more is in
use than a changed limit allows, or than a worker still offers, no task starts until it fits."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import field
from functools import partial
from typing import Any, Final

from coord.common.records import dataclass
from coord.core.base.access import SOME_NAME, Access, Need, Span, Thing, Verb, only
from coord.core.base.bounds import (
    MAX_TOKEN,
    check_labels,
    check_range,
    invalid,
    too_large,
    validate_name,
)
from coord.core.base.context import Context
from coord.core.base.levels import (
    CHECKED_BUDGETS_LEVEL,
    DECLARATIONS_LEVEL,
    EXACT_RATES_LEVEL,
    EXACT_RESTORE_LEVEL,
    FOLLOW_CODE_LEVEL,
    KEYED_LIMITS_LEVEL,
    PLANS_LEVEL,
    VERSIONS_LEVEL,
)
from coord.core.base.limits import LIMITS, Limits
from coord.core.base.names import Name
from coord.core.base.refusal import Rejected, limit_exceeded, session_not_found, session_required
from coord.core.base.request import Done, labels_of
from coord.core.base.table import GivenRow, Row
from coord.core.domain import CommandSpec, Domain, Holding, Trim
from coord.core.scheduling import legacy
from coord.core.scheduling.declarations import Declaration, Declared, without_declarer
from coord.core.scheduling.default_pins import level_raised, start_pinning
from coord.core.scheduling.errors import SENTENCES, limit_has_no_keys, limit_not_found
from coord.core.scheduling.invariants import check
from coord.core.scheduling.limits import budgets, limits, rates
from coord.core.scheduling.limits.breakers import Breaker
from coord.core.scheduling.limits.budgets import LimitBudget
from coord.core.scheduling.limits.keys import (
    begin_rekeying,
    look,
    pause_key,
    rebuild_keys,
    refresh_first_keys,
)
from coord.core.scheduling.limits.limits import Limit
from coord.core.scheduling.limits.months import MAX_OFFSET_HOURS, MAX_OFFSETS, Months
from coord.core.scheduling.limits.origins import (
    BUDGET,
    LimitDeclarer,
    Origin,
    Setting,
    budget_numbers,
    rate_numbers,
    setting_in,
)
from coord.core.scheduling.limits.rates import Rate
from coord.core.scheduling.limits.turns import expire_turn, rebuild_turns
from coord.core.scheduling.needs import MAX_AMOUNT, MAX_COUNT, check_amounts
from coord.core.scheduling.overrides import SET_KEY_BUDGET, check_overrides_kept, drop_overrides
from coord.core.scheduling.state import (
    KEY_TIMER,
    LIMIT_TURN_TIMER,
    WORKER,
    SchedulingEvent,
    SchedulingTables,
    index_limit,
    make_tables,
    tables_size,
    worker_for_edit,
    worker_size,
)
from coord.core.scheduling.versions import VERSION_LABEL, AppVersion, check_app_version
from coord.core.sessions.liveness import is_open_here
from coord.core.sessions.state import SessionEnd, known_session
from coord.core.state import State


def _name(command: LimitCommand) -> str:
    return command.name


def _limit(state: State, namespace: str, command: LimitCommand) -> Iterable[Span]:
    return (only(command.name),)


_MANAGES_LIMIT: Final = (Need(Verb.MANAGE, Thing.LIMIT, _limit),)


@dataclass(slots=True)
class SetLimit:
    """Create a limit, or replace its whole definition. What is in use, was spent or has failed
    stays counted."""

    name: str
    slots: int | None = None
    has_rate: bool = False
    rate: int = 0
    period_ms: int = 0
    burst: int = 0  # 0: the default
    budget: int | None = None
    budget_period_ms: int = 0  # 0: the budget is for ever
    has_breaker: bool = False
    failures_permille: int = 0
    min_calls: int = 0
    open_ms: int = 0
    window_ms: int = 0
    by: str = ""  # the label of tasks that tells the keys of the limit apart; none: it has no keys
    version: AppVersion | None = field(default=None, hash=False)  # that declares it
    monthly: bool = False  # the periods of the budget are the months of `time_zone`
    time_zone: str = ""
    month_offsets: tuple[int, ...] = field(default=(), hash=False)  # see `Months`
    hard: bool = False
    declarer: LimitDeclarer | None = field(default=None, hash=False)
    checked: bool = False
    expected: int = field(default=0, hash=False)  # see `coord.core.preconditions`


def _validate_set_limit(command: SetLimit, level: int) -> Rejected | None:
    refused = validate_name("name", command.name)
    if refused is None and command.slots is not None:
        refused = _at_least_one("slots", command.slots, MAX_COUNT)
    if refused is None and command.has_rate:
        refused = (
            _at_least_one("rate", command.rate, MAX_COUNT)
            or check_range("period_ms", command.period_ms, 1, LIMITS.max_duration_ms)
            or check_range("burst", command.burst, 0, MAX_COUNT)
        )
    if refused is None and command.budget is not None:
        refused = _validate_budget(command)
    if refused is None and command.has_breaker:
        refused = _validate_breaker(command)
    if refused is None and command.declarer is not None:
        refused = validate_name("declarer", command.declarer.queue, empty_allowed=True)
    return (
        refused
        or validate_name("by", command.by, empty_allowed=True)
        or check_app_version(command.version)
    )


def _at_least_one(field: str, value: int, most: int) -> Rejected | None:
    if value == 0:
        return invalid(field, f"{field} is 0, which lets nothing through for ever: pause the limit")
    return check_range(field, value, 1, most)


def _validate_budget(command: SetLimit) -> Rejected | None:
    """A budget counts its own units, and tasks say what they cost only once."""
    if command.slots is not None or command.has_rate:
        return invalid("budget", "a limit with a budget has neither slots nor a rate: use another")
    if command.monthly and command.budget_period_ms:
        return invalid("budget", "a budget is either monthly or has a period_ms: remove one")
    if command.time_zone and not command.monthly:
        return invalid("time_zone", "only a monthly budget has a time zone")
    offsets = command.month_offsets
    if len(offsets) > MAX_OFFSETS or any(abs(one) > MAX_OFFSET_HOURS for one in offsets):
        return invalid("month_offsets", "month_offsets is set by the leader: leave it empty")
    return (
        _at_least_one("budget", command.budget or 0, MAX_AMOUNT)
        or check_range("budget_period_ms", command.budget_period_ms, 0, LIMITS.max_duration_ms)
        or validate_name("time_zone", command.time_zone, empty_allowed=True)
    )


def _without_plan(command: SetLimit) -> None:
    command.monthly = command.hard = False
    command.time_zone, command.month_offsets = "", ()


def _without_origin(command: SetLimit) -> None:
    command.declarer = None


def _without_check(command: SetLimit) -> None:
    command.checked = False


def _validate_breaker(command: SetLimit) -> Rejected | None:
    return (
        check_range("failures_permille", command.failures_permille, 1, 1_000)
        or check_range("min_calls", command.min_calls, 1, MAX_COUNT)
        or check_range("open_ms", command.open_ms, 1, LIMITS.max_duration_ms)
        or check_range("window_ms", command.window_ms, 100, LIMITS.max_duration_ms)
    )


def _set_limit(ctx: Context, tables: SchedulingTables, command: SetLimit) -> Rejected | Done:
    name = ctx.name(command.name)
    setting, applies = _setting_in(command), True
    if setting is not None and command.version is not None:
        kind = Declared.RATE if command.has_rate else Declared.BUDGET
        row = (command.rate, command.period_ms, command.burst) if command.has_rate else (*setting,)
        recorded = tables.versions.record(ctx, command.version, kind, name[1], Declaration(row))
        if isinstance(recorded, Rejected):
            return recorded
        applies = recorded
    declarer = command.declarer or LimitDeclarer()
    if setting is not None and name in tables.limits:
        _declare(ctx, tables, name, setting if applies else None, declarer)
        return Done(ctx.next_revision())
    if name not in tables.limits:
        most = ctx.limits.max_limits
        if len(tables.limits) >= most and not ctx.has_reserve("limits"):
            return limit_exceeded("named_limits", most)
        tables.limits.insert(name, Limit(name))
    reply = _change_limit(ctx, tables, limit_in(name, command))
    if ctx.level >= FOLLOW_CODE_LEVEL and not isinstance(reply, Rejected):
        limit = tables.limits.edit(name)
        limit.origin = (
            _origin_by_hand(limit)
            if setting is None
            else Origin((setting,)).with_queue(declarer.queue)
        )
    return reply


def _setting_in(command: SetLimit) -> Setting | None:
    """Return the rate or budget that a command declares, or None if an operator has sent it."""
    is_versioned = command.version is not None
    if command.has_rate and (is_versioned or command.declarer is not None):
        numbers = rate_numbers(command.rate, command.period_ms, command.burst)
        return Setting(numbers, is_versioned=is_versioned)
    if command.budget is None or command.declarer is None:
        return None
    months = (command.monthly, command.time_zone)
    kind = (command.hard, command.checked)
    numbers = budget_numbers(command.budget, command.budget_period_ms, *months, *kind)
    return Setting(numbers, command.by, command.month_offsets, is_versioned)


def _origin_by_hand(limit: Limit) -> Origin | None:
    """Return the origin of a limit that an operator has just set. Setting the declared value
    returns it to the code. So does omitting a rate, which the next declaration restores."""
    origin, is_set = limit.origin, limit.rate is not None or limit.budget is not None
    if origin is None or not origin.settings:
        return Origin(is_overridden=True) if is_set else None
    declared = origin.settings[-1]
    counts = is_set or declared.numbers[0] == BUDGET
    return origin._replace(is_overridden=counts and not limits.has_setting(limit, declared))


def _declare(
    ctx: Context,
    tables: SchedulingTables,
    name: Name,
    setting: Setting | None,
    declarer: LimitDeclarer,
) -> None:
    """Handle a declaration of an existing limit. `setting` is None if its version is on standby."""
    limit = tables.limits[name]
    if ctx.level < FOLLOW_CODE_LEVEL:
        if setting is not None:
            _apply_setting(ctx, tables, limit, setting)
        return
    origin = limit.origin
    if origin is None:
        if setting is None:
            return
        # Below this level, changed code replaced any rate, but no budget.
        stays = setting.numbers[0] == BUDGET or limit.budget is not None
        stays = stays or (declarer.is_restart and limit.rate is not None)
        origin = Origin(is_overridden=stays and not limits.has_setting(limit, setting))
        if limit.budget is not None and limits.has_setting(limit, setting.unchecked()):
            # The code is unchanged, so its budget stays soft until it declares another one.
            limit = tables.limits.edit(name)
            origin = limit.origin = Origin((setting,))
    queues_of, is_worker = partial(tables.mentions.queues, name), bool(declarer.queue)
    if setting is not None and (
        setting.is_versioned or origin.accepts(setting, queues_of, is_worker=is_worker)
    ):
        origin = origin.with_setting(setting)
    _set_origin(ctx, tables, name, origin.with_queue(declarer.queue))


def follow_workers(ctx: Context, tables: SchedulingTables, name: Name) -> None:
    """Return to an earlier rate or budget if connected workers declare only that."""
    limit = tables.limits.get(name)
    if limit is not None and limit.origin is not None:
        setting = limit.origin.fallback(partial(tables.mentions.queues, name))
        if setting is not None:
            _set_origin(ctx, tables, name, limit.origin.with_setting(setting))


def _set_origin(ctx: Context, tables: SchedulingTables, name: Name, origin: Origin) -> None:
    limit = tables.limits.edit(name)
    before, limit.origin = limit.origin, origin
    if limit.budget is not None and before is not None and _in_effect(before) == _in_effect(origin):
        return
    if origin.settings and not origin.is_overridden:
        _apply_setting(ctx, tables, limit, origin.settings[-1])


def _in_effect(origin: Origin) -> Row | None:
    return origin.settings[-1].numbers if origin.settings else None


def _apply_setting(ctx: Context, tables: SchedulingTables, old: Limit, setting: Setting) -> None:
    """Apply a declared rate or budget. The other parts of the limit stay as an operator has set
    them, and so does what was spent."""
    kind, *numbers = setting.numbers
    if limits.has_setting(old, setting) or (kind == BUDGET) != (old.budget is not None):
        return
    wanted = Limit(old.name, old.slots, breaker=old.breaker, by=old.by)
    if old.budget is None:
        wanted.rate = Rate(*numbers)
    else:
        amount, period_ms, monthly, time_zone, hard, checked = numbers
        months = Months(time_zone, setting.month_offsets or (0,)) if monthly else None
        budget = wanted.budget = LimitBudget(amount, period_ms, months=months, is_hard=hard)
        budget.carried_into, budget.is_checked = old.budget.carried_into, checked
        if not budgets.have_equal_periods(old.budget, budget):
            budget.carried_into = budgets.period_at(budget, ctx.wall_ms)
    _change_limit(ctx, tables, wanted)


def _apply_rate(tables: SchedulingTables, ctx: Context, name: Name, row: GivenRow) -> None:
    """Apply the rate of a version that has become current."""
    if name in tables.limits:
        setting = Setting(rate_numbers(*row), is_versioned=True)
        _declare(ctx, tables, name, setting, LimitDeclarer())


def _apply_budget(tables: SchedulingTables, ctx: Context, name: Name, row: GivenRow) -> None:
    """Apply the budget of a version that has become current."""
    if name in tables.limits:
        _declare(ctx, tables, name, setting_in(row), LimitDeclarer())


def _change_limit(ctx: Context, tables: SchedulingTables, wanted: Limit) -> Rejected | Done:
    name = wanted.name
    limit = tables.limits.edit(name)
    if refused := check_overrides_kept(tables, limit, wanted):
        return refused
    has_admitted = limit.budget is not None and not limit.budget.is_soft
    if limit.by or wanted.by:
        _set_keyed(ctx, tables, limit, wanted)
    else:
        limits.adopt(limit, wanted, ctx.now_ms, exact=ctx.level >= EXACT_RATES_LEVEL)
    if has_admitted and (wanted.budget is None or wanted.budget.is_soft):
        begin_rekeying(ctx, tables, name, limit.by)  # which releases the tasks that it has refused
    index_limit(tables, name)
    ctx.announce(SchedulingEvent.LIMIT_FREED, name)
    return Done(ctx.next_revision())


def _set_keyed(ctx: Context, tables: SchedulingTables, limit: Limit, wanted: Limit) -> None:
    """Change a limit that has keys, or will have some. What was used of it does not count for its
    keys, nor the other way round."""
    if limit.by == wanted.by and limits.are_alike(limit, wanted):
        return
    before, limit.by = limit.by, wanted.by
    if limit.by and limit.by != before:
        tables.limit_keyed(ctx, (limit.name[0], limit.by))
    limit.version = ctx.revision + 1  # which the change is about to take
    if not limit.by and ctx.level >= EXACT_RESTORE_LEVEL:
        limit.version = 0  # its row stores none
    limit.rate = limit.budget = limit.breaker = None
    limits.adopt(limit, wanted, ctx.now_ms, exact=ctx.level >= EXACT_RATES_LEVEL)
    begin_rekeying(ctx, tables, limit.name, before)
    refresh_first_keys(ctx, tables, limit)


def limit_in(name: Name, command: SetLimit) -> Limit:
    """The limit that a command defines, with nothing used of it."""
    limit = Limit(name, command.slots, by=command.by)
    if command.has_rate:
        count, period_ms = command.rate, command.period_ms
        burst = command.burst or rates.default_burst(count, period_ms)
        limit.rate = Rate(count, period_ms, burst)
    if command.budget is not None:
        limit.budget = LimitBudget(command.budget, command.budget_period_ms, is_hard=command.hard)
        limit.budget.is_checked = command.checked and not command.hard
        if command.monthly:
            limit.budget.months = Months(command.time_zone, command.month_offsets or (0,))
    if command.has_breaker:
        numbers = (command.min_calls, command.open_ms, command.window_ms)
        limit.breaker = Breaker(command.failures_permille, *numbers)
    return limit


SET_LIMIT: Final = CommandSpec(
    SetLimit,
    _set_limit,
    access=Access("coord.v1.Scheduling/SetLimit", _MANAGES_LIMIT, _name),
    validate=_validate_set_limit,
    legacy_digest=legacy.set_limit_digest,
    trims=(
        Trim(KEYED_LIMITS_LEVEL, legacy.without_label),
        Trim(DECLARATIONS_LEVEL, without_declarer, optional=True),
        Trim(PLANS_LEVEL, _without_plan),
        Trim(FOLLOW_CODE_LEVEL, _without_origin, optional=True),
        Trim(CHECKED_BUDGETS_LEVEL, _without_check, optional=True),
    ),
)


@dataclass(slots=True)
class DeleteLimit:
    """Delete a limit. It no longer holds back the tasks that name it."""

    name: str


def _validate_delete_limit(command: DeleteLimit, level: int) -> Rejected | None:
    return validate_name("name", command.name)


def _delete_limit(ctx: Context, tables: SchedulingTables, command: DeleteLimit) -> Rejected | Done:
    name = ctx.name(command.name)
    if name not in tables.limits:
        return limit_not_found(command.name)
    limit = tables.limits.remove(name)
    drop_overrides(tables, limit)
    index_limit(tables, name)
    if limit.by:
        begin_rekeying(ctx, tables, name, limit.by)
    ctx.announce(SchedulingEvent.LIMIT_FREED, name)
    return Done(ctx.next_revision())


DELETE_LIMIT: Final = CommandSpec(
    DeleteLimit,
    _delete_limit,
    access=Access("coord.v1.Scheduling/DeleteLimit", _MANAGES_LIMIT, _name),
    validate=_validate_delete_limit,
    legacy_digest=legacy.DELETE_LIMIT_DIGEST,
)


@dataclass(slots=True)
class PauseLimit:
    """Stop the tasks that name a limit from starting for `for_ms`; 0 resumes them. With
    `only_key`, pause only the key with that label value."""

    name: str
    for_ms: int
    only_key: str | None = None


def _validate_pause_limit(command: PauseLimit, level: int) -> Rejected | None:
    return (
        validate_name("name", command.name)
        or validate_name("key", command.only_key or "", empty_allowed=True)
        or check_range("for_ms", command.for_ms, 0, LIMITS.max_duration_ms)
    )


def _pause_limit(ctx: Context, tables: SchedulingTables, command: PauseLimit) -> Rejected | Done:
    name = ctx.name(command.name)
    if name not in tables.limits:
        return limit_not_found(command.name)
    limit = tables.limits.edit(name)
    if command.only_key is None:
        limit.paused_until_ms = ctx.now_ms + command.for_ms if command.for_ms else 0
        ctx.announce(SchedulingEvent.LIMIT_FREED, name)
    elif limit.by:
        pause_key(ctx, tables, (name, limit.by, command.only_key), command.for_ms)
    else:
        return limit_has_no_keys(command.name)
    return Done(ctx.next_revision())


PAUSE_LIMIT: Final = CommandSpec(
    PauseLimit,
    _pause_limit,
    access=Access("coord.v1.Scheduling/PauseLimit", _MANAGES_LIMIT, _name),
    validate=_validate_pause_limit,
    legacy_digest=legacy.pause_limit_digest,
    trims=(Trim(KEYED_LIMITS_LEVEL, legacy.without_key),),
)

LimitCommand = SetLimit | DeleteLimit | PauseLimit


@dataclass(slots=True)
class SetWorker:
    """Replace the whole offer of the calling session's worker. Without `types`, it handles all."""

    types: tuple[str, ...] = ()
    labels: dict[str, str] = field(default_factory=dict)
    resources: dict[str, int] = field(default_factory=dict)
    slots: int | None = None  # None: as they were
    version: str = ""


def _own_worker(state: State, namespace: str, command: SetWorker) -> Iterable[Span]:
    return (SOME_NAME,)


def _validate_set_worker(command: SetWorker, level: int) -> Rejected | None:
    if len(command.types) > LIMITS.max_worker_types:
        return too_large("types", len(command.types), LIMITS.max_worker_types, "items")
    for kind in command.types:
        refused = validate_name("types", kind, empty_allowed=True)
        if refused is not None:
            return refused
    if command.version and not command.types:
        return invalid("types", "a worker with a version must list the task types that it handles")
    return (
        check_labels(command.labels)
        or validate_name("version", command.version, empty_allowed=True)
        or check_range("slots", command.slots or 0, 0, LIMITS.max_list_items)
        or check_amounts(
            "resources", tuple(command.resources.items()), LIMITS.max_resources, least=0
        )
    )


def _set_worker(ctx: Context, tables: SchedulingTables, command: SetWorker) -> Rejected | Done:
    session_id = ctx.session_id
    if not session_id:
        return session_required("declaring_a_worker")
    labels = command.labels
    if command.version:
        queues = tuple(tables.sessions.sessions[session_id].queues)
        declared = AppVersion(command.version, queues, command.types)
        version = tables.versions.declare(ctx, declared, Verb.WORK)
        if isinstance(version, Rejected):
            return version
        labels = {**labels, VERSION_LABEL: command.version}
    worker = worker_for_edit(tables, session_id)
    tables.workers_size -= worker_size(worker)
    tables.versions.count(ctx.namespace, worker.version, workers=-1)
    tables.versions.count(ctx.namespace, command.version, workers=1)
    if worker.version != command.version:
        tables.versions.elect(ctx, ctx.name(command.version or worker.version))
    worker.version = command.version
    taken = {name: amount - worker.free[name] for name, amount in worker.resources}
    taken |= {name: -free for name, free in worker.free.items() if name not in taken}
    worker.types = tuple(sorted(command.types))
    worker.labels = labels_of(labels)
    worker.resources = tuple(sorted(command.resources.items()))
    worker.free = dict(worker.resources)
    for name, amount in taken.items():
        if amount:
            worker.free[name] = worker.free.get(name, 0) - amount
    worker.suits.clear()
    tables.workers_size += worker_size(worker)
    start_pinning(ctx, tables, session_id)
    if command.slots is not None:
        tables.sessions.sessions.edit(session_id).slots = command.slots
    tables.sessions.workers_version += 1
    ctx.announce(SchedulingEvent.WORKER_CHANGED, str(session_id))
    return Done(ctx.next_revision())


SET_WORKER: Final = CommandSpec(
    SetWorker,
    _set_worker,
    access=Access("coord.v1.Scheduling/SetWorker", (Need(Verb.WORK, Thing.QUEUE, _own_worker),)),
    validate=_validate_set_worker,
    legacy_digest=legacy.set_worker_digest,
    trims=(Trim(VERSIONS_LEVEL, legacy.without_version),),
)


@dataclass(slots=True)
class DrainWorker:
    """Stop or resume assigning tasks to a worker. It keeps the tasks that it has."""

    session_id: int
    draining: bool


def _session_id(command: DrainWorker) -> str:
    return str(command.session_id)


def _worker(state: State, namespace: str, command: DrainWorker) -> Iterable[Span]:
    session = state.sessions.get(command.session_id)
    is_here = session is not None and session.namespace == namespace
    return (only(session.name) if session is not None and is_here else SOME_NAME,)


def _validate_drain_worker(command: DrainWorker, level: int) -> Rejected | None:
    return check_range("session_id", command.session_id, 1, MAX_TOKEN)


def _drain_worker(ctx: Context, tables: SchedulingTables, command: DrainWorker) -> Rejected | Done:
    if not is_open_here(ctx, tables.sessions, command.session_id):
        return session_not_found(command.session_id)
    worker = worker_for_edit(tables, command.session_id)
    worker.draining = command.draining
    tables.sessions.workers_version += 1
    ctx.announce(SchedulingEvent.WORKER_CHANGED, str(command.session_id))
    return Done(ctx.next_revision())


DRAIN_WORKER: Final = CommandSpec(
    DrainWorker,
    _drain_worker,
    access=Access(
        "coord.v1.Scheduling/DrainWorker", (Need(Verb.MANAGE, Thing.WORKER, _worker),), _session_id
    ),
    validate=_validate_drain_worker,
    legacy_digest=legacy.DRAIN_WORKER_DIGEST,
)


def _remove_worker(
    ctx: Context, tables: SchedulingTables, session_id: int, why: SessionEnd
) -> None:
    """Remove a worker because its session ends."""
    tables.sessions.let_go(session_id, WORKER, session_id)
    worker, session = tables.workers.remove(session_id), tables.sessions.sessions[session_id]
    tables.workers_size -= worker_size(worker)
    tables.versions.count(session.namespace, worker.version, workers=-1)
    tables.versions.elect(ctx, (session.namespace, worker.version))
    if worker.code or ctx.level >= EXACT_RESTORE_LEVEL:  # the session may outlast this batch
        tables.sessions.workers_version += 1
    if worker.code:  # other workers may try the payloads that it has rejected
        for queue in session.queues:
            ctx.announce(SchedulingEvent.REJECTIONS_ENDED, (session.namespace, queue))


def _rebuild(ctx: Context, tables: SchedulingTables) -> None:
    """Derive what sessions hold. The domain of tasks notes what running tasks have."""
    for session_id, worker in tables.workers.items():
        known_session(tables.sessions, session_id)
        tables.workers_size += worker_size(worker)
        tables.sessions.hold(session_id, WORKER, session_id)
    for name in tables.limits:
        index_limit(tables, name)
    rebuild_keys(ctx, tables)
    rebuild_turns(ctx, tables)


def _make_tables(bounds: Limits, parts: Mapping[str, Any]) -> SchedulingTables:
    tables = make_tables(bounds, parts)
    tables.versions.declarations.appliers[Declared.RATE] = partial(_apply_rate, tables)
    tables.versions.declarations.appliers[Declared.BUDGET] = partial(_apply_budget, tables)
    return tables


SCHEDULING: Final = Domain(
    "scheduling",
    tables=_make_tables,
    commands=(SET_LIMIT, DELETE_LIMIT, PAUSE_LIMIT, SET_KEY_BUDGET, SET_WORKER, DRAIN_WORKER),
    rebuild=_rebuild,
    sentences=SENTENCES,
    check=check,
    size=tables_size,
    due={KEY_TIMER: look, LIMIT_TURN_TIMER: expire_turn},
    holdings={WORKER: Holding(_remove_worker, by_key=False)},
    level_raised=level_raised,
)
