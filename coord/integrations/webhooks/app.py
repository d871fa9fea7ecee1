"""The endpoint. It stores an event's action and its receipt in one write, and responds afterwards.
So it needs no state or recovery of its own, and any number of processes can serve it."""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Final, Literal, TypeVar, cast
from weakref import WeakSet

from starlette.requests import Request
from starlette.responses import JSONResponse, Response
from starlette.routing import Router
from starlette.types import ASGIApp, Receive, Scope, Send

from agentnode import Agent
from agentnode.base.logs import get_logger
from agentnode.base.outcome import HeldBackError
from agentnode.ownership.owners import StoredName
from agentnode.sdk.connections import Connections
from agentnode.sdk.function import TaskFunction
from agentnode.sdk.receipts import check_takes_event, spec_of_event
from coord.client import Client, CoordError, InvalidArgumentError
from coord.client.owned.kinds import RECEIPTS
from coord.client.topics.receipts import ReceiptedWrite, create_receipts
from coord.integrations.webhooks.actions import Action, Start, StartWithBody, perform
from coord.integrations.webhooks.errors import RejectedError
from coord.integrations.webhooks.events import Event, read_event, receipt_id
from coord.integrations.webhooks.signatures import SCHEMES, keys_of

_T = TypeVar("_T")

_KEEP_MS: Final = (7 * 24 + 1) * 3_600_000
_READ_S: Final = 30
_WRITE_S: Final = 8  # GitHub waits for 10 s
_SLACK_WRITE_S: Final = 2.5  # Slack waits for 3 s
_INLINE_BYTES: Final = 128 << 10
_MAX_NAME_BYTES: Final = 240
_STATUSES: Final = {
    "TASK_NOT_FOUND": 404,
    "WORKFLOW_NOT_FOUND": 404,
    "TASK_FINISHED": 409,
    "WORKFLOW_ENDED": 409,
    "IDEMPOTENCY_CONFLICT": 409,
    "TOO_LARGE": 413,
}
_HEADERS: Final = {405: {"allow": "POST"}, 503: {"retry-after": "5"}}

Route = Callable[[Event], Action | Awaitable[Action | None] | None]


def webhook_app(
    task: TaskFunction[..., Any] | Route,
    *,
    provider: Literal["standard", "github", "stripe", "slack"],
    secret: str | Sequence[str],
    name: str | None = None,
    agent: Agent | None = None,
    max_body_bytes: int = 1 << 20,
) -> ASGIApp:
    """Return an ASGI application that accepts a provider's signed POST requests.

    `task` is submitted with each event's body. In its place, a function can take the `Event` and
    return `Start`, `Send`, `Signal` or None. To rotate the `secret`, pass a list of both.

    Delivery IDs are kept for 7 days in the topic `webhook/NAME`. A function needs a `name`; for a
    task, it defaults to PROVIDER/QUEUE/TASK, and stays the same if the task is renamed with
    `aliases` or moved to another queue. The endpoint connects as `agent` does, or else as the
    task's agent, or to COORD_ENDPOINTS."""
    if provider not in SCHEMES:
        raise ValueError(f"provider must be one of {', '.join(SCHEMES)}, not {provider!r}")
    owner = None
    if isinstance(task, TaskFunction):
        check_takes_event(task)
        owner = task._as_owner(RECEIPTS, provider, name or "")
        name = owner.default
    elif not callable(task) or hasattr(task, "start"):
        raise TypeError(f"webhook_app takes a task, or a function of the event, not {task!r}")
    elif not name:
        raise TypeError(
            'a routing function needs a name that no other endpoint has, such as name="payments":'
            " delivery IDs are kept under it"
        )
    if not name.isprintable() or len(name.encode()) > _MAX_NAME_BYTES:
        raise ValueError(f"name must be printable and at most {_MAX_NAME_BYTES} bytes: {name!r}")
    if max_body_bytes < 1:
        raise ValueError(f"max_body_bytes must be positive, not {max_body_bytes}")
    keys = keys_of(provider, secret)
    stored_name = cast("TaskFunction[..., Any]", task)._owners.add(owner) if owner else None
    return _Endpoint(task, provider, keys, name, stored_name, agent, max_body_bytes)


