"""`coord mailbox`: messages to agents by name, requests, and groups."""

from __future__ import annotations

import json
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import asdict
from typing import Annotated, Final

import typer

from coord.cli.deletions import deleting
from coord.cli.exits import CommandError
from coord.cli.messages import topic
from coord.cli.messages.views import (
    LARGEST,
    LONGEST_WAIT_MS,
    IdleTimeout,
    Limit,
    MessageId,
    Prefix,
    Value,
    print_line,
    report,
)
from coord.cli.output import Column, bytes_cell, bytes_json, duration, note
from coord.cli.remote import Remote, group, remote
from coord.cli.values import json_argument
from coord.common.advice import cited
from coord.common.terminal.options import whole
from coord.common.terminal.text import counted
lazy from coord.client import MailboxMessage
lazy from coord.client.mailboxes.types import SUBSCRIPTION, TOPIC_PREFIX

_REPLY_WAIT_MS: Final = 30_000

app = group("mailbox", "Mailboxes: messages to agents by name, requests, and groups.")

Name = Annotated[str, typer.Argument(metavar="NAME", help="Name of the mailbox.")]
Group = Annotated[str, typer.Argument(metavar="GROUP", help="Name of the group.")]
Sender = Annotated[
    str,
    typer.Option("--sender", metavar="NAME", help="Mailbox for answers.", show_default=False),
]


@remote(app, "send")
async def send(
    cli: Remote, name: Name, value: Value, message_id: MessageId = "", sender: Sender = ""
) -> None:
    """Send a message to a mailbox. Text that is not JSON is sent as a JSON string."""
    data = _encoded(value)
    async with cli.client() as client:
        sent = await client.mailboxes.send(name, data, message_id=message_id, sender=sender)
    line = f"{'already ' if sent.duplicate else ''}sent to {name} at offset {sent.offset}"
    report(cli.out, line, mailbox=name, offset=sent.offset, duplicate=sent.duplicate)


@remote(app, "receive")
async def receive(
    cli: Remote,
    name: Name,
    count: Annotated[int, whole("--max", low=1, high=LARGEST, help="Stop after N messages.")] = 1,
    timeout_ms: IdleTimeout = None,
) -> None:
    """Wait for a message, remove it from the mailbox and print it.

    Each message is one line, also with -o json. Exit with 1 if none arrives in time. To look
    without removing, use `coord topic consume mailbox/NAME`."""
    async with cli.client() as client:
        for received in range(count):
            message = await client.mailboxes.receive(name, wait_ms=timeout_ms)
            if message is None and not received:
                raise CommandError(f"no message arrived in {name} within {timeout_ms} ms")
            if message is None:
                return
            _print(cli, message)
            if message.request_id and not cli.out.is_json:
                note(f"this is request {message.request_id}: answer it with `coord mailbox reply`")


@remote(app, "request")
async def request(
    cli: Remote,
    name: Name,
    value: Value,
    message_id: MessageId = "",
    sender: Sender = "",
    wait_ms: Annotated[
        int, whole("--wait-ms", low=1, high=LONGEST_WAIT_MS, help="How long to wait for the reply.")
    ] = _REPLY_WAIT_MS,
) -> None:
    """Send a message, and print the reply. Fail if the task that receives it fails."""
    data = _encoded(value)
    async with cli.client() as client:
        answer = await client.mailboxes.request(
            name, data, wait_ms=wait_ms, message_id=message_id, sender=sender
        )
    _print(cli, answer)


@remote(app, "reply")
async def reply(
    cli: Remote,
    name: Name,
    value: Value,
    request_id: Annotated[
        int, whole("--request-id", low=1, high=LARGEST, help="The request that NAME received.")
    ],
) -> None:
    """Answer a request. Exit with 1 if its sender no longer waits."""
    data = _encoded(value)
    async with cli.client() as client:
        if not await client.mailboxes.reply(MailboxMessage(name, b"", request_id=request_id), data):
            raise CommandError(f"request {request_id} has timed out or was already answered")
    report(cli.out, f"answered request {request_id}", request_id=request_id, answered=True)


@remote(app, "broadcast")
async def broadcast(
    cli: Remote, group_name: Group, value: Value, message_id: MessageId = "", sender: Sender = ""
) -> None:
    """Send a message to every mailbox of a group."""
    data = _encoded(value)
    async with cli.client() as client:
        count = await client.mailboxes.broadcast(
            group_name, data, message_id=message_id, sender=sender
        )
    line = f"sent to {counted(count, 'mailbox', 'mailboxes')}"
    report(cli.out, line, group=group_name, recipients=count)


@remote(app, "join")
async def join(cli: Remote, group_name: Group, name: Name) -> None:
    """Add a mailbox to a group."""
    async with cli.client() as client:
        joined = await client.mailboxes.join(group_name, name)
    line = f"{name} {'joined' if joined else 'is already in'} {group_name}"
    report(cli.out, line, group=group_name, mailbox=name, joined=joined)


@remote(app, "leave")
async def leave(cli: Remote, group_name: Group, name: Name) -> None:
    """Remove a mailbox from a group. Exit with 1 if it is not a member."""
    async with cli.client() as client:
        if not await client.mailboxes.leave(group_name, name):
            raise CommandError(f"mailbox {name!r} is not in group {group_name!r}")
    report(cli.out, f"{name} left {group_name}", group=group_name, mailbox=name, left=True)


