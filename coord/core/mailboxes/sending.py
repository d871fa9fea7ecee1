"""The commands of senders: send, broadcast, publish from a handler, request and reply."""

from __future__ import annotations

import json
from collections.abc import Iterable
from dataclasses import field, replace
from typing import Any, Final

from coord.common.pointers import STRAY_MARK, is_pointer
from coord.common.records import NamedTuple, dataclass
from coord.core.base.access import Access, Need, Span, Thing, Verb, only
from coord.core.base.bounds import MAX_TOKEN, check_bytes, check_duration, check_range, invalid
from coord.core.base.context import Context
from coord.core.base.levels import MAILBOX_RECOVERY_LEVEL, NAMED_REQUESTS_LEVEL
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Rejected
from coord.core.base.values import Value
from coord.core.blobs.attaching import uploader
from coord.core.domain import CommandSpec, always, under_way
from coord.core.journal.calls import (
    JournalCall,
    Recorded,
    open_call,
    record_call,
    settle_call,
    validate_call,
)
from coord.core.mailboxes.requests import add_request, answer
from coord.core.mailboxes.state import (
    GROUP_PREFIX,
    MailboxTables,
    Request,
    mailbox_tables,
)
from coord.core.mailboxes.storing import check_messages, store_messages, validate_mailbox
from coord.core.state import State
from coord.core.tasks.labels import EVENT_LABEL
from coord.core.tasks.lifecycle.hedges import is_hedged
from coord.core.tasks.mail import Receipt
from coord.core.tasks.receipts import RECEIPT_TRIM, with_receipt
from coord.core.tasks.records import Task
from coord.core.topics.errors import id_conflict
from coord.core.topics.publishing import REQUEST_ID, publish_cost, validate_message
from coord.core.topics.records import TOPIC_PREFIX, NewMessage

COMMAND_US: Final = 60
_LONGEST_DETAIL: Final = " " * 128
_HEDGED: Final = (
    "a hedged task cannot send or receive, because its second copy would do it again: give"
    " the message a message_id, remove hedge_after_ms, or move the call to the parent"
)


def settle(ctx: Context, tables: MailboxTables, command: Any) -> None:
    """Bring up to date the task that makes a command."""
    settle_call(ctx, tables.journals, command.call)


def check_not_hedged(tables: MailboxTables, task: Task) -> Rejected | None:
    """Return the refusal for a task that may have a second copy, or None."""
    return invalid("hedged", _HEDGED) if is_hedged(tables.tasks, task) else None


def mailbox_in(command: Any) -> str:
    """Return the mailbox that a command names."""
    name: str = command.mailbox
    return name


def _of_mailbox(state: State, namespace: str, command: Any) -> Iterable[Span]:
    return (only(TOPIC_PREFIX + command.mailbox),)


RECEIVES: Final = (Need(Verb.WORK, Thing.TOPIC, _of_mailbox),)
"""The needs of a command that reads a mailbox or speaks for it."""


def _is_under_way(state: State, namespace: str, command: Any) -> bool:
    return command.call is not None


@dataclass(slots=True)
class SendMessage:
    """Store a message in a mailbox, a group or a topic: see coord.v1.SendMessageRequest."""

    mailbox: str
    group: str
    topic: str
    value: Value
    key: str = ""
    message_id: str = ""
    headers: dict[str, str] = field(default_factory=dict)
    expected_offset: int | None = None
    reply_within_ms: int = 0
    call: JournalCall | None = None
    receipt: Receipt | None = None


class Sent(NamedTuple):
    """See coord.v1.SendMessageResponse."""

    offset: int
    duplicate: bool
    recipients: int
    request_id: int


def _target(command: SendMessage) -> str:
    if command.group:
        return GROUP_PREFIX + command.group
    return command.topic or TOPIC_PREFIX + command.mailbox


def _sent_to(state: State, namespace: str, command: SendMessage) -> Iterable[Span]:
    return (only(_target(command)),)


def _message(command: SendMessage, topic: str, request_id: int = 0) -> NewMessage:
    headers = {**command.headers, REQUEST_ID: str(request_id)} if request_id else command.headers
    key, message_id, expected = command.key, command.message_id, command.expected_offset
    return NewMessage(topic, command.value, key, message_id, headers, expected)


def _validate_send(command: SendMessage, level: int) -> Rejected | None:
    if [command.mailbox, command.group, command.topic].count("") != 2:
        return invalid("mailbox", "set exactly one of mailbox, group and topic")
    if command.reply_within_ms and level >= MAILBOX_RECOVERY_LEVEL:
        if not command.mailbox:
            return invalid("reply_within_ms", "a request goes to one mailbox")
        if command.message_id and command.call is not None:
            return invalid("message_id", "a task's request has no message_id: its call is its ID")
    elif command.reply_within_ms and (command.message_id or not command.mailbox):
        return invalid("reply_within_ms", "a request goes to one mailbox, and has no message_id")
    if command.group and command.expected_offset is not None:
        return invalid("expected_offset", "a group has no offset")
    name = command.mailbox or command.group
    return (
        (validate_mailbox("group" if command.group else "mailbox", name) if name else None)
        or check_duration("reply_within_ms", command.reply_within_ms)
        or validate_message(_message(command, _target(command), int(command.reply_within_ms > 0)))
        or validate_call(command.call)
    )


def _send_cost(state: State, namespace: str, command: SendMessage) -> int:
    members = mailbox_tables(state).members_of(namespace, command.group) if command.group else []
    return COMMAND_US + max(1, len(members)) * (publish_cost([_message(command, "")]) + COMMAND_US)


