"""Topics and their subscriptions."""

from __future__ import annotations

import asyncio
import builtins
from collections.abc import AsyncGenerator, Iterable, Mapping, Sequence
from contextlib import aclosing
from functools import partial
from typing import Any

from coord.client.context import ClientContext
from coord.client.durations import Duration, to_ms
from coord.client.paging import PAGE_ROWS, Pager
from coord.client.task_spec import TaskSpec
from coord.client.tasks.batching import MAX_BATCH_ITEMS, Batcher
from coord.client.topics import methods, reading
from coord.client.topics.consumer import Consumer
from coord.client.topics.convert import (
    ack_of,
    dead_letter_from,
    message_to_send,
    topic_from,
    with_values,
)
from coord.client.topics.deliveries import Deliveries, Source
from coord.client.topics.dispatching import Dispatcher
from coord.client.topics.repeats import send_or_repeat
from coord.client.topics.types import (
    DeadLetter,
    Delivery,
    MessagePage,
    NewMessage,
    Published,
    TopicInfo,
    TopicMessage,
)
from coord.client.transport.channel import ClientMethod, Rep
from coord.client.transport.errors import PermissionDeniedError
from coord.client.transport.retry import Deadline
from coord.client.transport.stale import Stale
from coord.client.unkeyed import ReportsUnkeyed
from coord.pb import topic_pb2 as pb
from coord.workflow.sparing import is_caller_spared


