"""The commands of senders: send, broadcast, publish from a handler, request and reply."""

from __future__ import annotations

import json
from collections.abc import Iterable
from dataclasses import dataclass, field
from enum import Enum
from typing import Any, Final, NamedTuple

from coord.core.base.access import Access, Need, Span, Thing, Verb, only
from coord.core.base.bounds import MAX_TOKEN, check_bytes, check_duration, check_range, invalid
from coord.core.base.context import Context
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Rejected
from coord.core.base.values import Value
from coord.core.blobs.attaching import uploader
from coord.core.children.jobs import signal_parent
from coord.core.domain import CommandSpec, always, under_way
from coord.core.journal.calls import (
    JournalCall,
    Recorded,
    open_call,
    record_call,
    settle_call,
    validate_call,
)
from coord.core.mailboxes.state import (
    GROUP_PREFIX,
    REQUEST_TIMER,
    MailboxTables,
    Request,
    mailbox_tables,
    request_size,
)
from coord.core.mailboxes.storing import check_messages, store_messages, validate_mailbox
from coord.core.state import State
from coord.core.tasks.creation import is_hedged
from coord.core.tasks.mail import REPLY
from coord.core.tasks.records import Task
from coord.core.tasks.states import COMPLETED
from coord.core.topics.publishing import publish_cost, validate_message
from coord.core.topics.records import TOPIC_PREFIX, NewMessage
from coord.pointers import STRAY_MARK, is_pointer

REQUEST_ID: Final = "request-id"
COMMAND_US: Final = 60
_REPLY_KEPT_MS: Final = 60_000  # for a client whose poll is interrupted by a failover
_LONGEST_DETAIL: Final = " " * 128
_HEDGED: Final = (
    "a hedged task cannot send or receive, because its second copy would do it again: give"
    " the message a message_id, remove hedge_after_ms, or move the call to the parent"
)


class MailboxEvent(Enum):
    """The events of mailboxes."""

    REPLIED = 1  # subject: decimal ID of a client's request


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
    if command.reply_within_ms and (command.message_id or not command.mailbox):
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
    task = open_call(ctx, tables.journals, call, b"", _LONGEST_DETAIL)
    if not isinstance(task, Task):
        return task
    refused = None if command.message_id else check_not_hedged(tables, task)
    sent = refused or _store(ctx, tables, command, task.serial)
    if isinstance(sent, Rejected):
        return sent
    return record_call(ctx, tables.journals, task, call, b"", json.dumps(sent._asdict()))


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
        expires_at_ms = ctx.now_ms + command.reply_within_ms
        request = Request(ctx.name(command.mailbox), task, uploader(ctx), expires_at_ms)
        _add_request(ctx, tables, ctx.next_revision(), request)
    offsets, duplicates = store_messages(ctx, tables, messages)
    is_duplicate = 0 < len(duplicates) == len(messages)
    return Sent(0 if command.group else offsets[0], is_duplicate, len(messages), request_id)


def _add_request(ctx: Context, tables: MailboxTables, number: int, request: Request) -> None:
    tables.requests.insert(number, request)
    tables.account(request.mailbox[0], request_size(request))
    ctx.timers.arm(REQUEST_TIMER, number, request.expires_at_ms)


def remove_request(ctx: Context, tables: MailboxTables, number: int) -> None:
    """Remove a request that has expired or has been answered."""
    request = tables.requests.remove(number)
    tables.account(request.mailbox[0], -request_size(request))
    ctx.refs.drop(request.mailbox[0], request.reply or b"")
    ctx.timers.disarm(REQUEST_TIMER, number)


SEND: Final = CommandSpec(
    SendMessage,
    _send,
    access=Access("coord.v1.Mailboxes/Send", (Need(Verb.SUBMIT, Thing.TOPIC, _sent_to),), _target),
    validate=_validate_send,
    settle=settle,
    cost=_send_cost,
    grows=always,
    continues=_is_under_way,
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
    number = command.request_id
    request = tables.requests.get(number)
    if request is None or request.mailbox != ctx.name(command.mailbox):
        return False
    if request.reply is not None or request.expires_at_ms <= ctx.now_ms:
        return False
    remove_request(ctx, tables, number)
    ctx.next_revision()
    if request.task:
        signal_parent(ctx, tables.journals, request.task, f"{REPLY}{number}", command.value)
        task = tables.tasks.tasks.get(request.task)
        return task is not None and task.state is not COMPLETED
    reply = ctx.refs.hold(ctx.namespace, command.value)
    answered = request._replace(reply=reply, expires_at_ms=ctx.now_ms + _REPLY_KEPT_MS)
    _add_request(ctx, tables, number, answered)
    ctx.emit(MailboxEvent.REPLIED, str(number))
    return True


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
