"""What in a state waits for cluster time. The leader uses this to decide how often it records the
time in the log, because a new leader continues from the last entry.

Timers in Unix time do not count: a failover does not set that clock back.
"""

from __future__ import annotations

from enum import Enum
from typing import Any, Final

from coord.core.base.timers import Timers
from coord.core.events.state import NOTICE_TIMER
from coord.core.scheduling.limits.limits import Limit
from coord.core.scheduling.limits.rates import recovers_at_ms
from coord.core.state import State
from coord.core.tasks.records import TASK_TIMER
from coord.core.topics.records import MESSAGE_ID_TIMER, TOPIC_TIMER
from coord.core.workflows.state.records import TERMINAL, WORKFLOW_TIMER

# These only end the retention of a record. A kind that is not listed counts as a deadline.
_RETENTION_KINDS: Final = frozenset({TOPIC_TIMER, MESSAGE_ID_TIMER, NOTICE_TIMER})
_MAX_EXAMINED: Final = 2_000  # timers and limits; a state with more is assumed to have a deadline


class Pending(Enum):
    """The most urgent thing that waits for cluster time."""

    NOTHING = 0
    RETENTION = 1  # only records that will be purged
    DEADLINE = 2  # a lease, session, sleep, delay, timeout, backoff, pause or rate limit


def pending_in(state: State, soon_ms: int) -> Pending:
    """Return what waits for cluster time. A retention period that ends within `soon_ms` counts as a
    deadline."""
    ctx = state.ctx
    if ctx.session_timers is not ctx.timers and len(ctx.session_timers):
        return Pending.DEADLINE
    if ctx.on_hold:  # only sessions and locks expire
        return Pending.NOTHING
    until_ms, limits = ctx.now_ms + soon_ms, state.parts["scheduling"].limits
    if (
        len(ctx.timers) + len(limits) > _MAX_EXAMINED
        or any(
            at_ms <= until_ms or not _is_retention(state, *key)
            for key, at_ms in ctx.timers.deadlines()
        )
        or any(_is_due(timers, until_ms) for timers in ctx.retentions)
        or any(_opens_at_ms(one) > ctx.now_ms for one in limits.values())
    ):
        return Pending.DEADLINE
    is_retaining = len(ctx.timers) or any(len(timers) for timers in ctx.retentions)
    return Pending.RETENTION if is_retaining else Pending.NOTHING


def _is_retention(state: State, kind: int, ident: Any) -> bool:
    if kind == TASK_TIMER:
        return state.tasks[ident].finished
    if kind == WORKFLOW_TIMER:
        return state.parts["workflows"].workflows[ident].state in TERMINAL
    return kind in _RETENTION_KINDS


def _is_due(timers: Timers, until_ms: int) -> bool:
    deadline_ms = timers.next_deadline_ms(until_ms)
    return deadline_ms is not None and deadline_ms <= until_ms


def _opens_at_ms(limit: Limit) -> int:
    """Return when time has lifted all that it can of a limit. Limits have no timers."""
    rate_ms = recovers_at_ms(limit.rate) if limit.rate else 0
    return max(limit.paused_until_ms, rate_ms, limit.breaker.opens_at_ms if limit.breaker else 0)
