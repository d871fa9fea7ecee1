"""The erasures of runs, which also subtract their calls from the cost totals.

The totals do not know runs, so the leader reads a run's calls from its history before the erasure,
and subtracts those that are gone afterwards. It serves one erasure at a time, and a repeated one
finds no calls, so nothing is subtracted twice."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from contextlib import suppress
from functools import partial
from typing import Final

from coord.core.base.request import labels_of
from coord.core.costs.adding import labelled, row_with
from coord.core.costs.cells import HOUR_MS, MAX_SUM
from coord.core.costs.domain import MAX_SUBTRACTIONS
from coord.core.costs.state import ALL, Series, Start, cost_tables
from coord.core.costs.sums import sums_of
from coord.core.erasure.commands import Erase
from coord.core.erasure.kinds import RUNS
from coord.core.history.commands import EraseRuns
from coord.core.tasks.attempts.model_calls import ReportedCall
from coord.core.tasks.records import task_id_of
from coord.node.codec.commands import decode
from coord.node.codec.tasks.history import HistoryKind
from coord.node.history.costs import CostFilter, find_calls
from coord.node.history.records import Calls
from coord.node.history.search import LAST
from coord.node.history.store import Store
from coord.node.rpc.call import Call, Method
from coord.node.rpc.services.context import Backend, accepted
from coord.node.runtime.errors import CallError
from coord.pb import history_pb2 as pb

_MAX_CALLS: Final = 20_000  # that one request reads, so that it ends within its timeout

_Found = dict[CostFilter, list[Calls]]
_Hours = dict[tuple[Series, int], tuple[int, list[int]]]  # a time within the hour, and the sums


class RunErasureService:
    """coord.v1.History/Erase and coord.v1.Erasure/Erase."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._one_at_a_time = asyncio.Lock()

    def methods(self) -> Iterable[Method]:
        """Yield the methods of this service."""
        for path, kind in ("History", HistoryKind.ERASE_RUNS), ("Erasure", HistoryKind.ERASE):
            erase = partial(self._erase, kind)
            yield Method(f"/coord.v1.{path}/Erase", erase, needs=None, writes=True)

    async def _erase(self, kind: HistoryKind, call: Call) -> bytes:
        backend, namespace = self._backend, call.namespace
        command, request_id = backend.decode(kind, call)
        filters, totals = _filters(namespace, command), cost_tables(backend.state)
        if not filters or totals.first_period(namespace) is None or backend.is_repeat(request_id):
            return await backend.write(kind, call)
        backend.authorize(call, command)
        async with self._one_at_a_time:
            before: _Found = {}
            with suppress(CallError):  # a broken history must not prevent an erasure
                before = await backend.history.read(partial(_calls, filters))
            response = await backend.write(kind, call)
            if before:
                with suppress(CallError):  # the erasure itself has succeeded
                    await self._subtract(namespace, before)
        return response

    async def _subtract(self, namespace: str, before: _Found) -> None:
        backend, totals = self._backend, cost_tables(self._backend.state)
        starts = totals.labels.get(ALL) or Start(), totals.tracked(namespace)
        hours = list((await backend.history.read(partial(_erased, before, *starts))).items())
        for first in range(0, len(hours), MAX_SUBTRACTIONS):
            request = pb.SubtractCostsRequest(namespace=namespace)
            for (series, _), (wall_ms, amounts) in hours[first : first + MAX_SUBTRACTIONS]:
                key = row_with(cost_tables(backend.state), namespace, series, wall_ms, amounts)
                if key is not None:
                    request.sums.add(queue=key[2], digest=key[3], unix_ms=wall_ms, amounts=amounts)
            if request.sums:
                kind, raw = HistoryKind.SUBTRACT_COSTS, request.SerializeToString()
                accepted(await backend.proposer.submit(kind, raw, decode(kind, raw)))


def _filters(namespace: str, command: object) -> list[CostFilter]:
    """Return filters that cover the calls of the runs that a command erases."""
    every = CostFilter(namespace, "", (), 0, LAST, "", "", False, lambda *_: True)
    if isinstance(command, EraseRuns) and (command.task_id or command.workflow_id):
        return [every._replace(task_id=command.task_id, workflow_id=command.workflow_id)]
    if not isinstance(command, Erase) or command.everything:
        return []
    if command.step == "remove" and command.kind in RUNS:
        return [every._replace(task_id=task_id_of(int(key))) for key in command.keys]
    if command.step == "wipe" and command.labels:
        return [every._replace(labels=labels_of(command.labels))]
    return []


def _calls(filters: Iterable[CostFilter], store: Store) -> _Found:
    found: _Found = {}
    left = _MAX_CALLS
    for wanted in filters:
        before = LAST
        while before and left > 0:
            reports, before = find_calls(store, wanted, left, before)
            left -= sum(len(report.calls) for report in reports)
            if reports:
                found.setdefault(wanted, []).extend(reports)
    return found


def _erased(before: _Found, start: Start, tracked: list[tuple[str, Start]], store: Store) -> _Hours:
    """Add up the calls that are in the totals and no longer in the history."""
    gone = {one.revision: one for reports in before.values() for one in reports}
    for wanted, reports in before.items():
        next_revision, oldest = reports[0].revision + 1, reports[-1].revision
        while next_revision > oldest:
            kept, next_revision = find_calls(store, wanted, _MAX_CALLS, next_revision)
            for report in kept:
                gone.pop(report.revision, None)
    hours: _Hours = {}
    for report in gone.values():
        if report.revision <= start.revision:
            continue
        labels = [one for one in tracked if one[1].revision < report.revision]
        for fields in report.calls:
            call = ReportedCall(*fields)
            for budget, amounts in sums_of(call):
                bare = Series(report.queue, report.type, call.model, budget, (), 0)
                key = labelled(bare, report.labels, labels), report.at_ms // HOUR_MS
                _, sums = hours.setdefault(key, (report.at_ms, [0] * len(amounts)))
                sums[:] = [min(a + b, MAX_SUM) for a, b in zip(sums, amounts, strict=True)]
    return hours