class _Endpoint:
    def __init__(
        self,
        target: TaskFunction[..., Any] | Route,
        provider: str,
        keys: list[bytes],
        name: str,
        stored_name: StoredName | None,
        agent: Agent | None,
        max_body_bytes: int,
    ) -> None:
        self._target, self._provider, self._keys = target, provider, keys
        self._name, self._stored_name = name, stored_name
        self._agent, self._max_body_bytes = agent, max_body_bytes
        self._prepared: WeakSet[Client] = WeakSet()

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http":
            await Router()(scope, receive, send)  # answers the lifespan, and closes WebSockets
            return
        try:
            response = await self._respond(Request(scope, receive))
        except RejectedError as error:
            response = JSONResponse({"error": str(error)}, error.status, _HEADERS.get(error.status))
        await response(scope, receive, send)

    async def _respond(self, request: Request) -> Response:
        if request.method != "POST":
            raise RejectedError(405, "a webhook must be a POST request")
        length = request.headers.get("content-length", "")
        self._check_size(float(length) if length.isdecimal() else 0)
        if self._provider == "slack" and await self._is_certificate_check(request):
            return Response()
        signed, body = SCHEMES[self._provider](request.headers), await self._read(request)
        await _compute(body, lambda: signed.verify(self._keys, body))
        event, payload = await _compute(
            body, lambda: read_event(self._provider, request.headers, body)
        )
        if (self._provider, event.type) == ("slack", "url_verification"):
            return JSONResponse({"challenge": event.data.get("challenge")})
        action = await self._action_for(event, payload)
        outcome = {"status": "ignored"} if action is None else await self._deliver(event, action)
        # Slack would show a body to the person who typed a command.
        return Response() if self._provider == "slack" else JSONResponse(outcome)

    async def _is_certificate_check(self, request: Request) -> bool:
        """Slack does not sign these, so they get an empty response and cause nothing."""
        if "x-slack-signature" in request.headers:
            return False
        return b"&ssl_check=1&" in b"&%s&" % await self._read(request)

    def _check_size(self, size: float) -> None:
        if size > self._max_body_bytes:
            raise RejectedError(413, f"the body exceeds max_body_bytes ({self._max_body_bytes})")

    async def _read(self, request: Request) -> bytes:
        body = bytearray()
        try:
            async with asyncio.timeout(_READ_S):
                while True:
                    message = await request.receive()
                    if message["type"] != "http.request":
                        raise RejectedError(400, "the connection closed before the body ended")
                    body += message.get("body", b"")
                    self._check_size(len(body))
                    if not message.get("more_body"):
                        return bytes(body)
        except TimeoutError:
            raise RejectedError(408, f"the body did not arrive within {_READ_S} s") from None

    async def _action_for(self, event: Event, payload: bytes) -> Action | StartWithBody | None:
        target = self._target
        if not isinstance(target, TaskFunction):
            action = target(event)
            action = await action if inspect.isawaitable(action) else action
            if action is not None and not isinstance(action, Action):
                kind = type(action).__name__
                raise TypeError(f"a route must return Start, Send, Signal or None, not {kind}")
            return action
        if (self._provider, event.type) == ("github", "ping"):
            return None
        try:
            return StartWithBody(
                target, await _compute(payload, lambda: spec_of_event(target, payload))
            )
        except (TypeError, ValueError) as error:
            why = f"the event does not match the parameter of task {target.name!r}"
            raise self._failed(event, 422, why, error) from None

    async def _deliver(self, event: Event, action: Action | StartWithBody) -> dict[str, str]:
        owner = self._agent or (action.task if isinstance(action, Start | StartWithBody) else None)
        connections = Connections() if owner is None else owner._connections
        try:
            async with asyncio.timeout(_SLACK_WRITE_S if self._provider == "slack" else _WRITE_S):
                client = await connections.client()
                name = await self._stored_name(client) if self._stored_name else self._name
                write = ReceiptedWrite(client, f"webhook/{name}", receipt_id(event))
                return await self._write(action, write)
        except HeldBackError as error:
            why = "the endpoint is held back after a deploy: see the server's log"
            raise self._failed(event, 503, why, error) from None
        except TimeoutError as error:
            why = "the cluster did not confirm the event in time: deliver it again"
            raise self._failed(event, 503, why, error) from None
        except CoordError as error:
            default = 422 if isinstance(error, InvalidArgumentError) else 503
            why = f"the cluster did not confirm the event ({error.reason}): see the server's log"
            raise self._failed(event, _STATUSES.get(error.reason, default), why, error) from None

    async def _write(self, action: Action | StartWithBody, write: ReceiptedWrite) -> dict[str, str]:
        was_prepared = write.client in self._prepared
        if not was_prepared:
            await create_receipts(write.client, write.topic, _KEEP_MS)
            self._prepared.add(write.client)
        try:
            return {"status": "accepted", **await perform(action, write)}
        except CoordError as error:
            if write.is_duplicate(error):
                return {"status": "duplicate"}
            if error.reason != "TOPIC_NOT_FOUND" or not was_prepared:
                raise
        self._prepared.discard(write.client)  # an operator has deleted the topic
        return await self._write(action, write)

    def _failed(self, event: Event, status: int, why: str, error: Exception) -> RejectedError:
        """Log the details, which the provider should not see."""
        get_logger("coord.webhooks").warning(
            "webhook not accepted",
            topic=f"webhook/{self._name}",
            delivery=receipt_id(event),
            status=status,
            error=str(error) or why,
        )
        return RejectedError(status, why)


async def _compute(body: bytes, work: Callable[[], _T]) -> _T:
    return work() if len(body) <= _INLINE_BYTES else await asyncio.to_thread(work)
