"""`Tasks/Wait` for debounced tasks. A replaced task is reported as its successor, but under its own
ID, so callers can match the response to their request. `merged_into` has the successor's ID."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Final

from coord.client.transport.retry import Deadline
from coord.pb.task_pb2 import WaitTasksRequest, WaitTasksResponse
from coord.web.errors import invalid

_MAX_REPEATED_BYTES: Final = 16 << 20


class BurstWait:
    """One request, and the task that now runs for each of its IDs."""

    def __init__(self, request: WaitTasksRequest) -> None:
        self._request = request
        self._latest = {one: one for one in request.task_ids}

    async def run(self, ask: Callable[[], Awaitable[WaitTasksResponse]]) -> WaitTasksResponse:
        """Call `ask`, which sends the request, and redirect the request until no task has moved."""
        request, deadline = self._request, Deadline(self._request.wait_ms or 1)
        while True:
            reply = await ask()
            moved = {one.task_id: one.merged_into for one in reply.tasks if one.merged_into}
            if not moved:
                return reply
            self._latest = {asked: moved.get(now, now) for asked, now in self._latest.items()}
            request.task_ids[:] = [*dict.fromkeys(self._latest.values())]
            request.wait_ms = deadline.remaining_ms

    def as_requested(self, reply: WaitTasksResponse) -> WaitTasksResponse:
        """Return the response with an entry for each requested task."""
        if all(asked == now for asked, now in self._latest.items()):
            return reply
        found, unknown = {one.task_id: one for one in reply.tasks}, set(reply.unknown_task_ids)
        sizes = {task_id: one.ByteSize() for task_id, one in found.items()}
        total = sum([sizes.get(now, 0) for now in self._latest.values()])
        if total - sum(sizes.values()) > _MAX_REPEATED_BYTES:
            raise invalid("these tasks share a large result: request fewer at a time", "task_ids")
        shown = WaitTasksResponse(header=reply.header, all_done=reply.all_done)
        for asked, now in self._latest.items():
            if now in unknown:
                shown.unknown_task_ids.append(asked)
            elif now in found:
                shown.tasks.append(found[now])
                if asked != now:
                    shown.tasks[-1].task_id, shown.tasks[-1].merged_into = asked, now
        return shown
