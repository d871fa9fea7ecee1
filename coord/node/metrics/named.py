"""The metrics of queues, workflows and limits. Only the leader exports them."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from coord.core.base.names import Name
from coord.core.explain.blockers import MAX_WORKERS_SEEN
from coord.core.explain.queues import QueueStats, queue_stats
from coord.core.scheduling.limits.keys import obstacles_of
from coord.core.scheduling.queries import CLOSED, limit_info, moment
from coord.core.scheduling.state import SchedulingTables
from coord.core.state import State
from coord.core.tasks.parking import parked_count, parked_keys
from coord.core.tasks.queues.indexes import WAIT_BOUNDS_MS
from coord.core.tasks.transitions import drop_outdated_arrivals
from coord.core.workflows.state.records import TERMINAL, WorkflowState
from coord.core.workflows.state.tables import flow_tables
from coord.node.metrics.families import bucket_labels
from coord.node.metrics.groups import Column, Group, Row
from coord.node.metrics.topics import SUBSCRIPTIONS, TOPICS

_EXCLUSIVE: Final = (False, False)
_ARRIVALS_AT_ONCE: Final = 1_000
_IDLE: Final = (0, 0, 0, 0, 0)
_ACTIVE_STATES: Final = tuple(one for one in WorkflowState if one not in TERMINAL)
_END_STATES: Final = tuple(one for one in WorkflowState if one in TERMINAL)


def _prepare_queue(state: State, name: Name) -> bool:
    """Finding the oldest ready task skips all that were claimed since the last look, which may be
    millions. This skips a few at a time."""
    queue = state.queues.get(name)
    return queue is None or drop_outdated_arrivals(state.task_tables, queue, _ARRIVALS_AT_ONCE)


def _is_idle(state: State, name: Name) -> bool:
    queue = state.queues[name]
    return not (queue.ready or queue.claimed or name in state.session_tables.workers_by_queue)


def _queue_cost(state: State, name: Name) -> int:
    if _is_idle(state, name):
        return 1
    workers = min(len(state.session_tables.workers_by_queue.get(name, ())), MAX_WORKERS_SEEN)
    return 5 + workers // 8 + min(len(state.queues[name].ready.special), 64)


def _queue_row(state: State, name: Name, now_ms: int) -> Row | None:
    queue = state.queues.get(name)
    if queue is None:
        return None
    route = state.task_tables.events.routes.get(name)
    scaling: Row = _IDLE
    if not _is_idle(state, name):
        stats = queue_stats(state, name[1], now_ms, name[0])
        assert isinstance(stats, QueueStats)
        # A client that only calls Claim is no registered worker, but it has running tasks.
        is_served = stats.workers or stats.running or queue.paused or state.ctx.on_hold
        scaling = (
            stats.backlog_age_ms / 1000,
            stats.wanted_slots,
            stats.workers,
            stats.slots,
            0 if is_served else stats.wanted_slots,
        )
    return (
        len(queue.ready),
        len(queue.claimed),
        len(queue.scheduled),
        len(queue.suspended),
        len(queue.dead),
        parked_count(queue),
        parked_keys(state.task_tables, queue),
        *scaling,
        queue.paused,
        queue.submitted_total,
        queue.completed_total,
        queue.dead_total,
        queue.cancelled_total,
        queue.retried_total,
        queue.lost_leases_total,
        queue.cached_results,
        queue.cache_hits_total,
        queue.cache_misses_total,
        0 if route is None else route.dropped,
        *queue.starts.totals,
        queue.starts.waited_ms / 1000,
    )


QUEUES: Final = Group(
    "queue",
    (
        Column("coord_queue_ready_tasks", "Tasks that wait for a worker."),
        Column("coord_queue_running_tasks", "Tasks that workers hold."),
        Column("coord_queue_scheduled_tasks", "Tasks that wait for their start time or a retry."),
        Column("coord_queue_suspended_tasks", "Tasks that wait for a timer, signal or child."),
        Column("coord_queue_dead_tasks", "Dead tasks that are retained."),
        Column("coord_queue_parked_tasks", "Ready tasks that a worker's code cannot continue."),
        Column(
            "coord_queue_parked_keys",
            "Ordered keys and mailboxes that parked tasks block, counted up to 256.",
        ),
        Column(
            "coord_queue_oldest_ready_age_seconds",
            "How long the oldest ready task has waited, or 0 if there is none.",
            max,
        ),
        Column(
            "coord_queue_wanted_slots",
            "Running tasks plus ready tasks that more workers could start.",
        ),
        Column("coord_queue_workers", "Workers that serve the queue."),
        Column("coord_queue_slots", "The slots of those workers."),
        Column(
            "coord_queue_unserved_tasks",
            "Tasks that could start, if the queue has neither a worker nor a running task.",
        ),
        Column("coord_queue_paused", "1 if the queue is paused."),
        Column("coord_queue_submitted_total", "Tasks that were submitted."),
        Column("coord_queue_completed_total", "Tasks that completed."),
        Column("coord_queue_died_total", "Tasks that failed permanently."),
        Column("coord_queue_cancelled_total", "Tasks that were cancelled."),
        Column("coord_queue_retries_total", "Retries of tasks, automatic or manual."),
        Column("coord_queue_lost_leases_total", "Attempts whose worker lost its lease."),
        Column("coord_queue_cached_results", "Results in the cache."),
        Column("coord_queue_cache_hits_total", "Tasks that the result cache completed."),
        Column("coord_queue_cache_misses_total", "Tasks with cache_ms that a worker completed."),
        Column("coord_queue_events_dropped_total", "Events that did not reach the queue's topic."),
        Column(
            "coord_queue_wait_seconds",
            "Time from a task becoming ready until a worker claims it.",
            buckets=bucket_labels([bound / 1000 for bound in WAIT_BOUNDS_MS]),
        ),
    ),
    lambda state, after: state.queues.keys_between(after, inclusive=_EXCLUSIVE),
    _queue_row,
    _queue_cost,
    _prepare_queue,
)


def _workflow_row(state: State, name: Name, now_ms: int) -> Row | None:
    tables = flow_tables(state)
    if name not in tables.tally.names:
        return None
    return (
        *(tables.attributes.count_in_state(name, one) for one in _ACTIVE_STATES),
        *(tables.tally.ended(name, one) for one in _END_STATES),
    )


WORKFLOWS: Final = Group(
    "workflow",
    (
        Column(
            "coord_workflow_active_runs",
            "Runs of this definition that have not ended.",
            states=tuple(one.name.lower() for one in _ACTIVE_STATES),
        ),
        Column(
            "coord_workflow_ended_total",
            "Runs of this definition that have ended. A resumed run counts again.",
            states=tuple(one.name.lower() for one in _END_STATES),
        ),
    ),
    lambda state, after: flow_tables(state).tally.names.between(after, None, _EXCLUSIVE),
    _workflow_row,
    lambda state, name: 5,
)


def _limits_after(state: State, after: Name | None) -> Iterator[Name]:
    tables: SchedulingTables = state.parts["scheduling"]
    return tables.limits.keys_between(after, inclusive=_EXCLUSIVE)


def _limit_row(state: State, name: Name, now_ms: int) -> Row | None:
    tables: SchedulingTables = state.parts["scheduling"]
    limit = tables.limits.get(name)
    if limit is None:
        return None
    info = limit_info(state, limit, now_ms)
    # With `by`, the slots and the budget apply to each key, and keys are too many to export.
    budget = None if limit.by else limit.budget
    return (
        info.in_use,
        None if limit.by else limit.slots,
        bool(obstacles_of(tables, limit, moment(state, now_ms), 1)),
        info.breaker_state != CLOSED if info.breaker_state else None,
        None if budget is None else budget.amount,
        None if budget is None else info.spent,
        None if budget is None or not budget.amount else info.spent / budget.amount,
    )


LIMITS: Final = Group(
    "limit",
    (
        Column("coord_limit_in_use", "How much of the limit running tasks hold.", None),
        Column("coord_limit_slots", "How much may be in use at a time.", None),
        Column(
            "coord_limit_blocked",
            "1 if the limit admits nothing now, because of its slots, rate, budget, circuit "
            "breaker or a pause.",
        ),
        Column("coord_limit_breaker_open", "1 if the circuit breaker is open or half-open."),
        Column("coord_limit_budget", "The budget of one period, in your own unit.", None),
        Column("coord_limit_budget_spent", "What was spent in the current period.", None),
        Column("coord_limit_budget_used_ratio", "The share of the budget that is spent.", max),
    ),
    _limits_after,
    _limit_row,
    lambda state, name: 3,
)

GROUPS: Final = (QUEUES, WORKFLOWS, LIMITS, TOPICS, SUBSCRIPTIONS)
