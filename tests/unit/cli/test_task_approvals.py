"""`coord task approvals`, `approve` and `reject`."""

from __future__ import annotations

import json

import pytest

from agentnode import Agent, Context
from coord.client import TaskFailedError
from tests.support.pages import Shell

agent = Agent()


@agent.task()
async def mail(ctx: Context, text: str) -> str:
    return await ctx.approve("send", text)


async def test_requests_are_listed_with_those_of_workflows_shown_in_full_and_decided(cluster):
    cluster.work(agent)
    run, text = (
        Shell(cluster.client.endpoints).run,
        "Dear Ada,\n\x1b[2J" + "word " * 100 + "Goodbye",
    )
    first, second = await mail.map([text, "spam"])
    nodes = {"review": {"approve": {"question": "Ship it?"}}}
    await cluster.client.workflows.start({"name": "ship", "nodes": nodes})
    await cluster.advance(1)

    listed = await run("coord workflow approvals")
    shown = await run(f"coord task approvals {first.task_id}")
    assert all(part in listed for part in ("Ship it?", "Dear Ada", "spam"))
    assert "Goodbye" in shown
    assert "\x1b" not in listed + shown
    (one,) = json.loads(await run(f"coord task approvals {first.task_id} -o json"))["approvals"]
    assert one["content"] == text

    await run(f"coord task approve {first.task_id} send --request {one['request_id']}")
    await run(f"coord task reject {second.task_id} send --by ann --reason rude")
    assert await first.result() == text
    with pytest.raises(TaskFailedError, match="rejected by ann: rude"):
        await second.result()
    assert "no pending approvals" in await run("coord task approvals")
