"""A recorded tool call that kills the task is replaced by a retry from its model request."""

from __future__ import annotations

import pytest

from tests.support.extras import needs_extra

needs_extra("pydantic-ai")

from pydantic_ai import Agent
from pydantic_ai.messages import ModelResponse, TextPart, ToolCallPart
from pydantic_ai.models.function import FunctionModel

import agentnode
from coord.client import TaskFailedError
from coord.integrations.pydantic_ai import CoordDurability

pytestmark = pytest.mark.slow


async def test_the_model_is_asked_again_for_the_malformed_call_only(cluster):
    cities, looked_up = ["Oslo", "???", "Rome"], []

    async def respond(messages, info):
        call = ToolCallPart("weather", {"city": cities.pop(0)}) if cities else TextPart("sunny")
        return ModelResponse([call])

    app = agentnode.Agent()
    assistant = Agent(FunctionModel(respond), name="a", capabilities=[CoordDurability()])

    @assistant.tool_plain
    async def weather(city: str) -> str:
        looked_up.append(city)
        if city == "???":
            raise agentnode.PermanentError("no such city")
        return "sunny"

    @app.task()
    async def chat() -> str:
        return (await assistant.run("weather?")).output

    cluster.work(app)
    run = await chat.submit()
    with pytest.raises(TaskFailedError, match="no such city"):
        await run.result()
    entries = await cluster.client.journal.read(run.task_id)
    reply = next(one for one in entries if b"???" in one.outcome)
    await cluster.client.tasks.retry(run.task_id, from_entry=reply.number)
    assert (await run.result(), looked_up) == ("sunny", ["Oslo", "???", "Rome"])
