"""The tables of the topic domain, their size and their derived data."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Final, TypeVar

from coord.core.base.context import Context
from coord.core.base.limits import Limits
from coord.core.base.names import Name
from coord.core.base.refusal import Rejected
from coord.core.base.sorted_keys import SortedKeys
from coord.core.base.table import Table
from coord.core.base.values import Ref
from coord.core.cluster.hold import revision_after_restore
from coord.core.state import State
from coord.core.tasks.extensions import ExtendedKey, OverdueTopic, Scope, namespace_scope
from coord.core.tasks.tables import TaskTables
from coord.core.topics import records
from coord.core.topics.records import (
    BLOCKED,
    DEAD,
    IN_FLIGHT,
    MESSAGE_ID_BYTES,
    MESSAGE_ID_TIMER,
    PENDING_BYTES,
    PENDING_TIMER,
    READY,
    SUBSCRIPTION_BYTES,
    TOPIC_BYTES,
    TOPIC_TIMER,
    KnownId,
    Message,
    Overdue,
    Pending,
    Progress,
    Subscription,
    Topic,
    message_size,
    value_size,
)

T = TypeVar("T")

EndHold = Callable[[Context, Subscription, list[int], bool, bool], Rejected | None]
"""See `coord.core.mailboxes.holding.end_hold`."""

_MAX_SHARED: Final = 1_024


class TopicTables:
    """All topics. Messages and message IDs are keyed by the ID of their topic, and pending messages
    by that of their subscription. `deleted` has the namespace of each such ID that may still have
    rows although its owner is gone.

    `listener` is for another domain: it is called when a topic may have something new to deliver,
    and when it or one of its subscriptions is deleted. That domain's `has_content` returns whether
    a topic is a mailbox whose deletion would lose something. Its `end_hold` is called before chosen
    dead letters of a held mailbox are redriven or discarded."""

    __slots__ = (
        "_shared",
        "dead_letters",
        "deleted",
        "end_hold",
        "has_content",
        "held",
        "known_ids",
        "listener",
        "messages",
        "pending",
        "size",
        "subscriptions",
        "tasks",
        "topics",
    )

    def __init__(self, tasks: TaskTables) -> None:
        self.tasks = tasks  # for blobs, and the quotas of namespaces
        self.topics: Table[Name, Topic] = Table(
            "topics", records.topic_row, records.topic_in, place=1000, value_columns=()
        )
        self.messages: Table[tuple[int, int], Message] = Table(
            "topic_messages", records.message_row, records.message_in, 1005, value_columns=(2,)
        )
        self.known_ids: Table[tuple[int, str], KnownId] = Table(
            "topic_message_ids", records.known_id_row, records.known_id_in, 1010, value_columns=()
        )
        self.subscriptions: Table[tuple[int, str], Subscription] = Table(
            "subscriptions", records.subscription_row, records.subscription_in, 1015, ()
        )
        self.pending: Table[tuple[int, int], Pending] = Table(
            "pending_messages", records.pending_row, records.pending_in, place=1020
        )
        self.deleted: Table[int, str] = Table(
            "deleted_topics", records.deleted_row, records.deleted_in, place=1025
        )
        self.listener: Callable[[Topic], None] | None = None
        self.has_content: Callable[[Topic], bool] | None = None
        self.end_hold: EndHold | None = None
        # ---- derived
        self.size = 0  # in bytes, without the fixed part of pending messages
        self.dead_letters = 0
        self.held: SortedKeys[Name] = SortedKeys()  # the topics of held mailboxes
        self._shared: dict[Any, Any] = {}

    def tables(self) -> list[Table[Any, Any]]:
        """Return the tables with rows."""
        return [
            self.topics,
            self.messages,
            self.known_ids,
            self.subscriptions,
            self.pending,
            self.deleted,
        ]

    def find(self, name: Name, subscription: str) -> Subscription | None:
        """Return a subscription of a topic, or None if either does not exist."""
        topic = self.topics.get(name)
        return None if topic is None else self.subscriptions.get((topic.id, subscription))

    def known_id(self, topic: Topic, message_id: str, now_ms: int) -> KnownId | None:
        """Return a message ID if the topic still deduplicates it."""
        known = self.known_ids.get((topic.id, message_id))
        if known is None or known.expires_at_ms > now_ms:
            return known
        return known if known.until_ms > now_ms and topic.extends_ids else None

    def edit(self, subscription: Subscription) -> None:
        """Allow changes to the stored fields of a subscription."""
        self.subscriptions.edit((subscription.topic.id, subscription.name))

    @property
    def offset_floor(self) -> int:
        """The number that all new offsets must exceed.

        Each message takes a revision, so no offset is above the revision. A restore raises the
        revision past everything that the lost cluster issued, and so past its offsets too."""
        return revision_after_restore(self.tasks.settings)

    def after(self, topic: Topic, offset: int) -> int:
        """Return the first retained offset after `offset`, or 0 if there is none."""
        if offset >= topic.last_offset:
            return 0
        if offset < topic.first_offset:
            return topic.first_offset
        if (topic.id, offset + 1) in self.messages:
            return offset + 1
        for key in self.messages.keys_between((topic.id, offset + 1), (topic.id + 1, 0)):
            return key[1]
        return 0

    def count_after(self, topic: Topic, offset: int) -> int:
        """Return the number of retained messages after an offset."""
        if offset < topic.first_offset or not topic.count:
            return topic.count
        if topic.last_offset - topic.first_offset < topic.count:  # no restore has left a gap
            return max(0, topic.last_offset - offset)
        return self.messages.rank((topic.id + 1, 0)) - self.messages.rank((topic.id, offset + 1))

    def message_of(self, subscription: Subscription, offset: int, pending: Pending) -> Message:
        """Return the message that is pending."""
        return pending.copy or self.messages[(subscription.topic.id, offset)]

    def shared(self, settings: T) -> T:
        """Return equal settings that other records use too, to save memory."""
        if len(self._shared) >= _MAX_SHARED:
            self._shared.clear()
        known: T = self._shared.setdefault((type(settings), settings), settings)
        return known

    def account(self, namespace: str, size: int) -> None:
        """Add bytes, or subtract them, in the size of the tables and the usage of a namespace."""
        self.size += size
        usage = self.tasks.other_bytes
        total = usage.get(namespace, 0) + size
        if total:
            usage[namespace] = total
        else:
            usage.pop(namespace, None)

    def count_message(self, namespace: str, message: Message, change: int) -> None:
        """Record that a row got a message (1) or lost it (-1). The caller holds or drops its
        value."""
        self.account(namespace, change * message_size(message))
        if message.content:
            self.tasks.blobs.borrow(message.content, change)

    def drop_message(self, ctx: Context, namespace: str, message: Message) -> None:
        """Release what a removed row held of a message."""
        self.count_message(namespace, message, -1)
        ctx.refs.drop(namespace, message.value)

    def count_overdue(self, topic: Topic, message: Message, change: int) -> None:
        """Record that a message became overdue (1) or was removed (-1). The topic must not be
        listed as evictable meanwhile."""
        old, content = topic.overdue, message.content
        topic.overdue = Overdue(
            old.messages + change,
            old.values + change * value_size(message),
            old.rows + change * message_size(message),
            old.blobs + change * self.tasks.blobs.size_of_content(content),
            old.on_disk + change * (content > 0 or isinstance(message.value, Ref)),
        )

    def evictable(self, topic: Topic) -> tuple[OverdueTopic, int, int, bool]:
        """Return the arguments of `Extensions.count_topic` for a topic with overdue messages."""
        oldest, overdue = self.messages[topic.id, topic.first_offset], topic.overdue
        return (oldest.at_ms, topic.name), overdue.rows, overdue.blobs, overdue.on_disk > 0

    def list_overdue(self, topic: Topic, change: int) -> None:
        """Let quotas evict a topic's overdue messages (1), or stop that (-1)."""
        if topic.overdue.messages:
            self.tasks.extensions.count_topic(*self.evictable(topic), change)

    def index_hold(self, subscription: Subscription) -> None:
        """Update `held` for a subscription that has gained or lost held dead letters."""
        name, progress = subscription.topic.name, subscription.progress
        is_held = progress is not None and bool(progress.held)
        if is_held != (name in self.held):
            (self.held.add if is_held else self.held.remove)(name)

    def notify(self, topic: Topic) -> None:
        """Call the listener, if there is one."""
        if self.listener is not None:
            self.listener(topic)


