"""coord.v1.Activity: throughput and backlog over time."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from typing import Final

from coord.core.base.access import Thing
from coord.node.rpc.call import Call, Method, read_method
from coord.node.rpc.needs import reads
from coord.node.rpc.services.context import Backend
from coord.node.runtime import errors
from coord.node.runtime.activity import ActivityRecorder
from coord.pb import activity_pb2 as pb

_DEFAULT_WINDOW_MS: Final = 300_000
_MAX_WINDOW_MS: Final = 3_600_000


class ActivityService(ActivityRecorder):
    """Records the activity of queues on this node, and serves it."""

    def __init__(self, backend: Backend) -> None:
        super().__init__(lambda: backend.state, asyncio.get_running_loop())
        self._backend = backend

    def methods(self) -> Iterable[Method]:
        """Yield the methods of this service."""
        yield read_method("/coord.v1.Activity/Get", self.get, reads(Thing.QUEUE))

    async def get(self, call: Call) -> bytes:
        """Return the series of the caller's namespace."""
        window_ms = call.parse(pb.GetActivityRequest).window_ms or _DEFAULT_WINDOW_MS
        if window_ms > _MAX_WINDOW_MS:
            raise errors.invalid(
                f"window_ms is {window_ms}; allowed values are 0 to {_MAX_WINDOW_MS}", "window_ms"
            )
        await self._backend.read(call)
        now_ms = self._backend.clock.wall_ms()
        step_ms, found = self.series(call.namespace, window_ms, now_ms)
        points = [pb.ActivityPoint(**one._asdict()) for one in found]
        return self._backend.show(pb.GetActivityResponse(step_ms=step_ms, points=points))
