"""Reads of a topic by offset."""

from __future__ import annotations

from collections.abc import AsyncGenerator
from functools import partial
from typing import Final

from coord.client.context import ClientContext
from coord.client.durations import Duration
from coord.client.topics.convert import message_from, with_values
from coord.client.topics.methods import READ_TOPIC
from coord.client.topics.polling import despite_outages, next_wait_ms
from coord.client.topics.types import MessagePage, TopicMessage
from coord.client.transport.retry import end_of_wait
from coord.pb import topic_pb2 as pb

_FOLLOWED_AT_ONCE: Final = 1_000


async def read(
    core: ClientContext,
    request: pb.ReadTopicRequest,
    wait_ms: int | None,
    timeout_ms: Duration | None,
) -> MessagePage:
    """Return the next page. `request` is moved to its end, so a failed wait can be repeated."""
    end = end_of_wait(wait_ms)
    request.accept_pointers = True
    while True:
        # Only a request for a fixed place may wait: a retry must not skip what arrived meanwhile.
        is_fixed = request.topic_id and request.offset and wait_ms != 0
        request.wait_ms = next_wait_ms(end) if is_fixed else 0
        reply = await core.read(READ_TOPIC, request, timeout_ms, wait_ms=request.wait_ms)
        found = [message_from(request.topic, one) for one in reply.messages]
        messages = await with_values(core, found, timeout_ms)
        request.topic_id = reply.topic_id
        if len(messages) < len(found):
            continue  # retention or a deletion was faster, and the next read reports which
        request.offset, request.from_end = reply.next_offset, False
        if messages or wait_ms == 0 or not next_wait_ms(end):
            return MessagePage(messages, reply.next_offset, reply.topic_id, reply.more)


async def follow(
    core: ClientContext, request: pb.ReadTopicRequest, timeout_ms: Duration | None
) -> AsyncGenerator[TopicMessage]:
    """Yield every message from the place that `request` names."""
    request.limit = _FOLLOWED_AT_ONCE
    page = await read(core, request, 0, timeout_ms)
    while True:
        for message in page.messages:
            yield message
        page = await despite_outages(partial(read, core, request, None, timeout_ms))
