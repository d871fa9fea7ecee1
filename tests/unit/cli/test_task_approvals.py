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
    assert all(part in listed for part in ("Ship it?", "Dear Ada", "word word", "spam"))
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


async def test_a_signal_with_the_name_of_a_pending_approval_gets_a_warning(cluster, capsys):
    cluster.work(agent)
    run, task = Shell(cluster.client.endpoints).run, await mail.submit("Hello")
    await cluster.advance(1)
    for name, warns in ("other", False), ("send", True):
        await run(f"coord task signal {task.task_id} {name}")
        assert ("is still pending" in capsys.readouterr().err) == warns


async def test_the_preview_of_a_rerun_says_that_a_decision_is_lost(cluster):
    edited, run = Agent(), Shell(cluster.client.endpoints).run

    @edited.task(name="mail")
    async def shout(ctx: Context, text: str) -> str:
        return await ctx.approve("send", text.upper())

    async with cluster.work(agent):
        task = await mail.submit("Hello")
        await cluster.advance(1)
    cluster.work(edited)
    await task.decide("send")
    await cluster.advance(1)
    assert "needs a new decision" in await run("coord task resolve --all --rerun --dry-run")
