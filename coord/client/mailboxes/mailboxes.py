"""Mailboxes: send to an agent by name, broadcast to a group, and request a reply."""

from __future__ import annotations

import builtins
import math
from collections.abc import Iterable
from typing import Any

from coord.client.blobs.large_values import upload_value
from coord.client.context import ClientContext
from coord.client.deployments import declarer
from coord.client.durations import Duration, to_ms
from coord.client.mailboxes.calls import REPLY, SEND, SERVICE, write
from coord.client.mailboxes.types import (
    SENDER,
    SUBSCRIPTION,
    TOPIC_PREFIX,
    MailboxAgent,
    MailboxInfo,
    MailboxMessage,
    check_mailbox,
    request_failure,
    request_id_in,
)
from coord.client.paging import Pager
from coord.client.task_spec import TaskSpec
from coord.client.tasks.convert import spec_message
from coord.client.topics.deliveries import Source
from coord.client.topics.repeats import send_or_repeat
from coord.client.topics.topics import Topics
from coord.client.topics.types import DeadLetter, Published
from coord.client.transport.channel import ClientMethod
from coord.client.transport.errors import (
    DeadlineError,
    FailedPreconditionError,
    NotFoundError,
    StaleFencingTokenError,
)
from coord.client.transport.stale import Stale
from coord.client.unkeyed import ReportsUnkeyed
from coord.client.values import data_of
from coord.common import clock
from coord.pb import mailbox_pb2 as pb

OPEN = ClientMethod(SERVICE + "Open", pb.OpenMailboxRequest, pb.OpenMailboxResponse)
GET_REPLY = ClientMethod(SERVICE + "GetReply", pb.GetReplyRequest, pb.GetReplyResponse)
LIST_MAILBOXES = ClientMethod(
    SERVICE + "List", pb.ListMailboxesRequest, pb.ListMailboxesResponse, bulky=True
)
SET_MEMBER = ClientMethod(
    SERVICE + "SetMember", pb.SetGroupMemberRequest, pb.SetGroupMemberResponse
)
LIST_GROUP = ClientMethod(
    SERVICE + "ListMembers", pb.ListGroupMembersRequest, pb.ListGroupMembersResponse
)
SET_AGENT = ClientMethod(
    SERVICE + "SetAgent", pb.SetMailboxAgentRequest, pb.SetMailboxAgentResponse
)
LIST_AGENTS = ClientMethod(
    SERVICE + "ListAgents", pb.ListMailboxAgentsRequest, pb.ListMailboxAgentsResponse, bulky=True
)