@remote(app, "members")
async def members(cli: Remote, group_name: Group) -> None:
    """List the mailboxes of a group."""
    async with cli.client() as client:
        found = await client.mailboxes.members(group_name)
    if cli.out.is_json:
        cli.out.json({"group": group_name, "members": found})
    else:
        cli.out.table(("mailbox",), [(one,) for one in found], "no members")


@remote(app, "list")
async def list_mailboxes(
    cli: Remote,
    prefix: Prefix = "",
    limit: Limit = 1_000,
    held: Annotated[
        bool,
        typer.Option("--held", help="Only held mailboxes, which wait for an operator."),
    ] = False,
) -> None:
    """List mailboxes, with their unread messages and the tasks that read them."""
    async with cli.client() as client:
        found = await client.mailboxes.list(prefix, held=held, limit=limit + 1)
    found = cli.cut(found, limit)
    if cli.out.is_json:
        cli.out.json({"mailboxes": [asdict(one) for one in found], "more": bool(cli.cut_note)})
        return
    cli.out.table(
        (
            Column("mailbox", wraps=True),
            "unread",
            "oldest",
            "waiting tasks",
            "agent",
            "dead letters",
        ),
        [
            (
                x.name,
                x.unread,
                duration(x.oldest_ms) if x.unread else "",
                x.waiting,
                x.task_id,
                x.dead_letters,
            )
            for x in found
        ],
        "no held mailboxes" if held else "no mailboxes",
    )
    _note_blocked((one.name.partition("/")[0], one.blocked) for one in found)
    for one in found:
        if one.paused_task_id:
            resume = cited("coord task resume", one.paused_task_id)
            note(f"the agent of mailbox {one.name!r} is paused: continue it with {resume}")


@remote(app, "dead-letters")
async def dead_letters(
    cli: Remote,
    name: Name,
    after: Annotated[int, whole("--after", high=LARGEST, help="Start after this offset.")] = 0,
    limit: Limit = 100,
) -> None:
    """List the messages that an agent failed to handle, with their errors."""
    await topic.dead_letters(cli, TOPIC_PREFIX + name, SUBSCRIPTION, after, limit)


@remote(app, "redrive")
async def redrive(
    cli: Remote,
    name: Name,
    offsets: topic.Offsets = None,
    everything: topic.Everything = False,
    repeat_effects: Annotated[
        bool,
        typer.Option("--repeat-effects", help="Redrive even if side effects would happen again."),
    ] = False,
) -> None:
    """Deliver dead letters again. Exit with 1 if an --offset is not a dead letter.

    The agent handles each from the start, so its steps run again."""
    chosen = topic.chosen_offsets(offsets, everything)
    async with cli.client() as client:
        count = await client.mailboxes.redrive(name, chosen, repeat_effects=repeat_effects)
    topic.report_dead_letters(cli, "redriven", count, chosen)


@remote(app, "discard")
async def discard(
    cli: Remote, name: Name, offsets: topic.Offsets = None, everything: topic.Everything = False
) -> None:
    """Delete dead letters. Exit with 1 if an --offset is not a dead letter."""
    await topic.discard(cli, TOPIC_PREFIX + name, SUBSCRIPTION, offsets, everything)


@remote(app, "delete")
async def delete(
    cli: Remote,
    name: Name,
    force: Annotated[
        bool, typer.Option("--force", help="Discard its messages and its agent's state.")
    ] = False,
) -> None:
    """Delete a mailbox. Exit with 1 if it does not exist.

    One with unread messages, dead letters or agent state is deleted only with --force."""
    async with cli.client() as client, deleting(cli, client) as deletion:
        existed = await client.mailboxes.delete(name, force=force)
    if not existed:
        raise CommandError(f"mailbox {name!r} does not exist")
    deletion.report(cli.out, f"deleted mailbox {name}", mailbox=name, deleted=True)


@remote(app, "agents")
async def agents(cli: Remote) -> None:
    """List the agents that a message can start. Workers register them."""
    async with cli.client() as client:
        found = await client.mailboxes.agents()
    if cli.out.is_json:
        cli.out.json({"agents": [asdict(one) for one in found]})
    else:
        rows = [(one.name, one.queue, one.type) for one in found]
        cli.out.table(("mailbox", "queue", "type"), rows, "no agents are registered")
        _note_blocked((one.name, one.blocked) for one in found)


def _note_blocked(reasons: Iterable[tuple[str, str]]) -> None:
    for name, reason in dict.fromkeys(reasons):
        if reason:
            note(f"agent {name!r} is blocked: {reason}")


@remote(app, "unregister")
async def unregister(cli: Remote, name: Name) -> None:
    """Stop starting an agent for a mailbox, until a worker registers it again."""
    async with cli.client() as client:
        await client.mailboxes.set_agent(name, None)
    report(cli.out, f"messages to {name} start no agent", mailbox=name, registered=False)


def _encoded(value: str) -> bytes:
    return json_argument(value, "the message") or b'""'


def _print(cli: Remote, message: MailboxMessage) -> None:
    """For people, a JSON string loses its quotes, so that it appears as it was sent."""
    line = bytes_cell(message.value)
    if line.startswith('"'):
        with suppress(ValueError):
            line = json.loads(line)
    print_line(cli.out, line, {**asdict(message), **bytes_json("value", message.value)})
