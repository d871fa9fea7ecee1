"""The domain of the cost totals: which labels they track, and their expiry and erasure."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import partial
from itertools import islice
from typing import Any, Final

from coord.common.records import dataclass
from coord.core.base.access import ALL_NAMES, Access, Need, Span, Thing, Verb
from coord.core.base.bounds import check_range, invalid, validate_name
from coord.core.base.context import Context
from coord.core.base.invariants import invariant
from coord.core.base.levels import TOTALS_LEVEL
from coord.core.base.limits import Limits
from coord.core.base.names import Name
from coord.core.base.refusal import Rejected, limit_exceeded
from coord.core.base.request import Done
from coord.core.cluster.state import level_1_since
from coord.core.costs.adding import add_call, subtract
from coord.core.costs.state import (
    ALL,
    EXPIRY_TIMER,
    MAX_LABELS,
    PERIOD_MS,
    CostTables,
    RowKey,
    Start,
    cost_tables,
    expiry_ms,
    rebuild,
    tables_size,
)
from coord.core.domain import Chore, CommandSpec, Domain
from coord.core.history.state import history_tables
from coord.core.state import State
from coord.core.tasks.labels import RUN_LABEL_PREFIX

MAX_SUBTRACTIONS: Final = 100  # in one command
_EXPIRED_AT_ONCE: Final = 4  # rows, which take about as long as one other timer


@dataclass(slots=True)
class SetCostLabel:
    """Start or stop keeping totals by a label."""

    label: str
    enabled: bool


def _validate(command: SetCostLabel, level: int) -> Rejected | None:
    if command.label.startswith(RUN_LABEL_PREFIX):
        return invalid("label", "the label of one workflow has no totals; query its run instead")
    return validate_name("label", command.label)


def _set_label(ctx: Context, tables: CostTables, command: SetCostLabel) -> Done | Rejected:
    name = ctx.name(command.label)
    if command.enabled == (name in tables.labels):
        return Done(ctx.revision)
    if not command.enabled:
        tables.labels.remove(name)
    elif not _track(ctx, tables, name):
        return limit_exceeded("cost_labels", MAX_LABELS)
    return Done(ctx.next_revision())


def _all_limits(state: State, namespace: str, command: SetCostLabel) -> Iterable[Span]:
    return (ALL_NAMES,)


def _label(command: SetCostLabel) -> str:
    return command.label


@dataclass(slots=True)
class SubtractCosts:
    """Subtract the calls of erased runs: see coord.v1.SubtractCostsRequest. Only a leader submits
    it."""

    namespace: str
    sums: tuple[tuple[str, bytes, int, tuple[int, ...]], ...]


def _validate_subtract(command: SubtractCosts, level: int) -> Rejected | None:
    return check_range("sums", len(command.sums), 0, MAX_SUBTRACTIONS)


def _subtract(ctx: Context, tables: CostTables, command: SubtractCosts) -> Done:
    for queue, digest, wall_ms, amounts in command.sums:
        key = command.namespace, wall_ms // PERIOD_MS, queue, digest
        subtract(ctx, tables, key, wall_ms, amounts)
    return Done(_wipe_snapshots(ctx, tables))


def _wipe_snapshots(ctx: Context, tables: CostTables) -> int:
    """The wipe that an erasure has ordered may have come before the removal of its rows."""
    ctx.next_revision()
    history_tables(tables.state).order_wipe(ctx, all_files=False)
    return ctx.revision


def _never(command: SubtractCosts) -> bool:
    return False


def _track(ctx: Context, tables: CostTables, name: Name) -> bool:
    """Track a label from the next revision on. Return False if its namespace has too many."""
    if len(tables.tracked(name[0])) >= MAX_LABELS:
        return False
    lacks_nothing = tables.first_period(name[0]) is None
    tables.labels.insert(name, Start() if lacks_nothing else Start(ctx.revision + 1, ctx.wall_ms))
    return True


def _limit_keyed(tables: CostTables, ctx: Context, name: Name) -> None:
    if tables.active and name not in tables.labels and not name[1].startswith(RUN_LABEL_PREFIX):
        _track(ctx, tables, name)


def _level_raised(ctx: Context, tables: CostTables, before: int) -> None:
    """Start the totals. What an upgraded cluster has booked until now is only in its history."""
    if not before < TOTALS_LEVEL <= ctx.level:
        return
    tables.active, state = True, tables.state
    if before or level_1_since(state.settings) != 0:
        tables.labels.insert(ALL, Start(ctx.revision, ctx.wall_ms))
    for limit in state.task_tables.scheduling.limits.values():
        if limit.by:
            _limit_keyed(tables, ctx, (limit.name[0], limit.by))


def _expire(ctx: Context, tables: CostTables, at: tuple[str, int]) -> None:
    """Remove some rows of a period. The timer stays due until the last one is gone."""
    ctx.wall_timers.arm(EXPIRY_TIMER, at, expiry_ms(at[1]))
    low: Any = at
    high: Any = (at[0], at[1] + 1)
    for key in list(islice(tables.rows.keys_between(low, high), _EXPIRED_AT_ONCE)):
        tables.remove(ctx, key)


def _erase_queue(tables: CostTables, ctx: Context, queue: Name) -> None:
    """Order the removal of a queue's rows. Reads skip them from now on."""
    if tables.first_period(queue[0]) is not None:
        if queue in tables.sweeps:
            tables.sweeps.remove(queue)
        tables.sweeps.insert(queue, ctx.revision)


