"""coord.v1.Topics: the reads, and the methods that wait."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from typing import Final

from coord.core.base.access import Thing
from coord.core.base.bounds import validate_name
from coord.core.base.limits import LIMITS
from coord.core.base.names import Name
from coord.core.base.paging import page_limit
from coord.core.base.values import Read
from coord.core.topics import queries
from coord.core.topics.consuming import validate_start
from coord.core.topics.delivery import MAX_RESPONSE_BYTES, transfer_size
from coord.core.topics.records import Topic, TopicEvent
from coord.core.topics.state import TopicTables, topic_tables
from coord.node.codec.topics.messages import fill_message, topic_info
from coord.node.rpc.call import Call, Method, read_method
from coord.node.rpc.needs import begins, named, reads
from coord.node.rpc.paging import MAX_PAGE_BYTES, page_of
from coord.node.rpc.services.context import Backend, checked
from coord.node.rpc.services.topics.fetching import Fetching
from coord.node.runtime.watches import subject
from coord.pb import topic_pb2 as pb

_PATH: Final = "/coord.v1.Topics/"
_SUBSCRIPTIONS_IN_LISTS: Final = 10
_READS: Final = reads(Thing.TOPIC, named(pb.ReadTopicRequest, "topic"))


class TopicService:
    """Topics, their messages and their subscriptions."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._fetching = Fetching(backend)

    def methods(self) -> Iterable[Method]:
        """Yield the methods of this service."""
        yield Method(f"{_PATH}Fetch", self._fetching.fetch, needs=None, writes=True)
        yield Method(f"{_PATH}Read", self.read, needs=_READS)
        of_topic = reads(Thing.TOPIC, named(pb.GetTopicRequest, "topic"))
        yield read_method(f"{_PATH}Get", self.get, of_topic)
        of_prefix = reads(Thing.TOPIC, begins(pb.ListTopicsRequest, "prefix"))
        yield read_method(f"{_PATH}List", self.list_topics, of_prefix, MAX_PAGE_BYTES)
        of_topic = reads(Thing.TOPIC, named(pb.ListDeadLettersRequest, "topic"))
        yield read_method(f"{_PATH}ListDeadLetters", self.dead_letters, of_topic, MAX_PAGE_BYTES)

    @property
    def _tables(self) -> TopicTables:
        return topic_tables(self._backend.state)

    async def get(self, call: Call) -> bytes:
        """Return a topic with all of its subscriptions."""
        backend, name = self._backend, _name(call, call.parse(pb.GetTopicRequest).topic)
        await backend.read(call)
        topic = checked(queries.find_topic(self._tables, name))
        info = topic_info(self._tables, topic, backend.clock.now_ms())
        return backend.show(pb.GetTopicResponse(topic=info))

    async def list_topics(self, call: Call) -> bytes:
        """Return a page of topics by name, each with its first subscriptions."""
        request, backend, namespace = (
            call.parse(pb.ListTopicsRequest),
            self._backend,
            call.namespace,
        )
        state = await backend.read(call, answer_bytes=MAX_PAGE_BYTES)

        def show(name: str) -> pb.TopicInfo:
            topic = self._tables.topics[(namespace, name)]
            return topic_info(self._tables, topic, backend.clock.now_ms(), _SUBSCRIPTIONS_IN_LISTS)

        page = await page_of(
            lambda count, after: queries.topic_step(
                self._tables, namespace, request.prefix, count, after
            ),
            show,
            page_limit(state.limits, request.limit),
            request.after_name,
        )
        return backend.show(pb.ListTopicsResponse(topics=page.items, more=page.more))

    async def read(self, call: Call) -> bytes:
        """Return the messages from an offset, and wait for one if there is none yet."""
        request, backend = call.parse(pb.ReadTopicRequest), self._backend
        name = _name(call, request.topic)
        checked(validate_start(request.offset, request.from_end))
        until, loop = backend.wait_until(call, request.wait_ms), asyncio.get_running_loop()
        await backend.newest()
        first = checked(queries.find_topic(self._tables, name, request.topic_id))
        topic_id = first.id
        offset = first.last_offset + 1 if request.from_end else request.offset

        def place() -> tuple[Topic, int]:
            topic = checked(queries.find_topic(self._tables, name, topic_id))
            return topic, checked(queries.position_of(self._tables, topic, offset, False))

        def is_at_end() -> bool:
            topic, position = place()
            return position == topic.last_offset

        def build(read: Read) -> pb.ReadTopicResponse:
            return self._page(*place(), request.limit, None if request.omit_values else read)

        if request.wait_ms and is_at_end():
            changed = subject(TopicEvent.CHANGED, name)
            with backend.parked(call), backend.watches.watch((changed,)) as watch:
                while is_at_end() and await watch.wait(until - loop.time()):
                    backend.rules.check(call, _READS, call)  # rights may have ended meanwhile
        response = await backend.with_values(call, build)
        await call.room(response.ByteSize())
        return backend.show(response)

    def _page(
        self, topic: Topic, position: int, limit: int, read: Read | None
    ) -> pb.ReadTopicResponse:
        response = pb.ReadTopicResponse(topic_id=topic.id)
        for offset, message in queries.messages_after(self._tables, topic, position, _limit(limit)):
            fill_message(response.messages.add(), offset, message, read)
            position = offset
        response.next_offset = position + 1
        response.more = position < topic.last_offset
        return response

    async def dead_letters(self, call: Call) -> bytes:
        """Return a page of dead letters by offset."""
        request, backend = call.parse(pb.ListDeadLettersRequest), self._backend
        name, limit = _name(call, request.topic), _limit(request.limit)
        checked(validate_name("subscription", request.subscription))
        await backend.read(call, answer_bytes=MAX_PAGE_BYTES)

        def build(read: Read) -> pb.ListDeadLettersResponse:
            tables, response, size = self._tables, pb.ListDeadLettersResponse(), 0
            found = checked(queries.find_subscription(tables, name, request.subscription))
            offsets = queries.dead_letters_after(found, request.after_offset, limit + 1)
            for offset in offsets[:limit]:
                pending = tables.pending[(found.id, offset)]
                message = tables.message_of(found, offset, pending)
                size += transfer_size(message) + len(pending.error)
                if size > MAX_RESPONSE_BYTES and response.dead_letters:
                    break
                shown = response.dead_letters.add(attempts=pending.attempts, error=pending.error)
                fill_message(shown.message, offset, message, None if request.omit_values else read)
            response.more = len(response.dead_letters) < len(offsets)
            return response

        return backend.show(await backend.with_values(call, build))


def _name(call: Call, topic: str) -> Name:
    checked(validate_name("topic", topic))
    return (call.namespace, topic)


def _limit(requested: int) -> int:
    return min(page_limit(LIMITS, requested), LIMITS.max_batch_items)
