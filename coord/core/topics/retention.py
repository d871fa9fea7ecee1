"""Retention: it removes the oldest messages of a topic, a bounded number at a time.

A topic has at most one timer, and none if nothing can expire. What one step leaves undone, the
timer continues in the next log entry.

The default maximum age does not remove a message that a subscription has yet to finish. That
message and all later ones become *overdue* at that age instead. Overdue messages never stop a
publisher: the oldest are dropped at the bounds below, at the topic's own limits, and when a quota
needs their space (`coord.core.extensions`)."""

from __future__ import annotations

from bisect import bisect_right
from typing import Final

from coord.core.base.context import Context
from coord.core.base.levels import OVERDUE_MESSAGES_LEVEL
from coord.core.base.names import Name
from coord.core.topics.pending import finish, wake
from coord.core.topics.records import TOPIC_TIMER, Subscription, Topic, value_size
from coord.core.topics.state import TopicTables

MAX_OVERDUE_MESSAGES: Final = 100_000  # of one topic
MAX_OVERDUE_BYTES: Final = 1 << 30

_SPARE_ROWS: Final = 16
_ROWS_A_MESSAGE: Final = 4


def rows_for(messages: int) -> int:
    """Return the rows that a command may remove that adds or acknowledges so many messages."""
    return messages * _ROWS_A_MESSAGE + _SPARE_ROWS


def enforce(ctx: Context, tables: TopicTables, topic: Topic, max_rows: int = _SPARE_ROWS) -> int:
    """Remove the messages that a topic no longer retains, and set its timer. Return the number of
    rows that this may have touched, which exceeds `max_rows` by at most those of one message."""
    tables.topics.edit(topic.name)
    rows = 0
    is_behind = _has_work(ctx, tables, topic)
    if is_behind:
        rows = _trim(ctx, tables, topic, max_rows)
        is_behind = _has_work(ctx, tables, topic)
    _set_timer(ctx, topic, ctx.now_ms + 1 if is_behind else _next_expiry_ms(tables, topic))
    return rows


def drop_overdue(ctx: Context, tables: TopicTables, name: Name) -> int:
    """Remove a topic's oldest message, which is overdue, and return the number of rows touched."""
    topic = tables.topics.edit(name)
    ctx.next_revision()
    tables.list_overdue(topic, -1)
    _update_subscriptions(ctx, tables, topic, [_remove_first(ctx, tables, topic)])
    tables.list_overdue(topic, 1)
    return len(topic.subscriptions) + enforce(ctx, tables, topic, 0)


def _has_work(ctx: Context, tables: TopicTables, topic: Topic) -> bool:
    if not topic.count:
        return False
    is_dropping = topic.settings.drop_acknowledged or topic.overdue_through
    finished = _finished_through(topic) if is_dropping else 0
    return _has_surplus(topic, finished) or 0 < _next_aged_ms(tables, topic) <= ctx.now_ms


def _trim(ctx: Context, tables: TopicTables, topic: Topic, max_rows: int) -> int:
    finished, removed, rows = _finished_through(topic), list[int](), 0
    weight = 1 + sum([one.progress is not None for one in topic.subscriptions])
    spares = topic.has_default_age and ctx.level >= OVERDUE_MESSAGES_LEVEL
    tables.list_overdue(topic, -1)
    while rows < max_rows and topic.count:
        if not _has_surplus(topic, finished):
            if not 0 < _next_aged_ms(tables, topic) <= ctx.now_ms:
                break
            if spares and topic.first_offset > finished:
                topic.overdue_through = offset = tables.after(topic, topic.overdue_through)
                tables.count_overdue(topic, tables.messages[topic.id, offset], 1)
                rows += 1
                continue
        removed.append(_remove_first(ctx, tables, topic))
        rows += weight
    tables.list_overdue(topic, 1)
    _update_subscriptions(ctx, tables, topic, removed)
    return rows


