"""The commands about topics: create or change one, delete one, and publish."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import field
from typing import Any, Final

from coord.common.records import NamedTuple, dataclass
from coord.core.base.access import Access, Need, Span, Thing, Verb, only
from coord.core.base.bounds import check_items, check_range, validate_name
from coord.core.base.context import Context
from coord.core.base.levels import KEPT_MAILBOXES_LEVEL, LASTING_KEYS_LEVEL, OVERDUE_MESSAGES_LEVEL
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Rejected
from coord.core.domain import CommandSpec, always
from coord.core.state import State
from coord.core.tasks.queues.quota import check_room
from coord.core.topics.errors import mailbox_not_empty
from coord.core.topics.lifecycle import check_new_topics, create_topic, delete_topic
from coord.core.topics.publishing import (
    Published,
    check_publish,
    publish,
    publish_cost,
    validate_message,
)
from coord.core.topics.records import (
    NONE_OVERDUE,
    TOPIC_BYTES,
    NewMessage,
    TopicSettings,
    topic_defaults,
)
from coord.core.topics.retention import enforce
from coord.core.topics.state import TopicTables, topic_tables

Ranges = Mapping[str, tuple[int, int]]
"""The lowest and the highest value of each setting."""

DURATION: Final[tuple[int, int]] = (0, LIMITS.max_duration_ms)
FLAG: Final[tuple[int, int]] = (0, 1)
_AMOUNT: Final[tuple[int, int]] = (0, (1 << 63) - 1)
_TOPIC_RANGES: Final[Ranges] = {
    "max_age_ms": DURATION,
    "max_messages": _AMOUNT,
    "max_bytes": _AMOUNT,
    "reject_when_full": FLAG,
    "drop_acknowledged": FLAG,
    "dedupe_ms": DURATION,
    "expire_after_ms": DURATION,
}
_SUBSCRIPTION_US: Final = 5


class Created(NamedTuple):
    """`created` is false if it already existed."""

    created: bool


class Deleted(NamedTuple):
    """`deleted` is false if there was nothing to delete."""

    deleted: bool


def validate_settings(settings: Mapping[str, int], ranges: Ranges) -> Rejected | None:
    """Return why one of the given settings is out of range, or None."""
    for name, value in sorted(settings.items()):
        refused = check_range(name, value, *ranges[name])
        if refused is not None:
            return refused
    return None


def changed(settings: Any, changes: Mapping[str, int]) -> Any:
    """Return settings of the same class with these changes."""
    return settings._replace(**changes) if changes else settings


def named_topic(state: State, namespace: str, command: Any) -> Iterable[Span]:
    """Return the topic that a command names."""
    return (only(command.topic),)


def topic_of(command: Any) -> str:
    """Return the subject of a command in the audit log."""
    topic: str = command.topic
    return topic


def check_new_topic(ctx: Context, tables: TopicTables, more_bytes: int = 0) -> Rejected | None:
    """Return why the caller cannot create a topic, or None."""
    size = TOPIC_BYTES + more_bytes
    return check_new_topics(ctx, tables, 1) or check_room(ctx, tables.tasks, 0, size)


@dataclass(slots=True)
class PutTopic:
    """Create a topic or change its settings. `settings` has those that the request sets."""

    topic: str
    settings: dict[str, int] = field(default_factory=dict)


def _validate_put(command: PutTopic, level: int) -> Rejected | None:
    refused = validate_name("topic", command.topic)
    return refused or validate_settings(command.settings, _TOPIC_RANGES)


def _put(ctx: Context, tables: TopicTables, command: PutTopic) -> Rejected | Created:
    name = ctx.name(command.topic)
    gives_dedupe = "dedupe_ms" in command.settings and ctx.level >= LASTING_KEYS_LEVEL
    gives_age = "max_age_ms" in command.settings and ctx.level >= OVERDUE_MESSAGES_LEVEL
    if name not in tables.topics:
        refused = check_new_topic(ctx, tables)
        if refused is not None:
            return refused
        initial = changed(topic_defaults(command.topic), command.settings)
        topic = create_topic(ctx, tables, name, initial)
        topic.has_given_dedupe, topic.has_given_age = gives_dedupe, gives_age
        return Created(True)
    topic = tables.topics.edit(name)
    settings: TopicSettings = changed(topic.settings, command.settings)
    ctx.next_revision()
    is_changed = settings != topic.settings or (gives_dedupe and topic.extends_ids)
    is_changed |= gives_age and topic.has_default_age
    if is_changed and ctx.rules is not None:
        ctx.rules.record_managing(command)
    topic.has_given_dedupe |= gives_dedupe
    if gives_age:
        tables.list_overdue(topic, -1)
        topic.has_given_age, topic.overdue_through, topic.overdue = True, 0, NONE_OVERDUE
    topic.settings, topic.active_ms = tables.shared(settings), ctx.now_ms
    enforce(ctx, tables, topic)
    return Created(False)


def _changes_settings(state: State, namespace: str, command: PutTopic) -> bool:
    topic = topic_tables(state).topics.get((namespace, command.topic))
    return topic is not None and changed(topic.settings, command.settings) != topic.settings


def _if_changed(state: State, namespace: str, command: PutTopic) -> Iterable[Span]:
    return (only(command.topic),) if _changes_settings(state, namespace, command) else ()


def _unless_changed(state: State, namespace: str, command: PutTopic) -> Iterable[Span]:
    return () if _changes_settings(state, namespace, command) else (only(command.topic),)


def _exists(state: State, namespace: str, command: PutTopic) -> bool:
    return (namespace, command.topic) in topic_tables(state).topics


def _never(command: Any) -> bool:
    return False


PUT: Final = CommandSpec(
    PutTopic,
    _put,
    access=Access(
        "coord.v1.Topics/Put",
        (
            Need(Verb.SUBMIT, Thing.TOPIC, _unless_changed),
            Need(Verb.MANAGE, Thing.TOPIC, _if_changed),
        ),
        topic_of,
        audited=_never,  # the handler records a change; a topic for each conversation is routine
    ),
    validate=_validate_put,
    grows=always,
    exists=_exists,
)


@dataclass(slots=True)
class DeleteTopic:
    """Delete a topic with its messages and subscriptions."""

    topic: str
    force: bool = field(default=False, hash=False)
    expected: int = field(default=0, hash=False)  # see `coord.core.preconditions`


def _validate_delete(command: DeleteTopic, level: int) -> Rejected | None:
    return validate_name("topic", command.topic)


def _delete(ctx: Context, tables: TopicTables, command: DeleteTopic) -> Rejected | Deleted:
    topic = tables.topics.get(ctx.name(command.topic))
    if topic is None:
        return Deleted(False)
    is_guarded = ctx.level >= KEPT_MAILBOXES_LEVEL and not command.force
    if is_guarded and tables.has_content is not None and tables.has_content(topic):
        return mailbox_not_empty(command.topic)
    delete_topic(ctx, tables, topic)
    return Deleted(True)


def _subscriptions_cost(state: State, namespace: str, name: str) -> int:
    topic = topic_tables(state).topics.get((namespace, name))
    return 0 if topic is None else len(topic.subscriptions) * _SUBSCRIPTION_US


def _delete_cost(state: State, namespace: str, command: DeleteTopic) -> int:
    return _subscriptions_cost(state, namespace, command.topic)


DELETE: Final = CommandSpec(
    DeleteTopic,
    _delete,
    access=Access(
        "coord.v1.Topics/Delete", (Need(Verb.MANAGE, Thing.TOPIC, named_topic),), topic_of
    ),
    validate=_validate_delete,
    cost=_delete_cost,
)


@dataclass(slots=True)
class Publish:
    """Append messages to their topics, all or none."""

    messages: list[NewMessage]


def _validate_publish(command: Publish, level: int) -> Rejected | None:
    return check_items("messages", command.messages, validate_message)


def _publish(ctx: Context, tables: TopicTables, command: Publish) -> Rejected | Published:
    return check_publish(ctx, tables, command.messages) or publish(ctx, tables, command.messages)


def _publish_cost(state: State, namespace: str, command: Publish) -> int:
    names = {one.topic for one in command.messages}
    trimming = sum([_subscriptions_cost(state, namespace, name) for name in names])
    return publish_cost(command.messages) + trimming


def _published_to(state: State, namespace: str, command: Publish) -> Iterable[Span]:
    return [only(name) for name in dict.fromkeys([one.topic for one in command.messages])]


def _first_topic(command: Publish) -> str:
    return command.messages[0].topic if command.messages else ""


PUBLISH: Final = CommandSpec(
    Publish,
    _publish,
    access=Access(
        "coord.v1.Topics/Publish", (Need(Verb.SUBMIT, Thing.TOPIC, _published_to),), _first_topic
    ),
    validate=_validate_publish,
    cost=_publish_cost,
    grows=always,
)

COMMANDS: Final[tuple[CommandSpec, ...]] = (PUT, DELETE, PUBLISH)
