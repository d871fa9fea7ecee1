"""The topic of the store in memory, with its one ordered subscription, and broken variants."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import asdict, dataclass, field
from typing import Final, TypeVar

from coord.client import (
    Delivery,
    MessagePage,
    Published,
    StaleFencingTokenError,
    SubscriptionInfo,
    SubscriptionSettings,
    TopicInfo,
    TopicMessage,
    TopicSettings,
)

T = TypeVar("T")

_LATENCY_S: Final = 0.001
_POLL_S: Final = 0.02
_EVERY: Final = 5
_TOPIC: Final = TopicSettings(0, 0, 0, False, False, 0, 0)
_SUBSCRIPTION: Final = SubscriptionSettings(0, 0, 0, 0, 0, True, 0)


@dataclass(slots=True)
class Unfinished:
    """A message that is not acknowledged. It can be delivered from `ready_at`."""

    message: TopicMessage
    attempt: int = 0
    ready_at: float = 0.0


@dataclass(slots=True)
class StoredTopic:
    log: list[TopicMessage] = field(default_factory=list)
    offsets: dict[str, int] = field(default_factory=dict)  # by message ID
    unfinished: dict[int, Unfinished] = field(default_factory=dict)
    ack_wait_ms: int = 0

    def publish(self, value: bytes, key: str, message_id: str) -> Published:
        if message_id in self.offsets:
            return Published(self.offsets[message_id], True)
        offset = len(self.log) + 1
        self.log.append(TopicMessage("", offset, value, key, message_id, {}, 0, len(value)))
        self.unfinished[offset] = Unfinished(self.log[-1])
        if message_id:
            self.offsets[message_id] = offset
        return Published(offset, False)

    def deliverable(self) -> list[Unfinished]:
        """Return the oldest unfinished message of each key, and all that have no key."""
        oldest: dict[str | int, Unfinished] = {}
        for offset, one in self.unfinished.items():
            oldest.setdefault(one.message.key or offset, one)
        return list(oldest.values())

    def finish(self, offset: int) -> None:
        del self.unfinished[offset]


class ForgetsIds(StoredTopic):
    """Stores a repeated publish again."""

    def publish(self, value: bytes, key: str, message_id: str) -> Published:
        self.offsets.clear()
        return super().publish(value, key, message_id)


class ForgetsAcks(StoredTopic):
    """Confirms the first acknowledgement of some messages, and delivers them again."""

    def finish(self, offset: int) -> None:
        one = self.unfinished[offset]
        if offset % _EVERY or one.attempt > 1:
            super().finish(offset)


class MemoryTopics:
    """`client.topics`. All names refer to the same topic and subscription."""

    def __init__(self, topic: StoredTopic) -> None:
        self._topic = topic

    async def subscribe(
        self, topic: str, subscription: str, *, ack_wait_ms: int, **settings: int
    ) -> bool:
        self._topic.ack_wait_ms = ack_wait_ms
        return True

    async def publish(self, topic: str, value: bytes, *, key: str, message_id: str) -> Published:
        await asyncio.sleep(_LATENCY_S)
        return self._topic.publish(value, key, message_id)

    async def read(
        self, topic: str, offset: int, *, limit: int = 100, wait_ms: int = 0
    ) -> MessagePage:
        log = self._topic.log
        found = await _poll(lambda: log[offset - 1 : offset - 1 + limit], wait_ms)
        following = offset + len(found)
        return MessagePage(found, following, 1, following <= len(log))

    async def fetch(
        self, topic: str, subscription: str, max_messages: int, *, wait_ms: int
    ) -> list[Delivery]:
        now, ack_wait_ms = asyncio.get_running_loop().time, self._topic.ack_wait_ms

        def ready() -> list[Unfinished]:
            return [one for one in self._topic.deliverable() if one.ready_at <= now()]

        deliveries = []
        for one in (await _poll(ready, wait_ms))[:max_messages]:
            one.attempt, one.ready_at = one.attempt + 1, now() + ack_wait_ms / 1_000
            fields = asdict(one.message)
            fields.update(subscription=subscription, token=0)
            deliveries.append(Delivery(**fields, attempt=one.attempt, ack_wait_ms=ack_wait_ms))
        return deliveries

    async def ack(self, delivery: Delivery) -> None:
        if await self._current(delivery):
            self._topic.finish(delivery.offset)

    async def nack(self, delivery: Delivery) -> None:
        if one := await self._current(delivery):
            one.ready_at = 0.0

    async def get(self, topic: str) -> TopicInfo:
        await asyncio.sleep(_LATENCY_S)
        lag, last = len(self._topic.unfinished), len(self._topic.log)
        subscription = SubscriptionInfo("", _SUBSCRIPTION, lag, 0, 0, 0, 0, 0, 0, 0, 0)
        return TopicInfo(topic, 1, _TOPIC, min(1, last), last, last, 0, 0, (subscription,), 1)

    async def _current(self, delivery: Delivery) -> Unfinished | None:
        await asyncio.sleep(_LATENCY_S)
        one = self._topic.unfinished.get(delivery.offset)
        if one is not None and one.attempt != delivery.attempt:
            raise StaleFencingTokenError("delivered again", "STALE_FENCING_TOKEN")
        return one


async def _poll(look: Callable[[], list[T]], wait_ms: int) -> list[T]:
    loop = asyncio.get_running_loop()
    deadline = loop.time() + wait_ms / 1_000
    await asyncio.sleep(_LATENCY_S)
    while not (found := look()) and loop.time() < deadline:  # noqa: ASYNC110
        await asyncio.sleep(_POLL_S)
    return found
