"""coord.v1.History/GetCost: the model calls of the queues that the caller may read."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial
from itertools import islice
from typing import Final

from coord.core.auth.grants import Grants
from coord.core.base.access import ALL_NAMES, SOME_NAME, Span, Thing, Verb, only
from coord.core.base.bounds import check_labels, validate_name
from coord.core.base.names import end_of
from coord.core.base.request import labels_of
from coord.core.cluster.state import CALLS_SINCE
from coord.core.costs.queries import BY_LABEL, TotalsFilter, read_page
from coord.core.costs.state import cost_tables
from coord.core.costs.sums import CHARGE_KINDS, Sums
from coord.core.history.state import history_tables
from coord.core.state import State
from coord.core.tasks.attempts.model_calls import ReportedCall, is_call
from coord.core.tasks.records import serial_of, task_id_of
from coord.node.history.costs import GROUPINGS, CostFilter, add_up, find_calls
from coord.node.history.history import History
from coord.node.history.records import TASK
from coord.node.history.search import LAST
from coord.node.history.store import Store
from coord.node.rpc.call import Call, Method, read_method
from coord.node.rpc.needs import reads
from coord.node.rpc.services.context import Backend, checked
from coord.node.rpc.services.history.cost_plan import Part, Plan, plan_of
from coord.node.rpc.services.history.messages import gap_messages
from coord.node.runtime import errors
from coord.pb import history_pb2 as pb

_PAGE_CALLS: Final = 1_000
_PAGE_BYTES: Final = 2 * 1024 * 1024
_MAX_QUEUES: Final = 1_000
# A request for exactly the retention period always starts a little before it.
_EXPIRY_SLACK_MS: Final = 300_000
_MAX_SUM: Final = (1 << 64) - 1
_CHARGE_KINDS: Final = tuple(kind.name.lower() for kind in CHARGE_KINDS)
_SUMS: Final = tuple(field.name for field in pb.Cost.DESCRIPTOR.fields)


def cost_method(backend: Backend) -> Method:
    """Return the method."""
    needs = reads(Thing.QUEUE, _queues_in)
    return read_method("/coord.v1.History/GetCost", partial(_get, backend), needs, _PAGE_BYTES)


def _queues_in(state: State, namespace: str, call: Call) -> Iterable[Span]:
    queue = call.parse(pb.GetCostRequest).queue
    return (only(queue) if queue else SOME_NAME,)


async def _get(backend: Backend, call: Call) -> bytes:
    request, history, namespace = call.parse(pb.GetCostRequest), backend.history, call.namespace
    _check(request)
    state = await backend.read(call, answer_bytes=_PAGE_BYTES)
    wanted = CostFilter(
        namespace,
        request.queue,
        labels_of(dict(request.labels)),
        min(max(request.since_unix_ms, history.since_ms), LAST),
        min(request.until_unix_ms or LAST, LAST),
        request.task_id,
        request.workflow_id,
        request.omit_descendants,
        _rights_of(backend.rules.caller(call), namespace),
    )
    plan = plan_of(state, namespace, request, partial(_is_whole, history, wanted))
    if plan is None:
        since_ms = max(request.since_unix_ms, _start_ms(state, wanted))
        response = await history.read(partial(_page, request, wanted))
        response.gaps.extend(_gaps(history, since_ms, wanted.until_ms))
    elif plan.part == Part.TOTALS:
        response = _totals_page(state, request, wanted, plan)
    else:
        response = await _planned_page(history, request, wanted, plan)
    response.enabled = history.tables.settings.enabled
    response.restricted = not wanted.may_read(TASK, request.queue)
    response.excluded_queues.extend(_excluded(history, wanted))
    return backend.show(response)


def _excluded(history: History, wanted: CostFilter) -> list[str]:
    namespace = wanted.namespace
    excluded = history.tables.excluded.keys_between((namespace, wanted.queue), end_of(namespace))
    queues = [queue for _, queue in islice(excluded, _MAX_QUEUES) if wanted.queue in ("", queue)]
    return [queue for queue in queues if wanted.may_read(TASK, queue)]


def _is_whole(history: History, wanted: CostFilter, since_ms: int, until_ms: int) -> bool:
    """Return whether the history has all requested calls of a period."""
    is_kept = history.tables.settings.enabled and since_ms >= history.since_ms
    return is_kept and not (_excluded(history, wanted) or _gaps(history, since_ms, until_ms))


def _totals_page(
    state: State, request: pb.GetCostRequest, wanted: CostFilter, plan: Plan
) -> pb.GetCostResponse:
    what = wanted.namespace, request.by, wanted.queue, wanted.labels, *plan.span()
    chosen = TotalsFilter(*what, request.interval_ms, plan.epoch, partial(wanted.may_read, TASK))
    page = read_page(cost_tables(state), chosen, plan.last_row(wanted.namespace))
    began_ms = max(request.since_unix_ms, history_tables(state).settings.began_wall_ms)
    if request.since_unix_ms and began_ms < plan.since_ms:
        page.add_gap("expired", began_ms, plan.since_ms)
    response = pb.GetCostResponse(from_totals=True)
    _add_sums(response, page.sums)
    for reason, (from_ms, to_ms) in page.gaps.items():
        response.gaps.add(from_unix_ms=from_ms, to_unix_ms=to_ms, reason=reason)
    if page.last is None:
        return _continued(response, plan.next_part())
    _, period, queue, digest = page.last
    return _continued(response, plan._replace(period=period, queue=queue, digest=digest))


async def _planned_page(
    history: History, request: pb.GetCostRequest, wanted: CostFilter, plan: Plan
) -> pb.GetCostResponse:
    """Return a page of a part that the totals leave to the history."""
    since_ms, until_ms = plan.span()
    wanted = wanted._replace(since_ms=max(since_ms, history.since_ms), until_ms=until_ms)
    if plan.part == Part.BEFORE_TOTALS:
        request.before_revision = min(request.before_revision or LAST, plan.start_revision + 1)
        until_ms = min(until_ms, plan.start_ms + 1)
    response = await history.read(partial(_page, request, wanted))
    for gap in _gaps(history, since_ms, until_ms) if since_ms < until_ms else ():
        gap.to_unix_ms = min(gap.to_unix_ms, until_ms)
        response.gaps.append(gap)
    if response.next_before_revision:
        response.cursor = plan.cursor()
        return response
    return _continued(response, plan.next_part())


def _continued(response: pb.GetCostResponse, plan: Plan | None) -> pb.GetCostResponse:
    if plan is not None:
        response.cursor, response.next_before_revision = plan.cursor(), LAST
    return response


def _add_sums(response: pb.GetCostResponse, sums: Sums) -> None:
    for (key, start_ms, budget), exact in sums.items():
        amounts = [min(amount, _MAX_SUM) for amount in exact]
        if budget:
            for kind, amount in zip(_CHARGE_KINDS, amounts, strict=True):
                if amount:
                    response.charges.add(key=key, budget=budget, kind=kind, amount=amount)
        elif any(amounts):
            groups = response.groups if amounts[0] else response.rejected_groups
            groups.add(key=key, unix_ms=start_ms, cost=dict(zip(_SUMS, amounts, strict=True)))


def _check(request: pb.GetCostRequest) -> None:
    by = request.by
    if by not in ("", *GROUPINGS) and (by == BY_LABEL or not by.startswith(BY_LABEL)):
        raise errors.invalid(f"by must be {', '.join(GROUPINGS)} or {BY_LABEL}KEY", "by")
    if (request.task_id or request.omit_descendants) and not serial_of(request.task_id):
        raise errors.invalid("task_id must be a task ID, such as t17", "task_id")
    checked(validate_name("by", by.removeprefix(BY_LABEL), empty_allowed=True))
    for field in ("queue", "workflow_id"):
        checked(validate_name(field, getattr(request, field), empty_allowed=True))
    checked(check_labels(dict(request.labels)))


def _rights_of(caller: Grants | None, namespace: str) -> Callable[[str, str], bool]:
    """Return a `may_read` that is safe in the history's thread. An empty name stands for all."""
    if caller is None:
        return lambda *_: True
    rights = caller.within(namespace)

    def may_read(kind: str, name: str) -> bool:
        names = rights.get((Verb.READ, Thing.QUEUE if kind == TASK else Thing.WORKFLOW))
        return names is not None and (
            names.is_all or names.covers(only(name) if name else ALL_NAMES)
        )

    return may_read


