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
    agent = Agent(record_inputs=record_inputs)

    @agent.task()
    async def work(ctx: Context, is_fixed: bool):
        created = await ctx.now() if is_fixed else read()
        count = await ctx.step(ask, "small", [{"created": 7}, {"text": "Hi", "created": created}])
        await ctx.sleep(60_000)
        return count

    cluster.work(agent)
    handle = await work.submit(False)
    await cluster.advance(120)
    reason = (await cluster.client.tasks.get(handle.task_id)).parked
    assert expected in reason
    assert ("ctx.patched" in reason) == record_inputs  # no guard makes a time repeat itself
    assert await (await work.submit(True)).result() == 2


@pytest.mark.parametrize(
    ("content", "roles", "expected"),
    [
        ({"file": "a", "topics": ["law", "tax"]}, [], "another value for content.topics[0]"),
        ({"topics": ["tax", "law"]}, [], "another value for content.file"),
        ({"file": "a", "id": 1, "topics": ["tax", "law"]}, [], "another value for content.id"),
        ({"file": "a", "topics": ["tax", "law"]}, ["editor"], "other roles"),
        (b"\xff", [], "other content"),
    ],
)
async def test_the_reason_starts_with_what_differs_in_an_approval(app, content, roles, expected):
    async def review(ctx, content, roles):
        await ctx.approve("review", content, roles)
        return "approved"

    await app.deploy(review, {"file": "a", "topics": ["tax", "law"]}, [])
    await app.deploy(review, content, roles)
    await app.task.decide("review")
    await app.cluster.advance(60)
    reason = await app.parked()
    assert reason.partition(": ")[2].startswith(f"step 'approve review' has {expected}")
    assert "--rerun would discard it, even a rejection, and ask again" in reason
    await app.resolve(rerun=True)
    request = await app.task.wait_for_approval("review")
    await app.task.decide("review", request_id=request.request_id)
    await app.cluster.advance(60)
    assert await app.result() == "approved"


async def test_only_a_changed_value_is_blamed_on_the_clock(app):
    async def work(ctx, model):
        await ctx.step(ask, model, [await ctx.step(time.time)])
        await ctx.wait("go")

    await app.deploy(work, "small")
    await app.deploy(work, "large")
    await app.signal()
    assert "argument 'model'" in await app.parked()
    assert "current time" not in await app.parked()
