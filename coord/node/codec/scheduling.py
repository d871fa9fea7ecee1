"""Scheduling: requests to commands, replies to responses; and the needs of tasks."""

from __future__ import annotations

from typing import Any, Final, cast

from coord.core.base.levels import CHARGES_LEVEL, OVERRIDES_LEVEL, SCHEDULING_LEVEL
from coord.core.base.limits import LIMITS
from coord.core.scheduling.affinity import DEFAULT_WAIT_MS
from coord.core.scheduling.commands import (
    DeleteLimit,
    DrainWorker,
    PauseLimit,
    SetLimit,
    SetWorker,
)
from coord.core.scheduling.limits.months import MAX_OFFSETS
from coord.core.scheduling.limits.origins import LimitDeclarer
from coord.core.scheduling.needs import Demands, Needs, Term
from coord.core.scheduling.overrides import SetKeyBudget
from coord.core.tasks.attempts.model_calls import MAX_CALLS, ReportedCall
from coord.core.tasks.attempts.spending import MAX_PAID_USES, Charges
from coord.core.tasks.commands.limits import Charged, ChargeTask, LimitTaken, ReturnLimit, TakeLimit
from coord.node.codec.deployments import app_version_in
from coord.node.codec.row import Counted, Kind, row_of
from coord.pb import scheduling_pb2 as pb


class SchedulingKind(Kind):
    """Commands about limits and workers."""

    SET_LIMIT = 80
    DELETE_LIMIT = 81
    PAUSE_LIMIT = 82
    SET_WORKER = 83
    DRAIN_WORKER = 84
    TAKE_LIMIT = 85
    RETURN_LIMIT = 86
    CHARGE = 87
    SET_KEY_BUDGET = 88


K = SchedulingKind


def needs_in(m: pb.Needs) -> Needs | None:
    """The needs in a message; None if it names none."""
    terms = tuple([Term(one.label, one.op, tuple(one.values)) for one in m.requirements])
    demands = Demands(terms, tuple(sorted(m.resources.items())), tuple(sorted(m.limits.items())))
    needs = Needs(
        demands if any(demands) else None,
        m.concurrency_key,
        m.concurrency_limit,
        m.fairness_key,
        m.concurrency_strategy,
        m.affinity_key,
        m.affinity_wait_ms or (DEFAULT_WAIT_MS if m.affinity_key else 0),
        exclusive=m.exclusive,
    )
    return needs if any(needs) else None


def needs_message(needs: Needs) -> pb.Needs:
    """The needs as a message."""
    demands = needs.demands or Demands()
    return pb.Needs(
        requirements=[
            pb.Requirement(label=term.label, op=_op(term), values=term.values)
            for term in demands.terms
        ],
        resources=dict(demands.resources),
        limits=dict(demands.limits),
        concurrency_key=needs.concurrency_key,
        concurrency_limit=needs.concurrency_limit,
        fairness_key=needs.fairness_key,
        concurrency_strategy=cast("pb.ConcurrencyStrategy", needs.concurrency_strategy),
        affinity_key=needs.affinity_key,
        affinity_wait_ms=needs.affinity_wait_ms,
        exclusive=needs.exclusive,
    )


def _op(term: Term) -> Any:
    return term.op


def _set_limit(m: pb.SetLimitRequest) -> SetLimit:
    rate, budget, breaker, by = m.rate, m.budget, m.breaker, m.declarer
    return SetLimit(
        m.name,
        slots=m.slots if m.HasField("slots") else None,
        version=app_version_in(m),
        has_rate=m.HasField("rate"),
        rate=rate.count,
        period_ms=rate.period_ms,
        burst=rate.burst,
        budget=budget.amount if m.HasField("budget") else None,
        budget_period_ms=budget.period_ms,
        has_breaker=m.HasField("breaker"),
        failures_permille=breaker.failures_permille,
        min_calls=breaker.min_calls,
        open_ms=breaker.open_ms,
        window_ms=breaker.window_ms,
        by=m.by,
        monthly=budget.monthly,
        time_zone=budget.time_zone,
        month_offsets=tuple(m.month_offsets[: MAX_OFFSETS + 1]),  # enough to be refused
        hard=budget.hard,
        checked=budget.checked,
        declarer=LimitDeclarer(by.queue, by.is_restart) if m.HasField("declarer") else None,
        expected=m.expected,
    )


def _pause_limit(m: pb.PauseLimitRequest) -> PauseLimit:
    return PauseLimit(m.name, m.for_ms, m.key if m.HasField("key") else None)


def _take_limit(m: pb.TakeLimitRequest) -> TakeLimit:
    return TakeLimit(
        m.task_id,
        m.fencing_token,
        m.name,
        m.use,
        m.cost,
        m.for_request,
        m.itemized,
        m.expected_cost,
    )


def _return_limit(m: pb.ReturnLimitRequest) -> ReturnLimit:
    charge = m.charge if m.HasField("charge") else None
    return ReturnLimit(m.task_id, m.fencing_token, m.name, m.use, m.outcome, charge)


def charges_in(m: pb.Charges) -> Charges:
    """The report in a message."""
    calls = tuple([_call_in(one) for one in m.calls[: MAX_CALLS + 1]])  # enough to be refused
    new, replayed = tuple(sorted(m.new.items())), tuple(sorted(m.replayed.items()))
    return Charges(new, replayed, calls, tuple(m.paid_uses[:MAX_PAID_USES]), m.paid_uses_version)


def _call_in(m: pb.ModelCall) -> ReportedCall:
    return ReportedCall(
        m.number,
        m.replayed,
        m.step,
        m.model,
        m.provider,
        m.input_tokens,
        m.output_tokens,
        m.cache_read_tokens,
        m.cache_write_tokens,
        m.reasoning_tokens,
        m.latency_ms,
        m.nano_usd if m.HasField("nano_usd") else None,
        m.kind,
        m.request,
        tuple(sorted(m.charges.items())),
        m.estimated_tokens,
    )


def _charge(m: pb.ChargeRequest) -> ChargeTask:
    return ChargeTask(m.task_id, m.fencing_token, charges_in(m.charges))


ROWS: Final = (
    row_of(K.CHARGE, ChargeTask, _charge, reply=Charged, level=CHARGES_LEVEL),
    row_of(K.TAKE_LIMIT, TakeLimit, _take_limit, reply=LimitTaken, level=SCHEDULING_LEVEL),
    row_of(K.RETURN_LIMIT, ReturnLimit, _return_limit, level=SCHEDULING_LEVEL),
    row_of(K.SET_LIMIT, SetLimit, _set_limit, level=SCHEDULING_LEVEL),
    row_of(K.SET_KEY_BUDGET, SetKeyBudget, level=OVERRIDES_LEVEL),
    row_of(K.DELETE_LIMIT, DeleteLimit, level=SCHEDULING_LEVEL),
    row_of(K.PAUSE_LIMIT, PauseLimit, _pause_limit, level=SCHEDULING_LEVEL),
    row_of(
        K.SET_WORKER,
        SetWorker,
        level=SCHEDULING_LEVEL,
        counted=(
            Counted("types", LIMITS.max_worker_types),
            Counted("labels", LIMITS.max_labels),
            Counted("resources", LIMITS.max_resources),
        ),
    ),
    row_of(K.DRAIN_WORKER, DrainWorker, level=SCHEDULING_LEVEL),
)
