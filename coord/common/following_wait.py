"""`Tasks/Wait` with `follow_replaced`, made of plain waits. `coord web` follows in this way for all
its callers, so that it downloads the large result of a shared successor only once."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any


class FollowingWait:
    """One `WaitTasksRequest`, and the task that now runs for each of its IDs."""

    def __init__(self, request: Any) -> None:
        request.follow_replaced = False
        self._request = request
        self._latest = {one: one for one in request.task_ids}

    async def run(self, ask: Callable[[], Awaitable[Any]], remaining_ms: Callable[[], int]) -> Any:
        """Call `ask`, which sends the request, and redirect the request until no task has moved."""
        while True:
            reply = await ask()
            moved = {one.task_id: one.merged_into for one in reply.tasks if one.merged_into}
            if not moved:
                return reply
            self._latest = {asked: moved.get(now, now) for asked, now in self._latest.items()}
            self._request.task_ids[:] = [*dict.fromkeys(self._latest.values())]
            self._request.wait_ms = remaining_ms()

    def repeated_bytes(self, reply: Any) -> int:
        """Return how much the response grows because requested tasks share a successor."""
        sizes = {one.task_id: one.ByteSize() for one in reply.tasks}
        return sum([sizes.get(now, 0) for now in self._latest.values()]) - sum(sizes.values())

    def as_requested(self, reply: Any) -> Any:
        """Return the response with each successor under the requested ID."""
        if all(asked == now for asked, now in self._latest.items()):
            return reply
        found = {one.task_id: one for one in reply.tasks}
        unknown, unshared = set(reply.unknown_task_ids), set(reply.unshared_task_ids)
        shown = type(reply)(header=reply.header, all_done=reply.all_done, shared=reply.shared)
        for asked, now in self._latest.items():
            if now in unknown:
                shown.unknown_task_ids.append(asked)
            elif now in unshared:
                shown.unshared_task_ids.append(asked)
            elif now in found:
                shown.tasks.append(found[now])
                if asked != now:
                    shown.tasks[-1].task_id, shown.tasks[-1].merged_into = asked, now
        return shown
