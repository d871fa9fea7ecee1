"""An A2A server whose task asks for a name."""

from __future__ import annotations

from contextlib import aclosing
from typing import Any

from a2a.helpers import get_artifact_text, new_task_from_user_message, new_text_part
from a2a.server.agent_execution import AgentExecutor
from a2a.server.context import ServerCallContext
from a2a.server.tasks import TaskUpdater
from a2a.types import (
    AgentCapabilities,
    AgentCard,
    Message,
    Role,
    SendMessageRequest,
    Task,
    TaskState,
)

from coord.client import Client
from coord.integrations.a2a import CoordRequestHandler, CoordTaskStore
from tests.compat.live_adapters import ledger


class Greeter(AgentExecutor):
    async def execute(self, context: Any, event_queue: Any) -> None:
        updater = TaskUpdater(event_queue, context.task_id, context.context_id)
        said = await ledger.pay(f"heard {context.get_user_input()}")
        if context.current_task is None:
            await event_queue.enqueue_event(new_task_from_user_message(context.message))
        await updater.add_artifact([new_text_part(said)])
        await (updater.complete() if context.current_task else updater.requires_input())

    async def cancel(self, context: Any, event_queue: Any) -> None:
        raise NotImplementedError


async def _send(client: Client, text: str, **ids: str) -> Task:
    card = AgentCard(name="greeter", capabilities=AgentCapabilities(streaming=True))
    server = CoordRequestHandler(Greeter(), CoordTaskStore(client), card)
    message = Message(message_id=text, role=Role.ROLE_USER, parts=[new_text_part(text)], **ids)
    ledger.expect(f"heard {text}")
    async with aclosing(server):
        return await server.on_message_send(
            SendMessageRequest(message=message), ServerCallContext()
        )


async def start(client: Client) -> dict[str, str]:
    task = await _send(client, "hello")
    assert task.status.state == TaskState.TASK_STATE_INPUT_REQUIRED, task
    return {"task_id": task.id, "context_id": task.context_id}


async def finish(client: Client, ids: dict[str, str]) -> None:
    task = await _send(client, "Ada", **ids)
    assert task.status.state == TaskState.TASK_STATE_COMPLETED, task
    assert [get_artifact_text(one) for one in task.artifacts] == ["heard hello", "heard Ada"], task
