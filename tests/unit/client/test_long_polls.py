"""A short failover does not fail a long poll, even if it comes just before the poll's end."""

from __future__ import annotations

import asyncio

import pytest

from agentnode import Agent, Context, Node, minutes
from coord.client import DeadlineError
from coord.client.transport.channel import Connection
from coord.common import clock
from coord.testing import LocalCluster

agent = Agent()


@agent.task()
async def slow(ctx: Context) -> str:
    await ctx.sleep(minutes(1))
    return "done"


@agent.workflow()
def flow() -> Node[str]:
    return slow.node()


@agent.mailbox("desk")
async def desk(ctx: Context) -> None:
    await ctx.reply(await ctx.receive_message(), await ctx.call(slow))


@pytest.fixture(autouse=True)
def distant_cluster(monkeypatch: pytest.MonkeyPatch) -> None:
    """Poll as often as on a real cluster, and let each response to a poll travel for 100 ms."""
    call = Connection.call

    async def delayed(self, method, request, limit_s, *more):
        began_s = clock.now_s()
        reply = await call(self, method, request, limit_s, *more)
        if getattr(request, "wait_ms", 0):
            await asyncio.sleep(0.1)
            if clock.now_s() - began_s > limit_s:
                raise DeadlineError("the response was late", "DEADLINE_EXCEEDED", retryable=True)
        return reply

    monkeypatch.setattr(Connection, "call", delayed)
    monkeypatch.setattr(clock, "poll_ms", lambda: clock.POLL_MS)


@pytest.mark.parametrize("awaited", ["task", "workflow", "reply"])
async def test_a_failover_at_the_end_of_a_poll(cluster: LocalCluster, awaited: str) -> None:
    cluster.work(agent)

    async def wait() -> str:
        mailboxes = cluster.client.mailboxes
        if awaited == "reply":
            return (await mailboxes.request("desk", "hello", wait_ms=minutes(5))).json()
        handle = await (flow.start() if awaited == "workflow" else slow.submit())
        return await handle.result()

    waiting = asyncio.create_task(wait())
    await cluster.advance(9.5)
    await cluster.lose_leader(4)
    assert await waiting == "done"
