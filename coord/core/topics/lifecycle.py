"""The creation and deletion of topics and subscriptions.

A deletion frees the name immediately. The rows that remain are keyed by an ID that nothing uses
again, and later log entries remove them."""

from __future__ import annotations

from itertools import islice
from typing import Final

from coord.core.base.context import Context
from coord.core.base.names import Name
from coord.core.base.refusal import Rejected, limit_exceeded
from coord.core.topics.pending import remove_row
from coord.core.topics.records import (
    DEFAULT_SUBSCRIPTION,
    MESSAGE_ID_BYTES,
    MESSAGE_ID_TIMER,
    SUBSCRIPTION_BYTES,
    TOPIC_BYTES,
    TOPIC_TIMER,
    Subscription,
    SubscriptionSettings,
    Topic,
    TopicEvent,
    TopicSettings,
)
from coord.core.topics.retention import enforce, topic_expires_ms
from coord.core.topics.state import TopicTables, extension_of_id

_ROWS_A_STEP: Final = 4  # a step is one unit of a batch's expiry budget


def check_new_topics(ctx: Context, tables: TopicTables, count: int) -> Rejected | None:
    """Return why `count` more topics cannot be created, or None."""
    limit = ctx.limits.max_topics
    fits = len(tables.topics) + count <= limit or ctx.has_reserve("topics", count)
    return None if fits else limit_exceeded("topics", limit)


def create_topic(ctx: Context, tables: TopicTables, name: Name, settings: TopicSettings) -> Topic:
    """Create a topic that does not exist."""
    topic = Topic(name, ctx.next_revision(), tables.shared(settings), ctx.wall_ms)
    topic.active_ms = ctx.now_ms
    tables.topics.insert(topic.name, topic)
    tables.account(name[0], TOPIC_BYTES + len(name[1]))
    enforce(ctx, tables, topic)
    return topic


def delete_topic(ctx: Context, tables: TopicTables, topic: Topic) -> None:
    """Delete a topic with its subscriptions."""
    ctx.next_revision()
    for one in topic.subscriptions:
        _remove_subscription(ctx, tables, one)
    topic.subscriptions = ()
    tables.list_overdue(topic, -1)
    tables.topics.remove(topic.name)
    tables.account(topic.name[0], -TOPIC_BYTES - len(topic.name[1]))
    ctx.timers.disarm(TOPIC_TIMER, topic.name)
    if topic.last_offset:
        tables.deleted.insert(topic.id, topic.name[0])
    ctx.announce(TopicEvent.CHANGED, topic.name)
    tables.notify(topic)


def check_new_subscription(
    ctx: Context, tables: TopicTables, topic: Topic | None
) -> Rejected | None:
    """Return why a topic, which may not exist yet, cannot get another subscription, or None."""
    limits = ctx.limits
    if topic is not None and len(topic.subscriptions) >= limits.max_subscriptions_per_topic:
        return limit_exceeded("subscriptions_of_one_topic", limits.max_subscriptions_per_topic)
    if len(tables.subscriptions) >= limits.max_subscriptions and not ctx.has_reserve(
        "subscriptions"
    ):
        return limit_exceeded("subscriptions", limits.max_subscriptions)
    return None


def create_subscription(
    ctx: Context,
    tables: TopicTables,
    topic: Topic,
    name: str,
    settings: SubscriptionSettings = DEFAULT_SUBSCRIPTION,
    cursor: int | None = None,
) -> Subscription:
    """Create a subscription for the messages after `cursor`, by default all that are retained."""
    after = topic.trimmed if cursor is None else cursor
    one = Subscription(name, ctx.next_revision(), tables.shared(settings), after)
    one.topic = topic
    tables.subscriptions.insert((topic.id, one.name), one)
    tables.account(topic.name[0], SUBSCRIPTION_BYTES + len(name))
    topic.subscriptions = tuple(sorted([*topic.subscriptions, one], key=_name_of))
    enforce(ctx, tables, topic)
    return one


