"""What logs, commands and pages say about outages, attempts, budgets, releases and costs."""

import asyncio
import json
import re

import pytest
from structlog.testing import capture_logs

from agentnode import Agent, Context, TaskContext
from agentnode.workspace.files import Files
from coord.client import Budget, Client
from coord.client.history.costs import Cost, price_text
from tests.support.dashboard import dashboard
from tests.support.pages import Shell


async def test_a_handler_that_has_ended_during_an_outage_is_not_stuck(cluster):
    agent, ended = Agent(), []

    @agent.task()
    async def edit(ctx: Context) -> None:
        try:
            async with ctx.workspace():
                await ctx.step(asyncio.sleep, 3)
        finally:
            ended.append(ctx.task_id)

    cluster.work(agent, lease_ttl_ms=5_000)
    handle = await edit.submit()
    await cluster.advance(1)
    with capture_logs() as logs:
        await cluster.lose_leader(20)
        await cluster.advance(120)
    await handle.result()
    events = [line["event"] for line in logs]
    assert (ended, "task dropped" in events) == ([handle.task_id] * 2, True)
    assert [one for one in events if "keeps its slot" in one] == []


@pytest.mark.parametrize("kind", ["effect", "lock", "plain"])
@pytest.mark.parametrize("outage_s", [25, 100])
async def test_a_handler_that_waits_for_the_cluster_is_not_stuck(cluster, kind, outage_s):
    agent = Agent()

    @agent.task()
    async def effect(ctx: Context) -> None:
        await asyncio.sleep(3)
        await ctx.once(asyncio.sleep, 0, key="send")

    @agent.task()
    async def lock(ctx: Context) -> None:
        async with ctx.lock("deploy"):
            await ctx.step(asyncio.sleep, 3)

    @agent.task()
    def plain(ctx: TaskContext) -> None:
        ctx.step(lambda: ctx._on_loop(asyncio.sleep(3)), key="nap")

    cluster.work(agent, lease_ttl_ms=5_000)
    await {"effect": effect, "lock": lock, "plain": plain}[kind].submit()
    await cluster.advance(1)
    with capture_logs() as logs:
        await cluster.lose_leader(outage_s)
        await cluster.advance(120)
    events = [line["event"] for line in logs]
    assert "task dropped" in events
    assert [one for one in events if "keeps its slot" in one] == []


async def test_a_cleanup_that_never_ends_is_reported_after_a_minute(cluster, monkeypatch):
    agent, may_close, close = Agent(), asyncio.Event(), Files.close

    async def close_late(files):
        await may_close.wait()
        await close(files)

    @agent.task()
    async def edit(ctx: Context) -> None:
        async with ctx.workspace():
            await ctx.step(asyncio.sleep, 30)

    monkeypatch.setattr(Files, "close", close_late)
    cluster.work(agent)
    handle = await edit.submit()
    await cluster.advance(1)
    with capture_logs() as logs:
        await handle.cancel()
        await cluster.advance(55)
        early = [line["event"] for line in logs if "keeps its slot" in line["event"]]
        await cluster.advance(30)
        late = [line["event"] for line in logs if "keeps its slot" in line["event"]]
    may_close.set()
    await cluster.advance(1)
    assert early == []
    assert late == ["handler has ended, but its cleanup has not finished and keeps its slot"]


async def test_the_list_names_a_limit_and_drops_the_error_of_a_completed_task(cluster):
    tasks = cluster.client.tasks
    await cluster.client.limits.set("tokens", budget=Budget(10))
    await tasks.submit("q", b"")
    await tasks.fail(*await tasks.claim(["q"]), "boom")
    await cluster.advance(60)
    await tasks.complete(*await tasks.claim(["q"]))
    await tasks.submit("q", b"", limits={"tokens": 10})
    said = await Shell(cluster.client.endpoints).run("coord task list")
    assert "boom" not in said
    assert re.search("ready .* may be waiting for limit tokens", said)


