"""The response that streams a turn, until it ends, needs the user, or the server shuts down."""

from __future__ import annotations

import logging
from collections.abc import AsyncGenerator
from contextlib import aclosing
from typing import Final

from starlette.responses import StreamingResponse
from starlette.types import Receive, Scope, Send

from coord.client import CoordError
from coord.integrations.chat.conversation import Conversation
from coord.integrations.chat.parts import Exchange
from coord.integrations.chat.protocols.base import Protocol
from coord.integrations.shutdown import ShutdownError, disconnect_at_shutdown, until_shutdown

PRIVATE: Final = {"cache-control": "no-store, no-transform", "x-accel-buffering": "no"}
UNAVAILABLE: Final = "The chat is unavailable. Send the request again."
_RESTARTING: Final = "The server is restarting. Reconnect to get the rest of the answer."
_KEEP_ALIVE: Final = ":\n\n"  # proxies close idle connections

_logger = logging.getLogger("coord.integrations.chat")


class TurnStream(StreamingResponse):
    def __init__(
        self, protocol: Protocol, conversation: Conversation, turn: Exchange | None
    ) -> None:
        self._events = _events(protocol, conversation, turn)
        headers = {**PRIVATE, **protocol.headers}
        super().__init__(self._events, headers=headers, media_type="text/event-stream")

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        async with aclosing(self._events):  # Starlette leaves this to the garbage collector
            with disconnect_at_shutdown(scope):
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
        yield protocol.end(UNAVAILABLE)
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
