"""A worker crashes after its handler has failed, but before it reports the failure."""

import pytest

from agentnode import Agent, Context, Overloaded
from coord.testing import crash_everywhere
from tests.support.strict import Log


@pytest.mark.slow
async def test_a_repeated_step_is_not_reported_as_nondeterminism():
    agent = Agent()
    calls = Log()

    async def ask() -> str:
        calls.append("ask")
        if len(calls) == 1:
            raise Overloaded("HTTP 429")
        return "answer"

    @agent.task()
    async def research(ctx: Context) -> str:
        return await ctx.step(ask)

    async def scenario(cluster):
        calls.clear()
        cluster.work(agent)
        handle = await research.submit()
        assert await handle.result() == "answer"

    await crash_everywhere(scenario)
