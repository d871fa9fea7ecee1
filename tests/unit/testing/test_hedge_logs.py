"""Cancellations, including those of a hedge, are not logged as faults."""

import asyncio

from structlog.testing import capture_logs

from agentnode import Agent, Context


async def test_cancellations_log_no_warnings(cluster):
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
        assert warnings() == []
    details = [one["detail"] for one in logs if one["event"] == "task cancelled"]
    assert len(details) == 2
    assert "finished first" in details[0]
    assert "was cancelled" in details[1]