async def test_a_lost_lease_uses_no_attempt_anywhere() -> None:
    async with dashboard() as user:
        client = user.cluster.client
        run = Shell(client.endpoints).run
        task_id = (await client.tasks.submit("q", b"", max_attempts=1)).task_id
        await client.tasks.claim(["q"], lease_ttl_ms=1_000)
        await user.cluster.advance(5)
        (claim,) = await client.tasks.claim(["q"])
        said = (await client.tasks.explain(task_id)).summary
        assert "attempt 1 of 1 (not counting 1 with a lost lease) is running" in said
        await client.tasks.fail(claim, "boom")

        said = " ".join((await run(f"coord task explain {task_id}")).split())
        assert "1 of 1 attempts used, not counting 1 with a lost lease" in said
        assert re.search("attempts:? 1 of 1", said)
        assert re.search("attempt:? +1 of 1", await run(f"coord task get {task_id}"))
        assert " 1/1 " in await run("coord task list")
        assert "1 of 1" in (await user.get("task", id=task_id)).text
        found = json.loads(await run(f"coord task get {task_id} -o json"))
        assert (found["attempt"], found["max_attempts"], found["lost_leases"]) == (2, 1, 1)


async def test_a_spent_budget_names_the_command_that_raises_it(cluster):
    client = cluster.client
    for name, by, whose in ("all", "", ""), ("each", "tenant", " for tenant 'acme'"):
        await client.limits.set(name, budget=Budget(10), by=by)
        options = {"limits": {name: 10}, "labels": {"tenant": "acme"}}
        await client.tasks.submit(name, b"", **options)
        await client.tasks.complete(*await client.tasks.claim([name]))
        waiting = await client.tasks.submit(name, b"", **options)
        said = (await client.tasks.explain(waiting.task_id)).summary
        assert f"limit '{name}'{whose} has spent its budget of 10" in said
        await Shell(client.endpoints).run(said.split("`")[1].replace(" N", " 20"))
        assert len(await client.tasks.claim([name])) == 1


@pytest.mark.parametrize(
    ("tenant", "shown"),
    [("o'neil $(date)", r"'o'\''neil $(date)'"), ("zoë", "'zoë'"), ("a`b", r"$'a\140b'")],
)
async def test_that_command_has_no_tenant_that_a_shell_could_misread(cluster, tenant, shown):
    client, options = cluster.client, {"limits": {"each": 10}, "labels": {"tenant": tenant}}
    await client.limits.set("each", budget=Budget(10), by="tenant")
    await client.tasks.submit("q", b"", **options)
    await client.tasks.complete(*await client.tasks.claim(["q"]))
    waiting = await client.tasks.submit("q", b"", **options)
    said = (await client.tasks.explain(waiting.task_id)).summary
    assert f"`coord limit set 'each' --key {shown} --budget N`" in said


async def test_the_fallback_is_mentioned_only_after_a_deploy() -> None:
    options = {"kind": "worker", "queues": ["q"]}
    old, new = ({**options, "labels": {"coord/release": one * 16}} for one in "ab")
    async with dashboard(), Client(**old) as worker:
        task = await worker.tasks.submit("q", b"")
        (claim,) = await worker.tasks.claim(["q"])
        await worker.tasks.suspend(claim, "wait", ["go"])
        before = await worker.tasks.explain(task.task_id)
        async with Client(**new) as deployed:
            await deployed.tasks.claim(["q"])
            after = await worker.tasks.explain(task.task_id)
    assert "release" not in before.summary
    assert f"falls back on release {'a' * 16}" in after.summary
    assert before.reasons == after.reasons == ("WAITING", "RELEASE")


def test_an_unknown_call_is_not_also_unpriced() -> None:
    cost = Cost(calls=3, unpriced_calls=1, unknown_calls=1, nano_usd=10**9)
    assert price_text(cost) == "$1.00 + 1 unknown"
    assert price_text(cost._replace(unpriced_calls=2)) == "$1.00 + 1 unpriced + 1 unknown"
    assert price_text(Cost(calls=1, unpriced_calls=1, unknown_calls=1)) == "unknown"
