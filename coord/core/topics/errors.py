"""The refusals of the topic domain, and their texts."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from coord.common.advice import cited
from coord.core.base.refusal import Reason, Rejected, refuse
from coord.core.base.sentences import Case, Sentence, Values
from coord.core.topics.records import TOPIC_PREFIX, Topic

_DELETED: Final = "deleted_topic"
_AHEAD: Final = "future_offset"
_MESSAGE_ID: Final = "message_id"
_ORDERED: Final = "subscription_order"
_ONE_MESSAGE: Final = "message_size"


def topic_not_found(topic: str) -> Rejected:
    return refuse(Reason.TOPIC_NOT_FOUND, ("topic", topic))


def topic_deleted(topic: str) -> Rejected:
    return refuse(Reason.TOPIC_NOT_FOUND, ("of", _DELETED), ("topic", topic))


def subscription_not_found(topic: str, subscription: str) -> Rejected:
    return refuse(Reason.SUBSCRIPTION_NOT_FOUND, ("subscription", subscription), ("topic", topic))


def offset_out_of_range(topic: Topic, offset: int) -> Rejected:
    """`first_offset` is the lowest offset from which the topic can be read."""
    facts = {
        "first_offset": str(topic.first_offset or topic.last_offset + 1),
        "last_offset": str(topic.last_offset),
        "offset": str(offset),
        "topic": topic.name[1],
    }
    if offset > topic.trimmed:
        facts["of"] = _AHEAD
    return refuse(Reason.OFFSET_OUT_OF_RANGE, *sorted(facts.items()))


def offset_mismatch(topic: str, expected: int, last_offset: int) -> Rejected:
    facts = (("expected", str(expected)), ("last_offset", str(last_offset)), ("topic", topic))
    return refuse(Reason.OFFSET_MISMATCH, *facts)


def topic_full(topic: str, unit: str, limit: int, used: int) -> Rejected:
    facts = (("limit", str(limit)), ("topic", topic), ("unit", unit), ("used", str(used)))
    return refuse(Reason.TOPIC_FULL, *facts)


def mailbox_not_empty(topic: str) -> Rejected:
    return refuse(Reason.MAILBOX_NOT_EMPTY, ("mailbox", topic.removeprefix(TOPIC_PREFIX)))


def message_too_large(topic: str, size: int, limit: int) -> Rejected:
    facts = (("limit", str(limit)), ("of", _ONE_MESSAGE), ("size", str(size)), ("topic", topic))
    return refuse(Reason.TOO_LARGE, ("field", "value"), *facts)


def id_conflict(topic: str, message_id: str) -> Rejected:
    facts = (("message_id", message_id), ("of", _MESSAGE_ID), ("topic", topic))
    return refuse(Reason.IDEMPOTENCY_CONFLICT, *facts)


def order_is_fixed(subscription: str) -> Rejected:
    facts = (("field", "ordered"), ("of", _ORDERED), ("subscription", subscription))
    return refuse(Reason.INVALID_ARGUMENT, *facts)


def _not_found(values: Values) -> str:
    return f"topic {values['topic']!r} does not exist: create it, or publish to it"


def _deleted(values: Values) -> str:
    return f"topic {values['topic']!r} was deleted while it was being read"


def _no_subscription(values: Values) -> str:
    return (
        f"topic {values['topic']!r} has no subscription {values['subscription']!r}: subscribe first"
    )


def _behind(values: Values) -> str:
    return (
        f"retention has removed offset {values['offset']} of topic {values['topic']!r}: continue "
        f"from offset {values['first_offset']}, or from 0 for the oldest message"
    )


def _ahead(values: Values) -> str:
    return (
        f"offset {values['offset']} is beyond the end of topic {values['topic']!r}, whose last "
        f"offset is {values['last_offset']}: if the topic was recreated, read it from 0"
    )


def _mismatch(values: Values) -> str:
    return (
        f"the last offset of topic {values['topic']!r} is {values['last_offset']}, not "
        f"{values['expected']}, so nothing was published: read the new messages and retry"
    )


def _full(values: Values) -> str:
    return (
        f"topic {values['topic']!r} is full ({values['used']} of {values['limit']} "
        f"{values['unit']} used), so nothing was published: wait for its consumers, or raise the "
        "limit"
    )


def _too_large(values: Values) -> str:
    return (
        f"the message has {values['size']} bytes, but topic {values['topic']!r} retains only "
        f"{values['limit']}: raise its max_bytes"
    )


def _conflict(values: Values) -> str:
    return (
        f"message ID {values['message_id']!r} was already used in topic {values['topic']!r} with "
        "a different value or key, so nothing was published: use a new ID"
    )


def _fixed(values: Values) -> str:
    return (
        f"`ordered` cannot be changed on the existing subscription {values['subscription']!r}: "
        "unsubscribe first, or use another name"
    )


def _not_empty(values: Values) -> str:
    command = cited("coord mailbox delete", values["mailbox"], ("--force", True))
    return (
        f"mailbox {values['mailbox']!r} has unread messages, dead letters or its agent's state: "
        f"force the deletion to discard them, as with {command}"
    )


SENTENCES: Final[Mapping[Case, Sentence]] = {
    Reason.TOPIC_NOT_FOUND: _not_found,
    (Reason.TOPIC_NOT_FOUND, _DELETED): _deleted,
    Reason.SUBSCRIPTION_NOT_FOUND: _no_subscription,
    Reason.OFFSET_OUT_OF_RANGE: _behind,
    (Reason.OFFSET_OUT_OF_RANGE, _AHEAD): _ahead,
    Reason.OFFSET_MISMATCH: _mismatch,
    Reason.TOPIC_FULL: _full,
    Reason.MAILBOX_NOT_EMPTY: _not_empty,
    (Reason.TOO_LARGE, _ONE_MESSAGE): _too_large,
    (Reason.IDEMPOTENCY_CONFLICT, _MESSAGE_ID): _conflict,
    (Reason.INVALID_ARGUMENT, _ORDERED): _fixed,
}
