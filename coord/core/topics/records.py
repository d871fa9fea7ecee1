"""The records of topics and subscriptions, and their rows."""

from __future__ import annotations

from dataclasses import field
from enum import Enum
from typing import Final

from coord.common.pointers import parse
from coord.common.records import NamedTuple, dataclass
from coord.core.base.names import Name
from coord.core.base.request import Labels, labels_in_row
from coord.core.base.sizes import labels_size
from coord.core.base.sorted_keys import SortedKeys
from coord.core.base.table import GivenRow, Row
from coord.core.base.values import Value, size_of

TOPIC_TIMER: Final = 360  # ident: name of the topic
PENDING_TIMER: Final = 361  # ident: key of the pending message
MESSAGE_ID_TIMER: Final = 362  # ident: key of the message ID

# The memory of each row, with its indexes and timers.
TOPIC_BYTES: Final = 600
SUBSCRIPTION_BYTES: Final = 400
PENDING_BYTES: Final = 450
MESSAGE_ID_BYTES: Final = 600
_MESSAGE_BYTES: Final = 350

_DAY_MS: Final = 86_400_000

# The states of a pending message. The numbers are stored.
READY: Final = 1
IN_FLIGHT: Final = 2  # until the ack wait ends
DELAYED: Final = 3  # until the backoff ends
BLOCKED: Final = 4  # by another message with its key
DEAD: Final = 5


class TopicEvent(Enum):
    """The events of topics."""

    CHANGED = 1  # subject: name of a topic that got messages or was deleted
    READY = 2  # subject: decimal ID of a subscription that can deliver again or was deleted


class TopicSettings(NamedTuple):
    """See coord.v1.TopicSettings."""

    max_age_ms: int = 7 * _DAY_MS
    max_messages: int = 0
    max_bytes: int = 0
    reject_when_full: bool = False
    drop_acknowledged: bool = False
    dedupe_ms: int = 600_000
    expire_after_ms: int = 0


class SubscriptionSettings(NamedTuple):
    """See coord.v1.SubscriptionSettings."""

    ack_wait_ms: int = 30_000
    max_deliveries: int = 5
    backoff_ms: int = 1_000
    max_backoff_ms: int = 60_000
    max_pending: int = 1_000
    ordered: bool = False
    dead_letter_ms: int = 14 * _DAY_MS


DEFAULT_TOPIC: Final = TopicSettings()
DEFAULT_SUBSCRIPTION: Final = SubscriptionSettings()

TOPIC_PREFIX: Final = "mailbox/"
SUBSCRIPTION: Final = "mailbox"
"""A mailbox is a topic with this prefix, and this subscription of it."""

# A mailbox never drops an unread message, whichever command has created it.
_MAILBOX_TOPIC: Final = TopicSettings(
    max_age_ms=0, max_messages=100_000, reject_when_full=True, drop_acknowledged=True
)
_MAILBOX_SUBSCRIPTION: Final = SubscriptionSettings(
    max_deliveries=0, backoff_ms=0, max_backoff_ms=0
)


def topic_defaults(topic: str) -> TopicSettings:
    """Return the settings with which a topic of this name is created."""
    return _MAILBOX_TOPIC if topic.startswith(TOPIC_PREFIX) else DEFAULT_TOPIC


def subscription_defaults(topic: str, subscription: str) -> SubscriptionSettings:
    """Return the settings with which a subscription of these names is created."""
    is_mailbox = subscription == SUBSCRIPTION and topic.startswith(TOPIC_PREFIX)
    return _MAILBOX_SUBSCRIPTION if is_mailbox else DEFAULT_SUBSCRIPTION


@dataclass(slots=True)
class NewMessage:
    """A message in a command: see coord.v1.NewMessage."""

    topic: str
    value: Value
    key: str = ""
    message_id: str = ""
    headers: dict[str, str] = field(default_factory=dict)
    expected_offset: int | None = None
    must_exist: bool = False


class Message(NamedTuple):
    """A stored message. `at_ms` is cluster time. If `value` is a pointer, `content` is the serial
    of its bytes in the blob store, and otherwise 0."""

    value: Value
    key: str
    message_id: str
    headers: Labels
    at_ms: int
    wall_ms: int
    content: int


