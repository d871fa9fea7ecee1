"""Checks of handlers that make no durable calls: results, errors, output and stopping."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator

from chaos.conformance.checks.base import check
from chaos.conformance.trial import MismatchError, Trial, shown
from coord.client import OutputChunk, OutputReset, TaskState

SLOTS = 4
VALUES: tuple[object, ...] = (
    {"text": 'Zoë said "🙂"\n\0', "list": [1, -2.5, True, None], "largest": 2**53 - 1},
    *("", "null", 0, False, None, []),
    "0123456789" * 20_000,
)
CHUNKS: list[object] = ["one", {"two": 2}]


@check("tasks", "encodings", "Payloads and results are UTF-8 JSON.")
async def values(trial: Trial) -> None:
    for value in VALUES:
        await trial.result(await trial.submit("echo", value), value, of="from echo")


@check("tasks", "leases", "An ordinary error fails the attempt as retryable, with its message.")
async def retry(trial: Trial) -> None:
    task = await trial.submit("work")
    message = (await trial.report(task, "work", 1)).fail()
    second = await trial.report(task, "work", 2, of="after a failed attempt")
    _require_error(message, (await trial.client.tasks.get(task)).last_error)
    await trial.result(task, second.answer())


@check("tasks", "leases", "A permanent error ends the task without another attempt.")
async def permanent_error(trial: Trial) -> None:
    task = await trial.state(await trial.submit("refuse", "out of stock"), TaskState.DEAD)
    if task.attempt != 1:
        raise MismatchError("one attempt", f"there were {task.attempt}")
    _require_error("out of stock", task.last_error)


@check("tasks", "leases", "A task is completed only after its handler has returned.")
async def crash(trial: Trial) -> None:
    task = await trial.submit("work")
    await trial.report(task, "work")
    await trial.worker.crash()
    second = await trial.report(task, "work", of="from the worker that replaces a killed one")
    await trial.result(task, second.answer())


@check("tasks", "sessions", "A worker names its task types, and leaves the others in the queue.")
async def other_types(trial: Trial) -> None:
    await trial.still_serves(of="before a task of another type")
    task_id = await trial.submit("for-another-worker")
    await trial.still_serves(of="after a task of another type")
    if (await trial.client.tasks.get(task_id)).attempt:
        raise MismatchError("no attempt at a task without a handler", "the worker claimed it")


@check("concurrency", "leases", "Each result is committed under the lease of its own task.")
async def parallel_tasks(trial: Trial) -> None:
    reports = []
    for number in range(SLOTS):
        task = await trial.submit("work")
        reports.append(await trial.report(task, "work", of=f"while {number} other tasks run"))
    for report in (*reports[1::2], *reports[::2]):
        await trial.result(report.task_id, report.answer())


@check("output", "output", "Chunks are sent in order, while the handler runs.")
async def live_output(trial: Trial) -> None:
    task = await trial.submit("talk")
    report = await trial.report(task, "talk")
    async with _reading(trial, task) as chunks:
        await _until_read(trial, chunks, CHUNKS, "while the handler runs")
        last = report.answer()
        await _until_read(trial, chunks, [*CHUNKS, last], "by the end of the task")
    await trial.result(task, last)


@check("output", "output", "A worker sends its buffered chunks again to a new leader.")
async def output_after_failover(trial: Trial) -> None:
    task = await trial.submit("talk")
    report = await trial.report(task, "talk")
    async with _reading(trial, task) as chunks:
        await _until_read(trial, chunks, CHUNKS, "while the handler runs")
    await trial.client.cluster.transfer_leader()
    async with _reading(trial, task) as chunks:
        last = report.answer()
        await _until_read(trial, chunks, [*CHUNKS, last], "from the new leader")
    await trial.result(task, last)


@check("cancellation", "leases", "A handler learns that its task was cancelled.", short_lease=True)
async def cancel(trial: Trial) -> None:
    task = await trial.submit("patient")
    await trial.deliver(await trial.report(task, "started"))
    await trial.client.tasks.cancel(task)
    await trial.deliver(await trial.report("", "cancelled", of="after the task was cancelled"))
    await trial.still_serves(of="after a cancellation")


@check("draining", "sessions", "After SIGTERM, a worker finishes its running tasks and exits.")
async def drain(trial: Trial) -> None:
    async def has_exited() -> bool:
        return trial.worker.has_exited

    task = await trial.submit("work")
    report = await trial.report(task, "work")
    trial.worker.terminate()
    await asyncio.sleep(0.3)  # gives a worker that does not drain the time to drop the task
    await trial.result(task, report.answer(), of="after SIGTERM")
    await trial.until("the worker to exit once it is idle", has_exited)


def _require_error(message: str, recorded: str) -> None:
    if message not in recorded:
        raise MismatchError(f"an error that contains {shown(message)}", f"it was {shown(recorded)}")


@contextlib.asynccontextmanager
async def _reading(trial: Trial, task_id: str) -> AsyncIterator[list[object]]:
    """Yield a list that a reader fills with the task's output."""
    chunks: list[object] = []

    async def read() -> None:
        async for event in trial.client.tasks.stream(task_id):
            if isinstance(event, OutputChunk):
                chunks.append(event.value)
            elif isinstance(event, OutputReset):
                chunks.clear()

    reader = asyncio.create_task(read())
    try:
        yield chunks
    finally:
        reader.cancel()
        await asyncio.wait({reader})
        if not reader.cancelled():
            reader.result()


async def _until_read(trial: Trial, chunks: list[object], wanted: list[object], when: str) -> None:
    expected = f"the output {shown(wanted)} {when}"

    async def is_complete() -> bool:
        if chunks != wanted[: len(chunks)]:
            raise MismatchError(expected, f"it was {shown(chunks)}")
        return chunks == wanted

    await trial.until(expected, is_complete)
