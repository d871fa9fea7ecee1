"""The recorded inputs of a Pydantic AI agent."""

from __future__ import annotations

import pytest

from tests.support.extras import needs_extra

needs_extra("pydantic-ai")

import pydantic_ai
from pydantic_ai.models import test

from agentnode import Context
from coord.integrations.pydantic_ai import CoordDurability
from tests.support.inputs import inputs_of

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("stream", [False, True])
async def test_the_input_is_what_the_model_saw(stream: bool) -> None:
    async def look_up(order: int) -> str:
        return "shipped"

    agent = pydantic_ai.Agent(
        test.TestModel(),
        name="clerk",
        instructions="Be brief.",
        tools=[look_up],
        model_settings={"temperature": 0.5, "extra_headers": {"x-tenant": "hunter2"}},
        capabilities=[CoordDurability(stream=stream)],
    )

    async def handler(ctx: Context) -> None:
        await agent.run("Where is it?", deps="hunter2")
        await ctx.sleep(3_600_000)

    (name, first), (_, tool), (_, second) = found = await inputs_of(handler)
    assert "model" in name
    assert (first["model"], first["instructions"]) == ("test", "Be brief.")
    assert (first["settings"], first["tools"][0]["name"]) == ({"temperature": 0.5}, "look_up")
    assert first["messages"] == [{"role": "user", "content": "Where is it?"}]
    assert tool == {"tool": "look_up", "arguments": {"order": 0}}
    assert [one["role"] for one in second["messages"]] == ["user", "assistant", "tool"]
    assert second["messages"][-1]["content"] == "shipped"
    assert "hunter2" not in str(found)
    assert await inputs_of(handler) == found
