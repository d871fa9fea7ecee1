"""Reads of named limits, their keys, and workers."""

from __future__ import annotations

from itertools import islice
from typing import Any, Final

from coord.common.records import NamedTuple
from coord.core.base.levels import FOLLOW_CODE_LEVEL
from coord.core.base.names import DEFAULT_NAMESPACE, Name, end_of
from coord.core.base.paging import STEP_ROWS, Step
from coord.core.base.refusal import Rejected, session_not_found
from coord.core.base.request import Labels
from coord.core.scheduling.errors import limit_has_no_keys, limit_not_found
from coord.core.scheduling.limits import budgets, keys, limits
from coord.core.scheduling.limits.breakers import Breaker
from coord.core.scheduling.limits.limits import KeyName, Limit, Moment, Obstacle
from coord.core.scheduling.state import SchedulingTables
from coord.core.sessions.holdings import TASK
from coord.core.sessions.state import WORKER_KIND, held_by
from coord.core.state import State

CLOSED: Final = "closed"
OPEN: Final = "open"
HALF_OPEN: Final = "half_open"

_KEYS_PER_STEP: Final = 250


class LimitInfo(NamedTuple):
    """A limit as coord.v1.LimitInfo shows it. `limit` is the record, to be read only. Without a
    breaker, `breaker_state` is empty."""

    limit: Limit
    in_use: int
    spent: int
    breaker_state: str
    paused_ms: int
    opens_in_ms: int
    keys_in_use: int = 0
    changing: bool = False
    resets_at_unix_ms: int = 0
    origin: str = ""


class KeyInfo(NamedTuple):
    """A key of a limit as coord.v1.LimitKeyInfo shows it."""

    key: str
    in_use: int
    spent: int
    breaker_state: str
    paused_ms: int
    opens_in_ms: int
    budget: int | None = None
    overridden: bool = False
    blocked: bool = False
    resets_at_unix_ms: int = 0


class ResourceInfo(NamedTuple):
    """`used` is more than `total` while a worker offers less than its tasks have."""

    name: str
    total: int
    used: int


class WorkerInfo(NamedTuple):
    """A worker as coord.v1.WorkerInfo shows it."""

    session_id: int
    name: str
    queues: tuple[str, ...]
    types: tuple[str, ...]
    labels: Labels
    resources: tuple[ResourceInfo, ...]
    slots: int
    busy: int
    stuck: tuple[str, ...]
    draining: bool


def moment(state: State, now_ms: int) -> Moment:
    """The time on both clocks, `now_ms` being that of the cluster; not before the last batch."""
    now_ms = max(now_ms, state.now_ms)
    return Moment(now_ms, state.wall_ms + now_ms - state.now_ms)


def get_limit(
    state: State, name: str, now_ms: int = 0, namespace: str = DEFAULT_NAMESPACE
) -> LimitInfo | Rejected:
    """Return one limit, or LIMIT_NOT_FOUND."""
    tables: SchedulingTables = state.parts["scheduling"]
    limit = tables.limits.get((namespace, name))
    return limit_not_found(name) if limit is None else limit_info(state, limit, now_ms)


def limit_info(state: State, limit: Limit, now_ms: int) -> LimitInfo:
    """A limit and what is used of it."""
    tables: SchedulingTables = state.parts["scheduling"]
    at, in_use = moment(state, now_ms), tables.in_use.get(limit.name, 0)
    return LimitInfo(
        limit,
        in_use,
        0 if limit.budget is None else budgets.spent_at(limit.budget, at.wall_ms),
        "" if limit.by else _breaker_state(limit.breaker, at.now_ms),
        max(0, limit.paused_until_ms - at.now_ms),
        _opens_in_ms(keys.obstacles_of(tables, limit, at, 1)),
        tables.keys_in_use.get(limit.name, 0),
        keys.is_sorting(tables, limit),
        _resets_at_ms(limit, at),
        _origin_of(limit) if state.level >= FOLLOW_CODE_LEVEL else "",
    )


def _origin_of(limit: Limit) -> str:
    if limit.origin is None:
        return "unknown"
    return "operator" if limit.origin.is_overridden else "declaration"


def get_key(state: State, name: Name, value: str, now_ms: int = 0) -> KeyInfo | Rejected:
    """Return one key of a limit, whether it was ever used or not; or why there is none."""
    tables: SchedulingTables = state.parts["scheduling"]
    limit = tables.limits.get(name)
    if limit is None:
        return limit_not_found(name[1])
    return key_info(state, limit, value, now_ms) if limit.by else limit_has_no_keys(name[1])


def key_info(state: State, limit: Limit, value: str, now_ms: int) -> KeyInfo:
    """A key of a limit and what is used of it."""
    tables: SchedulingTables = state.parts["scheduling"]
    at, name = moment(state, now_ms), (limit.name, limit.by, value)
    own, in_use = keys.state_of(tables, name, at.now_ms)
    return KeyInfo(
        value,
        in_use,
        0 if own.budget is None else budgets.spent_at(own.budget, at.wall_ms),
        _breaker_state(own.breaker, at.now_ms),
        max(0, own.paused_until_ms - at.now_ms),
        _opens_in_ms(keys.obstacles_of(tables, limit, at, 1, name)),
        None if own.budget is None else own.budget.amount,
        name in tables.overrides,
        _is_blocked(tables, name, at),
        _resets_at_ms(own, at),
    )


