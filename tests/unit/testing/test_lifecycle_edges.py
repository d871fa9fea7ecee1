"""Inherited labels, slot depths and idle restarts, combined with other features."""

import asyncio

import pytest

from agentnode import Agent, Context, PermanentError, minutes
from coord.common.released_messages import RESTARTED
from tests.support.deployments import check_state, checked_cluster

ANN = {"tenant": "ann"}


@pytest.fixture
async def cluster():
    async with checked_cluster() as cluster:
        await cluster.client.limits.set("slot", slots=1, by="tenant")
        yield cluster


@pytest.mark.slow
@pytest.mark.parametrize("is_node", [False, True])
@pytest.mark.parametrize("root_holds", [False, True])
async def test_a_child_may_repeat_a_label_that_its_parent_inherited(cluster, root_holds, is_node):
    agent = Agent()

    @agent.task(limits={"slot": 1})
    async def leaf() -> str:
        return "done"

    @agent.task(limits={"slot": 1})
    async def middle(ctx: Context) -> str:
        labels = ctx.labels if root_holds else ANN
        return await (await leaf.options(labels=labels, idempotency_key="leaf").submit()).result()

    @agent.workflow()
    def flow():
        return middle.node()

    @agent.task(labels=ANN, limits={"slot": 1} if root_holds else {})
    async def root() -> str:
        child = middle.options(idempotency_key="middle")
        return await (await (flow.start(id="flow") if is_node else child.submit())).result()

    cluster.work(agent)
    assert await (await root.submit()).result(timeout_ms=10_000) == "done"


async def test_a_block_with_an_inherited_label_does_not_hold_up_a_child(cluster):
    agent = Agent()

    @agent.task()
    async def descend(ctx: Context, depth: int) -> str:
        if depth == 0:
            return await ctx.call(descend, 1)
        async with ctx.limit("slot"):
            if depth == 2:
                return "done"
            child = descend.options(labels=ANN, idempotency_key="child")
            return await (await child.submit(2)).result()

    cluster.work(agent)
    assert await (await descend.options(labels=ANN).submit(0)).result(timeout_ms=10_000) == "done"


async def test_a_block_excludes_an_earlier_child_that_sets_the_label(cluster):
    agent, events = Agent(), []

    @agent.task(labels=ANN, delay_ms=100)
    async def write(ctx: Context, who: str) -> None:
        if who == "parent":
            await write.options(idempotency_key="child").submit("child")
        async with ctx.limit("slot"):
            events.append(who)
            await asyncio.sleep(1)
            events.append(who)

    cluster.work(agent)
    await write.submit("parent")
    await cluster.advance(5)
    assert events == ["parent", "parent", "child", "child"]


async def test_successors_that_set_their_label_share_one_slot(cluster):
    agent, events = Agent(), []

    @agent.task(labels=ANN, limits={"slot": 1})
    async def page(number: int) -> None:
        events.append(number)
        if number < 2:
            await page.options(idempotency_key=f"after {number}").submit(number + 1)
        await asyncio.sleep(1)
        events.append(number)

    cluster.work(agent)
    await page.submit(0)
    await cluster.advance(5)
    assert events == [0, 0, 1, 1, 2, 2]


@pytest.mark.slow
@pytest.mark.parametrize("resumed", [False, True])
@pytest.mark.parametrize("child", ["new", "queued", "block"])
async def test_the_pause_of_a_key_covers_its_depths(cluster, child, resumed):
    agent, ran, client = Agent(), [], cluster.client

    @agent.task(queue="leaves", limits={} if child == "block" else {"slot": 1})
    async def leaf(ctx: Context) -> None:
        async with ctx.limit("slot"):
            ran.append(ctx.labels["tenant"])

    @agent.task(limits={"slot": 1})
    async def root(ctx: Context) -> None:
        await asyncio.sleep(0 if child == "queued" else 2)
        await leaf.options(idempotency_key=ctx.task_id).submit()

    await client.queues.configure("leaves")
    await client.queues.pause("leaves")
    cluster.work(agent)
    for tenant in "ann", "bob":
        await root.options(labels={"tenant": tenant}).submit()
    await cluster.advance(1)
    await client.limits.pause("slot", for_ms=20_000, key="ann")
    await client.queues.resume("leaves")
    await cluster.advance(5)
    assert ran == ["bob"]
    check_state(cluster)
    if resumed:
        await client.limits.resume("slot", key="ann")
    await cluster.advance(1 if resumed else 16)
    assert ran == ["bob", "ann"]


async def test_an_agent_sees_its_mailbox_label_and_its_child_does_not(cluster):
    agent = Agent()

    @agent.task()
    async def helper(ctx: Context) -> list:
        return [ctx.mailbox, dict(ctx.labels)]

    @agent.mailbox("chat", labels=ANN)
    async def chat(ctx: Context) -> None:
        message = await ctx.receive_message()
        await ctx.reply(message, [ctx.labels["mailbox"], *await ctx.call(helper)])

    cluster.work(agent)
    assert (await cluster.client.mailboxes.request("chat/1", "hi")).json() == ["chat/1", "", ANN]


async def test_a_child_with_the_labels_of_a_scheduled_run_can_be_retried(cluster):
    agent, tries = Agent(), []

    @agent.task()
    async def part(ctx: Context) -> None:
        tries.append(ctx.task_id)
        raise PermanentError("down")

    @agent.schedule("0 0 1 6 *", name="yearly", overlap="skip")
    @agent.task()
    async def report(ctx: Context) -> None:
        own = await ctx.client.tasks.get(ctx.task_id)
        await ctx.start(part.options(labels=own.spec.labels))
        await ctx.sleep(minutes(5))

    cluster.work(agent)
    await cluster.advance(1)
    await cluster.client.schedules.trigger("yearly")
    await cluster.advance(1)
    await cluster.client.tasks.retry(tries[0])
    await cluster.advance(1)
    assert len(tries) == 2


async def test_a_fork_names_its_source_however_many_labels_it_has(cluster):
    tasks = cluster.client.tasks
    source = await tasks.submit("q", b"", labels={str(number): "x" for number in range(32)})
    fork = await tasks.get((await tasks.fork(source.task_id, after=0)).task_id)
    assert fork.spec.labels["forked_from"] == f"{source.task_id}:0"


async def test_the_reason_of_a_release_is_not_taken_for_a_restart(cluster):
    agent, tasks = Agent(), cluster.client.tasks

    @agent.task()
    async def nap(ctx: Context) -> str:
        await ctx.sleep(minutes(1))
        return "awake"

    task = await nap.submit()
    (claim,) = await tasks.claim(["default"])
    await tasks.release(claim, reason=RESTARTED)
    cluster.work(agent)
    assert await task.result(timeout_ms=minutes(2)) == "awake"
