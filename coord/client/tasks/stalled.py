"""The search for cleanups that wait behind a dead run."""

from __future__ import annotations

from typing import Final

from coord.client.tasks.tasks import LIST_TASKS
from coord.pb import task_pb2 as pb
lazy from coord.client import Client

_MAX_PAGES: Final = 20


async def runs_with_stalled_cleanups(client: Client, waited_ms: int, limit: int) -> list[str]:
    """Return the IDs of the newest dead runs whose cleanups have waited this long."""
    search = pb.TaskSearch(cleanups_waited_ms=waited_ms)
    request = pb.ListTasksRequest(
        states=[pb.TASK_STATE_DEAD], limit=limit, omit_payload=True, search=search
    )
    found: list[str] = []
    for _ in range(_MAX_PAGES):
        reply = await client._core.read(LIST_TASKS, request, None)
        found += [one.task_id for one in reply.tasks]
        request.after_task_id = reply.next_task_id
        if len(found) >= limit or not reply.next_task_id:
            break
    return found[:limit]
