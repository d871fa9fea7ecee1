"""The commands about subscriptions. No quota refuses a fetch or an acknowledgement, because
consuming is how a full cluster gets its space back."""

from __future__ import annotations

from dataclasses import field
from typing import Any, Final

from coord.common.records import NamedTuple, dataclass
from coord.core.base.access import Access, Need, Needs, Thing, Verb
from coord.core.base.bounds import (
    MAX_TOKEN,
    check_duration,
    check_items,
    check_range,
    check_utf8_size,
    invalid,
    too_many,
    validate_name,
)
from coord.core.base.context import Context
from coord.core.base.levels import MAILBOX_RECOVERY_LEVEL
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Rejected
from coord.core.domain import CommandSpec, Trim, always
from coord.core.state import State
from coord.core.tasks.queues.quota import check_room
from coord.core.topics.commands import (
    DURATION,
    FLAG,
    Created,
    Deleted,
    Ranges,
    changed,
    check_new_topic,
    named_topic,
    topic_of,
    validate_settings,
)
from coord.core.topics.delivery import ACK, MAX_BLOCKED_A_FETCH, RELEASE, Ack, settle, take
from coord.core.topics.errors import order_is_fixed
from coord.core.topics.lifecycle import (
    check_new_subscription,
    create_subscription,
    create_topic,
    delete_subscription,
)
from coord.core.topics.pending import available, finish, revive, wake
from coord.core.topics.queries import dead_letters_after, find_subscription, position_of
from coord.core.topics.records import (
    DEAD,
    DEFAULT_TOPIC,
    SUBSCRIPTION_BYTES,
    Subscription,
    SubscriptionSettings,
    Topic,
    subscription_defaults,
    topic_defaults,
)
from coord.core.topics.state import TopicTables, topic_tables

_RANGES: Final[Ranges] = {
    "ack_wait_ms": (LIMITS.min_ttl_ms, LIMITS.max_duration_ms),
    "max_deliveries": (0, LIMITS.max_attempts),
    "backoff_ms": DURATION,
    "max_backoff_ms": DURATION,
    "max_pending": (1, LIMITS.max_pending_messages),
    "ordered": FLAG,
    "dead_letter_ms": DURATION,
}
_WORKS: Final[Needs] = (Need(Verb.WORK, Thing.TOPIC, named_topic),)
_ROW_US: Final = 15


def _validate_names(command: Any, level: int) -> Rejected | None:
    refused = validate_name("topic", command.topic)
    return refused or validate_name("subscription", command.subscription)


def _named(ctx: Context, tables: TopicTables, command: Any) -> Rejected | Subscription:
    return find_subscription(tables, ctx.name(command.topic), command.subscription)


@dataclass(slots=True)
class Subscribe:
    """Create a subscription or change its settings: see coord.v1.SubscribeRequest."""

    topic: str
    subscription: str
    settings: dict[str, int] = field(default_factory=dict)
    offset: int = 0
    from_end: bool = False


def validate_start(offset: int, from_end: bool) -> Rejected | None:
    """Return why these do not name a place in a topic, or None."""
    return invalid("offset", "set offset or from_end, not both") if offset and from_end else None


def _validate_subscribe(command: Subscribe, level: int) -> Rejected | None:
    return (
        _validate_names(command, level)
        or validate_start(command.offset, command.from_end)
        or validate_settings(command.settings, _RANGES)
    )


def _subscribe(ctx: Context, tables: TopicTables, command: Subscribe) -> Rejected | Created:
    name = ctx.name(command.topic)
    known = tables.find(name, command.subscription)
    if known is not None:
        return _change(ctx, tables, known, changed(known.settings, command.settings))
    topic = tables.topics.get(name)
    log = topic or Topic(name, 0, DEFAULT_TOPIC, 0)
    cursor = position_of(tables, log, command.offset, command.from_end)
    if isinstance(cursor, Rejected):
        return cursor
    refused = check_new_subscription(ctx, tables, topic) or (
        check_new_topic(ctx, tables, SUBSCRIPTION_BYTES)
        if topic is None
        else check_room(ctx, tables.tasks, 0, SUBSCRIPTION_BYTES)
    )
    if refused is not None:
        return refused
    topic = topic or create_topic(ctx, tables, name, topic_defaults(command.topic))
    settings = changed(subscription_defaults(command.topic, command.subscription), command.settings)
    create_subscription(ctx, tables, topic, command.subscription, settings, cursor)
    return Created(True)


