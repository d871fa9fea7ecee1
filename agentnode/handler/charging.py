"""The reports with which a worker sends the charges of its handlers to the cluster.

Every journal write carries the running totals, so a recorded step is always paid for. A separate
report goes out a second after a charge, and before the task is suspended, released, failed or
completed. It also goes out if the lease is lost. The cluster charges only the increase of the
totals, so it does not matter how often they arrive. Model calls travel in the same reports, until
one is acknowledged. They do not wait for the second to pass, because a crash would lose them.
The start of a request does not wait at all."""

from __future__ import annotations

import asyncio
import contextvars
from collections.abc import Callable, Coroutine, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Any, Final

from agentnode.base.held import HeldTask
from agentnode.base.logs import get_logger
from agentnode.base.model_calls import CALLS_AT_ONCE, STARTED, Call
from agentnode.base.ports import (
    Charges,
    ChargesApi,
    ClaimedTask,
    CoordError,
    JournalEntry,
    JournalResult,
    JournalWrite,
    is_worth_repeating,
)
from agentnode.base.services import ContextServices
from coord.common import clock

_DELAY_S: Final = 1.0
_CALL_DELAY_S: Final = 0.01  # most steps end by then, and their journal write carries the call
_AGAIN_S: Final = 0.2
_LATE_S: Final = 30.0  # a report is retried for so long after the lease has ended


class Reporter:
    """The reports of one worker, whose unsettled tasks are `held`. It belongs to the event loop."""

    def __init__(self, api: ChargesApi, held: Mapping[tuple[str, int], HeldTask]) -> None:
        self._api = api
        self._held = held
        self._delayed: dict[tuple[tuple[str, int], float], asyncio.Task[None]] = {}
        self._context = contextvars.copy_context()  # reports are no branches of a handler
        self._log = get_logger("agentnode.task")

    def serving(self, services: ContextServices) -> ContextServices:
        """Return the same services, with reports wherever a handler's call needs one."""
        reporting = _Reporting(self, services)
        return replace(
            services, journal=reporting, waits=reporting, limits=reporting, leases=reporting
        )

    def held(self, task: ClaimedTask) -> HeldTask | None:
        """Return the held task, unless it is settled."""
        return self._held.get((task.task_id, task.fencing_token))

    def report_soon(self, held: HeldTask) -> None:
        """Report after a delay, together with whatever is charged until then."""
        delays = (_is_due, _DELAY_S), (_is_urgent, _CALL_DELAY_S)
        for is_due, delay_s in [(_has_start, 0.0)] if _has_start(held) else delays:
            if is_due(held) and (key := (held.key, delay_s)) not in self._delayed:
                later = self._report_later(held, is_due, delay_s)
                self._delayed[key] = asyncio.create_task(later, context=self._context.copy())

    async def report(self, held: HeldTask) -> None:
        """Return when the cluster has the charges so far, or when that has failed for good."""
        if not _is_due(held):
            return
        began_s, is_full = clock.now_s(), True
        while is_full:
            is_full = await self._send(held, began_s)

    async def _send(self, held: HeldTask, began_s: float) -> bool:
        """Send one report, and return whether it was full."""
        spending = held.spending
        version, totals = spending.version, spending.report()
        while True:
            try:
                for name in await self._api.charge(held.claim, totals):
                    warn_uncounted(held, name)
                spending.checked.update(totals.new, totals.replayed, *map(_names_in, totals.calls))
                break
            except CoordError as error:
                is_late = clock.now_s() > max(began_s, held.lease_expires) + _LATE_S
                if is_late or not is_worth_repeating(error):
                    lost = {"charges": replace(totals, calls=()), "model_calls": len(totals.calls)}
                    fields = {**held.log_fields, **lost, "error": str(error)}
                    self._log.warning("charges could not be reported", **fields)
                    break
            await asyncio.sleep(_AGAIN_S)
        spending.reported = max(spending.reported, version)
        spending.acknowledge(totals)
        return len(totals.calls) == CALLS_AT_ONCE

    def close(self) -> None:
        """Cancel the reports that are still delayed."""
        for task in tuple(self._delayed.values()):
            task.cancel()

    async def _report_later(
        self, held: HeldTask, is_due: Callable[[HeldTask], bool], delay_s: float
    ) -> None:
        try:
            while is_due(held):
                await asyncio.sleep(delay_s)
                if is_due(held):
                    await self.report(held)
        finally:
            del self._delayed[held.key, delay_s]


def _names_in(call: Call) -> Iterable[str]:
    return call["charges"] if call.get("kind") == STARTED else ()


def _has_start(held: HeldTask) -> bool:
    return held.spending.has_unsent_start and _is_due(held)


def _is_urgent(held: HeldTask) -> bool:
    return held.spending.has_unsent_calls and _is_due(held)


def _is_due(held: HeldTask) -> bool:
    return held.spending.is_unreported


def warn_uncounted(held: HeldTask, limit: str) -> None:
    """Log that charges under this name count nowhere, once for each run of a handler."""
    if limit not in held.spending.warned:
        held.spending.warned.add(limit)
        get_logger("agentnode.task").warning(
            "charge ignored: no budget with this name applies to the task, or the worker is not "
            "permitted to use it",
            **held.log_fields,
            limit=limit,
        )


class _Reporting:
    """The journal, waits, limits and leases of a worker, with reports added to their calls."""

    def __init__(self, reporter: Reporter, services: ContextServices) -> None:
        self._reporter, self._services = reporter, services
        self.read, self.take = services.journal.read, services.limits.take

    def write(
        self, task: ClaimedTask, items: Sequence[JournalWrite]
    ) -> Coroutine[Any, Any, Sequence[JournalResult]]:
        held = self._reporter.held(task)
        if held is not None and _is_due(held):
            version, report = held.spending.version, held.spending.report()
            items = [items[0]._replace(charges=report), *items[1:]]
            if report.calls:
                return self._write_with_calls(held, items, report, version)
        return self._services.journal.write(task, items)

    async def _write_with_calls(
        self, held: HeldTask, items: Sequence[JournalWrite], report: Charges, version: int
    ) -> Sequence[JournalResult]:
        if len(report.calls) == CALLS_AT_ONCE:  # a replay of the step would not report the rest
            await self._reporter.report(held)
        results = await self._services.journal.write(held.claim, items)
        if results[0].error is None:
            spending = held.spending
            spending.acknowledge(report)
            # Only the answer to a separate report says which names count nowhere.
            if spending.checked.issuperset([*report.new, *report.replayed]):
                spending.reported = max(spending.reported, version)
        return results

    async def suspend(
        self, task: ClaimedTask, key: str, signals: Sequence[str], **options: Any
    ) -> JournalEntry | None:
        held = self._reporter.held(task)
        if held is not None:
            await self._reporter.report(held)
        ended = await self._services.waits.suspend(task, key, signals, **options)
        if held is not None and ended is None:
            held.spending.closed = True
        return ended

    async def give_back(self, task: ClaimedTask, name: str, **options: Any) -> object:
        """Report first, so that a budget never has room that is already spent."""
        if options["charge"] is not None and (held := self._reporter.held(task)) is not None:
            await self._reporter.report(held)
        return await self._services.limits.give_back(task, name, **options)

    def reported(self, held: HeldTask) -> None:
        self._reporter.report_soon(held)
        self._services.leases.reported(held)

    async def confirm(self, held: HeldTask) -> bool:
        await self._reporter.report(held)
        return await self._services.leases.confirm(held)
