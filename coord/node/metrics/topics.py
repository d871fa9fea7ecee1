"""The metrics of topics, with the lag and the dead letters of their subscriptions."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from coord.core.base.names import Name
from coord.core.state import State
from coord.core.topics.queries import subscription_info
from coord.core.topics.records import TOPIC_PREFIX
from coord.core.topics.state import topic_tables
from coord.node.metrics.groups import Column, Group, Row, owned_name, split_name

_CHAT_PREFIX: Final = "chat/"  # of the topics of `coord.integrations.chat`
_BEHIND_MS: Final = 86_400_000


def _row(state: State, name: Name, now_ms: int) -> Row | None:
    tables = topic_tables(state)
    topic = tables.topics.get(name)
    if topic is None:
        return None
    infos = [subscription_info(tables, one, now_ms) for one in topic.subscriptions]
    return (
        topic.count,
        topic.size,
        max((one.lag for one in infos), default=0),
        max((one.lag_ms for one in infos), default=0) / 1000,
        sum(one.in_flight for one in infos),
        sum(one.dead_letters for one in infos),
        sum(one.acknowledged for one in infos),
        sum(one.redelivered for one in infos),
        sum(one.missed for one in infos),
    )


def _cost(state: State, name: Name) -> int:
    return 1 + len(topic_tables(state).topics[name].subscriptions)


def _is_lasting(name: Name) -> bool:
    """A mailbox with a key (`mailbox/NAME/KEY`) and a conversation (`chat/NAME/ID`) often name a
    user, and would use up the names."""
    return not (name[1].startswith((TOPIC_PREFIX, _CHAT_PREFIX)) and name[1].count("/") > 1)


TOPICS: Final = Group(
    "topic",
    (
        Column("coord_topic_messages", "Messages that are retained."),
        Column("coord_topic_size_bytes", "The size of their values."),
        Column(
            "coord_topic_lag_messages",
            "Unacknowledged messages of the subscription that has the most.",
        ),
        Column(
            "coord_topic_lag_seconds",
            "The age of the oldest message that a subscription has not acknowledged.",
            max,
        ),
        Column("coord_topic_in_flight_messages", "Deliveries that consumers hold."),
        Column("coord_topic_dead_letters", "Dead letters of all subscriptions."),
        Column("coord_topic_acknowledged_total", "Acknowledgements in all subscriptions."),
        Column("coord_topic_redelivered_total", "Deliveries after the first one of a message."),
        Column(
            "coord_topic_missed_total",
            "Messages that retention removed before a subscription acknowledged them.",
        ),
    ),
    lambda state, after: topic_tables(state).topics.keys_between(after, inclusive=(False, False)),
    _row,
    _cost,
    may_name=_is_lasting,
)


def _subscriptions_after(state: State, after: Name | None) -> Iterator[Name]:
    """A topic without subscriptions yields an unknown name, so that it counts as work."""
    topics = topic_tables(state).topics
    for topic in topics.keys_between(None if after is None else split_name(after)[0]):
        for own in [one.name for one in topics[topic].subscriptions] or [""]:
            name = owned_name(topic, own)
            if after is None or name > after:
                yield name


def _subscription_row(state: State, name: Name, now_ms: int) -> Row | None:
    tables = topic_tables(state)
    found = tables.find(*split_name(name))
    if found is None or not found.topic.settings.max_age_ms:
        return None
    lag_ms = subscription_info(tables, found, now_ms).lag_ms
    return (lag_ms / 1000,) if lag_ms >= _BEHIND_MS else None


SUBSCRIPTIONS: Final = Group(
    "subscription",
    (
        Column(
            "coord_subscription_behind_seconds",
            "The age of the oldest unacknowledged message, if that is at least a day and the topic"
            " has a maximum age.",
            max,
        ),
    ),
    _subscriptions_after,
    _subscription_row,
    lambda state, name: 2,
    may_name=_is_lasting,
    owner="topic",
)
