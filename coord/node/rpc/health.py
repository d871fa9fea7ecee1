"""grpc.health.v1: the server ("") and every service are SERVING while a leader is known and the
node has caught up since its start.

Otherwise the node runs but cannot serve, so load balancers should use another one.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from typing import Any

from grpc_health.v1 import health_pb2, health_pb2_grpc
from grpc_health.v1.health import SERVICE_NAME
from grpc_health.v1.health import aio as health_aio

from coord.node.rpc.well_formed import WellFormed
from coord.node.runtime.leader_view import LeaderView


class Health:
    """The standard health service, kept up to date."""

    def __init__(self, server: WellFormed, services: Iterable[str]) -> None:
        self._servicer: Any = health_aio.HealthServicer()
        self._services = ("", *services)
        self._serving: bool | None = None
        self._stopped = False
        self._updates: set[asyncio.Task[None]] = set()
        health_pb2_grpc.add_HealthServicer_to_server(self._servicer, server)

    @property
    def service_name(self) -> str:
        """The full name of the health service, for reflection."""
        return str(SERVICE_NAME)

    def follow(self, leadership: LeaderView) -> None:
        """Report SERVING exactly while the node can serve."""
        if not self._stopped:
            self._show(serving=leadership.leader_id is not None and leadership.has_caught_up)

    async def stop(self) -> None:
        """Report NOT_SERVING from now on."""
        self._stopped = True
        self._show(serving=False)
        await self.settle()

    async def settle(self) -> None:
        """Wait until the last decision is reported."""
        while self._updates:
            shown = list(self._updates)
            await asyncio.gather(*shown)
            # `gather` does not yield if all tasks are done, so the callback that removes them
            # may not have run yet.
            self._updates.difference_update(shown)

    def _show(self, *, serving: bool) -> None:
        if serving is self._serving:
            return
        self._serving = serving
        update = asyncio.create_task(self._set_all())
        self._updates.add(update)
        update.add_done_callback(self._updates.discard)

    async def _set_all(self) -> None:
        statuses = health_pb2.HealthCheckResponse
        status = statuses.SERVING if self._serving else statuses.NOT_SERVING
        for service in self._services:
            await self._servicer.set(service, status)
