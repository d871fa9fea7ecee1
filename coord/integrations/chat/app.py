"""The HTTP endpoint. It keeps no state, so any process can serve any request."""

from __future__ import annotations

import asyncio
import inspect
import logging
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping
from contextlib import aclosing, closing
from functools import partial
from typing import Any, Final

from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import JSONResponse, Response, StreamingResponse
from starlette.routing import Route
from starlette.types import Receive, Scope, Send

from agentnode.base.outcome import HeldBackError
from agentnode.sdk.function import TaskFunction
from coord.client import CoordError
from coord.integrations.chat import posting
from coord.integrations.chat.body import Body, BodyLimits
from coord.integrations.chat.conversation import ChatError, Conversation, check_id
from coord.integrations.chat.parts import Exchange
from coord.integrations.chat.protocols.ag_ui import AgUi
from coord.integrations.chat.protocols.base import Post, Protocol
from coord.integrations.chat.protocols.vercel import Vercel
from coord.integrations.chat.task import Chat
from coord.integrations.shutdown import ShutdownError, until_shutdown

Authorize = Callable[[Request, str], Awaitable[str | bool | None] | str | bool | None]
Labels = Callable[[Request, str], Awaitable[Mapping[str, str]] | Mapping[str, str]]

MAX_BODY_BYTES: Final = 16 * 1024 * 1024  # clients post the whole conversation
_PRIVATE: Final = {"cache-control": "no-store, no-transform", "x-accel-buffering": "no"}
_KEEP_ALIVE: Final = ":\n\n"  # proxies close idle connections
_UNAVAILABLE: Final = "The chat is unavailable. Send the request again."
_RESTARTING: Final = "The server is restarting. Reconnect to get the rest of the answer."

_logger = logging.getLogger("coord.integrations.chat")


def chat_app(
    task: TaskFunction[..., str],
    *,
    authorize: Authorize,
    labels: Labels | None = None,
    max_body_bytes: int = MAX_BODY_BYTES,
) -> Starlette:
    """Return an ASGI application that serves a `chat_task`: at `/vercel` for the Vercel AI SDK, and
    at `/ag-ui` for AG-UI clients.

    `authorize(request, conversation)` is called for every request, and may be async. To allow the
    request, it returns the user's name or True. To refuse it with 403, it returns None or False.

    `labels(request, user)` returns further labels for a new turn, such as the user's tenant. It may
    be async too.

    A request larger than `max_body_bytes`, by default 16 MiB, gets 413.

    The application uses the cluster that `task.submit` would use.
    """
    chat = getattr(task, "_chat", None)
    if not isinstance(chat, Chat):
        raise TypeError(f"chat_app takes a function declared with @chat_task(agent), not {task!r}")
    try:
        inspect.signature(authorize).bind(None, None)
    except TypeError:
        raise TypeError("authorize must be a function of (request, conversation)") from None
    if labels is not None and not callable(labels):
        raise TypeError("labels must be a function of (request, user)")
    if not isinstance(max_body_bytes, int) or max_body_bytes < 1:
        raise ValueError(f"max_body_bytes must be a positive integer, not {max_body_bytes!r}")
    limits, routes = BodyLimits(max_body_bytes), []
    for path, protocol in (("/vercel", Vercel), ("/ag-ui", AgUi)):
        endpoint = _Endpoint(task, chat, authorize, labels, limits, protocol)
        routes += [
            Route(path, endpoint.post, methods=["POST"]),
            Route(path + "/{id}", endpoint.messages),
            Route(path + "/{id}/stream", endpoint.resume),
            Route(path + "/{id}/stream", endpoint.stop, methods=["DELETE"]),
        ]
    handlers: dict[Any, Any] = dict.fromkeys(
        (ChatError, CoordError, HeldBackError), _error_response
    )
    return Starlette(routes=routes, exception_handlers=handlers)


