"""A framework's messages, in an agent's state and in recorded inputs, are stored once."""

from __future__ import annotations

from typing import Any

import pytest

from agentnode import Agent, Context
from coord.testing import LocalCluster
from tests.support.conversations import MESSAGE_BYTES, text
from tests.support.extras import needs_extra
from tests.unit.node.history.test_history_sharing import used_bytes

pytestmark = pytest.mark.slow

TURNS = 30


async def test_pydantic_ai() -> None:
    needs_extra("pydantic-ai")
    import pydantic_ai
    from pydantic_ai.messages import ModelMessagesTypeAdapter, ModelResponse, TextPart
    from pydantic_ai.models.function import FunctionModel

    from coord.integrations.pydantic_ai import CoordDurability

    async def respond(messages: list[Any], info: Any) -> ModelResponse:
        return ModelResponse([TextPart(text(len(messages)))])

    model = pydantic_ai.Agent(FunctionModel(respond), name="a", capabilities=[CoordDurability()])
    agent = Agent(record_inputs=True)

    @agent.mailbox("assistant")
    async def assistant(ctx: Context, history: tuple[dict[str, Any], ...] = ()) -> None:
        message = await ctx.receive_message(returns=str)
        earlier = ModelMessagesTypeAdapter.validate_python(list(history))
        result = await model.run(message.value, message_history=earlier)
        await ctx.reply(message, result.output)
        ctx.restart(tuple(ModelMessagesTypeAdapter.dump_python(result.all_messages(), mode="json")))

    async with LocalCluster() as cluster:
        cluster.work(agent)
        before = await used_bytes(cluster)
        for turn in range(TURNS):
            await cluster.client.mailboxes.request("assistant/ann", text(("ann", turn)))
        assert await used_bytes(cluster) - before <= 5 * TURNS * 2 * MESSAGE_BYTES
