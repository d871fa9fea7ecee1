"""The submission of tasks whose arguments exceed one request."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace

from agentnode.base.uploads import uploaded
from agentnode.handler.parenthood import held_by_handler
from coord.client import Client, InvalidArgumentError, SubmittedTask, TaskSpec
from coord.client.blobs.large_values import too_large
from coord.common.pointers import MAX_INLINE_BYTES, MAX_VALUE_BYTES


async def submit_in_batches(
    client: Client,
    specs: Sequence[TaskSpec],
    submit: Callable[[list[TaskSpec]], Awaitable[list[SubmittedTask]]],
) -> list[SubmittedTask]:
    """Submit the tasks in order, with pointers in place of large payloads. A batch ends after each
    upload, so that none expires while the others are made. If any payload is above the limit,
    raises InvalidArgumentError before the first batch."""
    for spec in specs:
        if len(spec.payload) > MAX_VALUE_BYTES:
            message = too_large(f"the payload of task {spec.type!r}", len(spec.payload))
            raise InvalidArgumentError(message, "TOO_LARGE", {"limit": str(MAX_VALUE_BYTES)})
    batch: list[TaskSpec] = []
    tasks: list[SubmittedTask] = []
    for spec in specs:
        if len(spec.payload) <= MAX_INLINE_BYTES:
            batch.append(spec)
            continue
        async with uploaded(client, spec.payload, held_by_handler(), queue=spec.queue) as pointer:
            tasks += await submit([*batch, replace(spec, payload=pointer)])
        batch = []
    return tasks + await submit(batch) if batch else tasks
