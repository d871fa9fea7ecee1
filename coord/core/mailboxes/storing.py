"""The creation of mailboxes, and lists of messages that may go to mailboxes or to other topics."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from coord.core.base.bounds import check_utf8_size, validate_name
from coord.core.base.context import Context
from coord.core.base.names import Name
from coord.core.base.refusal import Rejected
from coord.core.mailboxes.state import SUBSCRIPTION, TOPIC_PREFIX, MailboxTables
from coord.core.topics.lifecycle import check_new_subscription, create_subscription, create_topic
from coord.core.topics.publishing import Published, check_publish, publish
from coord.core.topics.records import NewMessage, Subscription, SubscriptionSettings, TopicSettings

MAX_NAME_BYTES: Final = 200  # leaves room for the prefixes of its topic and its signal

# A mailbox never drops an unread message: it rejects new ones instead.
MAILBOX_TOPIC: Final = TopicSettings(
    max_age_ms=0, max_messages=100_000, reject_when_full=True, drop_acknowledged=True
)
_SUBSCRIPTION: Final = SubscriptionSettings(max_deliveries=0, backoff_ms=0, max_backoff_ms=0)


def validate_mailbox(field: str, name: str) -> Rejected | None:
    """Return why this cannot name a mailbox, a group or an agent, or None."""
    return check_utf8_size(field, name, MAX_NAME_BYTES) or validate_name(field, name)


def check_subscription(ctx: Context, tables: MailboxTables, topic: Name) -> Rejected | None:
    """Return why a topic, which may not exist, cannot become a mailbox, or None."""
    if tables.topics.find(topic, SUBSCRIPTION) is not None:
        return None
    return check_new_subscription(ctx, tables.topics, tables.topics.topics.get(topic))


def open_mailbox(ctx: Context, tables: MailboxTables, topic: Name) -> Subscription:
    """Return the subscription of a mailbox, and create what is missing of it."""
    topics = tables.topics
    found = topics.find(topic, SUBSCRIPTION)
    if found is not None:
        return found
    owner = topics.topics.get(topic) or create_topic(ctx, topics, topic, MAILBOX_TOPIC)
    return create_subscription(ctx, topics, owner, SUBSCRIPTION, _SUBSCRIPTION)


def check_messages(
    ctx: Context, tables: MailboxTables, messages: Sequence[NewMessage]
) -> Rejected | None:
    """Return why these messages cannot all be stored, or None."""
    mail = [one for one in messages if one.topic.startswith(TOPIC_PREFIX)]
    others = [one for one in messages if not one.topic.startswith(TOPIC_PREFIX)]
    refused = check_publish(ctx, tables.topics, others) if others else None
    for one in mail:
        refused = refused or check_subscription(ctx, tables, ctx.name(one.topic))
    return refused or (check_publish(ctx, tables.topics, mail, MAILBOX_TOPIC) if mail else None)


def store_messages(
    ctx: Context, tables: MailboxTables, messages: Sequence[NewMessage]
) -> Published:
    """Store messages that `check_messages` has accepted."""
    for one in messages:
        if one.topic.startswith(TOPIC_PREFIX):
            open_mailbox(ctx, tables, ctx.name(one.topic))
    return publish(ctx, tables.topics, messages)
