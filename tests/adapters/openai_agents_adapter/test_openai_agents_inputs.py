"""The recorded inputs of an agent of the OpenAI Agents SDK."""

from __future__ import annotations

import pytest

from tests.support.extras import needs_extra

needs_extra("openai-agents")

import agents

from tests.adapters.openai_agents_adapter.test_run_agent import calling, replayed
from tests.support.inputs import inputs_of

pytestmark = pytest.mark.slow


async def test_the_input_is_what_the_model_saw() -> None:
    @agents.function_tool
    async def refund(order: int) -> str:
        return "refunded"

    agent = agents.Agent(
        name="clerk",
        instructions="Be brief.",
        model=calling(("refund", {"order": 7})),
        tools=[refund],
        handoffs=[agents.Agent(name="boss")],
        model_settings=agents.ModelSettings(temperature=0.5, extra_headers={"key": "hunter2"}),
    )
    (name, first), tool, (_, second) = found = await inputs_of(replayed(agent))
    assert (name, first["instructions"]) == ("model", "Be brief.")
    assert first["settings"]["temperature"] == 0.5
    assert [one["name"] for one in first["tools"]] == ["refund", "transfer_to_boss"]
    assert first["messages"] == [{"role": "user", "content": "Refund order 7"}]
    assert tool == ("tool:refund", {"tool": "refund", "arguments": {"order": 7}})
    assert second["messages"][-1]["output"] == "refunded"
    assert "hunter2" not in str(found)