def _change(
    ctx: Context, tables: TopicTables, known: Subscription, settings: SubscriptionSettings
) -> Rejected | Created:
    if settings.ordered != known.settings.ordered:
        return order_is_fixed(known.name)
    if settings != known.settings:
        ctx.next_revision()
        tables.edit(known)
        known.settings = tables.shared(settings)
        wake(ctx, tables, known)
    return Created(False)


def _is_subscribed(state: State, namespace: str, command: Subscribe) -> bool:
    return topic_tables(state).find((namespace, command.topic), command.subscription) is not None


SUBSCRIBE: Final = CommandSpec(
    Subscribe,
    _subscribe,
    access=Access("coord.v1.Topics/Subscribe", _WORKS, topic_of),
    validate=_validate_subscribe,
    grows=always,
    exists=_is_subscribed,
)


@dataclass(slots=True)
class Unsubscribe:
    """Delete a subscription."""

    topic: str
    subscription: str
    expected: int = field(default=0, hash=False)  # see `coord.core.preconditions`


def _unsubscribe(ctx: Context, tables: TopicTables, command: Unsubscribe) -> Deleted:
    found = tables.find(ctx.name(command.topic), command.subscription)
    if found is not None:
        delete_subscription(ctx, tables, found)
    return Deleted(found is not None)


UNSUBSCRIBE: Final = CommandSpec(
    Unsubscribe,
    _unsubscribe,
    access=Access("coord.v1.Topics/Unsubscribe", _WORKS, topic_of),
    validate=_validate_names,
)


def validate_ack(ack: Ack) -> Rejected | None:
    """Return why an outcome is out of bounds, or None."""
    refused = check_range("token", ack.token, 1, MAX_TOKEN)
    if refused is None and (ack.kind or ack.error or ack.delay_ms):
        refused = (
            check_range("kind", ack.kind, ACK, RELEASE)
            or check_duration("delay_ms", ack.delay_ms or 0)
            or check_utf8_size("error", ack.error, LIMITS.max_nack_error_bytes)
        )
    return refused


@dataclass(slots=True)
class Fetch:
    """Apply outcomes, then deliver messages: see coord.v1.FetchRequest. The service waits."""

    topic: str
    subscription: str
    max_messages: int = 1
    acks: list[Ack] = field(default_factory=list)
    wait_ms: int = field(default=0, hash=False)


class Fetched(NamedTuple):
    """`deliveries` are pairs of an offset and an attempt. The response reads their messages from
    the state."""

    token: int
    deliveries: tuple[tuple[int, int], ...]
    more: bool
    had_acks: bool
    stale: tuple[int, ...]


def _validate_fetch(command: Fetch, level: int) -> Rejected | None:
    return (
        _validate_names(command, level)
        or check_range("max_messages", command.max_messages, 1, LIMITS.max_batch_items)
        or check_duration("wait_ms", command.wait_ms)
        or (check_items("acks", command.acks, validate_ack) if command.acks else None)
    )


def _fetch(ctx: Context, tables: TopicTables, command: Fetch) -> Rejected | Fetched:
    found = _named(ctx, tables, command)
    if isinstance(found, Rejected):
        return found
    stale = settle(ctx, tables, found, command.acks) if command.acks else ()
    token, deliveries = take(ctx, tables, found, command.max_messages)
    return Fetched(token, deliveries, available(ctx, found) > 0, bool(command.acks), stale)


def is_worth_keeping(reply: Fetched) -> bool:
    """An empty reply is not kept, so that a waiting fetch can be logged again."""
    return bool(reply.deliveries) or reply.had_acks


def _fetch_cost(state: State, namespace: str, command: Fetch) -> int:
    found = topic_tables(state).find((namespace, command.topic), command.subscription)
    rows = len(command.acks)
    if found is not None:
        backlog = found.topic.last_offset - found.cursor
        rows += min(command.max_messages, available(state.ctx, found) + len(command.acks))
        rows += min(backlog, MAX_BLOCKED_A_FETCH) if found.settings.ordered else 0
    return rows * _ROW_US


FETCH: Final = CommandSpec(
    Fetch,
    _fetch,
    access=Access("coord.v1.Topics/Fetch", _WORKS, topic_of),
    validate=_validate_fetch,
    cost=_fetch_cost,
)


@dataclass(slots=True)
class Acknowledge:
    """Apply the outcomes of deliveries."""

    topic: str
    subscription: str
    acks: list[Ack]


