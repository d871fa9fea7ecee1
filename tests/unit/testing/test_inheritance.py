"""Descendants and agents count against their tenant."""

import asyncio

import pytest
from structlog.testing import capture_logs

from agentnode import Agent, Context, PermanentError, gather, key, minutes
from coord.client import Budget, Rate
from coord.testing import LocalCluster
from tests.support.blobs import checked_state

TENANT = {"labels": {"tenant": key("tenant")}, "fairness": key("tenant")}


@pytest.fixture
async def cluster():
    async with LocalCluster() as cluster:
        await cluster.client.limits.set("tokens", budget=Budget(10**9), by="tenant")
        await cluster.client.limits.set("slot", slots=1, by="tenant")
        yield cluster
        checked_state(cluster)


async def spent(cluster):
    await cluster.settle()
    return {one.key: one.spent for one in await cluster.client.limits.keys("tokens") if one.spent}


def paying_agent():
    agent = Agent()

    @agent.task()
    async def pay(ctx: Context) -> tuple[dict[str, str], str]:
        ctx.charge("tokens", 1)
        return dict(ctx.labels), (await ctx.client.tasks.get(ctx.task_id)).spec.fairness_key

    @agent.workflow()
    def inner():
        return pay.node()

    @agent.workflow()
    def outer():
        return inner.node()

    return agent, pay, outer


@pytest.mark.parametrize("runs", [3, pytest.param(1000, marks=pytest.mark.long)])
async def test_every_kind_of_descendant_has_the_labels_and_the_tenant(cluster, runs):
    agent, pay, outer = paying_agent()

    @agent.task(**TENANT)
    async def parent(ctx: Context, tenant: str) -> list[tuple[dict[str, str], str]]:
        return [
            await ctx.call(pay),
            await ctx.call(pay.options(hedge_after_ms=minutes(9))),
            await ctx.call(outer),
            await (await pay.options(idempotency_key=ctx.task_id).submit()).result(),
        ]

    cluster.work(agent, slots=50)
    tenants = [f"t{number % 3}" for number in range(runs)]
    results = await gather(*await parent.map(tenants))
    assert list(results) == [[({"tenant": one}, one)] * 4 for one in tenants]
    assert await spent(cluster) == {one: 4 * tenants.count(one) for one in tenants}


async def test_a_child_keeps_what_it_sets(cluster):
    agent, pay, _ = paying_agent()

    @agent.task(labels={"tenant": "ann", "team": "a"}, fairness_key="ann")
    async def parent(ctx: Context) -> tuple[dict[str, str], str]:
        return await ctx.call(pay.options(labels={"tenant": "bob"}, fairness_key="bob"))

    cluster.work(agent)
    assert await (await parent.submit()).result() == ({"tenant": "bob", "team": "a"}, "bob")


async def test_nodes_and_forks_have_the_attributes_of_their_run(cluster):
    agent, _, outer = paying_agent()
    cluster.work(agent)
    run = await outer.start(attributes={"tenant": 7, "mailbox": "x"})
    assert await run.result() == ({"tenant": "7"}, "")
    await (await run.fork("inner")).result()
    assert await spent(cluster) == {"7": 2}


async def test_parents_with_different_labels_can_share_a_keyed_child(cluster):
    agent, pay, outer = paying_agent()

    @agent.task(**TENANT)
    async def parent(tenant: str) -> str:
        await outer.start(id="shared")
        return (await pay.options(idempotency_key="shared").submit()).task_id

    cluster.work(agent)
    assert len(set(await gather(*await parent.map(["ann", "bob"])))) == 1