def _finished_through(topic: Topic) -> int:
    """Return the offset up to which all subscriptions have finished."""
    offset = topic.last_offset
    for one in topic.subscriptions:
        progress = one.progress
        if progress is not None and progress.live:
            offset = min(offset, progress.live.first() - 1)
        else:
            offset = min(offset, one.cursor)
    return offset


def _has_surplus(topic: Topic, finished: int) -> bool:
    """Return whether the oldest message must go for another reason than reaching its age."""
    settings, overdue = topic.settings, topic.overdue
    is_over = 0 < settings.max_messages < topic.count or 0 < settings.max_bytes < topic.size
    is_finished = topic.first_offset <= finished
    if overdue.messages:
        is_full = overdue.messages > MAX_OVERDUE_MESSAGES or overdue.values > MAX_OVERDUE_BYTES
        return is_over or is_full or is_finished
    if is_finished and settings.drop_acknowledged and topic.subscriptions:
        return True
    return is_over and not settings.reject_when_full


def _next_aged_ms(tables: TopicTables, topic: Topic) -> int:
    """Return when the oldest message that is not overdue reaches the maximum age, or 0."""
    age_ms = topic.settings.max_age_ms
    if not age_ms or topic.count == topic.overdue.messages:
        return 0
    last = topic.overdue_through
    offset = tables.after(topic, last) if last else topic.first_offset
    return tables.messages[(topic.id, offset)].at_ms + age_ms


def topic_expires_ms(topic: Topic) -> int:
    """Return when an unused topic is deleted, or 0 for never."""
    idle_ms = topic.settings.expire_after_ms
    return topic.active_ms + idle_ms if idle_ms else 0


def _next_expiry_ms(tables: TopicTables, topic: Topic) -> int:
    message_ms, topic_ms = _next_aged_ms(tables, topic), topic_expires_ms(topic)
    return min(message_ms, topic_ms) if message_ms and topic_ms else message_ms or topic_ms


def _set_timer(ctx: Context, topic: Topic, due_ms: int) -> None:
    """A timer that is too early stays: it costs less to fire once in vain than to move it."""
    if not due_ms:
        if topic.due_ms:
            ctx.timers.disarm(TOPIC_TIMER, topic.name)
            topic.due_ms = 0
    elif not topic.due_ms or due_ms < topic.due_ms:
        ctx.timers.arm(TOPIC_TIMER, topic.name, due_ms)
        topic.due_ms = due_ms


def _remove_first(ctx: Context, tables: TopicTables, topic: Topic) -> int:
    offset = topic.trimmed = topic.first_offset
    message = tables.messages.remove((topic.id, offset))
    if topic.overdue_through:
        tables.count_overdue(topic, message, -1)
        if offset == topic.overdue_through:
            topic.overdue_through = 0
    tables.drop_message(ctx, topic.name[0], message)
    topic.count -= 1
    topic.size -= value_size(message)
    topic.first_offset = tables.after(topic, offset)
    return offset


def _update_subscriptions(
    ctx: Context, tables: TopicTables, topic: Topic, removed: list[int]
) -> None:
    """Let every subscription skip the removed messages, so that none stays pending forever."""
    if not removed:
        return
    for one in topic.subscriptions:
        missed = _drop_pending(ctx, tables, one, removed[0], removed[-1])
        missed += len(removed) - bisect_right(removed, one.cursor)
        if missed:
            tables.edit(one)
            one.cursor = max(one.cursor, removed[-1])
            one.missed += missed
            wake(ctx, tables, one)


def _drop_pending(
    ctx: Context, tables: TopicTables, subscription: Subscription, first: int, last: int
) -> int:
    progress = subscription.progress
    if progress is None or not progress.live or progress.live.first() > last:
        return 0
    dropped = 0
    for offset in list(progress.live.between(first, last + 1)):
        if tables.pending[(subscription.id, offset)].copy is None:
            finish(ctx, tables, subscription, offset)
            dropped += 1
    return dropped
