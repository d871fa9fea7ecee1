"""Checks of the locks that belong to runs."""

from __future__ import annotations

import contextlib
import time
from collections.abc import AsyncIterator

from chaos.conformance.checks.base import check
from chaos.conformance.ledger import Report
from chaos.conformance.trial import QUEUE, MismatchError, Trial, shown
from coord.client import TaskState

_SECTION = "locks-of-runs"
_STOPPING = "stopping-an-attempt"


@check("locks", _SECTION, "A run waits for a lock without a worker, and releases it after use.")
async def lock_queue(trial: Trial) -> None:
    async with trial.client.locks.lock("queue"):
        task = await trial.submit("locked", "queue")
        await trial.state(task, TaskState.SUSPENDED, of="while its lock is taken")
    read = (await trial.report(task, "read")).answer()
    written = (await _write(trial, task, "queue", read)).answer()
    after = await trial.report(task, "after", written)
    await _until_free(trial, "queue", "after its block", task)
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


@check("stopping", _STOPPING, "A worker confirms that a cancelled attempt has stopped.")
async def stop_confirmation(trial: Trial) -> None:
    await _cancel_during_step(trial, "confirmation", 0)


@check("stopping", _STOPPING, "A cancelled run keeps its lock during its step.", short_lease=True)
async def slow_stop(trial: Trial) -> None:
    # The heartbeat that reveals the cancellation is itself good for one more lease.
    await _cancel_during_step(trial, "slow", 1.75 * trial.short_lease_ms / 1_000)


async def _cancel_during_step(trial: Trial, name: str, continues_s: float) -> None:
    async def has_kept_lock() -> bool:
        is_due = time.monotonic() > end
        await _token(trial, task, name)
        return is_due

    task = await trial.submit("stubborn", name)
    step = await trial.report(task, "stubborn")
    await trial.client.tasks.cancel(task)
    end = time.monotonic() + continues_s
    await trial.until("the cancelled run to keep its lock", has_kept_lock)
    await trial.deliver(step)
    await _until_free(trial, name, "once the cancelled step has ended")


async def _until_free(trial: Trial, name: str, when: str, task: str = "") -> None:
    async def is_free() -> bool:
        return await trial.client.locks.get(name) is None

    await trial.until(f"the lock to be free {when}", is_free, task)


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
