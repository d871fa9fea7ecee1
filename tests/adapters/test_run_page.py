"""The dashboard shows what each adapter records as a conversation."""

from __future__ import annotations

from typing import Any

import pytest

from agentnode import Agent, Context
from tests.support.dashboard import dashboard
from tests.support.extras import needs_extra

pytestmark = pytest.mark.slow


async def look_up(order: int) -> str:
    return "shipped"


async def shown(handler: Any) -> tuple[list[Any], list[str]]:
    """Return the kinds of a run's steps, and the messages of its last model call."""
    agent = Agent(record_inputs=True)
    task = agent.task()(handler)
    async with dashboard() as d:
        d.cluster.work(agent)
        run = await task.submit()
        await run.result()
        page = await d.get("task", id=run.task_id)
    return [one.attrs["aria-label"] for one in page.all(".tree .icon")[1:]], page.texts(".message")


async def test_pydantic_ai() -> None:
    needs_extra("pydantic-ai")
    import pydantic_ai
    from pydantic_ai.models.test import TestModel

    from coord.integrations.pydantic_ai import CoordDurability

    model = TestModel(custom_output_text="Soon.")
    agent = pydantic_ai.Agent(model, name="a", tools=[look_up], capabilities=[CoordDurability()])

    async def handler(ctx: Context) -> None:
        await agent.run("When?")

    assert await shown(handler) == (
        ["model", "tool", "model", "step"],  # the last one records the messages' timestamps
        ["user When?", 'assistant look_up {"order": 0}', "tool look_up shipped", "assistant Soon."],
    )


async def test_openai_agents() -> None:
    needs_extra("openai-agents")
    import agents

    from tests.adapters.openai_agents_adapter.test_run_agent import calling, replayed

    model, tools = calling(("look_up", {"order": 7})), [agents.function_tool(look_up)]
    agent = agents.Agent(name="a", instructions="Be brief.", model=model, tools=tools)
    kinds, messages = await shown(replayed(agent))
    assert kinds == ["model", "tool", "model", "wait"]
    assert messages[:2] == ["system Be brief.", "user Refund order 7"]
    assert messages[2:] == ['assistant look_up {"order":7}', "tool shipped", "assistant shipped"]


async def test_langgraph() -> None:
    needs_extra("langgraph")
    from tests.adapters.langgraph_adapter.test_langgraph_inputs import Model, asking, handler_of

    kinds, messages = await shown(handler_of(asking(Model())))
    assert sorted(kinds) == ["graph", "model"]
    assert messages == ["user Hi", "assistant 1 messages"]