class KnownId(NamedTuple):
    """A message ID within its deduplication window. `digest` covers the key and the value.
    `request` is the ID of the request that a message to a mailbox has made, or 0. The ID is
    guaranteed until `expires_at_ms`. With `until_ms`, it is then `extended` until that time (see
    `coord.core.tasks.extensions`), and has no timer of its own."""

    namespace: str
    offset: int
    digest: int
    expires_at_ms: int
    request: int = 0
    until_ms: int = 0
    extended: bool = False


class Overdue(NamedTuple):
    """The totals of a topic's overdue messages: see `coord.core.topics.retention`."""

    messages: int = 0
    values: int = 0  # the sum of `value_size`
    rows: int = 0  # the sum of `message_size`
    blobs: int = 0  # the bytes in the blob store
    on_disk: int = 0  # the number of messages whose values are there


NONE_OVERDUE: Final = Overdue()


class Topic:
    """A topic. Every message after `trimmed`, up to `last_offset`, is retained. `active_ms` is the
    time of its latest message or change of settings, and `due_ms` that of its timer, or 0. The
    retained messages up to `overdue_through` are overdue."""

    __slots__ = (
        "active_ms",
        "count",
        "created_wall_ms",
        "due_ms",
        "first_offset",
        "has_given_age",
        "has_given_dedupe",
        "id",
        "last_offset",
        "name",
        "overdue",
        "overdue_through",
        "settings",
        "size",
        "subscriptions",
        "trimmed",
    )

    def __init__(self, name: Name, serial: int, settings: TopicSettings, wall_ms: int) -> None:
        self.name = name
        self.id = serial
        self.settings = settings
        self.created_wall_ms = wall_ms
        self.last_offset = 0
        self.trimmed = 0
        self.active_ms = 0
        self.due_ms = 0
        self.has_given_dedupe = False  # a request has set `dedupe_ms`, perhaps to its default
        self.has_given_age = False  # the same for `max_age_ms`
        self.overdue_through = 0
        # ---- derived
        self.first_offset = 0  # 0 without messages
        self.count = 0
        self.size = 0  # of the values
        self.overdue = NONE_OVERDUE
        self.subscriptions: tuple[Subscription, ...] = ()  # by name

    @property
    def extends_ids(self) -> bool:
        """Whether message IDs outlast `dedupe_ms`, because nobody has chosen that period."""
        return not self.has_given_dedupe and self.settings.dedupe_ms == DEFAULT_TOPIC.dedupe_ms

    @property
    def has_default_age(self) -> bool:
        """Whether messages have a maximum age that no request has chosen."""
        return not self.has_given_age and self.settings.max_age_ms == DEFAULT_TOPIC.max_age_ms


class Progress:
    """The indexes of a subscription's pending messages. An idle subscription has none."""

    __slots__ = ("blocked", "dead", "held", "in_flight", "live", "ready")

    def __init__(self) -> None:
        self.live: SortedKeys[int] = SortedKeys()  # all but the dead letters
        self.ready: SortedKeys[int] = SortedKeys()
        self.dead: SortedKeys[int] = SortedKeys()
        self.held: set[int] = set()  # the dead letters that stop all deliveries; sort before use
        self.in_flight = 0
        # Each key that a message occupies, with the sorted offsets that wait for it.
        self.blocked: dict[str, list[int]] = {}


class Subscription:
    """A subscription. Each message up to `cursor` is either finished or has a `Pending` row."""

    __slots__ = (
        "acknowledged",
        "cursor",
        "id",
        "missed",
        "name",
        "progress",
        "redelivered",
        "settings",
        "topic",
    )

    def __init__(self, name: str, serial: int, settings: SubscriptionSettings, cursor: int) -> None:
        self.name = name
        self.id = serial
        self.settings = settings
        self.cursor = cursor
        self.acknowledged = 0
        self.redelivered = 0
        self.missed = 0
        # ---- derived
        self.topic: Topic = _NO_TOPIC
        self.progress: Progress | None = None


_NO_TOPIC: Final = Topic(("", ""), 0, DEFAULT_TOPIC, 0)


