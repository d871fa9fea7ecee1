"""`ctx.approve` across a deploy: no decision applies to content that the person has not seen."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from typing import Any

import pytest

from agentnode import Agent, Context
from coord.client import FailedPreconditionError
from tests.support.blobs import checked_state


@dataclass
class Refund:
    amount: int


def release(refund: Any) -> tuple[Agent, Any]:
    agent = Agent()

    @agent.task()
    async def pay(ctx: Context) -> int:
        approved, _ = await asyncio.gather(ctx.approve("pay", {7: [refund]}), ctx.sleep(60_000))
        return approved[7][0].amount

    return agent, pay


async def deploy(cluster, old: Any, new: Any, *, decided: bool) -> Any:
    """Return a run that the new code has tried to continue, and its old request."""
    agent, pay = release(old)
    async with cluster.work(agent):
        handle = await pay.submit()
        await cluster.advance(1)
    request = await handle.wait_for_approval("pay")
    if decided:
        await handle.decide("pay")
    cluster.work(release(new)[0])
    await cluster.advance(minutes=5)
    return handle, request


@pytest.mark.slow
@pytest.mark.parametrize("decided", [False, True])
async def test_keep_does_not_apply_a_decision_to_other_content(cluster, decided):
    handle, request = await deploy(cluster, Refund(40), Refund(900), decided=decided)
    tasks = cluster.client.tasks
    await tasks.resolve(handle.task_id, keep=True)
    await cluster.advance(1)
    assert "PARKED" in (await tasks.explain(handle.task_id)).reasons
    assert await tasks.approvals() == ([] if decided else [request])
    cluster.work(release(Refund(40))[0])  # a rollback
    await handle.decide("pay", request_id=request.request_id)
    assert await handle.result() == 40


@pytest.mark.slow
@pytest.mark.parametrize("decided", [False, True])
async def test_a_rerun_asks_again(cluster, decided):
    handle, old = await deploy(cluster, Refund(40), Refund(900), decided=decided)
    tasks = cluster.client.tasks
    await tasks.resolve(handle.task_id, rerun=True)
    await cluster.advance(minutes=5)
    checked_state(cluster)
    (new,) = await tasks.approvals()
    assert await tasks.approval_content(new) == {"7": [{"amount": 900}]}
    with pytest.raises(FailedPreconditionError):
        await handle.decide("pay", request_id=old.request_id, by="late")
    await handle.decide("pay", request_id=new.request_id)
    assert await handle.result() == 900


async def test_a_changed_default_does_not_change_what_was_approved(cluster):
    def by_default(default: int) -> Any:
        @dataclass
        class Usual:
            amount: int = default

        return Usual()

    handle, _ = await deploy(cluster, by_default(40), by_default(900), decided=True)
    assert "content['7'][0].amount" in (await handle.info()).parked
    cluster.work(release(by_default(40))[0])  # a rollback
    assert await handle.result() == 40


async def test_a_rerun_asks_again_for_every_decision_made_after_the_changed_step(cluster):
    def with_prompt(prompt: str) -> tuple[Agent, Any]:
        agent = Agent()

        @agent.task()
        async def both(ctx: Context) -> list[str]:
            first = asyncio.ensure_future(ctx.approve("first", "a"))
            await ctx.sleep(1_000)
            second = await ctx.approve("second", await ctx.step(shout, prompt))
            return [await first, second]

        return agent, both

    def shout(prompt: str) -> str:
        return prompt.upper()

    agent, both = with_prompt("old")
    async with cluster.work(agent):
        handle = await both.submit()
        await handle.wait_for_approval("second")
        await handle.decide("first")
        await cluster.advance(5)
    await handle.decide("second")
    cluster.work(with_prompt("new")[0])
    await cluster.advance(minutes=5)
    await cluster.client.tasks.resolve(handle.task_id, rerun=True)
    assert (await handle.wait_for_approval("second", timeout_ms=60_000)).summary == "NEW"
    checked_state(cluster)
    assert [one.name for one in await cluster.client.tasks.approvals()] == ["second", "first"]
    for one in reversed(await cluster.client.tasks.approvals()):
        await handle.decide(one.name, request_id=one.request_id)
    assert await handle.result() == ["a", "NEW"]
