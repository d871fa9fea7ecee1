"""The 16-digit ids and tokens of a restored cluster pass unchanged through every layer."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator

import pytest

from agentnode import Agent, Context, ExecRunner, Results, Worker, WorkerConfig
from coord.core.cluster.hold import RESTORED
from coord.node.codec.snapshot import with_row
from coord.testing import LocalCluster
from tests.support.backup_files import chunks_of
from tests.support.pages import Shell

agent = Agent(queue="q")


@agent.task()
async def numbers(count: int) -> list[int]:
    return list(range(count))


@agent.task()
async def double(number: int) -> int:
    return 2 * number


@agent.task()
async def through_a_child(ctx: Context, number: int) -> int:
    return await ctx.step(abs, await ctx.call(double, number))


@agent.task()
async def total(results: Results[int]) -> int:
    return sum(await results.all())


@agent.workflow()
def fan_out(count: int) -> None:
    total.node(through_a_child.map(numbers.node(count).items))


@pytest.fixture
async def restored() -> AsyncIterator[LocalCluster]:
    async with LocalCluster() as cluster:
        machine = cluster._server.state_machine
        machine.restore(with_row(chunks_of(machine.machine), (RESTORED, ())))
        assert await cluster.client.cluster.resume()
        yield cluster


async def test_workflows_children_and_steps(restored: LocalCluster) -> None:
    restored.work(agent)
    run = await fan_out.start(3)
    await run.result()
    tasks = await restored.client.tasks.list()
    assert tasks[-1].result == b"6"
    assert {len(task.task_id) for task in tasks} == {17}


async def test_the_exec_protocol_and_the_command_line(restored: LocalCluster) -> None:
    client, shell = restored.client, Shell(restored.client.endpoints)
    low = await client.tasks.submit("exec", b"{}")
    high = await client.tasks.submit("exec", b"{}", priority=5)
    (first,) = await client.tasks.claim(["exec"])
    assert first.task_id == high.task_id
    await client.tasks.release(first)
    worker = Worker(client, ExecRunner(["cat"]), WorkerConfig(queues=("exec",)))
    running = asyncio.create_task(worker.run())
    # Virtual time keeps jumping while the program starts.
    given = json.loads(await client.tasks.result(high.task_id, timeout_ms=86_400_000))
    worker.stop()
    await running
    assert given["task_id"] == high.task_id
    assert 1 << 50 < given["fencing_token"] < 1 << 53
    shown = json.loads(await shell.run(f"coord task get {high.task_id} -o json"))
    assert f"t{shown['create_revision']}" == high.task_id
    assert low.task_id in await shell.run("coord task list")
