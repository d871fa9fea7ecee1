"""The transitions of a pending message. Each keeps the indexes and the timer in step with the row.

new ──> READY ──> IN_FLIGHT ──> removed
 │      ^ ^ ^      │     │
 v      │ │ DELAYED <────┤
BLOCKED ┘ └─ redrive ── DEAD
"""

from __future__ import annotations

from bisect import insort

from coord.core.base.context import Context
from coord.core.topics.records import (
    BLOCKED,
    DEAD,
    IN_FLIGHT,
    PENDING_TIMER,
    READY,
    Message,
    Pending,
    Progress,
    Subscription,
    TopicEvent,
)
from coord.core.topics.state import TopicTables


def available(ctx: Context, subscription: Subscription) -> int:
    """Return at most how many messages a fetch would deliver. Unless that is 0, a fetch makes
    progress, although it may only find messages that must wait for their keys."""
    if ctx.on_hold:
        return 0
    topic, progress = subscription.topic, subscription.progress
    limit = subscription.settings.max_pending
    new = min(topic.last_offset - subscription.cursor, topic.count)
    if progress is None:
        return min(new, limit)
    if progress.held:
        return 0
    new = max(0, min(new, limit - len(progress.live)))
    return max(0, min(len(progress.ready) + new, limit - progress.in_flight))


def wake(ctx: Context, tables: TopicTables, subscription: Subscription) -> None:
    """Notify those who wait for a subscription, if it can deliver."""
    if available(ctx, subscription):
        ctx.announce(TopicEvent.READY, str(subscription.id))
        tables.notify(subscription.topic)


def progress_of(subscription: Subscription) -> Progress:
    """Return the indexes of a subscription that has pending messages, or is about to."""
    if subscription.progress is None:
        subscription.progress = Progress()
    return subscription.progress


def start(tables: TopicTables, subscription: Subscription, offset: int, key: str) -> Pending:
    """Move the cursor to the next message, which becomes READY or BLOCKED."""
    subscription.cursor = offset
    pending = Pending(READY, key if subscription.settings.ordered else "")
    pending.subscription = subscription
    tables.pending.insert((subscription.id, offset), pending)
    _enter(progress_of(subscription), offset, pending)
    return pending


def move(
    ctx: Context, subscription: Subscription, offset: int, pending: Pending, state: int, due_ms: int
) -> None:
    """Change between READY, IN_FLIGHT and DELAYED. `pending` must come from `edit`."""
    progress = progress_of(subscription)
    _leave_state(progress, offset, pending)
    pending.state = state
    if state == READY:
        progress.ready.add(offset)
    elif state == IN_FLIGHT:
        progress.in_flight += 1
    _set_timer(ctx, (subscription.id, offset), pending, due_ms)


def set_error(tables: TopicTables, namespace: str, pending: Pending, error: str) -> None:
    """Record why a delivery failed."""
    tables.account(namespace, len(error) - len(pending.error))
    pending.error = error


def bury(
    ctx: Context, tables: TopicTables, subscription: Subscription, offset: int, pending: Pending
) -> None:
    """Make a message a dead letter. `pending` must come from `edit`."""
    progress, namespace = progress_of(subscription), subscription.topic.name[0]
    if pending.copy is None:
        message = tables.message_of(subscription, offset, pending)
        copy = pending.copy = message._replace(value=ctx.refs.hold(namespace, message.value))
        tables.count_message(namespace, copy, 1)
    _leave(tables, subscription, offset, pending)
    pending.state = DEAD
    progress.dead.add(offset)
    tables.dead_letters += 1
    if pending.is_held:
        progress.held.add(offset)
        tables.index_hold(subscription)
    kept_ms = 0 if pending.is_held else subscription.settings.dead_letter_ms
    _set_timer(ctx, (subscription.id, offset), pending, ctx.now_ms + kept_ms if kept_ms else 0)


def revive(ctx: Context, tables: TopicTables, subscription: Subscription, offset: int) -> None:
    """Give a dead letter a new series of deliveries."""
    key = (subscription.id, offset)
    pending = tables.pending.edit(key)
    _leave(tables, subscription, offset, pending)
    pending.attempts = pending.token = 0
    pending.instance, pending.has_effects, pending.is_held = 0, False, False
    _set_timer(ctx, key, pending, 0)
    _enter(progress_of(subscription), offset, pending)


