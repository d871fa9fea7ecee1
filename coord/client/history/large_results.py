"""The large results of recorded runs, which arrive as pointers."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from coord.client.blobs.transfer import Owner
from coord.common.pointers import MARK
from coord.pb import history_pb2 as pb


async def load_result(
    page: pb.GetRunResponse, load: Callable[[bytes, Owner], Awaitable[bytes]]
) -> None:
    """Replace the pointers in the results of a page by their values."""
    owner = Owner(page.run.id)
    if not page.run.queue:
        owner = Owner(workflow_id=page.run.id, create_revision=page.workflow.create_revision)
    if MARK in page.result:
        page.result = await load(page.result, owner)
    for one in page.results.results:
        if MARK in one.result:
            one.result = await load(one.result, owner)
