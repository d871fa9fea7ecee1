"""The invariants of topics, for tests and the simulator."""

from __future__ import annotations

from collections import Counter

from coord.common.pointers import is_pointer
from coord.core.base.invariants import invariant
from coord.core.base.levels import TOPICS_LEVEL
from coord.core.state import State
from coord.core.topics.records import (
    BLOCKED,
    DEAD,
    DELAYED,
    IN_FLIGHT,
    MESSAGE_ID_BYTES,
    MESSAGE_ID_TIMER,
    PENDING_TIMER,
    SUBSCRIPTION_BYTES,
    TOPIC_BYTES,
    TOPIC_TIMER,
    Message,
    Progress,
    Subscription,
    Topic,
    message_size,
    value_size,
)
from coord.core.topics.state import TopicTables, index_pending, topic_tables


def check(state: State) -> None:
    """Check the invariants. Raises InvariantViolation."""
    tables = topic_tables(state)
    if not tables.size and not sum([len(table) for table in tables.tables()]):
        return
    invariant(state.level >= TOPICS_LEVEL, "topics need their level", state.level)
    owners = set(tables.deleted)
    listed = dead_letters = 0
    for topic in tables.topics.values():
        _check_topic(state, tables, topic)
        owners.add(topic.id)
        for one in topic.subscriptions:
            is_stored = tables.subscriptions.get((topic.id, one.name)) is one
            invariant(is_stored and one.topic is topic, "a subscription has its topic", one.name)
            dead_letters += _check_subscription(tables, one)
            owners.add(one.id)
            listed += 1
    invariant(listed == len(tables.subscriptions), "topics list their subscriptions", listed)
    invariant(dead_letters == tables.dead_letters, "number of dead letters", dead_letters)
    readers = tables.subscriptions.values()
    held = sorted([one.topic.name for one in readers if one.progress and one.progress.held])
    invariant(held == list(tables.held), "index of held mailboxes", held)
    for serial in [key[0] for key in (*tables.messages, *tables.pending)]:
        invariant(serial in owners, "a row has an owner, or is garbage", serial)
    _check_timers(state, tables)
    _check_sizes(tables)


def _check_topic(state: State, tables: TopicTables, topic: Topic) -> None:
    keys = list(tables.messages.keys_between((topic.id, 0), (topic.id + 1, 0)))
    size = sum([value_size(tables.messages[key]) for key in keys])
    first, last = (keys[0][1], keys[-1][1]) if keys else (0, topic.trimmed)
    derived = (topic.first_offset, topic.last_offset, topic.count, topic.size)
    invariant(derived == (first, last, len(keys), size), "totals of a topic", topic.name)
    invariant(topic.last_offset <= state.revision, "no offset is above the revision", topic.name)
    previous = topic.trimmed
    for _, offset in keys:
        is_next = offset == previous + 1 or previous < offset <= tables.offset_floor + 1
        invariant(is_next, "only a restore leaves a gap in offsets", (topic.name, offset))
        previous = offset
    due_ms = state.ctx.timers.deadline_of(TOPIC_TIMER, topic.name) or 0
    invariant(due_ms == topic.due_ms, "timer of a topic", topic.name)
    settings = topic.settings
    is_over = 0 < settings.max_messages < len(keys) or 0 < settings.max_bytes < size
    if is_over and not settings.reject_when_full:
        invariant(0 < due_ms <= state.now_ms + 1, "a surplus is being removed", topic.name)
    overdue = [tables.messages[key] for key in keys if key[1] <= topic.overdue_through]
    totals = (len(overdue), sum(map(value_size, overdue)), sum(map(message_size, overdue)))
    invariant(topic.overdue[:3] == totals, "totals of overdue messages", topic.name)
    invariant(bool(overdue) == bool(topic.overdue_through), "overdue messages exist", topic.name)
    if len(keys) > len(overdue) and settings.max_age_ms:
        expires_ms = tables.messages[keys[len(overdue)]].at_ms + settings.max_age_ms
        invariant(
            0 < due_ms <= max(expires_ms, state.now_ms + 1), "old messages expire", topic.name
        )