@dataclass(slots=True)
class Pending:
    """A message that a subscription has started and not finished, or a dead letter.

    `key` is empty unless the subscription is ordered. `token` is that of the latest delivery, until
    its consumer gives the message up. A dead letter gets its own `copy` of the message, so that
    retention cannot remove it, and keeps that when it is redriven. `instance` is the agent's
    task that left the dead letter, or 0, and `has_effects` says whether that had acted on it.
    For `is_held`, see `coord.core.mailboxes.holding`."""

    state: int
    key: str = ""
    attempts: int = 0
    token: int = 0
    due_ms: int = 0
    error: str = ""
    copy: Message | None = None
    instance: int = 0
    has_effects: bool = False
    is_held: bool = False
    subscription: Subscription | None = None  # derived


def value_size(message: Message) -> int:
    """Return the size of a message's value, also if that is behind a pointer."""
    value = message.value
    return parse(value).size if message.content and isinstance(value, bytes) else size_of(value)


def message_size(message: Message) -> int:
    """Return the bytes that a message takes, without those in the blob store."""
    size = _MESSAGE_BYTES + size_of(message.value) + len(message.key) + len(message.message_id)
    return size + labels_size(message.headers) if message.headers else size


def new_message_size(message: NewMessage) -> int:
    """Return the `message_size` that a new message will have."""
    headers = tuple(message.headers.items())
    return message_size(Message(message.value, message.key, message.message_id, headers, 0, 0, 0))


def topic_row(name: Name, one: Topic) -> Row:
    times = (one.created_wall_ms, one.active_ms, one.due_ms)
    row = (*name, one.id, one.last_offset, one.trimmed, *times, *one.settings)
    if one.has_given_age or one.overdue_through:
        return (*row, one.has_given_dedupe, one.has_given_age, one.overdue_through)
    return (*row, True) if one.has_given_dedupe else row


def topic_in(row: GivenRow) -> tuple[Name, Topic]:
    topic = Topic((row[0], row[1]), row[2], TopicSettings(*row[8:15]), row[5])
    topic.has_given_dedupe = len(row) > 15 and row[15]
    if len(row) > 16:
        topic.has_given_age, topic.overdue_through = row[16], row[17]
    topic.last_offset, topic.trimmed = row[3], row[4]
    topic.active_ms, topic.due_ms = row[6], row[7]
    return topic.name, topic


def subscription_row(key: tuple[int, str], one: Subscription) -> Row:
    return (*key, one.id, one.cursor, one.acknowledged, one.redelivered, one.missed, *one.settings)


def subscription_in(row: GivenRow) -> tuple[tuple[int, str], Subscription]:
    one = Subscription(row[1], row[2], SubscriptionSettings(*row[7:]), row[3])
    one.acknowledged, one.redelivered, one.missed = row[4], row[5], row[6]
    return (row[0], one.name), one


def message_row(key: tuple[int, int], message: Message) -> Row:
    return (*key, *message)


def message_in(row: GivenRow) -> tuple[tuple[int, int], Message]:
    return (row[0], row[1]), _message_of(row[2:])


def _message_of(row: GivenRow) -> Message:
    return Message(row[0], row[1], row[2], labels_in_row(row[3]), row[4], row[5], row[6])


def pending_row(key: tuple[int, int], one: Pending) -> Row:
    row = (*key, one.state, one.key, one.attempts, one.token, one.due_ms, one.error)
    if one.copy is None:
        return row
    if one.is_held:
        return (*row, *one.copy, one.instance, one.has_effects, True)
    return (*row, *one.copy, one.instance, one.has_effects) if one.instance else (*row, *one.copy)


def pending_in(row: GivenRow) -> tuple[tuple[int, int], Pending]:
    copy = _message_of(row[8:]) if row[8:] else None
    pending = Pending(row[2], row[3], row[4], row[5], row[6], row[7], copy, *row[15:])
    return (row[0], row[1]), pending


def known_id_row(key: tuple[int, str], known: KnownId) -> Row:
    if known.until_ms:
        return (*key, *known)
    row = (*key, known.namespace, known.offset, known.digest, known.expires_at_ms)
    return (*row, known.request) if known.request else row


def known_id_in(row: GivenRow) -> tuple[tuple[int, str], KnownId]:
    return (row[0], row[1]), KnownId(*row[2:])


def deleted_row(serial: int, namespace: str) -> Row:
    return (serial, namespace)


def deleted_in(row: GivenRow) -> tuple[int, str]:
    return row[0], row[1]
