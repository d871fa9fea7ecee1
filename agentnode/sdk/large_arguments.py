"""The submission of tasks whose arguments exceed one request."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from dataclasses import replace

from coord.client import Client, InvalidArgumentError, TaskSpec
from coord.client.blobs.large_values import too_large
from coord.pointers import MAX_INLINE_BYTES, MAX_VALUE_BYTES


async def in_batches(client: Client, specs: Sequence[TaskSpec]) -> AsyncIterator[list[TaskSpec]]:
    """Yield the tasks in order, with pointers in place of large payloads. A batch ends after each
    upload, so that none expires while the others are made. If any payload is above the limit,
    raises InvalidArgumentError before the first batch."""
    for spec in specs:
        if len(spec.payload) > MAX_VALUE_BYTES:
            message = too_large(f"the payload of task {spec.type!r}", len(spec.payload))
            raise InvalidArgumentError(message, "TOO_LARGE", {"limit": str(MAX_VALUE_BYTES)})
    batch: list[TaskSpec] = []
    for spec in specs:
        if len(spec.payload) <= MAX_INLINE_BYTES:
            batch.append(spec)
            continue
        pointer = await client.blobs.upload_value(spec.payload, queue=spec.queue)
        yield [*batch, replace(spec, payload=pointer)]
        batch = []
    if batch:
        yield batch
