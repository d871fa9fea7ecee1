"""A hedge that works as intended logs no warnings."""

import asyncio

from structlog.testing import capture_logs

from agentnode import Agent, Context


async def test_only_other_cancellations_are_warnings(cluster):
    agent = Agent()

    @agent.task(hedge_after_ms=30_000)
    async def search() -> None:
        await asyncio.sleep(60)

    @agent.task()
    async def chat(ctx: Context) -> None:
        await ctx.call(search)

    def warnings():
        return [one["event"] for one in logs if one["log_level"] == "warning"]

    with capture_logs() as logs:
        cluster.work(agent)
        await (await chat.submit()).result()
        await cluster.advance(seconds=10)
        assert warnings() == []
        task = await chat.submit()
        await cluster.advance(seconds=1)
        await task.cancel("not needed")
        await cluster.advance(seconds=10)
        assert warnings() == ["lease lost", "task dropped"]
