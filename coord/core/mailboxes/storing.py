"""The creation of mailboxes, and lists of messages that may go to mailboxes or to other topics."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from coord.core.base.bounds import check_utf8_size, validate_name
from coord.core.base.context import Context
from coord.core.base.names import Name
from coord.core.base.refusal import Rejected
from coord.core.mailboxes.state import MailboxTables
from coord.core.topics.lifecycle import check_new_subscription, create_subscription, create_topic
from coord.core.topics.publishing import Published, check_publish, publish
from coord.core.topics.records import (
    SUBSCRIPTION,
    TOPIC_PREFIX,
    NewMessage,
    Subscription,
    subscription_defaults,
    topic_defaults,
)

MAX_NAME_BYTES: Final = 200  # leaves room for the prefixes of its topic and its signal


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
    owner = topics.topics.get(topic) or create_topic(ctx, topics, topic, topic_defaults(topic[1]))
    settings = subscription_defaults(topic[1], SUBSCRIPTION)
    return create_subscription(ctx, topics, owner, SUBSCRIPTION, settings)


def check_messages(
    ctx: Context, tables: MailboxTables, messages: Sequence[NewMessage]
) -> Rejected | None:
    """Return why these messages cannot all be stored, or None."""
    for one in messages:
        if one.topic.startswith(TOPIC_PREFIX):
            refused = check_subscription(ctx, tables, ctx.name(one.topic))
            if refused is not None:
                return refused
    return check_publish(ctx, tables.topics, messages)


def store_messages(
    ctx: Context, tables: MailboxTables, messages: Sequence[NewMessage], *, is_request: bool = False
) -> Published:
    """Store messages that `check_messages` has accepted."""
    for one in messages:
        if one.topic.startswith(TOPIC_PREFIX):
            open_mailbox(ctx, tables, ctx.name(one.topic))
    return publish(ctx, tables.topics, messages, is_request=is_request)