def put_back(
    ctx: Context, tables: TopicTables, subscription: Subscription, offset: int, message: Message
) -> None:
    """Make a message that was acknowledged ready again, unless it still is."""
    if _reopen(ctx, tables, subscription, offset, message) is not None:
        wake(ctx, tables, subscription)


def put_dead(
    ctx: Context,
    tables: TopicTables,
    subscription: Subscription,
    offset: int,
    message: Message,
    attempts: int,
    error: str,
    instance: int = 0,
    has_effects: bool = False,
    is_held: bool = False,
) -> None:
    """Make a dead letter of a message that was acknowledged, unless it is pending again."""
    pending = _reopen(ctx, tables, subscription, offset, message)
    if pending is not None:
        pending.attempts, pending.instance, pending.has_effects = attempts, instance, has_effects
        pending.is_held = is_held
        set_error(tables, subscription.topic.name[0], pending, error)
        bury(ctx, tables, subscription, offset, pending)


def _reopen(
    ctx: Context, tables: TopicTables, subscription: Subscription, offset: int, message: Message
) -> Pending | None:
    key, namespace = (subscription.id, offset), subscription.topic.name[0]
    if key in tables.pending:
        return None
    copy = message._replace(value=ctx.refs.hold(namespace, message.value))
    tables.count_message(namespace, copy, 1)
    pending = Pending(READY, copy=copy, subscription=subscription)
    tables.pending.insert(key, pending)
    _enter(progress_of(subscription), offset, pending)
    return pending


def finish(ctx: Context, tables: TopicTables, subscription: Subscription, offset: int) -> None:
    """Remove a pending message in any state."""
    progress = progress_of(subscription)
    pending = remove_row(ctx, tables, subscription.topic.name[0], (subscription.id, offset))
    _leave(tables, subscription, offset, pending)
    if not progress.live and not progress.dead:
        subscription.progress = None


def remove_row(ctx: Context, tables: TopicTables, namespace: str, key: tuple[int, int]) -> Pending:
    """Remove a row and release what it holds, without touching the indexes."""
    pending = tables.pending.remove(key)
    if pending.due_ms:
        ctx.timers.disarm(PENDING_TIMER, key)
    if pending.error:
        tables.account(namespace, -len(pending.error))
    if pending.copy is not None:
        tables.drop_message(ctx, namespace, pending.copy)
    return pending


def _set_timer(ctx: Context, key: tuple[int, int], pending: Pending, due_ms: int) -> None:
    if due_ms:
        ctx.timers.arm(PENDING_TIMER, key, due_ms)
    elif pending.due_ms:
        ctx.timers.disarm(PENDING_TIMER, key)
    pending.due_ms = due_ms


def _enter(progress: Progress, offset: int, pending: Pending) -> None:
    progress.live.add(offset)
    if pending.key:
        waiting = progress.blocked.get(pending.key)
        if waiting is not None:
            pending.state = BLOCKED
            insort(waiting, offset)
            return
        progress.blocked[pending.key] = []
    pending.state = READY
    progress.ready.add(offset)


def _leave_state(progress: Progress, offset: int, pending: Pending) -> None:
    if pending.state == READY:
        progress.ready.remove_first(offset)
    elif pending.state == IN_FLIGHT:
        progress.in_flight -= 1


def _leave(tables: TopicTables, subscription: Subscription, offset: int, pending: Pending) -> None:
    """Take a message out of all indexes, and pass its key on to the next that waits for it."""
    progress = progress_of(subscription)
    if pending.state == DEAD:
        progress.dead.remove(offset)
        if offset in progress.held:
            progress.held.remove(offset)
            tables.index_hold(subscription)
        tables.dead_letters -= 1
        return
    _leave_state(progress, offset, pending)
    progress.live.remove_first(offset)
    if not pending.key:
        return
    waiting = progress.blocked[pending.key]
    if pending.state == BLOCKED:
        waiting.remove(offset)
    elif waiting:
        following = waiting.pop(0)
        tables.pending.edit((subscription.id, following)).state = READY
        progress.ready.add(following)
    else:
        del progress.blocked[pending.key]
