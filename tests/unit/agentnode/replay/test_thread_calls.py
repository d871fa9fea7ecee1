"""Durable calls that an async handler makes in a thread, as frameworks do for a plain tool."""

from __future__ import annotations

import asyncio

import pytest

from agentnode import Agent, Context
from coord.client import TaskFailedError
from coord.testing import LocalCluster
from tests.support.strict import Log


async def test_an_effect_that_a_thread_never_awaits_fails_the_task() -> None:
    agent, paid = Agent(), Log()

    async def pay(how: str) -> None:
        paid.append(how)

    @agent.task()
    async def refund(ctx: Context, how: str) -> None:
        def tool() -> None:
            call = ctx.once(pay, how, key="pay")
            if how == "on the loop":
                asyncio.run_coroutine_threadsafe(call, ctx.loop)

        await asyncio.to_thread(tool)
        await asyncio.sleep(1)

    async with LocalCluster() as cluster:
        cluster.work(agent)
        await (await refund.submit("on the loop")).result()
        with pytest.raises(TaskFailedError, match=r"ctx\.once was called in a thread and never"):
            await (await refund.submit("forgotten")).result()
    assert paid == ["on the loop"]
