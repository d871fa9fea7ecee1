"""No task waits for a slot that its ancestor holds, if either of them has inherited the label."""

import asyncio

import pytest

from agentnode import Agent, Context
from tests.support.deployments import check_state, checked_cluster

ANN, BOB = {"tenant": "ann"}, {"tenant": "bob"}

agent = Agent()


@pytest.fixture
async def cluster():
    async with checked_cluster() as cluster:
        await cluster.client.limits.set("slot", slots=1, by="tenant")
        cluster.work(agent, slots=20)
        yield cluster


@agent.task()
async def run(ctx: Context, path: list[str]) -> str:
    """Follow a path. Each of its words starts a descendant, or says how to hold the slot."""
    if not path:
        return "done"
    word, *rest = path
    if word == "block":
        async with ctx.limit("slot"):
            return await run.function(ctx, rest)
    if word == "sleep":
        await asyncio.sleep(1)
        return await run.function(ctx, rest)
    is_late = word.startswith("late ")  # the slot is taken once the descendant exists
    handle = await start(ctx, word.removeprefix("late "), rest)
    if not is_late:
        return await handle.result()
    await asyncio.sleep(0.5)
    async with ctx.limit("slot"):
        return await handle.result()


@agent.workflow()
def flow(path: list[str]):
    return run.node(path)


@agent.workflow()
def nested(path: list[str]):
    return flow.node(path)


async def start(ctx: Context, how: str, path: list[str]):
    kind, _, tenant = how.partition(" ")
    labels = {"": {}, "ann": ANN, "bob": BOB, "copied-bob": {**ctx.labels, **BOB}}[tenant]
    name = f"child-of-{ctx.task_id}"
    if kind in ("flow", "nested"):
        return await {"flow": flow, "nested": nested}[kind].start(path, id=name, attributes=labels)
    limits = {"slot": 1} if kind == "holder" else {}
    return await run.options(labels=labels, limits=limits, idempotency_key=name).submit(path)


PATHS = [
    "flow ann, block, holder ann",
    "nested ann, block, holder ann",
    "flow ann, block, task ann, block",
    "flow ann, late task ann, sleep, block",
    "holder ann, task ann, holder",
    "holder ann, flow ann, block",
    "holder ann, task bob, nested ann, block",
    "task ann, holder, task bob, holder ann",
    "holder ann, holder, task copied-bob, holder, holder bob",
    "task ann, late task, sleep, block",
    "task ann, late task, sleep, holder",
    "task ann, late task, task, sleep, block",
    "task ann, late flow, sleep, block",
    "task ann, late nested, sleep, block",
    "task ann, late flow, task, sleep, block, holder",
]


@pytest.mark.slow
@pytest.mark.parametrize("path", PATHS)
async def test_a_descendant_gets_a_slot(cluster, path):
    root = await run.submit(path.split(", "))
    assert await root.result(timeout_ms=60_000) == "done"
    check_state(cluster)


@pytest.mark.parametrize("path", ["holder ann, holder ann", "task ann, block, task, holder ann"])
async def test_tasks_that_both_set_the_label_compete(cluster, path):
    await run.submit(path.split(", "))
    await cluster.advance(minutes=1)
    (waiting,) = [one for one in await cluster.client.tasks.list() if not one.attempt]
    assert "LIMIT" in (await cluster.client.tasks.explain(waiting.task_id)).reasons


async def test_the_nodes_of_one_tenant_share_its_slot(cluster):
    runs = [await flow.start(["block", "sleep"], attributes=ANN) for _ in range(3)]
    await cluster.advance(1.5)
    assert sum([(await one.status()).finished for one in runs]) == 1


async def test_a_fork_has_inherited_what_its_source_has(cluster):
    root = await run.submit(["task ann", "task", "block", "holder ann"])
    await root.result()
    source = (await cluster.client.tasks.list())[2]
    fork = await cluster.client.tasks.fork(
        source.task_id, after=0, payload=b'["block", "task ann", "block"]'
    )
    assert await cluster.client.tasks.result(fork.task_id, 60_000) == b'"done"'
    check_state(cluster)
    await cluster.advance(days=2)
    check_state(cluster)
    assert not await cluster.client.tasks.list()
