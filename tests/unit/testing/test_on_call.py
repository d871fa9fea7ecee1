"""What an operator can see of a workflow: inputs, retries, pending decisions and budgets."""

from __future__ import annotations

import json
from typing import Any

import pytest

from agentnode import Agent, Context, Node, Result, Retry, approve, hours
from coord.client import Budget, WorkflowFailedError
from coord.testing import LocalCluster
from tests.support.observers import Ledger
from tests.support.outages import Shop, follow_advice, shop

__all__ = ["shop"]


async def test_inputs_are_shown(cluster: LocalCluster, shop: Shop) -> None:
    @shop.agent.task()
    async def count(number: int) -> Result[int]:
        return Result(number + 1, facts={"enough": number == 2})

    @shop.agent.workflow()
    def inner(text: str, number: int) -> Node[int]:
        rounds = count.node(number)
        return rounds.loop(until=rounds.facts["enough"], max_iterations=9)

    @shop.agent.workflow()
    def flow(topic: str) -> Node[int]:
        return inner.node(shop.node("b", shop.node("a", topic)), 0)

    cluster.work(shop.agent)
    handle, client = await flow.start("raft", id="w"), cluster.client
    await handle.result()
    assert b"raft" in (await handle.info()).input
    child = await client.workflows.get("w/inner")
    assert json.loads(child.input) == {"text": "b(a(raft))", "number": 0}
    tasks = [await client.tasks.get(one.task_id) for one in await client.tasks.list(queue="q")]
    assert [(one.workflow_id, one.node, json.loads(one.input)) for one in tasks] == [
        ("w", "a", {"name": "a", "before": "raft"}),
        ("w", "b", ["b", "a(raft)"]),
        *[("w/inner", "count", number) for number in range(3)],
    ]


async def test_the_history_has_failed_attempts(cluster: LocalCluster, shop: Shop) -> None:
    @shop.agent.task(retry=Retry(3))
    async def flaky() -> None:
        shop.runs["flaky"] += 1
        if shop.runs["flaky"] < 3:
            raise ConnectionError("refused")

    @shop.agent.workflow()
    def flow() -> None:
        flaky.node()

    cluster.work(shop.agent)
    handle = await flow.start()
    await handle.result()
    task_id = (await handle.info()).node("flaky").task_ids[0]
    retries = [one for one in await handle.history() if one.kind == "RETRYING"]
    assert [(one.node, one.detail) for one in retries] == [
        ("flaky", f"attempt {number} of {task_id}: ConnectionError: refused") for number in (1, 2)
    ]


async def test_approvals_lists_what_waits_for_a_person(
    cluster: LocalCluster, shop: Shop, monkeypatch: pytest.MonkeyPatch
) -> None:
    @shop.agent.workflow()
    def flow() -> Any:
        shop.work.options(retry=Retry(1, on_exhausted="ask")).node("a").named("a")
        boss = approve("boss", question="Pay?", quorum=2, timeout=hours(1))
        return shop.node("pay").when(boss.approved)

    monkeypatch.setattr("coord.core.explain.workflow._LOOKED_AT", 1)
    monkeypatch.setattr("coord.client.paging.PAGE_ROWS", 3)
    shop.broken = {"a"}
    cluster.work(shop.agent)
    first, _ = await flow.start(id="w1"), await flow.start(id="w2")
    await cluster.advance(5)
    await first.decide("boss", by="ann")
    workflows = cluster.client.workflows
    found = await workflows.approvals()
    assert [(one.workflow_id, one.node, one.kind, one.approved_by) for one in found] == [
        ("w2", "a", "dead_task", ()),
        ("w2", "boss", "approval", ()),
        ("w1", "a", "dead_task", ()),
        ("w1", "boss", "approval", ("ann",)),
    ]
    assert found[0].question.endswith("a is down")
    assert (found[1].question, found[1].due_unix_ms - found[1].since_unix_ms) == ("Pay?", 3_600_000)
    assert (await workflows.approvals(limit=1), await workflows.approvals("other")) == (
        found[:1],
        [],
    )
    shop.broken.clear()
    assert await follow_advice(cluster, (await first.explain()).nodes[0].reason) == ["retry"]
    await first.decide("boss", by="bob")
    assert {one.workflow_id for one in await workflows.approvals()} == {"w2"}


async def test_a_list_shows_an_exhausted_budget(cluster: LocalCluster, shop: Shop) -> None:
    costly = shop.work.options(limits={"tokens": 6})

    @shop.agent.workflow()
    def inner() -> Node[str]:
        return costly.node("b", costly.node("a"))

    @shop.agent.workflow()
    def flow() -> Node[str]:
        return inner.node()

    await cluster.client.limits.set("tokens", budget=Budget(10))
    cluster.work(shop.agent)
    handle = await flow.start()
    await cluster.advance(10)
    stuck = "waiting for budget: limit 'tokens' has less than 6 of its budget left"
    assert [one.stuck for one in await cluster.client.workflows.list()] == [stuck, stuck]
    await cluster.client.limits.set("tokens", budget=Budget(20))
    await handle.result()
    assert (await handle.info()).stuck == ""


async def test_an_unfinished_effect_names_its_cause_and_remedy(cluster: LocalCluster) -> None:
    agent, outages, options = Agent(version=None), Ledger([OSError("503")]), {"repeatable": False}

    async def send() -> str:
        if outages:
            raise outages.pop()
        return "sent"

    @agent.task(max_attempts=3)
    async def mail(ctx: Context) -> str:
        return await ctx.once(send, key="mail", repeatable=options["repeatable"])

    @agent.workflow()
    def flow() -> Node[str]:
        return mail.node()

    cluster.work(agent)
    handle = await flow.start()
    with pytest.raises(WorkflowFailedError, match=r"raised OSError: 503.*repeatable=True"):
        await handle.result()
    options["repeatable"] = True
    await handle.redrive()
    assert await handle.result() == "sent"


async def test_a_list_shows_a_parked_task(cluster: LocalCluster) -> None:
    old, new = Agent(), Agent()

    @old.task()
    async def greet(name: str) -> None: ...

    @new.task(name="greet")
    async def greet_in(name: str, language: str) -> None: ...

    handle = await old.workflow(name="flow")(lambda: greet.node("Ada")).start()
    cluster.work(new)
    await cluster.settle()
    [listed] = await cluster.client.workflows.list()
    assert "is parked" in listed.stuck
    cluster.work(old)
    await handle.result()
    assert (await handle.info()).stuck == ""