class Topics(ReportsUnkeyed):
    """Durable, ordered logs of messages. Read a topic by offset, or through a subscription that
    tracks what has been acknowledged. See docs/reference/topics.md for the exact rules."""

    def __init__(self, core: ClientContext) -> None:
        self._core = core
        self._publisher: Batcher[pb.NewMessage, Published] = Batcher(
            self._send, of_one=(PermissionDeniedError,)
        )
        self._deliveries = Deliveries(core)
        self._dispatcher = Dispatcher(core)
        self._consumers: builtins.list[Consumer] = []

    async def create(
        self,
        topic: str,
        *,
        max_age_ms: Duration | None = None,
        max_messages: int | None = None,
        max_bytes: int | None = None,
        reject_when_full: bool | None = None,
        drop_acknowledged: bool | None = None,
        dedupe_ms: Duration | None = None,
        expire_after_ms: Duration | None = None,
        timeout_ms: Duration | None = None,
    ) -> bool:
        """Create a topic and return True, or change the given settings of an existing one.

        Retention removes the oldest messages beyond `max_age_ms`, `max_messages` or `max_bytes`,
        even if they are not acknowledged; 0 means no limit. Without `max_age_ms`, messages stay for
        7 days, and longer while a subscription has not finished them. With
        `reject_when_full`, publishing fails at the last two limits instead. `drop_acknowledged`
        removes messages once every subscription has finished with them. Message IDs are remembered
        for `dedupe_ms` (default: 10 minutes, and the rest of a day if space allows). With
        `expire_after_ms`, the topic is deleted that long after its latest message or `create`."""
        settings = _given(
            max_age_ms=to_ms(max_age_ms),
            max_messages=max_messages,
            max_bytes=max_bytes,
            reject_when_full=reject_when_full,
            drop_acknowledged=drop_acknowledged,
            dedupe_ms=to_ms(dedupe_ms),
            expire_after_ms=to_ms(expire_after_ms),
        )
        reply = await self._write(methods.PUT_TOPIC, timeout_ms, topic=topic, settings=settings)
        return reply.created

    async def delete(
        self, topic: str, *, force: bool = False, timeout_ms: Duration | None = None
    ) -> bool:
        """Delete a topic with its messages and subscriptions, and return whether it existed. Its
        readers and consumers get NotFoundError. `force` is as in `mailboxes.delete`."""
        force = force or is_caller_spared()
        reply = await self._write(methods.DELETE_TOPIC, timeout_ms, topic=topic, force=force)
        return reply.deleted

    async def get(
        self, topic: str, *, stale: Stale | None = None, timeout_ms: Duration | None = None
    ) -> TopicInfo:
        """Return a topic, with the lag of each subscription. Raises NotFoundError."""
        request = pb.GetTopicRequest(topic=topic)
        reply = await self._core.read(methods.GET_TOPIC, request, timeout_ms, stale=stale)
        return topic_from(reply.topic)

    async def list(
        self,
        prefix: str = "",
        *,
        limit: int | None = None,
        after: str = "",
        stale: Stale | None = None,
        timeout_ms: Duration | None = None,
    ) -> builtins.list[TopicInfo]:
        """Return up to `limit` topics (default: all) in order of their names, starting after the
        name `after`. `timeout_ms` applies to each page."""
        request = pb.ListTopicsRequest(prefix=prefix, after_name=after)
        pager = Pager(self._core, timeout_ms, limit, stale, per_page=True)
        return await pager.collect(
            methods.LIST_TOPICS, request, "topics", topic_from, after_name="name"
        )

    async def publish(
        self,
        topic: str,
        value: object,
        *,
        key: str = "",
        message_id: str = "",
        headers: Mapping[str, str] | None = None,
        expected_offset: int | None = None,
        create: bool = True,
        timeout_ms: Duration | None = None,
    ) -> Published:
        """Append a message and return its offset. Bytes are stored as they are, and any other
        `value` as JSON, up to 64 MiB. A missing topic is created, unless `create` is false.

        An ordered subscription delivers messages with the same `key` one at a time. A message whose
        `message_id` the topic still remembers is not stored again. With `expected_offset`, the call
        raises FailedPreconditionError (OFFSET_MISMATCH) unless that is the topic's last offset, or
        0 for a topic that never had a message. Concurrent calls share requests."""

        if self._on_unkeyed is not None and not message_id and expected_offset is None:
            self._on_unkeyed("topics.publish")

        async def send(data: bytes) -> Published:
            message = NewMessage(topic, data, key, message_id, headers, expected_offset, create)
            item = await message_to_send(self._core, message, timeout_ms)
            deadline = self._core.deadline(timeout_ms)
            return (await self._publisher.ask((item,), item.ByteSize(), deadline))[0]

        return await send_or_repeat(value, message_id, send)

    async def publish_many(
        self, messages: Iterable[NewMessage], *, timeout_ms: Duration | None = None
    ) -> builtins.list[Published]:
        """Append up to 1,000 messages to one or more topics, in order: all of them, or none."""
        if self._on_unkeyed is not None:
            messages = [*messages]
            is_conditional = any(one.expected_offset is not None for one in messages)
            if not (is_conditional or all(one.message_id for one in messages)):
                self._on_unkeyed("topics.publish_many")
        items = [await message_to_send(self._core, one, timeout_ms) for one in messages]
        deadline = self._core.deadline(timeout_ms)
        if not items:
            return []
        return [*await self._publisher.ask(items, sum(one.ByteSize() for one in items), deadline)]

    async def read(
        self,
        topic: str,
        offset: int = 0,
        *,
        from_end: bool = False,
        limit: int = 100,
        wait_ms: Duration | None = 0,
        topic_id: int = 0,
        omit_values: bool = False,
        timeout_ms: Duration | None = None,
    ) -> MessagePage:
        """Return up to `limit` messages from `offset` (default: the oldest), or with `from_end`
        only new ones. A page has at most 1,000 messages and about 2 MiB. If there is no message
        yet, wait up to `wait_ms` for one, or indefinitely if that is None.

        Raises OffsetError if retention has removed `offset`, and NotFoundError if the topic does
        not exist or is no longer the one with `topic_id`."""
        if limit < 1:
            raise ValueError(f"limit must be 1 or more, not {limit}")
        request = pb.ReadTopicRequest(
            topic=topic,
            offset=offset,
            from_end=from_end,
            limit=min(limit, PAGE_ROWS),
            topic_id=topic_id,
            omit_values=omit_values,
        )
        return await reading.read(self._core, request, to_ms(wait_ms), timeout_ms)

    async def follow(
        self,
        topic: str,
        offset: int = 0,
        *,
        from_end: bool = False,
        topic_id: int = 0,
        timeout_ms: Duration | None = None,
    ) -> AsyncGenerator[TopicMessage]:
        """Yield every message from `offset` in order, and wait for new ones. Once it has started,
        it outlasts failovers and outages. It never skips a message: like `read`, it raises
        OffsetError if it falls behind the retention, and NotFoundError if the topic is deleted."""
        request = pb.ReadTopicRequest(
            topic=topic, offset=offset, from_end=from_end, topic_id=topic_id
        )
        async with aclosing(reading.follow(self._core, request, timeout_ms)) as messages:
            async for message in messages:
                yield message

    async def subscribe(
        self,
        topic: str,
        subscription: str,
        *,
        offset: int = 0,
        from_end: bool = False,
        ack_wait_ms: Duration | None = None,
        max_deliveries: int | None = None,
        backoff_ms: Duration | None = None,
        max_backoff_ms: Duration | None = None,
        max_pending: int | None = None,
        ordered: bool | None = None,
        dead_letter_ms: Duration | None = None,
        timeout_ms: Duration | None = None,
    ) -> bool:
        """Create a durable subscription and return True, or change the given settings of an
        existing one, which keeps its position. A new one starts at `offset` (default: the oldest
        message), or with `from_end` at the next message. A missing topic is created.

        A message that is nacked, or not acknowledged within `ack_wait_ms` (default: 30 s), is
        delivered again after `backoff_ms` (1 s), which doubles up to `max_backoff_ms` (60 s). After
        `max_deliveries` (5; 0 means no limit) it becomes a dead letter, which is kept for
        `dead_letter_ms` (14 days). At most `max_pending` (1,000) messages are started and
        unfinished. With `ordered`, messages with the same key are delivered one at a time."""
        settings = _given(
            ack_wait_ms=to_ms(ack_wait_ms),
            max_deliveries=max_deliveries,
            backoff_ms=to_ms(backoff_ms),
            max_backoff_ms=to_ms(max_backoff_ms),
            max_pending=max_pending,
            ordered=ordered,
            dead_letter_ms=to_ms(dead_letter_ms),
        )
        reply = await self._write(
            methods.SUBSCRIBE,
            timeout_ms,
            topic=topic,
            subscription=subscription,
            settings=settings,
            offset=offset,
            from_end=from_end,
        )
        return reply.created

    async def unsubscribe(
        self, topic: str, subscription: str, *, timeout_ms: Duration | None = None
    ) -> bool:
        """Delete a subscription with its position and dead letters, and return whether it existed.
        A consumer that merely stops does not need to call this."""
        names = {"topic": topic, "subscription": subscription}
        return (await self._write(methods.UNSUBSCRIBE, timeout_ms, **names)).deleted

    async def fetch(
        self,
        topic: str,
        subscription: str,
        max_messages: int = 1,
        *,
        wait_ms: Duration | None = 0,
        ack: Iterable[Delivery] = (),
        timeout_ms: Duration | None = None,
    ) -> builtins.list[Delivery]:
        """Return up to `max_messages` deliveries. If none is ready, wait up to `wait_ms` for one,
        or indefinitely if that is None. Raises NotFoundError.

        The earlier deliveries in `ack` are acknowledged first, in the same write; stale ones are
        ignored. Concurrent fetches and acknowledgements of a subscription share requests."""
        source = Source(topic, subscription)
        return await self._deliveries.fetch(source, max_messages, to_ms(wait_ms), ack, timeout_ms)

    async def consume(
        self,
        topic: str,
        subscription: str,
        *,
        prefetch: int = 1,
        timeout_ms: Duration | None = None,
    ) -> AsyncGenerator[Delivery]:
        """Yield the deliveries of a subscription, fetching up to `prefetch` at a time. Once it has
        started, it outlasts failovers and outages.

        A message is acknowledged when the loop continues with the next one, unless you have called
        `nack`, `reject` or `release` for it. Until then, its ack wait is extended automatically. If
        the loop ends early, by an exception or `break`, the current message is nacked, so call
        `ack` before you break."""
        consumer = Consumer(self._deliveries, Source(topic, subscription), prefetch, timeout_ms)
        self._consumers.append(consumer)
        try:
            while True:
                yield await consumer.next()
        finally:
            try:
                await consumer.leave()
            finally:
                self._consumers.remove(consumer)

    async def ack(
        self, deliveries: Delivery | Iterable[Delivery], *, timeout_ms: Duration | None = None
    ) -> None:
        """Acknowledge one or more deliveries. Raises StaleFencingTokenError if a message has been
        delivered again since; the others are still acknowledged."""
        several = (deliveries,) if isinstance(deliveries, Delivery) else deliveries
        await self._deliveries.settle([(one, ack_of(one)) for one in several], timeout_ms)

    async def dispatch(
        self, pairs: Sequence[tuple[Delivery, TaskSpec]], *, timeout_ms: Duration | None = None
    ) -> builtins.list[str]:
        """Acknowledge each delivery and submit its task in one atomic write, and return the task
        IDs. If a message was already acknowledged or delivered again, the call fails with
        DELIVERY_LOST and changes nothing. `@agent.subscribe` is built on this."""
        return await self._dispatcher.dispatch(pairs, timeout_ms)

    async def nack(
        self,
        delivery: Delivery,
        error: str = "",
        *,
        delay_ms: Duration | None = None,
        timeout_ms: Duration | None = None,
    ) -> None:
        """Report that processing failed. The message is delivered again after the backoff, or after
        `delay_ms`, unless it has reached its delivery limit. Raises StaleFencingTokenError."""
        ack = ack_of(delivery, pb.ACK_KIND_NACK, str(error), to_ms(delay_ms))
        await self._deliveries.settle([(delivery, ack)], timeout_ms)

    async def extend(
        self,
        delivery: Delivery,
        ack_wait_ms: Duration | None = None,
        *,
        timeout_ms: Duration | None = None,
    ) -> None:
        """Restart the ack wait of a delivery, optionally with another length. Raises
        StaleFencingTokenError if it has already expired."""
        ack = ack_of(delivery, pb.ACK_KIND_EXTEND, "", to_ms(ack_wait_ms))
        await self._deliveries.settle([(delivery, ack)], timeout_ms)

    async def reject(
        self, delivery: Delivery, error: str = "", *, timeout_ms: Duration | None = None
    ) -> None:
        """Make a message a dead letter without further deliveries. Raises
        StaleFencingTokenError."""
        ack = ack_of(delivery, pb.ACK_KIND_REJECT, str(error))
        await self._deliveries.settle([(delivery, ack)], timeout_ms)

    async def release(self, delivery: Delivery, *, timeout_ms: Duration | None = None) -> None:
        """Return a message that you have not processed. It can be delivered again immediately, and
        this delivery does not count. Raises StaleFencingTokenError."""
        ack = ack_of(delivery, pb.ACK_KIND_RELEASE)
        await self._deliveries.settle([(delivery, ack)], timeout_ms)

    async def dead_letters(
        self,
        topic: str,
        subscription: str,
        *,
        limit: int | None = None,
        after_offset: int = 0,
        omit_values: bool = False,
        timeout_ms: Duration | None = None,
    ) -> builtins.list[DeadLetter]:
        """Return up to `limit` dead letters (None: all) in order of their offsets."""
        found: builtins.list[DeadLetter] = []
        request = pb.ListDeadLettersRequest(
            topic=topic,
            subscription=subscription,
            after_offset=after_offset,
            omit_values=omit_values,
            accept_pointers=True,
        )
        pager, method = (
            Pager(self._core, timeout_ms, limit, per_page=True),
            methods.LIST_DEAD_LETTERS,
        )
        async for reply in pager.pages(
            method, request, "dead_letters", after_offset="message.offset"
        ):
            page = [dead_letter_from(topic, subscription, one) for one in reply.dead_letters]
            loaded = await with_values(self._core, page, timeout_ms)
            pager.discount(len(page) - len(loaded))
            found += loaded
        return found

    async def redrive(
        self,
        topic: str,
        subscription: str,
        offsets: Iterable[int] | None = None,
        *,
        timeout_ms: Duration | None = None,
    ) -> int:
        """Deliver the dead letters at `offsets` (default: all) again, each with a new count of
        attempts, and return how many there were. Other subscriptions are not affected."""
        return await self._redrive(Source(topic, subscription), offsets, timeout_ms)

    async def discard_dead_letters(
        self,
        topic: str,
        subscription: str,
        offsets: Iterable[int] | None = None,
        *,
        timeout_ms: Duration | None = None,
    ) -> int:
        """Delete the dead letters at `offsets` (default: all), and return how many there were."""
        return await self._redrive(Source(topic, subscription), offsets, timeout_ms, discard=True)

    async def _redrive(
        self,
        source: Source,
        offsets: Iterable[int] | None,
        timeout_ms: Duration | None,
        **flags: bool,
    ) -> int:
        write = partial(
            self._write, methods.REDRIVE_MESSAGES, timeout_ms, **flags, **source._asdict()
        )
        total = after = 0
        if offsets is not None:
            chosen = sorted(offsets)
            for at in range(0, len(chosen), MAX_BATCH_ITEMS):
                total += (await write(offsets=chosen[at : at + MAX_BATCH_ITEMS])).affected
            return total
        while True:
            reply = await write(after_offset=after)
            total, after = total + reply.affected, reply.next_after_offset
            if not after:
                return total

    async def _write(
        self, method: ClientMethod[Any, Rep], timeout_ms: Duration | None, **fields: Any
    ) -> Rep:
        return await self._core.write(
            method, lambda header: method.request(header=header, **fields), timeout_ms
        )

    async def _send(
        self, messages: Sequence[pb.NewMessage], deadline: Deadline
    ) -> builtins.list[Published]:
        reply = await self._core.writer.write(
            methods.PUBLISH,
            lambda header: pb.PublishRequest(header=header, messages=messages),
            deadline,
        )
        duplicates = set(reply.duplicates)
        return [Published(offset, at in duplicates) for at, offset in enumerate(reply.offsets)]

    async def _stop_consumers(self) -> None:
        """Python finalizes a loop that ended by `break` or an exception only later, often after the
        client has closed."""
        if self._consumers:
            await asyncio.gather(*[one.leave() for one in self._consumers])

    async def _close(self) -> None:
        await self._publisher.close()
        await self._deliveries.close()


def _given(**settings: int | None) -> dict[str, int]:
    return {name: value for name, value in settings.items() if value is not None}