def extension_of_id(key: tuple[int, str], known: KnownId) -> tuple[ExtendedKey, tuple[Scope], int]:
    """Return the arguments of `Extensions.add_key` for a message ID."""
    return ExtendedKey(known.until_ms, *key), (namespace_scope(known.namespace),), MESSAGE_ID_BYTES


def make_tables(limits: Limits, parts: Mapping[str, Any]) -> TopicTables:
    """Return empty tables."""
    return TopicTables(parts["tasks"])


def topic_tables(state: State) -> TopicTables:
    """Return the tables of a state."""
    tables: TopicTables = state.parts["topics"]
    return tables


def tables_size(tables: TopicTables) -> int:
    """Return the bytes of all topics, messages and subscriptions."""
    return tables.size + tables.pending.size * PENDING_BYTES


def rebuild(ctx: Context, tables: TopicTables) -> None:
    """Derive the counts, indexes and timers from the rows."""
    topics: dict[int, Topic] = {}
    for name, topic in tables.topics.items():
        topics[topic.id] = topic
        topic.settings = tables.shared(topic.settings)
        tables.account(name[0], TOPIC_BYTES + len(name[1]))
        if topic.due_ms:
            ctx.timers.arm(TOPIC_TIMER, name, topic.due_ms)
    for (serial, offset), message in tables.messages.items():
        owner = topics.get(serial)
        _restore_message(ctx, tables, owner.name[0] if owner else tables.deleted[serial], message)
        if owner is not None:
            owner.first_offset = owner.first_offset or offset
            owner.count += 1
            owner.size += value_size(message)
            if offset <= owner.overdue_through:
                tables.count_overdue(owner, message, 1)
    for topic in topics.values():
        if topic.overdue_through:
            tables.list_overdue(topic, 1)
    for key, known in tables.known_ids.items():
        tables.account(known.namespace, MESSAGE_ID_BYTES)
        if known.extended:
            tables.tasks.extensions.add_key(*extension_of_id(key, known))
        else:
            ctx.timers.arm(MESSAGE_ID_TIMER, key, known.expires_at_ms)
    subscriptions: dict[int, Subscription] = {}
    for (serial, _), one in tables.subscriptions.items():
        subscriptions[one.id] = one
        one.settings = tables.shared(one.settings)
        one.topic = topics[serial]
        one.topic.subscriptions = (*one.topic.subscriptions, one)
        tables.account(one.topic.name[0], SUBSCRIPTION_BYTES + len(one.name))
    _rebuild_pending(ctx, tables, subscriptions)


