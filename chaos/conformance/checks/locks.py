"""Checks of the locks that belong to runs."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator

from chaos.conformance.checks.base import check
from chaos.conformance.ledger import Report
from chaos.conformance.trial import QUEUE, MismatchError, Trial, shown
from coord.client import TaskState

_SECTION = "locks-of-runs"


@check("locks", _SECTION, "A run waits for a lock without a worker, and releases it after use.")
async def lock_queue(trial: Trial) -> None:
    async def is_free() -> bool:
        return await trial.client.locks.get("queue") is None

    async with trial.client.locks.lock("queue"):
        task = await trial.submit("locked", "queue")
        await trial.state(task, TaskState.SUSPENDED, of="while its lock is taken")
    read = (await trial.report(task, "read")).answer()
    written = (await _write(trial, task, "queue", read)).answer()
    after = await trial.report(task, "after", written)
    await trial.until("the lock to be free after its block", is_free, task)
    await trial.result(task, after.answer())


@check("locks", _SECTION, "A failed attempt keeps its lock for the retry, which has a new token.")
async def lock_retry(trial: Trial) -> None:
    async def has_failed() -> bool:
        return (await trial.client.tasks.get(task)).state is not TaskState.CLAIMED

    task = await trial.submit("locked", "retry")
    read = (await trial.report(task, "read")).answer()
    write = await _write(trial, task, "retry", read)
    async with _without_claims(trial):
        write.fail()
        await trial.until("the attempt to fail", has_failed, task)
        await _token(trial, task, "retry")
    written = (await _write(trial, task, "retry", read, of="in the next attempt")).answer()
    await trial.result(task, (await trial.report(task, "after", written)).answer())


@check("locks", _SECTION, "A run parks inside a block whose lock has had another holder.")
async def lost_lock(trial: Trial) -> None:
    async def is_parked() -> bool:
        return bool((await trial.client.tasks.get(task)).parked)

    locks, task = trial.client.locks, await trial.submit("locked", "lost")
    read = (await trial.report(task, "read")).answer()
    write = await _write(trial, task, "lost", read)
    async with _without_claims(trial):
        await locks.release_by_token("lost", await _token(trial, task, "lost"))
        async with locks.lock("lost"):
            await trial.deliver(write)
    await trial.until("the run to park, because it has lost its lock", is_parked, task)


@contextlib.asynccontextmanager
async def _without_claims(trial: Trial) -> AsyncIterator[None]:
    await trial.client.queues.pause(QUEUE)
    try:
        yield
    finally:
        await trial.client.queues.resume(QUEUE)


async def _write(trial: Trial, task: str, name: str, read: str, *, of: str = "") -> Report:
    """Return the report of the write, which must have this read and the lock's current token."""
    report = await trial.report(task, "write", of=of)
    expected = [read, str(await _token(trial, task, name))]
    if report.value != expected:
        what = f"a write with the read and the token {shown(expected)} {of}".strip()
        raise MismatchError(what, f"it had {shown(report.value)}")
    return report


async def _token(trial: Trial, task: str, name: str) -> int:
    holder = await trial.client.locks.get(name)
    if holder is None or holder.task_id != task:
        found = "it is free" if holder is None else f"its holder is {shown(holder.holder)}"
        raise MismatchError(f"task {task} to hold the lock {shown(name)}", found)
    return holder.fencing_token
