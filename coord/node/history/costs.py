"""Reads of the recorded model calls. Blocking, with bounded work."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Final

from coord.common.records import NamedTuple
from coord.core.base.request import Labels
from coord.core.costs.queries import BY_LABEL
from coord.core.costs.sums import Sums, add_to, sums_of
from coord.core.tasks.attempts.model_calls import ReportedCall
from coord.core.tasks.records import task_id_of
from coord.node.history.corrections import corrected
from coord.node.history.records import TASK, WORKFLOW, Calls
from coord.node.history.store import Store
from coord.node.history.terms import label_terms, term

GROUPINGS: Final = ("model", "type", "queue", "task", "run")
_AT_ONCE: Final = 125
_MAX_EXAMINED: Final = 2_000  # of the reports, for one page


class CostFilter(NamedTuple):
    """See coord.v1.GetCostRequest. `may_read` takes a kind of run, and its queue or definition."""

    namespace: str
    queue: str
    labels: Labels
    since_ms: int
    until_ms: int
    task_id: str
    workflow_id: str
    omit_descendants: bool
    may_read: Callable[[str, str], bool]


def find_calls(
    store: Store, wanted: CostFilter, limit: int, before: int
) -> tuple[list[Calls], int]:
    """Return reports before a revision, newest first, until `limit` calls have been examined. Also
    return the revision before which the search continues, or 0."""
    found, left = list[Calls](), _MAX_EXAMINED
    for reports, lowest in _candidates(store, wanted, before):
        for report in reports:
            if _matches(report, wanted):
                found.append(report)
            if (limit := limit - len(report.calls)) <= 0:
                return corrected(store, found), report.revision
        if lowest and (left := left - _AT_ONCE) <= 0:  # erased reports are still in the index
            return corrected(store, found), lowest
    return corrected(store, found), 0


def add_up(reports: list[Calls], wanted: CostFilter, by: str, interval_ms: int) -> Sums:
    """Return the sums of calls and charges."""
    sums: Sums = {}
    for report in reports:
        of_report = _key_of(report, wanted, by)
        start_ms = interval_ms and report.at_ms - report.at_ms % interval_ms
        for fields in report.calls:
            call = ReportedCall(*fields)
            key = call.model if by == "model" else of_report
            for budget, amounts in sums_of(call):
                add_to(sums, (key, 0 if budget else start_ms, budget), amounts)
    return sums


def _candidates(store: Store, wanted: CostFilter, before: int) -> Iterator[tuple[list[Calls], int]]:
    query, period = _query_of(wanted), (wanted.since_ms, wanted.until_ms)
    for extent, segment in store.newest_first():
        if extent.last_ms < wanted.since_ms or extent.first_ms >= wanted.until_ms:
            continue
        first, last = store.attempt(extent, segment.bounds) or (0, 0)
        if not 0 < first < before:
            continue
        if extent.first_ms < wanted.since_ms or extent.last_ms >= wanted.until_ms:
            first, last = store.attempt(extent, segment.revisions_within, *period) or (1, 0)
        last = min(last, before - 1)
        while first <= last:
            found = store.attempt(extent, segment.calls, query, first, last, _AT_ONCE) or ([], 0)
            yield found
            last = found[1] - 1


def _query_of(wanted: CostFilter) -> str:
    namespace, runs = wanted.namespace, {TASK: wanted.task_id, WORKFLOW: wanted.workflow_id}
    terms = [term(namespace, "calls"), *label_terms(namespace, wanted.labels)]
    terms += [term(namespace, "under", kind, run_id) for kind, run_id in runs.items() if run_id]
    if wanted.queue:
        terms.append(term(namespace, "uses", wanted.queue))
    return " AND ".join(terms)


def _matches(report: Calls, wanted: CostFilter) -> bool:
    return (
        wanted.since_ms <= report.at_ms < wanted.until_ms
        and wanted.may_read(TASK, report.queue)
        and (not wanted.omit_descendants or task_id_of(report.serial) == wanted.task_id)
    )


def _key_of(report: Calls, wanted: CostFilter, by: str) -> str:
    if by.startswith(BY_LABEL):
        return dict(report.labels).get(by.removeprefix(BY_LABEL), "")
    kind, root_id, name = report.root
    if by == "run" and wanted.may_read(kind, name):
        return root_id
    if by in ("run", "task"):
        return task_id_of(report.serial)
    return report.type if by == "type" else report.queue if by == "queue" else ""
