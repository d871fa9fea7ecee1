"""The upload of the large payload of a new task or workflow."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from functools import partial
from typing import Any

from agentnode.base.held import HeldTask
from agentnode.base.quota import is_cluster_full, when_room
from coord.client import Client, CoordError, DefiniteError
from coord.common.pointers import MAX_INLINE_BYTES


@asynccontextmanager
async def uploaded(
    client: Client, data: bytes, parent: HeldTask | None = None, **purpose: Any
) -> AsyncIterator[bytes]:
    """Yield a payload as a request can carry it. If the block is refused, free the upload: a caller
    that keeps trying would otherwise fill the cluster with copies."""
    if len(data) <= MAX_INLINE_BYTES:
        yield data
        return
    pointer = await _upload(client, data, parent, purpose)
    try:
        yield pointer
    except DefiniteError:
        with suppress(CoordError):  # then it expires
            await client.blobs.discard_value(pointer, timeout_ms=1_000)
        raise


async def _upload(
    client: Client, data: bytes, parent: HeldTask | None, purpose: dict[str, Any]
) -> bytes:
    upload = partial(client.blobs.upload_value, data)
    try:
        return await upload(**purpose)
    except CoordError as error:
        if parent is None or not is_cluster_full(error):
            raise
    # A full cluster still accepts the children of running tasks.
    return await when_room(parent, partial(upload, task_id=parent.claim.task_id))