@pytest.mark.slow
@pytest.mark.parametrize("how", ["submit", "call", "workflow", "block", "block after submit"])
async def test_a_child_does_not_wait_for_the_slot_of_its_ancestor(cluster, how):
    agent, running, most = Agent(), [], []

    @agent.task(limits={"slot": 1}, delay_ms=100)
    async def leaf(ctx: Context, number: int) -> None:
        running.append(tenant := ctx.labels["tenant"])
        most.append(running.count(tenant))
        await asyncio.sleep(1)
        running.remove(tenant)

    @agent.workflow()
    def flow():
        return leaf.map([1, 2])

    async def leaves(ctx: Context) -> list:
        keyed = {n: leaf.options(idempotency_key=f"{ctx.task_id}/{n}") for n in (1, 2)}
        return [await one.submit(number) for number, one in keyed.items()]

    @agent.task(limits={"slot": 1})
    async def middle(ctx: Context) -> None:
        await gather(*await leaves(ctx))

    @agent.task(limits={} if how.startswith("block") else {"slot": 1}, **TENANT)
    async def parent(ctx: Context, tenant: str) -> None:
        if how == "submit":
            await (await middle.options(idempotency_key=ctx.task_id).submit()).result()
        elif how == "call":
            await asyncio.gather(ctx.call(leaf, 1), ctx.call(leaf, 2))
        elif how == "workflow":
            await (await flow.start(id=f"of-{ctx.task_id}")).result()
        else:
            early = await leaves(ctx) if how == "block after submit" else []
            async with ctx.limit("slot"):
                await gather(*(early or await leaves(ctx)))

    cluster.work(agent, slots=20)
    for _ in range(2):
        runs = await parent.map(["ann", "bob"])
        await cluster.advance(seconds=20)
        assert [(await one.status()).name for one in runs] == ["COMPLETED"] * 2
    assert most == [1] * 8


async def test_a_long_line_of_labels_is_bounded_and_keeps_the_tenant(cluster):
    agent = Agent()

    @agent.task()
    async def descend(ctx: Context, depth: int) -> tuple[int, str]:
        if depth == 6:
            return len(ctx.labels), ctx.labels["tenant"]
        labels = {f"a{depth}-{number}": "x" for number in range(30)}
        return await ctx.call(descend.options(labels=labels), depth + 1)

    cluster.work(agent)
    task = await descend.options(labels={"tenant": "ann"}).submit(0)
    assert await task.result() == (64 + 30, "ann")


@pytest.mark.slow
async def test_an_agent_has_the_tenant_of_its_state_even_after_a_failure(cluster):
    agent, pay, _ = paying_agent()

    @agent.mailbox("chat", **TENANT)
    async def chat(ctx: Context, tenant: str = "") -> None:
        message = await ctx.receive_message(returns=str)
        if message.value == "fail":
            raise PermanentError("failed")
        await ctx.reply(message, await ctx.call(pay))
        ctx.restart(message.value)

    @agent.task(**TENANT)
    async def ask(ctx: Context, tenant: str, text: str) -> list:
        return await ctx.request("chat/1", text, returns=list)

    async def asked(text):
        return await (await ask.submit("sender", text)).result()

    cluster.work(agent)
    assert await asked("eve") == [{}, ""]
    assert await asked("eve") == [{"tenant": "eve"}, "eve"]
    await cluster.client.mailboxes.send("chat/1", "fail")
    with capture_logs() as logs:
        assert await asked("x" * 300) == [{"tenant": "eve"}, "eve"]
        assert await asked("") == [{"tenant": "eve"}, "eve"]
    assert any("no valid key" in one["event"] for one in logs)
    assert await asked("") == [{}, ""]
    assert await spent(cluster) == {"": 2, "eve": 3}


async def test_an_agent_has_the_tenant_in_its_name_from_the_first_message(cluster):
    agent, pay, _ = paying_agent()
    labels = {"tenant": key("mailbox.tenant"), "chat": key("mailbox.key")}

    @agent.mailbox("chat", labels=labels, fairness=key("mailbox.tenant"))
    async def chat(ctx: Context) -> None:
        await ctx.reply(await ctx.receive_message(), await ctx.call(pay))
        ctx.restart()

    cluster.work(agent)
    for _ in range(2):
        reply = await cluster.client.mailboxes.request("chat/acme/7", "hi")
        assert reply.json() == [{"tenant": "acme", "chat": "acme/7"}, "acme"]
    with pytest.raises(TypeError, match=r"mailbox\.tenant"):
        agent.mailbox("other", labels={"a": key("mailbox")})(lambda: None)


@pytest.mark.slow
@pytest.mark.parametrize("by", ["", "mailbox"])
@pytest.mark.parametrize("timeout_ms", [None, minutes(600)])
async def test_each_message_uses_a_rate_once(cluster, by, timeout_ms):
    agent, handled = Agent(), []
    await cluster.client.limits.set("calls", rate=Rate(5, minutes(600), burst=5), by=by)

    @agent.mailbox("chat", limits={"calls": 1})
    async def chat(ctx: Context) -> None:
        handled.append(await ctx.receive(returns=int, timeout_ms=timeout_ms))
        ctx.restart()

    cluster.work(agent)
    for number in range(8):
        await cluster.client.mailboxes.send("chat/1", number)
        await cluster.advance(seconds=5)
    assert handled == [0, 1, 2, 3, 4]
