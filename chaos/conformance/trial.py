"""The operations from which checks are written.

A check runs in lockstep with the worker's handlers. Every wait fails as soon as there is evidence
against it: a report that the check did not expect, a task that ends too early, or a worker that
exits. Only a worker that does nothing at all runs into the timeout.
"""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from chaos.conformance.ledger import Ledger, Report
from chaos.conformance.worker import WorkerUnderTest
from chaos.testbed.cluster import ClusterUnderTest
from coord.client import Client, PayloadForm, Task, TaskHandle, TaskState
from coord.common.terminal.text import gist

QUEUE: Final = "conformance"
HOUR_MS: Final = 3_600_000
_ANY: Final = object()
_FIRST_POLL_S, _SLOWEST_POLL_S = 0.005, 0.1
_LONGEST_SHOWN = 120


class MismatchError(Exception):
    """The worker has broken the contract."""

    def __init__(self, expected: str, happened: str) -> None:
        super().__init__(f"expected {expected}, but {happened}")
        self.expected, self.happened = expected, happened


class InconclusiveError(Exception):
    """The suite could not set up a check's fault, so the check says nothing about the worker."""


@dataclass(frozen=True, slots=True)
class Trial:
    """A cluster, a worker and a ledger. `timeout_s` bounds each wait."""

    cluster: ClusterUnderTest
    client: Client
    ledger: Ledger
    worker: WorkerUnderTest
    timeout_s: float

    @property
    def long_lease_ms(self) -> int:
        """A lease that outlasts every wait, so that only a check can end it."""
        return round(self.timeout_s * 2_000)

    @property
    def short_lease_ms(self) -> int:
        """A lease for checks that depend on renewals."""
        return round(self.timeout_s * 1_000 / 12)

    @property
    def directory(self) -> Path:
        return self.cluster.directory

    async def submit(self, handler: str, payload: object = None) -> str:
        task = await self.client.tasks.submit(
            QUEUE,
            json.dumps(payload, ensure_ascii=False).encode(),
            type=handler,
            payload_form=PayloadForm.SINGLE,
            max_attempts=3,
            backoff_initial_ms=1,
        )
        return task.task_id

    async def revoke(self, report: Report, *, delay_ms: int = 0) -> None:
        """End the lease under which a handler runs. The task is ready again after `delay_ms`."""
        await self.client.tasks.release(TaskHandle(report.task_id, report.token), delay_ms=delay_ms)

    async def until(
        self, expected: str, holds: Callable[[], Awaitable[object]], task_id: str = ""
    ) -> None:
        """Wait until `holds` returns something true, while no handler reports and the task, if
        there is one, does not finish."""
        await self._wait(expected, holds, task_id, allows_reports=False)

    async def report(
        self, task_id: str, point: str, value: object = _ANY, *, of: str = ""
    ) -> Report:
        """Return the next report, which must be at `point` and carry `value`. `task_id` is the task
        that leads to it. `of` describes the situation for the error message."""
        expected = f"a report of {_point(point, value)}" + (f" {of}" if of else "")

        async def has_arrived() -> bool:
            return bool(self.ledger.unread)

        await self._wait(expected, has_arrived, task_id, allows_reports=True)
        report = self.ledger.unread.popleft()
        if report.point != point or (value is not _ANY and not _same(report.value, value)):
            raise MismatchError(expected, _reported(report))
        return report

    async def deliver(self, report: Report) -> str:
        """Answer a report, and wait until its handler has the answer or has been cancelled."""

        async def is_closed() -> bool:
            return report.is_closed

        answer = report.answer()
        expected = f"the handler to close its report of {shown(report.point)}"
        await self._wait(expected, is_closed, "", allows_reports=True)
        return answer

    async def state(self, task_id: str, state: TaskState, *, of: str = "") -> Task:
        """Wait until the task is in this state, and return it."""

        async def is_reached() -> bool:
            return (await self.client.tasks.get(task_id, omit_payload=True)).state is state

        expected = f"task {task_id} to be {state.name.lower()}" + (f" {of}" if of else "")
        await self.until(expected, is_reached, task_id)
        return await self.client.tasks.get(task_id)

    async def result(self, task_id: str, value: object = _ANY, *, of: str = "") -> Any:
        """Wait until the task has completed, with `value` if one is given. Return its result."""
        task = await self.state(task_id, TaskState.COMPLETED, of=of)
        expected = "a JSON result" if value is _ANY else f"the result {shown(value)}"
        try:
            result = json.loads(task.result or b"null")
        except ValueError:
            raise MismatchError(expected, f"it was {task.result[:_LONGEST_SHOWN]!r}") from None
        if value is not _ANY and not _same(result, value):
            raise MismatchError(f"{expected} {of}".strip(), f"it was {shown(result)}")
        return result

    async def still_serves(self, *, of: str) -> None:
        """Run a task through the worker. That takes several round trips, so a request that the
        worker was about to send has arrived by the end."""
        await self.result(await self.submit("echo", "next"), "next", of=of)

    async def _wait(
        self,
        expected: str,
        holds: Callable[[], Awaitable[object]],
        task_id: str,
        *,
        allows_reports: bool,
    ) -> None:
        deadline, pause_s = time.monotonic() + self.timeout_s, _FIRST_POLL_S
        while True:
            # Read before the condition, which may come true just as the task finishes.
            task = await self.client.tasks.get(task_id, omit_payload=True) if task_id else None
            is_late = time.monotonic() > deadline
            is_met = await holds()
            if self.ledger.unread and not allows_reports:
                raise MismatchError(expected, _reported(self.ledger.unread[0]))
            if is_met:
                return
            if task is not None and task.finished:
                raise MismatchError(expected, _described(task))
            if exited := self.worker.unexpected_exit():
                raise MismatchError(expected, exited)
            if is_late:
                state = f"; {_described(task)}" if task is not None else ""
                raise MismatchError(expected, f"nothing happened for {self.timeout_s:g} s{state}")
            await asyncio.sleep(pause_s)
            pause_s = min(pause_s * 1.5, _SLOWEST_POLL_S)


def shown(value: object) -> str:
    text = json.dumps(value, ensure_ascii=False)
    return text if len(text) <= _LONGEST_SHOWN else f"{text[:_LONGEST_SHOWN]}..."


def _same(one: object, other: object) -> bool:
    """Compare as JSON, because `0 == False` in Python."""
    return json.dumps(one, sort_keys=True) == json.dumps(other, sort_keys=True)


def _point(point: str, value: object) -> str:
    return shown(point) + ("" if value is _ANY else f" with the value {shown(value)}")


def _reported(report: Report) -> str:
    if not report.task_id:
        return f"the ledger received {report.point}"
    what = _point(report.point, _ANY if report.value is None else report.value)
    return f"task {report.task_id} reported {what} under the fencing token {report.token}"


def _described(task: Task) -> str:
    text = f"task {task.task_id} is {'parked' if task.parked else task.state.name.lower()}"
    if task.state is TaskState.COMPLETED:
        return f"{text} with the result {task.result[:_LONGEST_SHOWN].decode(errors='replace')}"
    reason = gist(task.parked or task.last_error)
    return f"{text} ({reason})" if reason else text