def _is_sweeping(tables: CostTables) -> bool:
    return tables.sweeps.size > 0


def _sweep(ctx: Context, tables: CostTables, most: int) -> int:
    namespace, queue = name = next(iter(tables.sweeps))
    erased: list[RowKey] = []
    for period in sorted(tables.all_uses):
        low: Any = (namespace, period, queue)
        high: Any = (namespace, period, queue + "\0")
        keys = filter(lambda key: tables.live(key) is None, tables.rows.keys_between(low, high))
        erased += list(islice(keys, most - len(erased)))
    for key in erased:
        tables.remove(ctx, key)
    if len(erased) < most:
        tables.sweeps.remove(name)
        _wipe_snapshots(ctx, tables)
    return len(erased)


def _make_tables(limits: Limits, parts: Mapping[str, Any]) -> CostTables:
    """Return empty tables, and register them with the domains that feed them."""
    tables = CostTables()
    parts["tasks"].add_to_totals = partial(add_call, tables)
    parts["scheduling"].limit_keyed = partial(_limit_keyed, tables)
    parts["history"].queue_erased = partial(_erase_queue, tables)
    return tables


def _bind(state: State, tables: CostTables) -> None:
    tables.state = state


def _check(state: State) -> None:
    tables = cost_tables(state)
    invariant(state.level >= TOTALS_LEVEL or not tables_size(tables), "totals need their level")
    size = sum([row.series.size() + len(row.cells.packed) for row in tables.rows.values()])
    invariant(size == tables.size, "the size of the totals is that of their rows")
    for at in tables.uses:
        armed = state.ctx.wall_timers.deadline_of(EXPIRY_TIMER, at)
        invariant(armed == expiry_ms(at[1]), "totals expire", at)


COSTS: Final = Domain(
    "costs",
    tables=_make_tables,
    commands=(
        CommandSpec(
            SetCostLabel,
            _set_label,
            access=Access(
                "coord.v1.History/SetCostLabel",
                (Need(Verb.MANAGE, Thing.LIMIT, _all_limits),),
                _label,
            ),
            validate=_validate,
        ),
        CommandSpec(
            SubtractCosts,
            _subtract,
            access=Access("erased costs", (Need(Verb.MANAGE, Thing.SECURITY),), audited=_never),
            validate=_validate_subtract,
        ),
    ),
    rebuild=rebuild,
    check=_check,
    size=tables_size,
    due={EXPIRY_TIMER: _expire},
    chore=Chore(650, _is_sweeping, _sweep),
    level_raised=_level_raised,
    bind=_bind,
)
