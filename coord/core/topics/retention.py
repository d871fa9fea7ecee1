"""Retention: it removes the oldest messages of a topic, a bounded number at a time.

A topic has at most one timer, and none if nothing can expire. What one step leaves undone, the
timer continues in the next log entry."""

from __future__ import annotations

from bisect import bisect_right
from typing import Final

from coord.core.base.context import Context
from coord.core.topics.pending import finish, wake
from coord.core.topics.records import TOPIC_TIMER, Subscription, Topic, value_size
from coord.core.topics.state import TopicTables

_SPARE_ROWS: Final = 16
_ROWS_A_MESSAGE: Final = 4


def rows_for(messages: int) -> int:
    """Return the rows that a command may remove that adds or acknowledges so many messages."""
    return messages * _ROWS_A_MESSAGE + _SPARE_ROWS


def enforce(ctx: Context, tables: TopicTables, topic: Topic, max_rows: int = _SPARE_ROWS) -> int:
    """Remove the messages that a topic no longer retains, and set its timer. Return the number of
    rows that this may have touched, which exceeds `max_rows` by at most those of one message."""
    tables.topics.edit(topic.name)
    finished = _finished_through(topic)
    rows = 0
    is_behind = _has_surplus(ctx, tables, topic, finished)
    if is_behind:
        weight = 1 + sum([one.progress is not None for one in topic.subscriptions])
        removed: list[int] = []
        while rows < max_rows and _has_surplus(ctx, tables, topic, finished):
            removed.append(_remove_first(ctx, tables, topic))
            rows += weight
        _update_subscriptions(ctx, tables, topic, removed)
        is_behind = _has_surplus(ctx, tables, topic, _finished_through(topic))
    _set_timer(ctx, topic, ctx.now_ms + 1 if is_behind else _next_expiry_ms(tables, topic))
    return rows


def _finished_through(topic: Topic) -> int:
    """Return the offset up to which `drop_acknowledged` removes messages."""
    if not topic.settings.drop_acknowledged or not topic.subscriptions:
        return 0
    offset = topic.last_offset
    for one in topic.subscriptions:
        progress = one.progress
        if progress is not None and progress.live:
            offset = min(offset, progress.live.first() - 1)
        else:
            offset = min(offset, one.cursor)
    return offset


def _has_surplus(ctx: Context, tables: TopicTables, topic: Topic, finished: int) -> bool:
    if not topic.count:
        return False
    settings = topic.settings
    if topic.first_offset <= finished:
        return True
    is_over = 0 < settings.max_messages < topic.count or 0 < settings.max_bytes < topic.size
    if is_over and not settings.reject_when_full:
        return True
    return 0 < _oldest_expires_ms(tables, topic) <= ctx.now_ms


def _oldest_expires_ms(tables: TopicTables, topic: Topic) -> int:
    age_ms = topic.settings.max_age_ms
    if not age_ms or not topic.count:
        return 0
    return tables.messages[(topic.id, topic.first_offset)].at_ms + age_ms


def topic_expires_ms(topic: Topic) -> int:
    """Return when an unused topic is deleted, or 0 for never."""
    idle_ms = topic.settings.expire_after_ms
    return topic.active_ms + idle_ms if idle_ms else 0


def _next_expiry_ms(tables: TopicTables, topic: Topic) -> int:
    message_ms, topic_ms = _oldest_expires_ms(tables, topic), topic_expires_ms(topic)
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