def _restore_message(ctx: Context, tables: TopicTables, namespace: str, message: Message) -> None:
    tables.count_message(namespace, message, 1)
    ctx.refs.restored(namespace, message.value)


def _rebuild_pending(
    ctx: Context, tables: TopicTables, subscriptions: Mapping[int, Subscription]
) -> None:
    for key, pending in tables.pending.items():
        owner = pending.subscription = subscriptions.get(key[0])
        namespace = tables.deleted[key[0]] if owner is None else owner.topic.name[0]
        tables.account(namespace, len(pending.error))
        if pending.copy is not None:
            _restore_message(ctx, tables, namespace, pending.copy)
        if pending.due_ms:
            ctx.timers.arm(PENDING_TIMER, key, pending.due_ms)
        if owner is not None:
            if owner.progress is None:
                owner.progress = Progress()
            index_pending(owner.progress, key[1], pending)
            tables.dead_letters += int(pending.state == DEAD)
            if pending.is_held:
                tables.index_hold(owner)


def index_pending(progress: Progress, offset: int, pending: Pending) -> None:
    """Add a pending message to the indexes, after all that have lower offsets."""
    if pending.state == DEAD:
        progress.dead.add(offset)
        if pending.is_held:
            progress.held.add(offset)
        return
    progress.live.add(offset)
    if pending.key:
        waiting = progress.blocked.setdefault(pending.key, [])
        if pending.state == BLOCKED:
            waiting.append(offset)
    if pending.state == READY:
        progress.ready.add(offset)
    elif pending.state == IN_FLIGHT:
        progress.in_flight += 1