def _check_subscription(tables: TopicTables, one: Subscription) -> int:
    """Return the number of its dead letters."""
    topic, expected = one.topic, Progress()
    invariant(topic.trimmed <= one.cursor <= topic.last_offset, "cursor in range", one.name)
    holders: Counter[str] = Counter()
    for key in tables.pending.keys_between((one.id, 0), (one.id + 1, 0)):
        pending, offset = tables.pending[key], key[1]
        index_pending(expected, offset, pending)
        invariant(pending.subscription is one and offset <= one.cursor, "a pending message", key)
        is_retained = pending.state != DEAD and (topic.id, offset) in tables.messages
        invariant(is_retained or pending.copy is not None, "a pending message exists", key)
        if pending.state != DEAD:
            is_timed = pending.state in (IN_FLIGHT, DELAYED)
            invariant(is_timed == bool(pending.due_ms), "deliveries and backoffs end", key)
            if pending.key and pending.state != BLOCKED:
                holders[pending.key] += 1
    invariant(holders == dict.fromkeys(expected.blocked, 1), "one message holds a key", one.name)
    found = one.progress
    has_rows = bool(expected.live or expected.dead)
    invariant(has_rows == (found is not None), "an idle subscription has no indexes", one.name)
    invariant(found is None or _parts(found) == _parts(expected), "indexes of pending", one.name)
    return len(expected.dead)


def _parts(progress: Progress) -> tuple[object, ...]:
    sets = [list(progress.live), list(progress.ready), list(progress.dead)]
    return (sets, progress.in_flight, progress.blocked, progress.held)


def _check_timers(state: State, tables: TopicTables) -> None:
    timers = state.ctx.timers
    for key, pending in tables.pending.items():
        due_ms = timers.deadline_of(PENDING_TIMER, key) or 0
        invariant(due_ms == pending.due_ms, "timer of a pending message", key)
    for id_key, known in tables.known_ids.items():
        is_armed = timers.deadline_of(MESSAGE_ID_TIMER, id_key) == (
            None if known.extended else known.expires_at_ms
        )
        invariant(is_armed, "timer of a message ID", id_key)


def _check_sizes(tables: TopicTables) -> None:
    copies = [one.copy for one in tables.pending.values() if one.copy is not None]
    messages: list[Message] = [*tables.messages.values(), *copies]
    size = sum([message_size(one) for one in messages]) + len(tables.known_ids) * MESSAGE_ID_BYTES
    size += sum([len(one.error) for one in tables.pending.values()])
    size += sum([TOPIC_BYTES + len(name) for _, name in tables.topics])
    size += sum([SUBSCRIPTION_BYTES + len(name) for _, name in tables.subscriptions])
    invariant(size == tables.size, "size of the topics", (size, tables.size))
    for one in messages:
        invariant(is_pointer(one.value) == bool(one.content), "a pointer has its blob", one.content)
    borrowed = tables.tasks.blobs.borrowed
    for content, count in Counter([one.content for one in messages if one.content]).items():
        invariant(borrowed.get(content, 0) >= count, "messages keep their blobs", content)


def mark(state: State) -> dict[int, tuple[int, int]]:
    """Return the positions of all topics and subscriptions, by their IDs."""
    tables = topic_tables(state)
    marks = {one.id: (one.last_offset, one.trimmed) for one in tables.topics.values()}
    marks.update({one.id: (one.cursor, one.acknowledged) for one in tables.subscriptions.values()})
    return marks


def check_step(before: dict[int, tuple[int, int]], after: dict[int, tuple[int, int]]) -> None:
    """Check that no position went back."""
    for serial, (first, second) in after.items():
        earlier = before.get(serial, (0, 0))
        invariant(first >= earlier[0] and second >= earlier[1], "offsets only advance", serial)
