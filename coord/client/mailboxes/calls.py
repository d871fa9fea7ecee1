"""The requests about messages. Handlers make them with a `JournalCall`, through `agentnode`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Protocol

from coord.client.blobs.large_values import upload_value
from coord.client.context import ClientContext
from coord.client.durations import Duration
from coord.client.journal import call_message, recorded_entry
from coord.client.journal_types import JournalCall, JournalEntry
from coord.client.transport.channel import ClientMethod
from coord.pb import common_pb2
from coord.pb import mailbox_pb2 as pb

SERVICE = "/coord.v1.Mailboxes/"
SEND = ClientMethod(SERVICE + "Send", pb.SendMessageRequest, pb.SendMessageResponse)
RECEIVE = ClientMethod(SERVICE + "Receive", pb.ReceiveMessageRequest, pb.ReceiveMessageResponse)
RETURN = ClientMethod(SERVICE + "Return", pb.ReturnMessageRequest, pb.ReturnMessageResponse)
REPLY = ClientMethod(SERVICE + "Reply", pb.ReplyMessageRequest, pb.ReplyMessageResponse)
LIST_READY = ClientMethod(
    SERVICE + "ListReady", pb.ListReadyMailboxesRequest, pb.ListReadyMailboxesResponse
)
_NAMES_AT_A_TIME = 1_000


async def write(
    core: ClientContext, method: ClientMethod[Any, Any], timeout_ms: Duration | None, **fields: Any
) -> Any:
    """Make a write whose request has these fields, and return its response."""

    def build(header: common_pb2.RequestHeader) -> Any:
        return method.request(header=header, **fields)

    return await core.write(method, build, timeout_ms)


class _Client(Protocol):
    _core: ClientContext


class MessageCalls:
    """The commands that record themselves in the journal of a task."""

    def __init__(self, client: _Client) -> None:
        self._core = client._core

    async def send(self, call: JournalCall, value: bytes, **fields: Any) -> JournalEntry:
        """Send a message. `fields` are those of coord.v1.SendMessageRequest."""
        value = await upload_value(self._core, value, None, task_id=call.task_id)
        return await self._recorded(SEND, call, value=value, **fields)

    async def receive(self, call: JournalCall, mailbox: str) -> JournalEntry | None:
        """Move the oldest message into the journal. Return None if there is none."""
        reply = await write(self._core, RECEIVE, None, call=call_message(call), mailbox=mailbox)
        if not reply.HasField("recorded"):
            return None
        return await recorded_entry(self._core, call, reply.recorded)

    async def give_back(
        self, call: JournalCall, mailbox: str, received_as: str, error: str = ""
    ) -> JournalEntry:
        """Return a message that the handler has not observed to its mailbox. With an `error`, it
        becomes a dead letter."""
        return await self._recorded(
            RETURN, call, mailbox=mailbox, received_as=received_as, error=error
        )

    async def reply(
        self, call: JournalCall, mailbox: str, request_id: int, value: bytes
    ) -> JournalEntry:
        """Answer a request."""
        return await self._recorded(
            REPLY, call, mailbox=mailbox, request_id=request_id, value=value
        )

    async def ready(self, mailboxes: Sequence[str]) -> set[str]:
        """Return those of the mailboxes that have a message."""
        found: set[str] = set()
        for at in range(0, len(mailboxes), _NAMES_AT_A_TIME):
            request = pb.ListReadyMailboxesRequest(mailboxes=mailboxes[at : at + _NAMES_AT_A_TIME])
            found.update((await self._core.read(LIST_READY, request, None)).mailboxes)
        return found

    async def _recorded(
        self, method: ClientMethod[Any, Any], call: JournalCall, **fields: Any
    ) -> JournalEntry:
        reply = await write(self._core, method, None, call=call_message(call), **fields)
        return await recorded_entry(self._core, call, reply.recorded)
