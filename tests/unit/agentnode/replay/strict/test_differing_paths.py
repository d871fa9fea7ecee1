"""The reason of a parked run names the part of an argument that differs."""

import itertools
import time
from datetime import datetime

import pytest

from agentnode import Agent, Context


async def ask(model: str, messages: list) -> int:
    return len(messages)


@pytest.mark.parametrize(
    ("record_inputs", "read", "expected"),
    [
        (True, itertools.count().__next__, "The first difference is at messages[1].created."),
        (False, time.time, "messages[1].created holds the current time"),
        (False, datetime.now, "messages[1].created holds the current time"),
    ],
)
async def test_the_reason_has_the_path_and_a_working_remedy(cluster, record_inputs, read, expected):
    agent = Agent(strict=True, record_inputs=record_inputs)

    @agent.task()
    async def work(ctx: Context, is_fixed: bool):
        created = await ctx.now() if is_fixed else read()
        count = await ctx.step(ask, "small", [{"created": 7}, {"text": "Hi", "created": created}])
        await ctx.sleep(60_000)
        return count

    cluster.work(agent)
    handle = await work.submit(False)
    await cluster.advance(120)
    assert expected in (await cluster.client.tasks.get(handle.task_id)).parked
    assert await (await work.submit(True)).result() == 2
