"""The advice for an agent that has died on a malformed tool call asks the model again."""

from __future__ import annotations

import json
from typing import Any

import pytest

from tests.support.extras import needs_extra

needs_extra("pydantic-ai", "model-tests")

import pydantic_ai
from pydantic_ai.messages import ModelResponse, TextPart, ToolCallPart
from pydantic_ai.models.function import FunctionModel

from agentnode import Agent, Context, TaskFailedError
from coord.integrations.pydantic_ai import CoordDurability
from coord.testing import LocalCluster
from tests.support.pages import Shell

pytestmark = pytest.mark.slow


async def test_the_advised_retry_asks_the_model_again() -> None:
    cut_off = [ToolCallPart("look_up", '{"order": ', f"call-{number}") for number in (1, 2)]
    replies = [*cut_off, ToolCallPart("look_up", {"order": 7}, "call-3"), TextPart("shipped")]

    async def respond(messages: list[Any], info: Any) -> ModelResponse:
        return ModelResponse([replies.pop(0)])

    def look_up(order: int) -> str:
        return "shipped"

    app = Agent()
    clerk = pydantic_ai.Agent(
        FunctionModel(respond), name="clerk", tools=[look_up], capabilities=[CoordDurability()]
    )

    @app.task()
    async def answer(ctx: Context) -> str:
        return (await clerk.run("Where is order 7?")).output

    async with LocalCluster() as cluster:
        cluster.work(app)
        handle, shell = await answer.submit(), Shell(cluster.client.endpoints)
        with pytest.raises(TaskFailedError):
            await handle.result()
        found = json.loads(await shell.run(f"coord task explain {handle.task_id} -o json"))
        (command,) = found["first_failure"]["commands"]
        await shell.run(command)
        assert (await handle.result(), replies) == ("shipped", [])