def _name_of(subscription: Subscription) -> str:
    return subscription.name


def delete_subscription(ctx: Context, tables: TopicTables, subscription: Subscription) -> None:
    """Delete a subscription with its pending messages and dead letters."""
    topic = subscription.topic
    ctx.next_revision()
    _remove_subscription(ctx, tables, subscription)
    topic.subscriptions = tuple([one for one in topic.subscriptions if one is not subscription])
    enforce(ctx, tables, topic)
    tables.notify(topic)


def _remove_subscription(ctx: Context, tables: TopicTables, one: Subscription) -> None:
    namespace = one.topic.name[0]
    tables.subscriptions.remove((one.topic.id, one.name))
    tables.account(namespace, -SUBSCRIPTION_BYTES - len(one.name))
    if one.progress is not None:
        tables.dead_letters -= len(one.progress.dead)
        tables.deleted.insert(one.id, namespace)
        was_held, one.progress = bool(one.progress.held), None
        if was_held:
            tables.index_hold(one)
    ctx.announce(TopicEvent.READY, str(one.id))


def topic_due(ctx: Context, tables: TopicTables, name: Name) -> None:
    """Delete a topic that has expired, or else continue its retention."""
    topic = tables.topics.edit(name)
    topic.due_ms = 0
    if 0 < topic_expires_ms(topic) <= ctx.now_ms:
        rows = len(topic.subscriptions)
        delete_topic(ctx, tables, topic)
    else:
        # Half of the budget, so that a long backlog does not delay other timers.
        rows = enforce(ctx, tables, topic, (ctx.expiries_left // 2 + 1) * _ROWS_A_STEP)
        if rows:
            ctx.next_revision()
    ctx.expiries_left = max(0, ctx.expiries_left - rows // _ROWS_A_STEP)


def id_due(ctx: Context, tables: TopicTables, key: tuple[int, str]) -> None:
    """Extend or purge a message ID whose guaranteed period has ended."""
    known = tables.known_ids[key]
    if known.until_ms <= ctx.now_ms:
        forget_id(ctx, tables, key)
        return
    tables.known_ids.replace(key, known._replace(extended=True))
    tables.tasks.extensions.add_key(*extension_of_id(key, known))


def forget_id(ctx: Context, tables: TopicTables, key: tuple[int, str]) -> None:
    """End the deduplication window of a message ID."""
    ctx.timers.disarm(MESSAGE_ID_TIMER, key)
    known = tables.known_ids.remove(key)
    tables.account(known.namespace, -MESSAGE_ID_BYTES)
    if known.extended:
        tables.tasks.extensions.remove_key(*extension_of_id(key, known))


def has_garbage(tables: TopicTables) -> bool:
    """Return whether rows of deleted topics or subscriptions may be left."""
    return tables.deleted.size > 0


def collect_garbage(ctx: Context, tables: TopicTables, max_steps: int) -> int:
    """Remove the next rows of deleted topics and subscriptions, and return the number of steps."""
    left = max_steps * _ROWS_A_STEP
    while left > 0 and tables.deleted.size:
        serial = next(iter(tables.deleted))
        namespace, low, high = tables.deleted[serial], (serial, 0), (serial + 1, 0)
        for key in list(islice(tables.messages.keys_between(low, high), left)):
            tables.drop_message(ctx, namespace, tables.messages.remove(key))
            left -= 1
        for key in list(islice(tables.pending.keys_between(low, high), left)):
            remove_row(ctx, tables, namespace, key)
            left -= 1
        ids = tables.known_ids.keys_between((serial, ""), (serial + 1, ""))
        for id_key in list(islice(ids, left)):
            forget_id(ctx, tables, id_key)
            left -= 1
        if left:
            tables.deleted.remove(serial)
            left -= 1
    return max_steps - left // _ROWS_A_STEP
