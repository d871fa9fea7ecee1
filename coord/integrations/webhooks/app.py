"""The endpoint. It stores an event's action and its receipt in one write, and responds afterwards.
So it needs no state or recovery of its own, and any number of processes can serve it."""

from __future__ import annotations

import asyncio
import inspect
import time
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
from coord.common.ratelimit import LogLimiter
from coord.integrations.bodies import BodyReader, RejectedError
from coord.integrations.webhooks.actions import Action, Start, StartWithBody, perform
from coord.integrations.webhooks.events import Event, is_too_deep, read_event, receipt_id
from coord.integrations.webhooks.signatures import SCHEMES, keys_of

_T = TypeVar("_T")

_KEEP_MS: Final = (7 * 24 + 1) * 3_600_000
_MAX_BODY_BYTES: Final = {"github": 25 << 20}  # the others publish no maximum
_DEFAULT_BODY_BYTES: Final = 1 << 20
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
_DELIVERY_HEADERS: Final = ("x-github-delivery", "webhook-id", "svix-id")
_HEADERS: Final = {405: {"allow": "POST"}, 503: {"retry-after": "5"}}

Route = Callable[[Event], Action | Awaitable[Action | None] | None]


def webhook_app(
    task: TaskFunction[..., Any] | Route,
    *,
    provider: Literal["standard", "github", "stripe", "slack"],
    secret: str | Sequence[str],
    name: str | None = None,
    agent: Agent | None = None,
    max_body_bytes: int | None = None,
) -> ASGIApp:
    """Return an ASGI application that accepts a provider's signed POST requests.

    `task` is submitted with each event's body. In its place, a function can take the `Event` and
    return `Start`, `Send`, `Signal` or None. To rotate the `secret`, pass a list of both.
    `max_body_bytes` defaults to 25 MiB for GitHub, and to 1 MiB for the others.

    Delivery IDs are kept for 7 days in the topic `webhook/NAME`. `name` is required. Keep it when
    you rename or move the task. The endpoint connects as `agent` does, or else as the task's agent,
    or to COORD_ENDPOINTS."""
    if provider not in SCHEMES:
        raise ValueError(f"provider must be one of {', '.join(SCHEMES)}, not {provider!r}")
    owner = None
    if isinstance(task, TaskFunction):
        check_takes_event(task)
        owner = task._as_owner(RECEIPTS, provider, name or "")
        name = owner.name
    elif not callable(task) or hasattr(task, "start"):
        raise TypeError(f"webhook_app takes a task, or a function of the event, not {task!r}")
    elif not name:
        raise TypeError(
            'a routing function needs a name that no other endpoint has, such as name="payments":'
            " delivery IDs are kept under it"
        )
    if not name.isprintable() or len(name.encode()) > _MAX_NAME_BYTES:
        raise ValueError(f"name must be printable and at most {_MAX_NAME_BYTES} bytes: {name!r}")
    if max_body_bytes is None:
        max_body_bytes = _MAX_BODY_BYTES.get(provider, _DEFAULT_BODY_BYTES)
    bodies = BodyReader(max_body_bytes)
    keys = keys_of(provider, secret)
    stored_name = cast("TaskFunction[..., Any]", task)._owners.add(owner) if owner else None
    return _Endpoint(task, provider, keys, name, stored_name, agent, bodies)


class _Endpoint:
    def __init__(
        self,
        target: TaskFunction[..., Any] | Route,
        provider: str,
        keys: list[bytes],
        name: str,
        stored_name: StoredName | None,
        agent: Agent | None,
        bodies: BodyReader,
    ) -> None:
        self._target, self._provider, self._keys = target, provider, keys
        self._name, self._stored_name = name, stored_name
        self._agent, self._bodies = agent, bodies
        self._limiter = LogLimiter(time.monotonic)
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
        try:
            found = await self._event_in(request)
        except RejectedError as error:
            self._log_refusal(request, error)
            raise
        if found is None:
            return Response()
        try:
            return await self._accept(*found)
        except (RecursionError, TypeError) as error:
            if not await asyncio.to_thread(is_too_deep, found[0].data):
                raise
            raise self._failed(found[0], 400, "the body is nested too deeply", error) from None

    async def _event_in(self, request: Request) -> tuple[Event, bytes] | None:
        """Return the verified event and its JSON, or None for Slack's certificate check."""
        if request.method != "POST":
            raise RejectedError(405, "a webhook must be a POST request")
        self._bodies.check_length(request.headers)
        if self._provider == "slack" and await self._is_certificate_check(request):
            return None
        signed = SCHEMES[self._provider](request.headers)
        body = await self._bodies.read(request.receive)
        await _compute(body, lambda: signed.verify(self._keys, body))
        return await _compute(body, lambda: read_event(self._provider, request.headers, body))

    async def _accept(self, event: Event, payload: bytes) -> Response:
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
        return b"&ssl_check=1&" in b"&%s&" % await self._bodies.read(request.receive)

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
        except ValueError as error:  # such as a mailbox name that is made of the event's fields
            why = "the action for the event is invalid: see the server's log"
            raise self._failed(event, 422, why, error) from None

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

    def _log_refusal(self, request: Request, error: RejectedError) -> None:
        """Anybody can cause these, so the lines of each status are rate-limited."""
        delivery = next(filter(None, map(request.headers.get, _DELIVERY_HEADERS)), "")
        self._limiter.log(
            get_logger("coord.webhooks").warning,
            "webhook refused",
            kind=str(error.status),
            topic=f"webhook/{self._name}",
            delivery=repr(delivery[:100])[1:-1],
            status=error.status,
            error=str(error),
        )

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