class Acknowledged(NamedTuple):
    """See coord.v1.AcknowledgeResponse."""

    stale: tuple[int, ...]


def _validate_acknowledge(command: Acknowledge, level: int) -> Rejected | None:
    return _validate_names(command, level) or check_items("acks", command.acks, validate_ack)


def _acknowledge(
    ctx: Context, tables: TopicTables, command: Acknowledge
) -> Rejected | Acknowledged:
    found = _named(ctx, tables, command)
    if isinstance(found, Rejected):
        return found
    return Acknowledged(settle(ctx, tables, found, command.acks))


def _acknowledge_cost(state: State, namespace: str, command: Acknowledge) -> int:
    return len(command.acks) * _ROW_US


ACKNOWLEDGE: Final = CommandSpec(
    Acknowledge,
    _acknowledge,
    access=Access("coord.v1.Topics/Acknowledge", _WORKS, topic_of),
    validate=_validate_acknowledge,
    cost=_acknowledge_cost,
)


@dataclass(slots=True)
class RedriveMessages:
    """Deliver dead letters again, or discard them: see coord.v1.RedriveMessagesRequest."""

    topic: str
    subscription: str
    offsets: tuple[int, ...] = ()
    after_offset: int = 0
    discard: bool = False
    repeat_effects: bool = False
    expected: int = field(default=0, hash=False)  # see `coord.core.preconditions`


class MessagesRedriven(NamedTuple):
    """See coord.v1.RedriveMessagesResponse."""

    affected: int
    next_after_offset: int


def _validate_redrive(command: RedriveMessages, level: int) -> Rejected | None:
    if len(command.offsets) > LIMITS.max_batch_items:
        return too_many("offsets", LIMITS.max_batch_items, "items", len(command.offsets))
    if command.offsets and command.after_offset:
        return invalid("offsets", "set offsets or after_offset, not both")
    return _validate_names(command, level)


def _redrive(
    ctx: Context, tables: TopicTables, command: RedriveMessages
) -> Rejected | MessagesRedriven:
    found = _named(ctx, tables, command)
    if isinstance(found, Rejected):
        return found
    offsets, after = sorted(set(command.offsets)), 0
    if not offsets:
        limit = ctx.limits.max_batch_items
        offsets = dead_letters_after(found, command.after_offset, limit + 1)
        if len(offsets) > limit:
            offsets.pop()
            after = offsets[-1]
    if not (command.discard or command.repeat_effects):
        refused = _check_effects(tables, found, offsets)
        if refused is not None:
            return refused
    if command.offsets and found.progress and found.progress.held and tables.end_hold:
        refused = tables.end_hold(ctx, found, offsets, command.discard, command.repeat_effects)
        if refused is not None:
            return refused
    affected = 0
    for offset in offsets:
        pending = tables.pending.get((found.id, offset))
        if pending is not None and pending.state == DEAD:
            (finish if command.discard else revive)(ctx, tables, found, offset)
            affected += 1
    if affected:
        ctx.next_revision()
        wake(ctx, tables, found)
    return MessagesRedriven(affected, after)


def _check_effects(tables: TopicTables, found: Subscription, offsets: list[int]) -> Rejected | None:
    for offset in offsets:
        pending = tables.pending.get((found.id, offset))
        if pending is not None and pending.has_effects:
            return invalid(
                "repeat_effects",
                f"the agent had acted on dead letter {offset} before it failed, so a redrive would "
                "repeat its effects under new idempotency keys. Retry the failed task, discard the "
                "dead letter, or use `coord mailbox redrive --repeat-effects`",
            )
    return None


def _without_repeats(command: RedriveMessages) -> None:
    command.repeat_effects = False


def _redrive_cost(state: State, namespace: str, command: RedriveMessages) -> int:
    return (len(command.offsets) or LIMITS.max_batch_items) * _ROW_US


REDRIVE: Final = CommandSpec(
    RedriveMessages,
    _redrive,
    access=Access(
        "coord.v1.Topics/Redrive", (Need(Verb.MANAGE, Thing.TOPIC, named_topic),), topic_of
    ),
    validate=_validate_redrive,
    cost=_redrive_cost,
    trims=(Trim(MAILBOX_RECOVERY_LEVEL, _without_repeats),),
)

COMMANDS: Final[tuple[CommandSpec, ...]] = (SUBSCRIBE, UNSUBSCRIBE, FETCH, ACKNOWLEDGE, REDRIVE)
