"""Reads of topics, subscriptions, messages and dead letters."""

from __future__ import annotations

from itertools import islice

from coord.common.records import NamedTuple
from coord.core.base.names import Name, end_of
from coord.core.base.paging import Step
from coord.core.base.refusal import Rejected
from coord.core.topics import errors
from coord.core.topics.delivery import MAX_RESPONSE_BYTES, transfer_size
from coord.core.topics.records import Message, Subscription, Topic
from coord.core.topics.state import TopicTables


class SubscriptionInfo(NamedTuple):
    """A subscription as coord.v1.SubscriptionInfo shows it, without its settings."""

    name: str
    lag: int
    lag_ms: int
    pending: int
    in_flight: int
    dead_letters: int
    position: int
    acknowledged: int
    redelivered: int
    missed: int


def find_topic(tables: TopicTables, name: Name, topic_id: int = 0) -> Rejected | Topic:
    """Return a topic; with `topic_id`, only if it is still the same one."""
    topic = tables.topics.get(name)
    if topic_id and (topic is None or topic.id != topic_id):
        return errors.topic_deleted(name[1])
    return errors.topic_not_found(name[1]) if topic is None else topic


def find_subscription(
    tables: TopicTables, name: Name, subscription: str
) -> Rejected | Subscription:
    """Return a subscription of a topic."""
    found = tables.find(name, subscription)
    if found is not None:
        return found
    if name in tables.topics:
        return errors.subscription_not_found(name[1], subscription)
    return errors.topic_not_found(name[1])


def position_of(tables: TopicTables, topic: Topic, offset: int, from_end: bool) -> Rejected | int:
    """Return the offset after which a reader starts. Offsets that a restore has skipped are valid,
    because a reader of the lost cluster may have got that far."""
    if from_end:
        return topic.last_offset
    if not offset:
        return topic.trimmed
    if not topic.trimmed < offset <= max(topic.last_offset, tables.offset_floor) + 1:
        return errors.offset_out_of_range(topic, offset)
    return min(offset - 1, topic.last_offset)


def messages_after(
    tables: TopicTables, topic: Topic, offset: int, limit: int
) -> list[tuple[int, Message]]:
    """Return the next messages with their offsets, as many as fit into a response."""
    found: list[tuple[int, Message]] = []
    size = 0
    for key in islice(
        tables.messages.keys_between((topic.id, offset + 1), (topic.id + 1, 0)), limit
    ):
        message = tables.messages[key]
        size += transfer_size(message)
        if found and size > MAX_RESPONSE_BYTES:
            break
        found.append((key[1], message))
    return found


def find_message(
    tables: TopicTables, name: Name, subscription: str, offset: int, token: int
) -> Message | None:
    """Return a retained message or, with `subscription`, one that is pending there. With `token`,
    it must be that delivery."""
    if not subscription and not token:
        topic = tables.topics.get(name)
        return None if topic is None else tables.messages.get((topic.id, offset))
    found = tables.find(name, subscription)
    pending = None if found is None else tables.pending.get((found.id, offset))
    if found is None or pending is None or token not in (0, pending.token):
        return None
    return tables.message_of(found, offset, pending)


def dead_letters_after(subscription: Subscription, offset: int, limit: int) -> list[int]:
    """Return the offsets of the next dead letters."""
    progress = subscription.progress
    return [] if progress is None else list(islice(progress.dead.between(offset + 1), limit))


def subscription_info(tables: TopicTables, one: Subscription, now_ms: int) -> SubscriptionInfo:
    """Return the lag and the counters of a subscription."""
    topic, progress = one.topic, one.progress
    pending = 0 if progress is None else len(progress.live)
    if progress is not None and pending:
        offset = progress.live.first()
        oldest: Message | None = tables.message_of(one, offset, tables.pending[(one.id, offset)])
    else:
        oldest = tables.messages.get((topic.id, tables.after(topic, one.cursor)))
    return SubscriptionInfo(
        one.name,
        pending + tables.count_after(topic, one.cursor),
        0 if oldest is None else max(0, now_ms - oldest.at_ms),
        pending,
        0 if progress is None else progress.in_flight,
        0 if progress is None else len(progress.dead),
        one.cursor,
        one.acknowledged,
        one.redelivered,
        one.missed,
    )


def topic_step(
    tables: TopicTables, namespace: str, prefix: str, count: int, after: str, *, held: bool = False
) -> Step:
    """Return up to `count` names that begin with `prefix` and come after `after`. With `held`, only
    the topics of held mailboxes count."""
    low = max(prefix, after + "\0" if after else "")
    between = tables.held.between if held else tables.topics.keys_between
    keys = islice(between((namespace, low), end_of(namespace)), count + 1)
    names = [name for _, name in keys if name.startswith(prefix)]
    found = names[:count]
    return Step(tuple(found), found[-1] if found else after, len(names) <= count)
