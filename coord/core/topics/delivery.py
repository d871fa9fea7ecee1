"""Deliveries of a subscription, and their outcomes."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from coord.common.records import NamedTuple, dataclass
from coord.core.base.context import Context
from coord.core.topics.pending import (
    available,
    bury,
    finish,
    move,
    progress_of,
    remove_row,
    set_error,
    start,
    wake,
)
from coord.core.topics.records import (
    DEAD,
    DELAYED,
    IN_FLIGHT,
    READY,
    Message,
    Pending,
    Subscription,
    SubscriptionSettings,
    message_size,
)
from coord.core.topics.retention import enforce, rows_for
from coord.core.topics.state import TopicTables

# See coord.v1.AckKind.
ACK: Final = 0
NACK: Final = 1
EXTEND: Final = 2
REJECT: Final = 3
RELEASE: Final = 4

MAX_RESPONSE_BYTES: Final = 2 * 1024 * 1024
"""The size at which a fetch or a read stops, unless it has no message yet."""

MAX_BLOCKED_A_FETCH: Final = 200
"""The messages that one fetch may set aside because their keys are occupied."""

TIMED_OUT: Final = "not acknowledged in time"
_MAX_DOUBLINGS: Final = 40


@dataclass(slots=True)
class Ack:
    """The outcome of a delivery: see coord.v1.Ack."""

    offset: int
    token: int
    kind: int = ACK
    delay_ms: int | None = None
    error: str = ""


class Taken(NamedTuple):
    """The deliveries of one fetch, each as its offset and its attempt."""

    token: int
    deliveries: tuple[tuple[int, int], ...]


def transfer_size(message: Message) -> int:
    """Return what a message counts in a response. A large value fills one, so it comes alone."""
    return message_size(message) + (MAX_RESPONSE_BYTES if message.content else 0)


def take(ctx: Context, tables: TopicTables, subscription: Subscription, max_messages: int) -> Taken:
    """Deliver the next messages: first those that are due again, then new ones."""
    if not available(ctx, subscription):
        return Taken(0, ())
    tables.edit(subscription)
    settings, progress = subscription.settings, progress_of(subscription)
    token, due_ms = ctx.next_revision(), ctx.now_ms + settings.ack_wait_ms
    wanted = min(max_messages, settings.max_pending - progress.in_flight)
    deliveries: list[tuple[int, int]] = []
    size, max_started = 0, wanted + MAX_BLOCKED_A_FETCH
    while len(deliveries) < wanted:
        if not progress.ready:
            if not max_started or not _start_next(tables, subscription):
                break
            max_started -= 1
            continue
        offset = progress.ready.first()
        pending = tables.pending.edit((subscription.id, offset))
        size += transfer_size(tables.message_of(subscription, offset, pending))
        # If a message kills its consumer, the others of its batch must not share its fate.
        is_alone = 1 < settings.max_deliveries <= pending.attempts + 1
        if deliveries and (is_alone or size > MAX_RESPONSE_BYTES):
            break
        subscription.redelivered += int(pending.attempts > 0)
        pending.attempts += 1
        pending.token = token
        move(ctx, subscription, offset, pending, IN_FLIGHT, due_ms)
        deliveries.append((offset, pending.attempts))
        if is_alone:
            break
    return Taken(token, tuple(deliveries))


def _start_next(tables: TopicTables, subscription: Subscription) -> bool:
    topic = subscription.topic
    if len(progress_of(subscription).live) >= subscription.settings.max_pending:
        return False
    offset = tables.after(topic, subscription.cursor)
    if offset:
        start(tables, subscription, offset, tables.messages[(topic.id, offset)].key)
    return offset > 0


def is_stale(tables: TopicTables, subscription: Subscription, ack: Ack) -> bool:
    """Return whether an outcome comes too late. It counts until the message is delivered again, but
    only a delivery that is still in flight can be extended. Other outcomes of a message that is no
    longer pending are accepted, so that they can be repeated."""
    pending = tables.pending.get((subscription.id, ack.offset))
    if pending is None:
        return ack.kind == EXTEND or ack.token < subscription.id
    return pending.token != ack.token or (ack.kind == EXTEND and pending.state != IN_FLIGHT)


def settle(
    ctx: Context, tables: TopicTables, subscription: Subscription, acks: Sequence[Ack]
) -> tuple[int, ...]:
    """Apply outcomes in order, and return the positions of those that are stale."""
    stale: list[int] = []
    applied = 0
    tables.edit(subscription)
    for position, ack in enumerate(acks):
        if is_stale(tables, subscription, ack):
            stale.append(position)
        elif (subscription.id, ack.offset) in tables.pending:
            _apply(ctx, tables, subscription, ack)
            applied += 1
    if applied:
        ctx.next_revision()
        _moved_on(ctx, tables, subscription, applied)
    return tuple(stale)


def _apply(ctx: Context, tables: TopicTables, subscription: Subscription, ack: Ack) -> None:
    offset = ack.offset
    if ack.kind == ACK:
        finish(ctx, tables, subscription, offset)
        subscription.acknowledged += 1
        return
    pending = tables.pending.edit((subscription.id, offset))
    if ack.kind == EXTEND:
        wait_ms = ack.delay_ms or subscription.settings.ack_wait_ms
        move(ctx, subscription, offset, pending, IN_FLIGHT, ctx.now_ms + wait_ms)
        return
    pending.token = 0
    if ack.kind == RELEASE:
        if pending.state != DEAD:
            pending.attempts -= 1
            move(ctx, subscription, offset, pending, READY, 0)
        return
    set_error(tables, subscription.topic.name[0], pending, ack.error)
    if pending.state == DEAD:
        return
    if ack.kind == REJECT:
        bury(ctx, tables, subscription, offset, pending)
    else:
        _retry(ctx, tables, subscription, offset, pending, ack.delay_ms)


def _retry(
    ctx: Context,
    tables: TopicTables,
    subscription: Subscription,
    offset: int,
    pending: Pending,
    delay_ms: int | None,
) -> None:
    settings = subscription.settings
    if 0 < settings.max_deliveries <= pending.attempts:
        bury(ctx, tables, subscription, offset, pending)
        return
    wait_ms = backoff_ms(settings, pending.attempts) if delay_ms is None else delay_ms
    if wait_ms:
        move(ctx, subscription, offset, pending, DELAYED, ctx.now_ms + wait_ms)
    else:
        move(ctx, subscription, offset, pending, READY, 0)


def backoff_ms(settings: SubscriptionSettings, attempts: int) -> int:
    """Return the delay after so many failed deliveries. It is never below `backoff_ms`."""
    doubled = settings.backoff_ms << min(attempts - 1, _MAX_DOUBLINGS)
    return min(doubled, max(settings.max_backoff_ms, settings.backoff_ms))


def _moved_on(ctx: Context, tables: TopicTables, subscription: Subscription, count: int) -> None:
    if subscription.topic.settings.drop_acknowledged or subscription.topic.overdue_through:
        enforce(ctx, tables, subscription.topic, rows_for(count))
    wake(ctx, tables, subscription)


def pending_due(ctx: Context, tables: TopicTables, key: tuple[int, int]) -> None:
    """End an ack wait, a backoff, or the retention of a dead letter."""
    pending = tables.pending.edit(key)
    subscription, offset = pending.subscription, key[1]
    if subscription is None or subscription.progress is None:  # it was deleted
        remove_row(ctx, tables, tables.deleted[key[0]], key)
        return
    ctx.next_revision()
    if pending.state == IN_FLIGHT:
        set_error(tables, subscription.topic.name[0], pending, TIMED_OUT)
        _retry(ctx, tables, subscription, offset, pending, None)
    elif pending.state == DELAYED:
        move(ctx, subscription, offset, pending, READY, 0)
    else:
        finish(ctx, tables, subscription, offset)
    _moved_on(ctx, tables, subscription, 0)


def peek(
    ctx: Context, tables: TopicTables, subscription: Subscription
) -> tuple[int, Message] | None:
    """Return the offset and the message that an unordered subscription would deliver next."""
    if not available(ctx, subscription):
        return None
    progress, topic = subscription.progress, subscription.topic
    if progress is not None and progress.ready:
        offset = progress.ready.first()
        pending = tables.pending[(subscription.id, offset)]
        return offset, tables.message_of(subscription, offset, pending)
    offset = tables.after(topic, subscription.cursor)
    return offset, tables.messages[(topic.id, offset)]


def consume(ctx: Context, tables: TopicTables, subscription: Subscription, offset: int) -> None:
    """Deliver and acknowledge the message that `peek` returned, in one step."""
    ctx.next_revision()
    tables.edit(subscription)
    if offset > subscription.cursor:
        subscription.cursor = offset
    else:
        finish(ctx, tables, subscription, offset)
    subscription.acknowledged += 1
    _moved_on(ctx, tables, subscription, 1)
