"""Fetches the large values of claimed tasks before their caller sees them, and renews the leases
during the download."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Sequence
from typing import Final

from coord.client.blobs.large_values import resolved
from coord.client.blobs.transfer import Owner
from coord.client.context import ClientContext
from coord.client.tasks.held import HeldTasks
from coord.client.transport.errors import CoordError, IndefiniteError
from coord.client.types import ClaimedTask, HeartbeatItem
from coord.common import clock
from coord.common.pointers import MARK, is_pointer

_AGAIN_MS: Final = 1_000


def has_pointers(task: ClaimedTask) -> bool:
    """Return whether a task needs to be `loaded`."""
    if task.handover is not None and any(is_pointer(one.outcome) for one in task.handover.journal):
        return True
    if task.workflow is None:
        return is_pointer(task.payload)
    return MARK in task.payload or MARK in task.workflow.SerializeToString()


async def loaded(
    core: ClientContext, held: HeldTasks, tasks: Sequence[ClaimedTask]
) -> list[ClaimedTask]:
    """Return the tasks with their values. One whose values cannot be read is released or failed
    with the reason, and left out."""
    renewed_s = {task.task_id: task.claimed_at_s for task in tasks}
    renewing = asyncio.ensure_future(_renew(held, tasks, renewed_s))
    found = []
    try:
        for task in tasks:
            try:
                found.append(await _load(core, task) if has_pointers(task) else task)
            except CoordError as error:
                await _give_up(held, task, error)
    finally:
        renewing.cancel()
    return [task._replace(claimed_at_s=renewed_s[task.task_id]) for task in found]


async def _renew(
    held: HeldTasks, tasks: Sequence[ClaimedTask], renewed_s: dict[str, float]
) -> None:
    items = [HeartbeatItem(task.task_id, task.fencing_token) for task in tasks]
    while True:
        await asyncio.sleep(tasks[0].lease_ttl_ms / 4_000)
        sent_s = clock.now_s()
        with contextlib.suppress(CoordError):
            for item, result in zip(items, await held.heartbeat(items), strict=True):
                if result.error is None:
                    renewed_s[item.task_id] = sent_s


async def _load(core: ClientContext, task: ClaimedTask) -> ClaimedTask:
    """Only the payload and the arguments are fetched. The results of other nodes and the journal
    can be much larger, so they are left to the calls that read them a page at a time."""
    owner = Owner(task.task_id, fencing_token=task.fencing_token)
    place, left = task.workflow, task.handover
    if place is not None:
        for given in place.inputs:
            if any(MARK in one.result for one in given.results):
                given.left_out = True
                given.ClearField("results")
        for at, item in enumerate(place.items):
            place.items[at] = await resolved(core, item, owner, None)
        for argument in place.arguments:
            if MARK in argument.value:
                argument.value = await resolved(core, argument.value, owner, None)
        place.workflow_input = await resolved(core, place.workflow_input, owner, None)
    if left is not None:
        large = [at for at, entry in enumerate(left.journal, 1) if is_pointer(entry.outcome)]
        task = task._replace(handover=left._replace(journal=left.journal[max(large, default=0) :]))
    if place is None and not is_pointer(task.payload):
        return task
    return task._replace(payload=await resolved(core, task.payload, owner, None))


async def _give_up(held: HeldTasks, task: ClaimedTask, error: CoordError) -> None:
    why = f"the task's input could not be read: {error.message}"
    with contextlib.suppress(CoordError):  # a release is repeated; otherwise the lease expires
        if error.retryable or isinstance(error, IndefiniteError):
            await held.release(task, delay_ms=_AGAIN_MS, reason=why)
        else:
            await held.fail(task, why, retryable=error.reason != "BLOB_NOT_FOUND")
