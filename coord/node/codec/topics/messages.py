"""Topics, subscriptions and messages as responses show them."""

from __future__ import annotations

from coord.core.base.values import Read
from coord.core.topics.queries import subscription_info
from coord.core.topics.records import Message, Topic, value_size
from coord.core.topics.state import TopicTables
from coord.pb import topic_pb2 as pb


def fill_message(shown: pb.TopicMessage, offset: int, message: Message, read: Read | None) -> None:
    """Set the fields of a message. Without `read`, its value is omitted."""
    if read is not None:
        shown.value = read(message.value)
    shown.offset = offset
    shown.published_unix_ms = message.wall_ms
    shown.size_bytes = value_size(message)
    if message.key:
        shown.key = message.key
    if message.message_id:
        shown.message_id = message.message_id
    if message.headers:
        shown.headers.update(message.headers)


def topic_info(
    tables: TopicTables, topic: Topic, now_ms: int, max_subscriptions: int | None = None
) -> pb.TopicInfo:
    """Return a topic with its first subscriptions, by default all."""
    shown = pb.TopicInfo(
        name=topic.name[1],
        topic_id=topic.id,
        settings=topic.settings._asdict(),
        first_offset=topic.first_offset,
        last_offset=topic.last_offset,
        messages=topic.count,
        size_bytes=topic.size,
        created_unix_ms=topic.created_wall_ms,
        subscription_count=len(topic.subscriptions),
    )
    for one in topic.subscriptions[:max_subscriptions]:
        info = subscription_info(tables, one, now_ms)
        shown.subscriptions.add(settings=one.settings._asdict(), **info._asdict())
    return shown
