"""Runs the checks of the parts that a worker claims."""

from __future__ import annotations

import contextlib
import time
from collections.abc import AsyncIterator, Callable, Sequence
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path

from chaos.conformance.checks import CHECKS, PARTS
from chaos.conformance.checks.base import Check, happens_within
from chaos.conformance.ledger import Ledger
from chaos.conformance.trial import QUEUE, InconclusiveError, MismatchError, Trial, shown
from chaos.conformance.worker import WorkerUnderTest
from chaos.testbed.cluster import READY_TIMEOUT_S, ClusterError, ClusterUnderTest
from coord.client import CoordError, TaskState

NODES = 3
CONTRACT = "docs/reference/worker-contract.md"
_UNFINISHED = (TaskState.SCHEDULED, TaskState.READY, TaskState.CLAIMED, TaskState.SUSPENDED)


class NoPartsError(Exception):
    """The worker did not state which parts it claims, so no check can run."""


class Status(StrEnum):
    PASSED = "passed"
    FAILED = "failed"
    INCONCLUSIVE = "inconclusive"
    NOT_RUN = "not run"


@dataclass(frozen=True, slots=True)
class Outcome:
    """The result of a check. `happened` gives the reason unless the check has passed."""

    check: Check
    status: Status
    seconds: float = 0.0
    expected: str = ""
    happened: str = ""


@contextlib.asynccontextmanager
async def open_trial(command: str, directory: Path, timeout_s: float) -> AsyncIterator[Trial]:
    """Start a cluster in `directory` and a ledger, for the worker that `command` runs."""
    cluster, ledger = ClusterUnderTest(directory, NODES), Ledger()
    async with contextlib.AsyncExitStack() as stack:
        stack.push_async_callback(ledger.close)
        stack.push_async_callback(cluster.down)
        await ledger.listen()
        await cluster.up()
        patience_ms = round(max(timeout_s, READY_TIMEOUT_S) * 1_000)
        client = await stack.enter_async_context(
            cluster.client(
                "conformance", timeout_ms=patience_ms, session_ttl_ms=patience_ms, end_session=False
            )
        )
        await client.open_session()
        worker = WorkerUnderTest(command, cluster, client, ledger.address)
        yield Trial(cluster, client, ledger, worker, timeout_s)


async def run_suite(
    trial: Trial, selected: Sequence[Check], on_outcome: Callable[[Outcome], None]
) -> list[Outcome]:
    """Return an outcome for every check, including those that are not run. Raises NoPartsError."""
    parts, outcomes = await _claimed_parts(trial), []
    for check in CHECKS:
        if check.part not in parts:
            outcome = Outcome(check, Status.NOT_RUN, happened="the worker does not claim this part")
        elif check not in selected:
            outcome = Outcome(check, Status.NOT_RUN, happened="not selected")
        else:
            outcome = await run_check(trial, check)
        on_outcome(outcome)
        outcomes.append(outcome)
    return outcomes


async def run_check(trial: Trial, check: Check) -> Outcome:
    """Run one check, and undo its faults."""
    began, status, expected, happened = time.monotonic(), Status.PASSED, "", ""
    try:
        await trial.worker.start(trial.short_lease_ms if check.short_lease else trial.long_lease_ms)
        await check.run(trial)
    except MismatchError as error:
        status, expected, happened = Status.FAILED, error.expected, error.happened
    except (InconclusiveError, CoordError) as error:
        status, happened = Status.INCONCLUSIVE, str(error)
    await _reset(trial, keep_worker=status is Status.PASSED)
    return Outcome(check, status, time.monotonic() - began, expected, happened)


async def _claimed_parts(trial: Trial) -> list[str]:
    await trial.worker.start(trial.long_lease_ms)
    try:
        parts = await trial.result(await trial.submit("parts"))
    except MismatchError as error:
        raise NoPartsError(
            f'the worker did not run the handler "parts" on the queue "{QUEUE}": {error.happened}'
        ) from None
    if not isinstance(parts, list) or not parts or any(part not in PARTS for part in parts):
        raise NoPartsError(
            f'the handler "parts" returned {shown(parts)}; '
            f"return a list with some of {', '.join(PARTS)}"
        )
    return parts


async def _reset(trial: Trial, *, keep_worker: bool) -> None:
    cluster = trial.cluster
    if stopped := [node for node in cluster.node_ids if node not in cluster.running()]:
        cluster.resume(*stopped)
        for node in stopped:
            await cluster.start(node)
        if not await happens_within(READY_TIMEOUT_S, cluster.serves):
            raise ClusterError(f"the cluster has not recovered after {READY_TIMEOUT_S:.0f} s")
    if not keep_worker:
        await trial.worker.kill()
    for task in await trial.client.tasks.list(QUEUE, _UNFINISHED, omit_payload=True):
        with contextlib.suppress(CoordError):  # it has finished meanwhile
            await trial.client.tasks.cancel(task.task_id)
    trial.ledger.clear()
