"""The types of `client.topics`."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any, NamedTuple

from coord.common.records import dataclass


@dataclass(frozen=True, slots=True)
class NewMessage:
    """A message for `topics.publish_many`. The fields are the arguments of `topics.publish`."""

    topic: str
    value: object
    key: str = ""
    message_id: str = ""
    headers: Mapping[str, str] | None = None
    expected_offset: int | None = None
    create: bool = True


class Published(NamedTuple):
    """The offset of a published message. A `duplicate` was not stored again, and has the offset of
    the original."""

    offset: int
    duplicate: bool = False


@dataclass(frozen=True, slots=True)
class TopicMessage:
    """A message of a topic. `size_bytes` is the size of its value, even if that was omitted."""

    topic: str
    offset: int
    value: bytes
    key: str
    message_id: str
    headers: Mapping[str, str]
    published_unix_ms: int
    size_bytes: int

    def json(self) -> Any:
        """Return the value, parsed as JSON."""
        return json.loads(self.value)


@dataclass(frozen=True, slots=True)
class Delivery(TopicMessage):
    """A message that a subscription has delivered. Acknowledge it within `ack_wait_ms`. `attempt`
    is 1 for the first delivery, and `token` distinguishes this delivery from later ones."""

    subscription: str
    attempt: int
    token: int
    ack_wait_ms: int


@dataclass(frozen=True, slots=True)
class DeadLetter(TopicMessage):
    """A message that a subscription no longer delivers. `error` says why its last delivery
    failed."""

    subscription: str
    attempts: int
    error: str


@dataclass(frozen=True, slots=True)
class MessagePage:
    """The result of `topics.read`. To continue, pass `next_offset` and `topic_id` to the next call.
    `more` is true if the topic already has further messages."""

    messages: list[TopicMessage]
    next_offset: int
    topic_id: int
    more: bool


@dataclass(frozen=True, slots=True)
class TopicSettings:
    """The settings of a topic: see `topics.create`."""

    max_age_ms: int
    max_messages: int
    max_bytes: int
    reject_when_full: bool
    drop_acknowledged: bool
    dedupe_ms: int
    expire_after_ms: int


@dataclass(frozen=True, slots=True)
class SubscriptionSettings:
    """The settings of a subscription: see `topics.subscribe`."""

    ack_wait_ms: int
    max_deliveries: int
    backoff_ms: int
    max_backoff_ms: int
    max_pending: int
    ordered: bool
    dead_letter_ms: int


@dataclass(frozen=True, slots=True)
class SubscriptionInfo:
    """The state of a subscription.

    `lag` counts the messages that are neither acknowledged nor dead letters, and `lag_ms` is the
    age of the oldest. Of these, `pending` have been started, up to the offset `position`, and
    consumers hold `in_flight`. `acknowledged`, `redelivered` and `missed` are totals; a message is
    missed if retention removes it before it is acknowledged."""

    name: str
    settings: SubscriptionSettings
    lag: int
    lag_ms: int
    pending: int
    in_flight: int
    dead_letters: int
    position: int
    acknowledged: int
    redelivered: int
    missed: int


@dataclass(frozen=True, slots=True)
class TopicInfo:
    """The state of a topic. `first_offset` is 0 if it retains no message, and `last_offset` if it
    never had one. A listing includes only the first 10 `subscriptions`."""

    name: str
    topic_id: int
    settings: TopicSettings
    first_offset: int
    last_offset: int
    messages: int
    size_bytes: int
    created_unix_ms: int
    subscriptions: tuple[SubscriptionInfo, ...]
    subscription_count: int
