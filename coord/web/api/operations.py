"""The routes for autoscalers and health checks."""

from __future__ import annotations

import json
from typing import Final

from starlette.requests import Request
from starlette.responses import Response

from coord.client.transport.errors import NotFoundError
from coord.pb import auth_pb2, task_pb2
from coord.web.api.calls import json_response
from coord.web.api.methods import client_method
from coord.web.callers import client_for
from coord.web.context import Web, web_of
from coord.web.errors import invalid

SCALE_FIGURES: Final = (
    *("wanted_slots", "wanted_workers", "ready", "running"),
    *("workers", "slots", "backlog_age_ms"),
)
_READY_TIMEOUT_MS: Final = 800  # Kubernetes waits a second for a probe
_QUEUE_STATS: Final = client_method("/coord.v1.Tasks/QueueStats")
_GET_ROOTS: Final = client_method("/coord.v1.Auth/GetRoots")


async def scale(request: Request) -> Response:
    """Return a queue's figures as JSON numbers. A queue exists only after its first task, and wants
    no workers until then."""
    queue = request.path_params["queue"]
    if not queue:
        raise invalid("the path has no queue name; use /scale/QUEUE", "queue")
    async with client_for(request) as client:
        try:
            question = task_pb2.QueueStatsRequest(queue=queue)
            stats = await client._core.read(_QUEUE_STATS, question, None)
        except NotFoundError:
            stats = task_pb2.QueueStatsResponse()
    figures = {name: getattr(stats, name) for name in SCALE_FIGURES}
    return json_response(json.dumps({"queue": queue, **figures}, separators=(",", ":")))


async def healthy(request: Request) -> Response:
    """Report that the process serves requests."""
    return json_response('{"status":"ok"}')


async def ready(request: Request) -> Response:
    """Report that a node answers."""
    await reach_a_node(web_of(request))
    return json_response('{"status":"ok"}')


async def reach_a_node(web: Web) -> None:
    """Make a call that needs no credentials and no leader. Raises CoordError."""
    async with web.clients.for_login() as client:
        await client._core.read(_GET_ROOTS, auth_pb2.GetRootsRequest(), _READY_TIMEOUT_MS)
