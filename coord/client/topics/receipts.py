"""Writes that carry a receipt (coord.v1.Receipt). This is not public API."""

from __future__ import annotations

import uuid
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, Final

from coord.client.mailboxes.types import check_mailbox
from coord.client.task_spec import TaskSpec
from coord.client.tasks.convert import spec_message
from coord.client.tasks.tasks import SUBMIT
from coord.client.tasks.tracing import traced_send
from coord.client.transport.errors import CoordError
from coord.client.types import SubmittedTask
from coord.client.values import data_of
from coord.client.workflows.workflows import SIGNAL_WORKFLOW
from coord.pb.common_pb2 import Receipt, TraceContext

if TYPE_CHECKING:
    from coord.client.client import Client

_SHOWN: Final = 100  # the newest receipts stay readable


async def create_receipts(client: Client, topic: str, keep_ms: int) -> None:
    """Create the topic for receipts."""
    await client.topics.create(topic, dedupe_ms=keep_ms, max_messages=_SHOWN)


class ReceiptedWrite:
    """The writes of which only one can succeed for a message ID."""

    def __init__(self, client: Client, topic: str, message_id: str) -> None:
        self.client, self.topic = client, topic
        self._receipt = Receipt(topic=topic, message_id=message_id)

    def is_duplicate(self, error: CoordError) -> bool:
        """Return whether a write has failed because the receipt exists."""
        is_own = error.metadata.get("topic") == self._receipt.topic
        return is_own and error.reason == "IDEMPOTENCY_CONFLICT"

    async def submit(self, tasks: Sequence[TaskSpec], version: str) -> list[SubmittedTask]:
        """Submit one batch of tasks."""
        specs = [spec_message(one) for one in tasks]

        async def send(trace: TraceContext | None) -> list[SubmittedTask]:
            traces = () if trace is None else [trace]
            reply = await self._write(SUBMIT, tasks=specs, version=version, traces=traces)
            return [SubmittedTask(one.task_id, one.revision, one.existed) for one in reply.tasks]

        return await traced_send(specs, send)

    async def send(self, mailbox: str, value: object) -> None:
        """Send a message to a mailbox."""
        await self.client.mailboxes._send(
            value, self._receipt.topic, None, mailbox=check_mailbox(mailbox), receipt=self._receipt
        )

    async def signal_task(self, task_id: str, name: str, value: object) -> None:
        """Send a signal to a task, or to the one that has replaced it."""
        await self.client.tasks._latest.signal(task_id, name, value, receipt=self._receipt)

    async def signal_workflow(self, workflow_id: str, name: str, value: object) -> None:
        """Send a signal to a workflow."""
        signal = {"name": name, "value": data_of(value), "id": uuid.uuid4().hex}
        await self._write(SIGNAL_WORKFLOW, id=workflow_id, signal=signal)

    async def _write(self, method: Any, **fields: Any) -> Any:
        def build(header: Any) -> Any:
            return method.request(header=header, receipt=self._receipt, **fields)

        return await self.client._core.write(method, build, None)
