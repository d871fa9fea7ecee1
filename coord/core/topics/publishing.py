"""Appending messages. A list of them is checked as a whole, and then stored in steps that cannot
fail, so other domains can make it part of their own commands."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Final
from zlib import crc32

from coord.common.pointers import is_pointer, parse
from coord.common.records import NamedTuple
from coord.core.base.bounds import MAX_TOKEN, check_bytes, check_range, too_large, validate_name
from coord.core.base.context import Context
from coord.core.base.digests import mix_bytes
from coord.core.base.levels import LASTING_KEYS_LEVEL, RESERVED_HEADER_LEVEL
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Rejected
from coord.core.base.request import labels_of
from coord.core.base.values import size_of
from coord.core.blobs.attaching import check_upload, find_upload, use_up
from coord.core.tasks.extensions import EXTENDED_KEY_MS
from coord.core.tasks.queues.quota import check_room
from coord.core.topics import errors
from coord.core.topics.lifecycle import check_new_topics, create_topic, forget_id
from coord.core.topics.records import (
    MESSAGE_ID_BYTES,
    MESSAGE_ID_TIMER,
    TOPIC_BYTES,
    TOPIC_PREFIX,
    KnownId,
    Message,
    NewMessage,
    Topic,
    TopicEvent,
    new_message_size,
    topic_defaults,
    value_size,
)
from coord.core.topics.retention import enforce, rows_for
from coord.core.topics.state import TopicTables

REQUEST_ID: Final = "request-id"
"""The header that directs a reply. In a mailbox, only the cluster may set it to a number."""

_MESSAGE_US: Final = 25
_HEADER_US: Final = 2
_HASHED_BYTES_A_US: Final = 400


class Published(NamedTuple):
    """See coord.v1.PublishResponse."""

    offsets: tuple[int, ...]
    duplicates: tuple[int, ...]


class _Plan:
    """A topic as it would be after the messages that have been checked so far."""

    __slots__ = ("count", "digests", "last_offset", "settings", "size", "topic")

    def __init__(self, topic: Topic | None, name: str) -> None:
        self.topic = topic
        self.settings = topic_defaults(name) if topic is None else topic.settings
        self.last_offset = 0 if topic is None else topic.last_offset
        self.count = 0 if topic is None else topic.count - topic.overdue.messages
        self.size = 0 if topic is None else topic.size - topic.overdue.values
        self.digests: dict[str, int] = {}  # by message ID


def validate_message(message: NewMessage) -> Rejected | None:
    """Return why a message is out of bounds, or None."""
    refused = validate_name("topic", message.topic)
    if refused is None and message.key:
        refused = validate_name("key", message.key)
    if refused is None and message.message_id:
        refused = validate_name("message_id", message.message_id)
    if refused is None and message.headers:
        refused = _validate_headers(message.headers)
    if refused is None and message.expected_offset is not None:
        refused = check_range("expected_offset", message.expected_offset, 0, MAX_TOKEN)
    return refused or check_bytes("value", message.value, LIMITS.max_payload_bytes)


def _validate_headers(headers: dict[str, str]) -> Rejected | None:
    if len(headers) > LIMITS.max_labels:
        return too_large("headers", len(headers), LIMITS.max_labels, "items")
    for name, text in sorted(headers.items()):
        refused = validate_name("header name", name)
        refused = refused or validate_name("header value", text, empty_allowed=True)
        if refused is not None:
            return refused
    return None


def publish_cost(messages: Sequence[NewMessage]) -> int:
    """Return the microseconds that it takes to store these messages."""
    total = 0
    for one in messages:
        total += _MESSAGE_US + len(one.headers) * _HEADER_US
        total += size_of(one.value) // _HASHED_BYTES_A_US
    return total


def check_publish(
    ctx: Context,
    tables: TopicTables,
    messages: Sequence[NewMessage],
) -> Rejected | None:
    """Return why these messages cannot all be published, or None."""
    plans: dict[str, _Plan] = {}
    has_quota = tables.tasks.namespace_quotas.get(ctx.namespace) is not None
    floor = tables.offset_floor
    new_topics = size = 0
    for message in messages:
        plan = plans.get(message.topic)
        if plan is None:
            plan = _Plan(tables.topics.get(ctx.name(message.topic)), message.topic)
            plans[message.topic] = plan
            new_topics += int(plan.topic is None)
        if plan.topic is None and message.must_exist:
            return errors.topic_not_found(message.topic)
        if message.message_id:
            is_duplicate = _check_id(ctx, tables, plan, message)
            if isinstance(is_duplicate, Rejected):
                return is_duplicate
            if is_duplicate:
                continue
        refused = _check_append(ctx, tables, plan, message)
        if refused is not None:
            return refused
        plan.last_offset = max(plan.last_offset, floor) + 1
        if has_quota:
            size += new_message_size(message) + (MESSAGE_ID_BYTES if message.message_id else 0)
    refused = check_new_topics(ctx, tables, new_topics) if new_topics else None
    if refused is None and size:
        refused = check_room(ctx, tables.tasks, 0, size + new_topics * TOPIC_BYTES)
    return refused


def _digest(message: NewMessage) -> int:
    return mix_bytes(crc32(message.key.encode()), message.value)


def _check_id(
    ctx: Context, tables: TopicTables, plan: _Plan, message: NewMessage
) -> Rejected | bool:
    """Return whether a message is a duplicate."""
    digest, message_id = _digest(message), message.message_id
    known = None if plan.topic is None else tables.known_id(plan.topic, message_id, ctx.now_ms)
    earlier = plan.digests.get(message_id) if known is None else known.digest
    if earlier is not None:
        return True if earlier == digest else errors.id_conflict(message.topic, message_id)
    if plan.settings.dedupe_ms:
        plan.digests[message_id] = digest
    return False


def _check_append(
    ctx: Context, tables: TopicTables, plan: _Plan, message: NewMessage
) -> Rejected | None:
    expected, settings, value = message.expected_offset, plan.settings, message.value
    if expected is not None and expected != plan.last_offset:
        return errors.offset_mismatch(message.topic, expected, plan.last_offset)
    size = size_of(value)
    if isinstance(value, bytes) and is_pointer(value):
        refused = check_upload(ctx, tables.tasks.blobs, value)
        if refused is not None:
            return refused
        size = parse(value).size
    if 0 < settings.max_bytes < size:
        return errors.message_too_large(message.topic, size, settings.max_bytes)
    if settings.reject_when_full:
        if 0 < settings.max_messages <= plan.count:
            return errors.topic_full(message.topic, "messages", settings.max_messages, plan.count)
        if 0 < settings.max_bytes < plan.size + size:
            return errors.topic_full(message.topic, "bytes", settings.max_bytes, plan.size)
    plan.count += 1
    plan.size += size
    return None


def publish(
    ctx: Context, tables: TopicTables, messages: Sequence[NewMessage], *, is_request: bool = False
) -> Published:
    """Store messages that `check_publish` has accepted."""
    offsets: list[int] = []
    duplicates: list[int] = []
    added: dict[str, int] = {}  # by topic
    pointers: dict[bytes, None] = {}
    floor = tables.offset_floor
    for position, message in enumerate(messages):
        name, value = ctx.name(message.topic), message.value
        topic = tables.topics.get(name) or create_topic(ctx, tables, name, topic_defaults(name[1]))
        content = 0
        if isinstance(value, bytes) and is_pointer(value):
            pointers[value] = None
            upload = find_upload(ctx, tables.tasks.blobs, value)
            content = upload if isinstance(upload, int) else 0  # only a duplicate may lack it
        message_id = message.message_id
        known = tables.known_id(topic, message_id, ctx.now_ms) if message_id else None
        if known is not None:
            duplicates.append(position)
            offsets.append(known.offset)
            continue
        offset = max(topic.last_offset, floor) + 1
        is_foreign = REQUEST_ID in message.headers and not is_request
        stored = _without_request_id(ctx, message) if is_foreign else message
        _append(ctx, tables, tables.topics.edit(name), offset, stored, content)
        offsets.append(offset)
        added[message.topic] = added.get(message.topic, 0) + 1
    for pointer in pointers:  # last, because several messages may share one upload
        use_up(ctx, tables.tasks.blobs, pointer)
    for topic_name, count in added.items():
        topic = tables.topics[ctx.name(topic_name)]
        enforce(ctx, tables, topic, rows_for(count))
        ctx.announce(TopicEvent.CHANGED, topic.name)
        tables.notify(topic)
    return Published(tuple(offsets), tuple(duplicates))


def _without_request_id(ctx: Context, message: NewMessage) -> NewMessage:
    """Drop the header rather than reject it, because a forwarder may copy all headers."""
    headers = dict(message.headers)
    text = headers.pop(REQUEST_ID)
    is_reserved = message.topic.startswith(TOPIC_PREFIX) and text.isascii() and text.isdigit()
    return (
        replace(message, headers=headers)
        if is_reserved and ctx.level >= RESERVED_HEADER_LEVEL
        else message
    )


def _append(
    ctx: Context, tables: TopicTables, topic: Topic, offset: int, new: NewMessage, content: int
) -> None:
    namespace = topic.name[0]
    ctx.next_revision()  # keeps the revision ahead of every offset
    value = ctx.refs.hold(namespace, new.value)
    headers = labels_of(new.headers) if new.headers else ()
    message = Message(value, new.key, new.message_id, headers, ctx.now_ms, ctx.wall_ms, content)
    tables.messages.insert((topic.id, offset), message)
    tables.count_message(namespace, message, 1)
    topic.last_offset = offset
    topic.first_offset = topic.first_offset or offset
    topic.count += 1
    topic.size += value_size(message)
    topic.active_ms = ctx.now_ms
    if new.message_id and topic.settings.dedupe_ms:
        key, expires_at_ms = (topic.id, new.message_id), ctx.now_ms + topic.settings.dedupe_ms
        if key in tables.known_ids:  # it no longer counts, but has not been purged yet
            forget_id(ctx, tables, key)
        is_lasting = ctx.level >= LASTING_KEYS_LEVEL and topic.extends_ids
        until_ms = ctx.now_ms + EXTENDED_KEY_MS if is_lasting else 0
        known = KnownId(namespace, offset, _digest(new), expires_at_ms, until_ms=until_ms)
        tables.known_ids.insert(key, known)
        tables.account(namespace, MESSAGE_ID_BYTES)
        ctx.timers.arm(MESSAGE_ID_TIMER, key, expires_at_ms)
