"""A task is found by its idempotency key."""

import asyncio
import json

import pytest

from agentnode import Agent, Context, Retry, TaskContext
from coord.cli.exits import CommandError
from coord.client import Client, InvalidArgumentError, PermissionDeniedError
from coord.testing import LocalCluster
from tests.support.pages import Shell

shop = Agent(queue="shop")


@shop.task()
async def refund(cents: int) -> int:
    return cents


@shop.task()
async def ship() -> None:
    pass


async def test_a_task_is_found_for_as_long_as_its_key_is_kept(cluster):
    assert await refund.find("order-7") is None
    assert await cluster.client.tasks.list() == []
    cluster.work(shop)
    submit = refund.options(idempotency_key="order-7").submit
    task_id = (await submit(5)).task_id
    for minutes in (0, 59, 23 * 60):  # the task itself is purged after ten
        await cluster.advance(minutes=minutes)
        found = await refund.find("order-7")
        assert (found.task_id, await found.result()) == (task_id, 5)
        assert await ship.find("order-7") is None
        assert await refund.options(queue="other").find("order-7") is None
    await cluster.advance(minutes=15)
    assert await refund.find("order-7") is None
    assert not (await submit(5)).existed


async def in_coroutine(ctx: Context) -> list[bool]:
    before = await asyncio.gather(refund.find("order-7"), refund.find("order-7"))
    await ctx.wait("go")
    return [any(before), bool(await refund.find("order-7"))]


def in_thread(ctx: TaskContext) -> list[bool]:
    before = asyncio.run(refund.find("order-7"))
    ctx.wait("go")
    return [bool(before), bool(asyncio.run(refund.find("order-7")))]


async def exists(key: str) -> bool:
    async with shop.connect():
        return bool(await refund.find(key))


def with_own_client(ctx: TaskContext) -> list[bool]:
    before = asyncio.run(exists("order-7"))
    ctx.wait("go")
    return [before, asyncio.run(exists("order-7"))]


async def in_step(ctx: Context) -> list[bool]:
    before = await ctx.step(exists, "order-7")
    await ctx.wait("go")
    return [before, await ctx.step(exists, "order-7")]


@pytest.mark.parametrize("handler", [in_coroutine, in_thread, with_own_client, in_step])
async def test_a_replay_gets_the_first_answer(cluster, handler):
    agent = Agent()
    work = agent.task(retry=Retry(1))(handler)
    cluster.work(agent)
    handle = await work.submit()
    while not (info := await handle.info()).waits_for:
        assert not info.finished, info.last_error
        await cluster.advance(seconds=1)
    await refund.options(idempotency_key="order-7").submit(5)
    await handle.signal("go")
    assert await handle.result() == [False, True]


async def test_the_command_and_invalid_keys(cluster):
    task = await cluster.client.tasks.submit("shop", idempotency_key="t1")
    run = Shell(cluster.client.endpoints).run
    assert (await run("coord task find t1 -q shop")).strip() == task.task_id
    assert json.loads(await run("coord task find t1 -q shop -o json")) == {"task_id": task.task_id}
    with pytest.raises(CommandError, match="no task in queue 'default'"):
        await run("coord task find t1")
    with pytest.raises(InvalidArgumentError, match="idempotency_key"):
        await refund.find("")
    with pytest.raises(TypeError, match="a string, not int"):
        await refund.find(7)


async def test_a_caller_must_be_allowed_to_read_the_queue():
    async with LocalCluster(roles=["worker"]) as cluster:
        admin = cluster.client
        await admin.auth.put_role("clerk", ["read queue:shop"])
        await admin.auth.put_user("ann", ["clerk"])
        task = await admin.tasks.submit("shop", idempotency_key="k")
        async with Client(token=(await admin.auth.create_token("ann")).text) as ann:
            assert await ann.tasks.find("shop", "k") == task.task_id
            with pytest.raises(PermissionDeniedError):
                await ann.tasks.find("payroll", "k")
