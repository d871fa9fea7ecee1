"""Checks of keeping and losing a lease, and of lost contact with the cluster."""

from __future__ import annotations

import asyncio
import contextlib
import time

from chaos.conformance.checks.base import check, happens_within, lose_a_reply
from chaos.conformance.ledger import Report
from chaos.conformance.trial import QUEUE, InconclusiveError, MismatchError, Trial
from coord.client import CoordError, TaskState

_STALE = "A handler's result is sent only with the fencing token under which the handler started."


@check("leases", "leases", "A worker renews its session and its leases.", short_lease=True)
async def renewal(trial: Trial) -> None:
    task = await trial.submit("work")
    report = await trial.report(task, "work")
    await _outlive_lease(trial, report)
    await trial.result(task, report.answer())


@check("blocking", "leases", "A handler that blocks its thread keeps its lease.", short_lease=True)
async def blocked_handler(trial: Trial) -> None:
    path = trial.directory / "unblock"
    task = await trial.submit("block", str(path))
    report = await trial.report(task, "block")
    answer = await trial.deliver(report)
    await _outlive_lease(trial, report)
    path.touch()
    await trial.result(task, answer)


@check("leases", "leases", _STALE)
async def stale_result(trial: Trial) -> None:
    tasks = trial.client.tasks
    task = await trial.submit("work")
    stale = await trial.report(task, "work")
    held = await tasks.get(task)
    session_id = held.session_id
    if held.release:  # only a worker that pins releases could claim it
        await trial.client.deployments.move(held.release, "", task_id=task)
    with trial.worker.partitioned():
        await trial.client.workers.drain(session_id)  # so that the suite is the next holder
        await trial.revoke(stale)
        claimed = await tasks.claim([QUEUE], lease_ttl_ms=trial.long_lease_ms)
        if not claimed:
            raise InconclusiveError("the worker claimed the task again in a second session")
        await trial.client.workers.resume(session_id)
        await trial.deliver(stale)
    await trial.still_serves(of="after a lost lease")
    found = await tasks.get(task)
    if found.fencing_token != claimed[0].fencing_token:
        expected = f"task {task} to stay with its new holder"
        raise MismatchError(expected, f"the former holder has made it {found.state.name.lower()}")


@check("concurrency", "leases", _STALE)
async def claimed_again(trial: Trial) -> None:
    task = await trial.submit("work")
    stale = await trial.report(task, "work")
    await trial.revoke(stale)
    current = await trial.report(task, "work", of="under a new lease, while the old handler runs")
    await trial.deliver(stale)
    await trial.still_serves(of="after a lost lease")
    await trial.result(task, current.answer(), of="from the handler with the current lease")


@check("leases", "sessions", "A worker whose session has ended opens a new one, and continues.")
async def ended_session(trial: Trial) -> None:
    task = await trial.submit("work")
    stale = await trial.report(task, "work")
    async with trial.worker.frozen():
        await trial.worker.close_sessions()
        stale.answer()
    current = await trial.report(task, "work", of="in a new session")
    await trial.result(task, current.answer(), of="from the handler with the current lease")


@check("failover", "sequences-and-retries", "An unanswered claim is repeated with its sequence.")
async def lost_claim_reply(trial: Trial) -> None:
    async def scenario(wait_s: float) -> bool:
        async def is_claimed() -> bool:
            return (await trial.client.tasks.get(task)).state is TaskState.CLAIMED

        await trial.still_serves(of="before the fault")
        await asyncio.sleep(wait_s / 5)  # so that the worker's next claim is already waiting
        async with trial.worker.losing_replies():
            task = await trial.submit("work")
            is_lost = await happens_within(wait_s, is_claimed)
        report = await trial.report(task, "work", of="although the reply to the claim was lost")
        await trial.result(task, report.answer())
        return is_lost

    await lose_a_reply(scenario)


@check("failover", "errors", "A request that fails is repeated at another node.")
async def killed_leader(trial: Trial) -> None:
    leader = await _lead_from_first_endpoint(trial)
    task = await trial.submit("work")
    report = await trial.report(task, "work")
    await trial.cluster.kill(leader)
    await trial.result(task, report.answer(), of="after the leader was killed")
    await trial.still_serves(of="under the new leader")


@check(
    "failover",
    "connections",
    "Every call and stream has a deadline, after which the worker tries another node.",
    short_lease=True,
)
async def frozen_leader(trial: Trial) -> None:
    leader = await _lead_from_first_endpoint(trial)
    await trial.still_serves(of="before the fault")
    await trial.cluster.pause(leader)
    await trial.still_serves(of="while the former leader is frozen")


async def _outlive_lease(trial: Trial, report: Report) -> None:
    expected = f"the lease of {trial.short_lease_ms} ms to be renewed"
    end = time.monotonic() + 1.25 * trial.short_lease_ms / 1_000

    async def has_outlived() -> bool:
        is_due = time.monotonic() > end
        task = await trial.client.tasks.get(report.task_id)
        if task.fencing_token != report.token:
            raise MismatchError(expected, f"it was lost ({task.last_error})")
        if task.lease_remaining_ms > 2 * trial.short_lease_ms:
            raise MismatchError(expected, "the worker ignores CONFORMANCE_LEASE_MS")
        return is_due

    await trial.until(expected, has_outlived)


async def _lead_from_first_endpoint(trial: Trial) -> str:
    """Make the first node the leader, so that its failure hits both a worker that follows the
    leader and one that stays with its first endpoint. Return that node."""
    first = trial.cluster.node_ids[0]

    async def leads() -> bool:
        if await trial.cluster.leader() == first:
            return True
        with contextlib.suppress(CoordError):  # the node may still be catching up
            await trial.client.cluster.transfer_leader(first)
        return False

    if not await happens_within(trial.timeout_s, leads):
        raise InconclusiveError(f"node {first} did not become the leader")
    return first
