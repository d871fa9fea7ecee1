"""Limits, workers and what holds tasks back, as their messages."""

from __future__ import annotations

from collections.abc import Iterable

from coord.core.scheduling.blockers import Blocker
from coord.core.scheduling.limits.breakers import Breaker
from coord.core.scheduling.limits.budgets import LimitBudget
from coord.core.scheduling.limits.rates import Rate
from coord.core.scheduling.queries import KeyInfo, LimitInfo, WorkerInfo
from coord.pb import scheduling_pb2 as pb


def limit_info(info: LimitInfo) -> pb.LimitInfo:
    """A limit and what is used of it."""
    limit = info.limit
    return pb.LimitInfo(
        name=limit.name[1],
        slots=limit.slots,
        in_use=info.in_use,
        rate=None if limit.rate is None else _rate(limit.rate),
        budget=None if limit.budget is None else _budget(limit.budget),
        spent=info.spent,
        breaker=None if limit.breaker is None else _breaker(limit.breaker),
        breaker_state=info.breaker_state,
        paused_ms=info.paused_ms,
        opens_in_ms=info.opens_in_ms,
        by=limit.by,
        keys_in_use=info.keys_in_use,
        changing=info.changing,
        resets_at_unix_ms=info.resets_at_unix_ms,
        origin=info.origin,
    )


def key_info(info: KeyInfo) -> pb.LimitKeyInfo:
    """A key of a limit and what is used of it."""
    return pb.LimitKeyInfo(**info._asdict())


def _rate(rate: Rate) -> pb.Rate:
    return pb.Rate(count=rate.count, period_ms=rate.period_ms, burst=rate.burst)


def _budget(budget: LimitBudget) -> pb.Budget:
    return pb.Budget(
        amount=budget.amount,
        period_ms=budget.period_ms,
        monthly=budget.months is not None,
        time_zone="" if budget.months is None else budget.months.time_zone,
        hard=budget.is_hard,
        checked=budget.is_checked,
    )


def _breaker(breaker: Breaker) -> pb.Breaker:
    return pb.Breaker(
        failures_permille=breaker.failures_permille,
        min_calls=breaker.min_calls,
        open_ms=breaker.open_ms,
        window_ms=breaker.window_ms,
    )


def blockers(found: Iterable[Blocker]) -> list[pb.Blocker]:
    """Encode what holds ready tasks."""
    return [
        pb.Blocker(
            kind=one.kind,
            name=one.name,
            since_ms=one.since_ms,
            unblocks_when=one.unblocks_when,
            reason=one.reason,
        )
        for one in found
    ]


def worker_info(info: WorkerInfo) -> pb.WorkerInfo:
    """A worker and its offer."""
    return pb.WorkerInfo(
        session_id=info.session_id,
        name=info.name,
        queues=info.queues,
        types=info.types,
        labels=dict(info.labels),
        resources=[pb.ResourceInfo(**one._asdict()) for one in info.resources],
        slots=info.slots,
        busy=info.busy,
        stuck_task_ids=info.stuck,
        draining=info.draining,
    )
