"""`agentnode replay` shows which command a step of `ctx.exec` has run."""

import pytest

from agentnode import Agent, Context
from tests.support.offline import replayed


@pytest.mark.slow
async def test_a_replay_shows_the_command_line(cluster):
    agent = Agent()

    @agent.task()
    async def build(ctx: Context) -> None:
        await ctx.exec(["echo", "a b"])

    cluster.work(agent)
    handle = await build.submit()
    await handle.result()
    found = await replayed(cluster.client, agent, handle.task_id)
    assert "step 'exec' (echo 'a b')" in found