def _send(ctx: Context, tables: MailboxTables, command: SendMessage) -> Rejected | Recorded | Sent:
    call = command.call
    if call is None:
        return _store(ctx, tables, command, 0)
    is_named = command.reply_within_ms and ctx.level >= NAMED_REQUESTS_LEVEL
    named = {"mailbox": command.mailbox} if is_named else {}
    longest = _LONGEST_DETAIL + (json.dumps(named) if named else "")
    task = open_call(ctx, tables.journals, call, b"", longest)
    if not isinstance(task, Task):
        return task
    refused = None if command.message_id else check_not_hedged(tables, task)
    if mark := tables.tasks.events.mark_of(task):
        command = replace(command, headers={**command.headers, EVENT_LABEL: mark})
    sent = refused or _store(ctx, tables, command, task.serial)
    if isinstance(sent, Rejected):
        return sent
    return record_call(ctx, tables.journals, task, call, b"", json.dumps(sent._asdict() | named))


def _store(ctx: Context, tables: MailboxTables, command: SendMessage, task: int) -> Rejected | Sent:
    request_id = ctx.revision + 1 if command.reply_within_ms else 0
    if command.group:
        members = tables.members_of(ctx.namespace, command.group)
        messages = [_message(command, TOPIC_PREFIX + one) for one in members]
    else:
        messages = [_message(command, _target(command), request_id)]
    refused = check_messages(ctx, tables, messages)
    if refused is not None:
        return refused
    if request_id:
        return _store_request(ctx, tables, command, task, messages[0])
    offsets, duplicates = store_messages(ctx, tables, messages)
    is_duplicate = 0 < len(duplicates) == len(messages)
    return Sent(0 if command.group else offsets[0], is_duplicate, len(messages), 0)


def _store_request(
    ctx: Context, tables: MailboxTables, command: SendMessage, task: int, message: NewMessage
) -> Rejected | Sent:
    """Store a checked request. A repeat of its message ID gets the ID of the first request."""
    topics, name = tables.topics, ctx.name(message.topic)
    topic = topics.topics.get(name)
    first = None if topic is None else topics.known_id(topic, message.message_id, ctx.now_ms)
    if first is not None:
        if not first.request:
            return id_conflict(message.topic, message.message_id)
        store_messages(ctx, tables, [message])  # only ends the upload of a large value
        return Sent(first.offset, True, 1, first.request)
    number, expires_at_ms = ctx.next_revision(), ctx.now_ms + command.reply_within_ms
    offset = store_messages(ctx, tables, [message], is_request=True).offsets[0]
    request = Request(ctx.name(command.mailbox), task, uploader(ctx), expires_at_ms)
    if ctx.level >= MAILBOX_RECOVERY_LEVEL:
        request = request._replace(offset=offset)
    key = (topics.topics[name].id, message.message_id)
    if (known := topics.known_ids.get(key)) is not None:
        topics.known_ids.replace(key, known._replace(request=number))
        request = request._replace(repeatable_until_ms=known.expires_at_ms)
    add_request(ctx, tables, number, request)
    return Sent(offset, False, 1, number)


SEND: Final = CommandSpec(
    SendMessage,
    with_receipt(_send, lambda tables: tables.tasks.mail),
    access=Access("coord.v1.Mailboxes/Send", (Need(Verb.SUBMIT, Thing.TOPIC, _sent_to),), _target),
    validate=_validate_send,
    settle=settle,
    cost=_send_cost,
    grows=always,
    continues=_is_under_way,
    trims=(RECEIPT_TRIM,),
)


@dataclass(slots=True)
class ReplyToRequest:
    """Answer a request that was sent to `mailbox`."""

    mailbox: str
    request_id: int
    value: Value
    call: JournalCall | None = None


class Replied(NamedTuple):
    """See coord.v1.ReplyMessageResponse."""

    delivered: bool


def _validate_reply(command: ReplyToRequest, level: int) -> Rejected | None:
    return (
        validate_mailbox("mailbox", command.mailbox)
        or check_range("request_id", command.request_id, 0, MAX_TOKEN)
        or check_bytes("value", command.value, LIMITS.max_payload_bytes)
        or (invalid("value", f"value {STRAY_MARK}") if is_pointer(command.value) else None)
        or validate_call(command.call)
    )


def _reply(
    ctx: Context, tables: MailboxTables, command: ReplyToRequest
) -> Rejected | Recorded | Replied:
    call = command.call
    if call is None:
        return Replied(_deliver(ctx, tables, command))
    task = open_call(ctx, tables.journals, call, b"", _LONGEST_DETAIL)
    if not isinstance(task, Task):
        return task
    detail = json.dumps({"delivered": _deliver(ctx, tables, command)})
    return record_call(ctx, tables.journals, task, call, b"", detail)


def _deliver(ctx: Context, tables: MailboxTables, command: ReplyToRequest) -> bool:
    return answer(ctx, tables, command.mailbox, command.request_id, command.value)


def fixed_cost(state: State, namespace: str, command: Any) -> int:
    """Return the cost of a command about one message."""
    return COMMAND_US


ANSWER: Final = CommandSpec(
    ReplyToRequest,
    _reply,
    access=Access("coord.v1.Mailboxes/Reply", RECEIVES, mailbox_in),
    validate=_validate_reply,
    settle=settle,
    cost=fixed_cost,
    grows=always,
    continues=under_way,
)