def _page(request: pb.GetCostRequest, wanted: CostFilter, store: Store) -> pb.GetCostResponse:
    limit = min(request.limit or _PAGE_CALLS, _PAGE_CALLS)
    reports, before = find_calls(store, wanted, limit, request.before_revision or LAST)
    response = pb.GetCostResponse(next_before_revision=before)
    if request.list_calls:
        for report in reports:
            calls = [ReportedCall(*fields) for fields in reversed(report.calls)]
            for call in filter(is_call, calls):
                response.calls.add(
                    call={**call._asdict(), "charges": dict(call.charges)},
                    task_id=task_id_of(report.serial),
                    fencing_token=report.token,
                    unix_ms=report.at_ms,
                )
        return response
    _add_sums(response, add_up(reports, wanted, request.by, request.interval_ms))
    return response


def _start_ms(state: State, wanted: CostFilter) -> int:
    """Return when the requested task was submitted, or 0 if that is unknown."""
    task = state.tasks.get(serial_of(wanted.task_id))
    if (
        task is None
        or task.queue[0] != wanted.namespace
        or not wanted.may_read(TASK, task.queue[1])
    ):
        return 0
    return task.submitted_wall_ms


def _gaps(history: History, since_ms: int, until_ms: int) -> list[pb.HistoryGap]:
    """Return the gaps in a period. Without a start, it is the retention period."""
    began_ms, kept_ms = history.tables.settings.began_wall_ms, history.since_ms
    upgraded_ms = history.tables.cluster.get(CALLS_SINCE) or 0
    since_ms = since_ms or max(0, kept_ms)
    periods = []
    if upgraded_ms:
        periods += [(since_ms, upgraded_ms, "upgrade"), (upgraded_ms, began_ms, "disabled")]
    if (first_ms := max(since_ms, began_ms, upgraded_ms)) < kept_ms - _EXPIRY_SLACK_MS:
        periods.append((first_ms, kept_ms, "expired"))
    gaps = [
        pb.HistoryGap(from_unix_ms=from_ms, to_unix_ms=to_ms, reason=reason)
        for from_ms, to_ms, reason in periods
        if from_ms < to_ms
    ]
    gaps += gap_messages(history.gaps)
    return [gap for gap in gaps if gap.to_unix_ms >= since_ms and gap.from_unix_ms < until_ms]
