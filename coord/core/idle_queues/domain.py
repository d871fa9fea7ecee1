"""The domain of idle queues, and the command that sets their retention period."""

from __future__ import annotations

from typing import Final

from coord.common.records import dataclass
from coord.core.base.access import Access, Need, Thing, Verb
from coord.core.base.bounds import out_of_range
from coord.core.base.context import Context
from coord.core.base.invariants import invariant
from coord.core.base.levels import IDLE_QUEUES_LEVEL
from coord.core.base.limits import LIMITS
from coord.core.base.names import Name
from coord.core.base.refusal import Rejected
from coord.core.base.request import Done
from coord.core.cluster.state import put_setting
from coord.core.domain import CommandSpec, Domain
from coord.core.idle_queues.state import (
    DEFAULT_RETENTION_MS,
    RETENTION,
    SWEEP_TIMER,
    USE_RECORDED_SINCE,
    IdleQueueTables,
    rebuild,
    retention_ms,
)
from coord.core.idle_queues.sweeping import continue_sweep, needs_sweeps, plan_sweep, restart_sweep
from coord.core.state import State
from coord.core.tasks.queues.records import Queue

_MIN_RETENTION_MS: Final = 1_000
_RANK_BYTES: Final = 200


@dataclass(slots=True)
class SetIdleQueueRetention:
    """Set how long every idle queue is kept after its last use. 0 restores the default."""

    retention_ms: int


def _validate(command: SetIdleQueueRetention, level: int) -> Rejected | None:
    given, most = command.retention_ms, LIMITS.max_duration_ms
    if not given or _MIN_RETENTION_MS <= given <= most:
        return None
    return out_of_range("retention_ms", given, _MIN_RETENTION_MS, most, also="0 or ")


def _set_retention(ctx: Context, tables: IdleQueueTables, command: SetIdleQueueRetention) -> Done:
    settings, wanted_ms = tables.tasks.settings, command.retention_ms or DEFAULT_RETENTION_MS
    if wanted_ms == retention_ms(settings):
        return Done(ctx.revision)
    put_setting(settings, RETENTION, wanted_ms)
    restart_sweep(ctx, tables)
    return Done(ctx.next_revision())


SET_RETENTION: Final = CommandSpec(
    SetIdleQueueRetention,
    _set_retention,
    access=Access("coord.v1.Cluster/SetIdleQueueRetention", (Need(Verb.MANAGE, Thing.CLUSTER),)),
    validate=_validate,
)


@dataclass(slots=True)
class _NewQueues:
    """The observer of the table of queues."""

    ctx: Context
    tables: IdleQueueTables

    def inserted(self, key: Name, record: Queue) -> None:
        plan_sweep(self.ctx, self.tables)

    def removed(self, key: Name) -> None:
        pass


def _observe(state: State, tables: IdleQueueTables) -> None:
    if not any(isinstance(one, _NewQueues) for one in state.queues.observers):
        state.queues.observers += (_NewQueues(state.ctx, tables),)


def _level_raised(ctx: Context, tables: IdleQueueTables, before: int) -> None:
    """Lower levels have not recorded the use of queues, so these count as used now."""
    if before < IDLE_QUEUES_LEVEL <= ctx.level and tables.tasks.queues.size:
        put_setting(tables.tasks.settings, USE_RECORDED_SINCE, ctx.now_ms)
        plan_sweep(ctx, tables)


def _check(state: State) -> None:
    tables: IdleQueueTables = state.parts["idle_queues"]
    sweep = tables.sweep
    if state.level < IDLE_QUEUES_LEVEL:
        is_recorded = any(queue.used_revision for queue in state.queues.values())
        invariant(sweep is None and not is_recorded, "idle queues need their level")
    invariant(sweep is not None or not needs_sweeps(state.ctx, tables), "a sweep is planned")
    due_ms = state.ctx.timers.deadline_of(SWEEP_TIMER, 0)
    invariant(due_ms == (sweep and sweep.due_ms), "the timer of the sweep", (due_ms, sweep))
    most = 0 if sweep is None or sweep.after is None else state.limits.max_idle_queues + 1
    invariant(tables.recent.size <= most, "only a running sweep ranks queues", sweep)


def _size(tables: IdleQueueTables) -> int:
    return tables.recent.size * _RANK_BYTES


IDLE_QUEUES: Final = Domain(
    "idle_queues",
    tables=IdleQueueTables,
    commands=(SET_RETENTION,),
    rebuild=rebuild,
    check=_check,
    size=_size,
    due={SWEEP_TIMER: continue_sweep},
    level_raised=_level_raised,
    bind=_observe,
)
