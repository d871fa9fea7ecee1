"""Late reports take back provisional bookings. The history only appends, so it stores a cancelling
copy of such a booking, and a read leaves out both. Blocking, with bounded work."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

from coord.core.tasks.attempts.model_calls import PROVISIONAL, TAKEN_BACK, ReportedCall
from coord.node.history.records import Calls
from coord.node.history.store import Store
from coord.node.history.terms import correction_term

_LEASES_AT_ONCE: Final = 100
_REPORTS_AT_ONCE: Final = 1_000


def corrected(store: Store, reports: list[Calls]) -> list[Calls]:
    """Return reports of one namespace without the bookings that were taken back."""
    doubtful = [one for one in reports if any(call[0] == PROVISIONAL for call in one.calls)]
    # Where each was last taken back. An equal booking may be made again after that.
    taken_back: dict[tuple[Any, ...], tuple[int, int]] = {}
    for start in range(0, len(doubtful), _LEASES_AT_ONCE):
        for report in _corrections(store, doubtful[start : start + _LEASES_AT_ONCE]):
            for at, call in enumerate(report.calls):
                if call[0] == TAKEN_BACK:
                    key = _key(report, call)
                    taken_back[key] = max(taken_back.get(key, (0, 0)), (report.revision, at))
    standing = []
    for report in reports:
        calls = [
            call
            for at, call in enumerate(report.calls)
            if call[0] > PROVISIONAL
            or (
                call[0] == PROVISIONAL
                and taken_back.get(_key(report, call), (0, 0)) < (report.revision, at)
            )
        ]
        if calls:
            standing.append(report._replace(calls=calls))
    return standing


def _corrections(store: Store, reports: list[Calls]) -> Iterable[Calls]:
    terms = {correction_term(one.namespace, one.serial, one.token) for one in reports}
    query, oldest = " OR ".join(sorted(terms)), min(one.revision for one in reports)
    for extent, segment in store.newest_first():
        first, last = store.attempt(extent, segment.bounds) or (0, 0)
        first = max(first, oldest)
        while first <= last:
            found = store.attempt(extent, segment.calls, query, first, last, _REPORTS_AT_ONCE)
            corrections, lowest = found or ([], 0)
            yield from corrections
            last = lowest - 1


def _key(report: Calls, fields: tuple[Any, ...]) -> tuple[Any, ...]:
    call = ReportedCall(*fields)
    return report.serial, report.token, call.kind, call.request, *map(tuple, call.charges)
