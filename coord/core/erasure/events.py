"""How an erasure finds and blanks the events of its runs (`coord.core.events`).

A topic can only lose its oldest messages, so an erased event keeps its offset and loses its
fields."""

from __future__ import annotations

from typing import Final

from coord.core.base.context import Context
from coord.core.erasure.runs import fork_source
from coord.core.erasure.state import ErasureTables, Found, Wanted
from coord.core.events.publishing import TOPIC_HEADER
from coord.core.topics.records import Message, value_size
from coord.core.topics.retention import enforce

_Key = tuple[int, int]
_ERASED: Final = b'{"kind": "erased", "id": "e%d"}'


def describe_event(tables: ErasureTables, wanted: Wanted, key: _Key) -> Found | None:
    """Return a message of a topic, if it is an event that has not been erased."""
    topics = tables.mail.topics
    message = topics.messages[key]
    topic = topics.topics.get((wanted.namespace, _topic_in(message))) if message.headers else None
    return _found(message) if topic is not None and topic.id == key[0] else None


def describe_dead_letter(tables: ErasureTables, wanted: Wanted, key: _Key) -> Found | None:
    """Do the same for the copy that a dead letter has of its message."""
    pending = tables.mail.topics.pending[key]
    if pending.copy is None or pending.subscription is None:
        return None
    is_event = pending.subscription.topic.name == (wanted.namespace, _topic_in(pending.copy))
    return _found(pending.copy) if is_event else None


def erase_event(ctx: Context, tables: ErasureTables, key: _Key) -> None:
    """Blank what `describe_event` has found."""
    topics = tables.mail.topics
    old = topics.messages[key]
    topic = topics.topics.edit(ctx.name(_topic_in(old)))
    if is_overdue := key[1] <= topic.overdue_through:
        topics.list_overdue(topic, -1)
        topics.count_overdue(topic, old, -1)
    topics.messages.replace(key, new := _erased(ctx, tables, old))
    if is_overdue:
        topics.count_overdue(topic, new, 1)
        topics.list_overdue(topic, 1)
    topic.size += value_size(new) - value_size(old)
    enforce(ctx, topics, topic)


def erase_dead_letter(ctx: Context, tables: ErasureTables, key: _Key) -> None:
    """Blank what `describe_dead_letter` has found."""
    pending = tables.mail.topics.pending.edit(key)
    assert pending.copy is not None
    pending.copy = _erased(ctx, tables, pending.copy)


def _topic_in(message: Message) -> str:
    return dict(message.headers).get(TOPIC_HEADER, "")


def _found(message: Message) -> Found:
    return Found(_topic_in(message), forked_from=fork_source(message.headers))


def _erased(ctx: Context, tables: ErasureTables, old: Message) -> Message:
    """The link to the run stays, for the task of a worker that has already read the event."""
    headers = tuple([one for one in old.headers if one[0] != TOPIC_HEADER])
    new = old._replace(value=_ERASED % ctx.next_revision(), headers=headers, content=0)
    tables.mail.topics.drop_message(ctx, ctx.namespace, old)
    tables.mail.topics.count_message(ctx.namespace, new, 1)
    return new
