"""From the second request of a name on, a decision needs the ID of the request."""

from __future__ import annotations

from functools import partial
from typing import Any

import pytest

from agentnode import Agent, Context, Retry, WaitTimeoutError, hours
from coord.client import FailedPreconditionError, InvalidArgumentError, NodeState
from coord.core.base.levels import REQUEST_IDS_LEVEL
from coord.node.rpc import server
from coord.node.runtime.driver import Driver
from coord.testing import LocalCluster
from tests.support.blobs import checked_state
from tests.support.pages import Shell

agent = Agent()


@agent.task()
async def refunds(ctx: Context, names: list[str]) -> list[str]:
    return [await ctx.approve(name, f"refund {at}") for at, name in enumerate(names)]


@agent.task()
async def impatient(ctx: Context) -> int:
    try:
        return await ctx.approve("refund", 5, timeout_ms=hours(1))
    except WaitTimeoutError:
        return await ctx.approve("refund", 9000)


@agent.task()
async def restarting(ctx: Context, asks: list[bool]) -> None:
    if asks[0]:
        await ctx.approve("refund", len(asks))
    if asks[1:]:
        await ctx.restart(asks[1:])


@agent.task(retry=Retry(1))
async def strict_clerk(ctx: Context) -> int:
    await ctx.step(lambda: None, key="draft")
    return await ctx.approve("refund", 5)


async def needs_its_id(handle: Any) -> None:
    """Check that the next request is decided only with its ID, which the error gives."""
    request = await handle.wait_for_approval("refund")
    with pytest.raises(InvalidArgumentError, match=rf"pending: {request.request_id}\)") as refused:
        await handle.decide("refund", by="ann")
    assert refused.value.metadata["request_id"] == str(request.request_id)
    await handle.decide("refund", request_id=request.request_id)
    await handle.result()


async def decide_first(handle: Any, name: str = "refund", *, approve: bool = True) -> None:
    await handle.wait_for_approval(name)
    await handle.decide(name, approve, by="ann")


async def test_a_double_click_does_not_approve_the_next_request(cluster: LocalCluster) -> None:
    cluster.work(agent)
    handle = await refunds.submit(["refund", "letter", "refund"])
    await decide_first(handle)
    await decide_first(handle, "letter")
    await needs_its_id(handle)


async def test_a_late_decision_does_not_approve_the_next_request(cluster: LocalCluster) -> None:
    cluster.work(agent)
    handle = await impatient.submit()
    await cluster.advance(hours=2)
    await needs_its_id(handle)


async def test_a_request_counts_through_restarts(cluster: LocalCluster) -> None:
    cluster.work(agent)
    handle = await restarting.submit([False, True, False, True])
    await decide_first(handle)
    await needs_its_id(handle)


async def test_a_discarded_request_counts(cluster: LocalCluster) -> None:
    cluster.work(agent)
    handle = await strict_clerk.submit()
    await decide_first(handle, approve=False)
    await cluster.advance(minutes=1)
    await Shell(cluster.client.endpoints).run(f"coord task retry {handle.task_id} --from 1 --yes")
    await needs_its_id(handle)


async def test_a_run_that_began_at_the_last_level_needs_no_id(monkeypatch) -> None:
    monkeypatch.setattr(server, "Driver", partial(Driver, founding_level=REQUEST_IDS_LEVEL - 1))
    async with LocalCluster() as cluster:
        cluster.work(agent)
        handle = await refunds.submit(["refund", "refund"])
        await decide_first(handle)
        await Shell(cluster.client.endpoints).run("coord cluster level raise")
        await decide_first(handle)
        assert await handle.result() == ["refund 0", "refund 1"]


async def test_a_retried_approval_node_is_a_new_request(cluster: LocalCluster) -> None:
    workflows = cluster.client.workflows
    nodes = {"ok": {"approve": {"quorum": 2, "timeout_ms": 60_000}}}
    await workflows.start({"name": "pay", "nodes": nodes}, workflow_id="w")
    first = (await workflows.wait_for_approval("w", "ok")).request_id
    await workflows.decide("w", "ok", approve=True, by="ann")
    await cluster.advance(minutes=2)
    await workflows.retry("w", "ok")
    node = await workflows.wait_for_approval("w", "ok")
    assert [one.request_id for one in await workflows.approvals()] == [node.request_id]
    assert node.decisions == {}
    checked_state(cluster)
    with pytest.raises(InvalidArgumentError, match=rf"pending: {node.request_id}\)"):
        await workflows.decide("w", "ok", approve=True, by="bob")
    with pytest.raises(FailedPreconditionError, match="not the current request"):
        await workflows.decide("w", "ok", approve=True, by="bob", request_id=first)
    command = f"coord workflow decide w ok --request {node.request_id} --approve"
    assert command in str(await workflows.explain("w"))
    await Shell(cluster.client.endpoints).run(f"{command} --by ann")
    state = await workflows.decide("w", "ok", approve=True, by="bob", request_id=node.request_id)
    assert state is NodeState.DONE


async def test_an_id_does_not_apply_to_a_later_workflow_of_that_name(cluster: LocalCluster) -> None:
    workflows, flow = cluster.client.workflows, {"name": "pay", "nodes": {"ok": {"approve": {}}}}
    await workflows.start(flow, workflow_id="w", retention_ms=1_000)
    first = (await workflows.wait_for_approval("w", "ok")).request_id
    await workflows.decide("w", "ok", approve=True, request_id=first)
    await cluster.advance(minutes=1)
    await workflows.start(flow, workflow_id="w")
    with pytest.raises(FailedPreconditionError, match="not the current request"):
        await workflows.decide("w", "ok", approve=True, request_id=first)


async def test_each_round_of_a_loop_has_its_own_request(cluster: LocalCluster) -> None:
    workflows = cluster.client.workflows
    stored = await workflows.put({"name": "review", "nodes": {"ok": {"approve": {}}}})
    review = {"digest": stored.digest}
    loop = {"until": {"fact": "review.approved", "equals": True}, "max_iterations": 3}
    flow = {"name": "edit", "nodes": {"review": {"workflow": review, "loop": loop}}}
    await workflows.start(flow, workflow_id="w")
    (first,) = await workflows.approvals()
    for _ in range(2):
        await workflows.decide(first.workflow_id, "ok", approve=False)
        await cluster.advance(seconds=1)
    (second,) = await workflows.approvals()
    assert second.workflow_id == "w/review/2"
    with pytest.raises(FailedPreconditionError, match="not the current request"):
        await workflows.decide(second.workflow_id, "ok", approve=True, request_id=first.request_id)