def _resets_at_ms(limit: Limit, at: Moment) -> int:
    return 0 if limit.budget is None else budgets.end_of_period(limit.budget, at.wall_ms) or 0


def _is_blocked(tables: SchedulingTables, name: KeyName, at: Moment) -> bool:
    """Return whether a key holds back one of its ready tasks, or would hold back any task."""
    own, in_use = keys.state_of(tables, name, at.now_ms)
    waiting = tables.keys.get(name)
    return not limits.room(own, at, in_use, 1 if waiting is None else max(waiting.gates, default=1))


def _opens_in_ms(found: list[Obstacle]) -> int:
    return max([one.opens_in_ms or 0 for one in found], default=0)


def _breaker_state(breaker: Breaker | None, now_ms: int) -> str:
    if breaker is None:
        return ""
    if not breaker.opens_at_ms:
        return CLOSED
    return OPEN if breaker.opens_at_ms > now_ms else HALF_OPEN


def get_worker(
    state: State, session_id: int, namespace: str = DEFAULT_NAMESPACE
) -> WorkerInfo | Rejected:
    """Return one worker, or SESSION_NOT_FOUND."""
    if not _is_worker(state, session_id, namespace):
        return session_not_found(session_id)
    return worker_info(state, session_id)


def worker_info(state: State, session_id: int) -> WorkerInfo:
    """A worker: its session, and what it offers if it has declared that."""
    tables: SchedulingTables = state.parts["scheduling"]
    session, worker = state.sessions[session_id], tables.workers.get(session_id)
    resources: list[ResourceInfo] = []
    if worker is not None:
        offered = dict(worker.resources)
        for name in sorted({*offered, *worker.free}):
            total = offered.get(name, 0)
            used = total - worker.free.get(name, 0)
            if total or used:
                resources.append(ResourceInfo(name, total, used))
    return WorkerInfo(
        session_id,
        session.name,
        session.queues,
        () if worker is None else worker.types,
        session.labels if worker is None else worker.labels,
        tuple(resources),
        session.slots,
        len(held_by(session, TASK)),
        session.stuck,
        worker is not None and worker.draining,
    )


def _is_worker(state: State, session_id: int, namespace: str = DEFAULT_NAMESPACE) -> bool:
    """Return whether this is an open session that works: it says so, or it has declared an
    offer."""
    session = state.sessions.get(session_id)
    now_ms = state.ctx.session_ms
    if session is None or session.expires_at_ms <= now_ms or session.namespace != namespace:
        return False
    tables: SchedulingTables = state.parts["scheduling"]
    return session.kind == WORKER_KIND or session_id in tables.workers


# ---- listings, in the steps of `coord.core.base.paging`


def limit_step(state: State, count: int, after: str, namespace: str = DEFAULT_NAMESPACE) -> Step:
    """Names of up to `count` limits behind `after`."""
    tables: SchedulingTables = state.parts["scheduling"]
    low = (namespace, after)
    keys = tables.limits.keys_between(low, end_of(namespace), inclusive=(not after, False))
    return _step([name for _, name in islice(keys, count + 1)], count, after)


def key_step(state: State, limit: Limit, count: int, after: str | None) -> Step:
    """Up to `count` keys of a limit that are not as new, behind `after`; None: from the first."""
    tables: SchedulingTables = state.parts["scheduling"]
    low, high = (limit.name, limit.by, after or ""), (limit.name, limit.by + "\0", "")
    found: set[str] = set()
    for table in (tables.limit_keys, tables.overrides):
        names = table.keys_between(low, high, inclusive=(after is None, False))
        found.update([value for _, _, value in islice(names, count + 1)])
    return _step(sorted(found), count, after)


def blocked_key_step(state: State, limit: Limit, after: str | None, now_ms: int) -> Step:
    """Examine the next keys of a limit, and return those that are blocked."""
    tables: SchedulingTables = state.parts["scheduling"]
    step, at = key_step(state, limit, _KEYS_PER_STEP, after), moment(state, now_ms)
    found = [one for one in step.found if _is_blocked(tables, (limit.name, limit.by, one), at)]
    return Step(tuple(found), step.after, step.done)


def _step(found: list[str], count: int, after: str | None) -> Step:
    page = tuple(found[:count])
    return Step(page, page[-1] if found else after, len(found) <= count)


def worker_step(state: State, count: int, after: int, namespace: str = DEFAULT_NAMESPACE) -> Step:
    """Session ids of up to `count` workers behind `after`."""
    found: list[Any] = []
    last = after
    ids = state.sessions.keys_between(after, inclusive=(False, False))
    for looked_at, session_id in enumerate(ids):
        if len(found) == count or looked_at == STEP_ROWS:
            return Step(tuple(found), last, False)
        last = session_id
        if _is_worker(state, session_id, namespace):
            found.append(session_id)
    return Step(tuple(found), last, True)
