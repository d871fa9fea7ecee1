"""Conversions between the types of `client.topics` and protobuf messages."""

from __future__ import annotations

from dataclasses import fields, replace
from typing import Any, Final, TypeVar

from coord.client.blobs.large_values import upload_value
from coord.client.blobs.transfer import Owner, download_whole
from coord.client.context import ClientContext
from coord.client.durations import Duration
from coord.client.topics.types import (
    DeadLetter,
    Delivery,
    NewMessage,
    SubscriptionInfo,
    SubscriptionSettings,
    TopicInfo,
    TopicMessage,
    TopicSettings,
)
from coord.client.transport.errors import NotFoundError
from coord.client.values import data_of
from coord.common.pointers import MAX_INLINE_BYTES, is_pointer, parse
from coord.pb import topic_pb2 as pb

T = TypeVar("T")
M = TypeVar("M", bound=TopicMessage)

_MAX_ERROR_BYTES: Final = 1_024


async def message_to_send(
    core: ClientContext, message: NewMessage, timeout_ms: Duration | None
) -> pb.NewMessage:
    """Return a message as a request carries it. A large value is uploaded first."""
    data = data_of(message.value)
    if len(data) > MAX_INLINE_BYTES:
        data = await upload_value(core, data, timeout_ms, topic=message.topic)
    return pb.NewMessage(
        topic=message.topic,
        value=data,
        key=message.key,
        message_id=message.message_id,
        headers=dict(message.headers) if message.headers else None,
        expected_offset=message.expected_offset,
        must_exist=not message.create,
    )


def ack_of(
    delivery: Delivery,
    kind: pb.AckKind = pb.ACK_KIND_ACK,
    error: str = "",
    delay_ms: int | None = None,
) -> pb.Ack:
    """Return the outcome of a delivery. A long error is cut, so that it cannot fail the call."""
    if error:
        error = error.encode(errors="replace")[:_MAX_ERROR_BYTES].decode(errors="ignore")
    return pb.Ack(
        offset=delivery.offset, token=delivery.token, kind=kind, error=error, delay_ms=delay_ms
    )


def _fields(topic: str, m: pb.TopicMessage) -> tuple[str, int, bytes, str, str, Any, int, int]:
    headers = dict(m.headers) if m.headers else {}
    return topic, m.offset, m.value, m.key, m.message_id, headers, m.published_unix_ms, m.size_bytes


def message_from(topic: str, message: pb.TopicMessage) -> TopicMessage:
    """Return a message of a read."""
    return TopicMessage(*_fields(topic, message))


def deliveries_from(topic: str, subscription: str, reply: pb.FetchResponse) -> list[Delivery]:
    """Return the deliveries of a fetch."""
    token, ack_wait_ms = reply.token, reply.ack_wait_ms
    return [
        Delivery(*_fields(topic, one.message), subscription, one.attempt, token, ack_wait_ms)
        for one in reply.deliveries
    ]


def dead_letter_from(topic: str, subscription: str, one: pb.DeadLetter) -> DeadLetter:
    """Return a dead letter of a listing."""
    return DeadLetter(*_fields(topic, one.message), subscription, one.attempts, one.error)


async def with_values(
    core: ClientContext, messages: list[M], timeout_ms: Duration | None
) -> list[M]:
    """Return messages with their large values, without those that have been removed since."""
    found = []
    for one in messages:
        if not is_pointer(one.value):
            found.append(one)
            continue
        owner = Owner(
            fencing_token=getattr(one, "token", 0),
            topic=one.topic,
            offset=one.offset,
            subscription=getattr(one, "subscription", ""),
        )
        try:
            value = await download_whole(core, parse(one.value).name, owner, timeout_ms)
        except NotFoundError:
            continue
        found.append(replace(one, value=value))
    return found


def _record(kind: type[T], message: Any, **converted: Any) -> T:
    names = [one.name for one in fields(kind)]  # type: ignore[arg-type]
    return kind(**{**{name: getattr(message, name) for name in names}, **converted})


def topic_from(message: pb.TopicInfo) -> TopicInfo:
    """Return a topic with its subscriptions."""
    subscriptions = tuple(
        _record(SubscriptionInfo, one, settings=_record(SubscriptionSettings, one.settings))
        for one in message.subscriptions
    )
    settings = _record(TopicSettings, message.settings)
    return _record(TopicInfo, message, settings=settings, subscriptions=subscriptions)