class Mailboxes(ReportsUnkeyed):
    """Send messages to agents by name, and receive them. A mailbox is created on first use, and
    keeps its messages in order until they are received. Bytes are sent unchanged, and other values
    as JSON.

    The mailbox NAME is the topic `mailbox/NAME` with the subscription `mailbox`. In a handler, use
    `ctx.send` and `ctx.receive`, which are not repeated when the handler restarts.
    """

    def __init__(self, core: ClientContext, topics: Topics) -> None:
        self._core = core
        self._topics = topics

    async def send(
        self,
        mailbox: str,
        value: object,
        *,
        message_id: str = "",
        sender: str = "",
        timeout_ms: Duration | None = None,
    ) -> Published:
        """Store a message, which starts the mailbox's agent if it has one that is not running. A
        `message_id` that the mailbox remembers, normally for a day, is not stored again. Fails
        with TOPIC_FULL if the mailbox is full."""
        if self._on_unkeyed is not None and not message_id:
            self._on_unkeyed("mailboxes.send")
        reply = await self._send(
            value, sender, timeout_ms, mailbox=check_mailbox(mailbox), message_id=message_id
        )
        return Published(reply.offset, reply.duplicate)

    async def broadcast(
        self,
        group: str,
        value: object,
        *,
        message_id: str = "",
        sender: str = "",
        timeout_ms: Duration | None = None,
    ) -> int:
        """Store a message in every mailbox of a group, or in none if one is full. Returns the
        number of mailboxes."""
        if self._on_unkeyed is not None and not message_id:
            self._on_unkeyed("mailboxes.broadcast")
        reply = await self._send(value, sender, timeout_ms, group=group, message_id=message_id)
        return reply.recipients

    async def receive(
        self, mailbox: str, *, wait_ms: Duration | None = None, timeout_ms: Duration | None = None
    ) -> MailboxMessage | None:
        """Remove the oldest message and return it. Waits for one indefinitely, or returns None
        after `wait_ms`.

        The message is gone even if the caller then crashes. To acknowledge it after processing, use
        `topics.consume(f"mailbox/{mailbox}", "mailbox")`.
        """
        if self._on_unkeyed is not None:
            self._on_unkeyed("mailboxes.receive")
        topic, left_ms = TOPIC_PREFIX + check_mailbox(mailbox), to_ms(wait_ms)
        ends_s = clock.now_s() + (left_ms or 0) / 1_000
        while True:
            try:
                found = await self._topics.fetch(
                    topic, SUBSCRIPTION, 1, wait_ms=left_ms, timeout_ms=timeout_ms
                )
                if not found:
                    return None
                (one,) = found
                await self._topics.ack(one, timeout_ms=timeout_ms)
                sender, request_id = one.headers.get(SENDER, ""), request_id_in(one.headers)
                return MailboxMessage(
                    mailbox,
                    one.value,
                    one.offset,
                    sender,
                    one.message_id,
                    request_id,
                    one.published_unix_ms,
                )
            except NotFoundError as error:
                if error.reason not in {"TOPIC_NOT_FOUND", "SUBSCRIPTION_NOT_FOUND"}:
                    raise
                await write(self._core, OPEN, timeout_ms, mailbox=mailbox)
            except StaleFencingTokenError:
                pass  # the acknowledgement was late, and another receiver has the message
            left_ms = None if left_ms is None else _ms_until(ends_s)

    async def request(
        self,
        mailbox: str,
        value: object,
        *,
        wait_ms: Duration = 30_000,
        message_id: str = "",
        sender: str = "",
        timeout_ms: Duration | None = None,
    ) -> MailboxMessage:
        """Send a message, and return the first reply to it. Raises DeadlineError if there is none
        within `wait_ms`; the message stays in the mailbox until it is received. Raises
        TaskFailedError if the task that received it dies or is cancelled first. A repeat with the
        same `message_id` within ten minutes gets the outcome of the first request. While the
        mailbox remembers the ID, a later one is not sent either, and raises DeadlineError."""
        if self._on_unkeyed is not None and not message_id:
            self._on_unkeyed("mailboxes.request")
        within_ms = to_ms(wait_ms)
        if within_ms <= 0:
            raise ValueError(f"wait_ms must be more than 0, not {within_ms}")
        sent = await self._send(
            value,
            sender,
            timeout_ms,
            mailbox=check_mailbox(mailbox),
            message_id=message_id,
            reply_within_ms=within_ms,
        )
        ends_s = clock.now_s() + within_ms / 1_000
        while True:
            poll_ms = min(clock.poll_ms(), _ms_until(ends_s))
            ask = pb.GetReplyRequest(mailbox=mailbox, request_id=sent.request_id, wait_ms=poll_ms)
            try:
                reply = await self._core.read(GET_REPLY, ask, timeout_ms, wait_ms=poll_ms)
            except FailedPreconditionError as error:
                if error.reason != "REQUEST_FAILED":
                    raise
                raise request_failure(mailbox, error.metadata) from None
            if reply.HasField("value"):
                return MailboxMessage("", reply.value, sender=mailbox)
            if not _ms_until(ends_s):
                text = f"mailbox {mailbox!r} did not reply within {within_ms} ms"
                raise DeadlineError(text, "DEADLINE_EXCEEDED")

    async def reply(
        self, message: MailboxMessage, value: object, *, timeout_ms: Duration | None = None
    ) -> bool:
        """Answer a request with at most 1 MiB. Returns False if the message is not a request, has
        timed out or failed, was already answered, or came from a task that has finished."""
        fields = {"mailbox": message.mailbox, "request_id": message.request_id}
        reply = await write(self._core, REPLY, timeout_ms, value=data_of(value), **fields)
        return bool(reply.delivered)

    async def dead_letters(
        self,
        mailbox: str,
        *,
        limit: int | None = None,
        after_offset: int = 0,
        timeout_ms: Duration | None = None,
    ) -> builtins.list[DeadLetter]:
        """Return up to `limit` (None: all) messages that the mailbox's agent failed to handle, with
        their errors, in order of their offsets."""
        topic = TOPIC_PREFIX + check_mailbox(mailbox)
        return await self._topics.dead_letters(
            topic, SUBSCRIPTION, limit=limit, after_offset=after_offset, timeout_ms=timeout_ms
        )

    async def redrive(
        self,
        mailbox: str,
        offsets: Iterable[int] | None = None,
        *,
        repeat_effects: bool = False,
        timeout_ms: Duration | None = None,
    ) -> int:
        """Deliver the dead letters at `offsets` (default: all) again, ahead of unread messages, and
        return how many there were. The agent handles each from the start, with its newest state.
        Raises InvalidArgumentError if it had already acted on one, unless `repeat_effects` is set.
        """
        source = Source(TOPIC_PREFIX + check_mailbox(mailbox), SUBSCRIPTION)
        return await self._topics._redrive(
            source, offsets, timeout_ms, repeat_effects=repeat_effects
        )

    async def discard_dead_letters(
        self,
        mailbox: str,
        offsets: Iterable[int] | None = None,
        *,
        timeout_ms: Duration | None = None,
    ) -> int:
        """Delete the dead letters at `offsets` (default: all), and return how many there were."""
        topic = TOPIC_PREFIX + check_mailbox(mailbox)
        return await self._topics.discard_dead_letters(
            topic, SUBSCRIPTION, offsets, timeout_ms=timeout_ms
        )

    async def join(self, group: str, mailbox: str, *, timeout_ms: Duration | None = None) -> bool:
        """Add a mailbox to a group until it leaves. Returns False if it is already a member."""
        reply = await write(self._core, SET_MEMBER, timeout_ms, group=group, mailbox=mailbox)
        return bool(reply.changed)

    async def leave(self, group: str, mailbox: str, *, timeout_ms: Duration | None = None) -> bool:
        """Remove a mailbox from a group. Returns False if it is not a member."""
        fields = {"group": group, "mailbox": mailbox, "leave": True}
        return bool((await write(self._core, SET_MEMBER, timeout_ms, **fields)).changed)

    async def members(
        self, group: str, *, stale: Stale | None = None, timeout_ms: Duration | None = None
    ) -> builtins.list[str]:
        """Return the mailboxes of a group, sorted by name."""
        request = pb.ListGroupMembersRequest(group=group)
        return [*(await self._core.read(LIST_GROUP, request, timeout_ms, stale=stale)).mailboxes]

    async def list(
        self,
        prefix: str = "",
        *,
        held: bool = False,
        limit: int | None = None,
        after: str = "",
        stale: Stale | None = None,
        timeout_ms: Duration | None = None,
    ) -> builtins.list[MailboxInfo]:
        """Return the mailboxes whose names start with `prefix` and come after `after`,
        sorted by name. With `held`, return only those that deliver nothing until an operator
        handles their dead letters."""
        request = pb.ListMailboxesRequest(prefix=prefix, after_name=after, held=held)
        pager = Pager(self._core, timeout_ms, limit, stale, per_page=True)
        found: builtins.list[pb.MailboxInfo] = []
        async for reply in pager.pages(LIST_MAILBOXES, request, "mailboxes", after_name="name"):
            # A node of an older release ignores `held`.
            page = [one for one in reply.mailboxes if one.blocked or not held]
            pager.discount(len(reply.mailboxes) - len(page))
            found += page
        return [
            MailboxInfo(
                one.name,
                one.unread,
                one.oldest_ms,
                one.waiting,
                one.task_id,
                one.dead_letters,
                one.blocked,
                one.paused_task_id,
            )
            for one in found
        ]

    async def delete(
        self, mailbox: str, *, force: bool = False, timeout_ms: Duration | None = None
    ) -> bool:
        """Delete a mailbox. Returns False if it does not exist. A running agent finishes its
        current message, and the mailbox stays in its groups.

        Raises FailedPreconditionError (MAILBOX_NOT_EMPTY) if it has unread messages, dead letters
        or its agent's state. Pass `force` to discard those."""
        topic = TOPIC_PREFIX + check_mailbox(mailbox)
        return await self._topics.delete(topic, force=force, timeout_ms=timeout_ms)

    async def set_agent(
        self, name: str, spec: TaskSpec | None, *, timeout_ms: Duration | None = None
    ) -> None:
        """Declare the task that a message to the mailbox `name` or `name/KEY` starts, unless that
        mailbox already has one. None removes the declaration, and leaves running tasks alone.
        Workers call this for each `@agent.mailbox`."""
        task = None if spec is None else spec_message(spec)
        await write(self._core, SET_AGENT, timeout_ms, name=name, task=task, version=declarer())

    async def agents(
        self, *, stale: Stale | None = None, timeout_ms: Duration | None = None
    ) -> builtins.list[MailboxAgent]:
        """Return the declared agents, sorted by name."""
        request = pb.ListMailboxAgentsRequest()
        reply = await self._core.read(LIST_AGENTS, request, timeout_ms, stale=stale)
        return [
            MailboxAgent(one.name, one.queue, one.type, one.author, one.blocked)
            for one in reply.agents
        ]

    async def _send(
        self, value: object, sender: str, timeout_ms: Duration | None, **fields: Any
    ) -> pb.SendMessageResponse:
        group = fields.get("group")
        topic = TOPIC_PREFIX + fields["mailbox"] if group is None else f"group/{group}"
        headers = {SENDER: sender} if sender else None

        async def send(data: bytes) -> Any:
            data = await upload_value(self._core, data, timeout_ms, topic=topic)
            return await write(self._core, SEND, timeout_ms, value=data, headers=headers, **fields)

        reply: pb.SendMessageResponse = await send_or_repeat(value, fields.get("message_id"), send)
        return reply


def _ms_until(ends_s: float) -> int:
    return max(0, math.ceil((ends_s - clock.now_s()) * 1_000))