class _Endpoint:
    def __init__(
        self,
        task: TaskFunction[..., str],
        chat: Chat,
        authorize: Authorize,
        labels: Labels | None,
        limits: BodyLimits,
        protocol: type[Protocol],
    ) -> None:
        self._task, self._chat, self._authorize, self._protocol = task, chat, authorize, protocol
        self._labels, self._limits = labels, limits

    async def post(self, request: Request) -> Response:
        """Start a turn, or answer its approvals. A repeated request only streams the turn again."""
        with closing(Body(request, self._limits)) as body:
            name = await body.find(self._protocol.id_field)
            user = await self._user(request, name)
            post = self._protocol.parse(name, await body.read(self._protocol.request))
        conversation = await self._conversation(name)
        if post.message_id is None:
            turn = _latest(conversation)
        else:
            message = posting.Message(post.message_id, post.text)
            if post.is_regeneration:
                message = message._replace(intent="regenerate")
            task_for = partial(self._task_for, request, user)
            turn = await posting.post(conversation, message, user, task_for)
        if post.decisions:
            await conversation.decide(post.decisions, user)
        return _Stream(self._protocol(post), conversation, turn)

    async def messages(self, request: Request) -> Response:
        conversation, _ = await self._open(request, request.path_params["id"])
        turns, _ = await conversation.page()
        return JSONResponse(self._protocol.messages(turns), headers=_PRIVATE)

    async def resume(self, request: Request) -> Response:
        """Stream the last turn even if it has finished, because the caller may lack its end."""
        conversation, _ = await self._open(request, request.path_params["id"])
        if (turn := _latest(conversation)) is None:
            return Response(status_code=204, headers=_PRIVATE)
        post = Post(conversation.name, unfinished={one.task_id for one in conversation.running})
        return _Stream(self._protocol(post), conversation, turn)

    async def stop(self, request: Request) -> Response:
        conversation, _ = await self._open(request, request.path_params["id"])
        await conversation.stop(*conversation.running)
        return Response(status_code=204)

    async def _open(self, request: Request, name: str) -> tuple[Conversation, str]:
        user = await self._user(request, name)
        return await self._conversation(name), user

    async def _conversation(self, name: str) -> Conversation:
        return await self._chat.open(await self._task._connections.client(), name)

    async def _user(self, request: Request, name: str) -> str:
        check_id("conversation", name)
        user = await _call(self._authorize, request, name)
        if not isinstance(user, str | bool | None):  # an error response would count as true
            raise TypeError(
                f"authorize must return the user's name, a bool or None, not {type(user).__name__}"
            )
        if not user:
            raise ChatError(403, "You do not have access to this conversation.")
        return "" if user is True else user

    async def _task_for(self, request: Request, user: str) -> TaskFunction[..., str]:
        if self._labels is None:
            return self._task
        added = await _call(self._labels, request, user)
        return self._task.options(labels={**added, **self._task._options["labels"]})


async def _call(callback: Callable[..., Any], *arguments: Any) -> Any:
    if inspect.iscoroutinefunction(callback):
        return await callback(*arguments)
    result = await asyncio.to_thread(callback, *arguments)
    return await result if inspect.isawaitable(result) else result


def _latest(conversation: Conversation) -> Exchange | None:
    return next(reversed(conversation.turns), None)


class _Stream(StreamingResponse):
    def __init__(
        self, protocol: Protocol, conversation: Conversation, turn: Exchange | None
    ) -> None:
        self._events = _events(protocol, conversation, turn)
        headers = {**_PRIVATE, **protocol.headers}
        super().__init__(self._events, headers=headers, media_type="text/event-stream")

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        async with aclosing(self._events):  # Starlette leaves this to the garbage collector
            await super().__call__(scope, receive, send)


async def _events(
    protocol: Protocol, conversation: Conversation, turn: Exchange | None
) -> AsyncGenerator[str]:
    yield protocol.start()
    try:
        async with aclosing(until_shutdown(_updates(protocol, conversation, turn))) as updates:
            async for text in updates:
                yield text
    except ShutdownError:
        yield protocol.end(_RESTARTING)
    except CoordError as error:
        _logger.warning("the stream of conversation %r failed: %s", conversation.name, error)
        yield protocol.end(_UNAVAILABLE)
    else:
        yield protocol.end()


async def _updates(
    protocol: Protocol, conversation: Conversation, turn: Exchange | None
) -> AsyncGenerator[str]:
    before = [] if turn is None else conversation.before(turn)
    yield protocol.select([await conversation.current(one) for one in before], turn)
    if turn is None:
        return
    awaited = [one for one in before if one.status == "running" or protocol.lacks(one)]
    for one in awaited:
        if is_sent := protocol.lacks(one):
            yield protocol.select(conversation.before(one), one)
        async with aclosing(conversation.follow_to_end(one)) as states:
            async for state in states:
                yield (is_sent and protocol.update(state)) or _KEEP_ALIVE
    if awaited:
        yield protocol.select(conversation.before(turn), turn)
    async with aclosing(conversation.follow(turn)) as states:
        async for state in states:
            yield protocol.update(state) or _KEEP_ALIVE


async def _error_response(request: Request, error: Exception) -> Response:
    if isinstance(error, ChatError):
        return JSONResponse({"error": str(error)}, error.status)
    _logger.warning("%s %r failed: %s", request.method, request.url.path, error)
    return JSONResponse({"error": _UNAVAILABLE}, 503)
