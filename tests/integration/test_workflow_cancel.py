"""A workflow is cancelled while its tasks run: a real worker hears how long they may go on."""

from __future__ import annotations

import asyncio
import importlib.util
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from coord.client import Client, EndingTask, HeartbeatItem, NodeState, WorkflowState
from coord.core.base.levels import HIGHEST_LEVEL
from coord.workflow.files import read_text
from tests.support.agent_processes import agent
from tests.support.rpc import LocalNode, local_node
from tests.support.waiting import eventually

pytestmark = pytest.mark.integration

APP = """
import asyncio

from agentnode import Agent, Context, Node, TaskContext

agent = Agent()


@agent.task()
async def coroutine(ctx: Context) -> list[bool]:
    ctx.report_progress(0.5)
    while not ctx.cancelling:
        await asyncio.sleep(0.01)
    return [ctx.is_cancelled, 10_000 < ctx.grace_left_ms <= 60_000]


@agent.task()
def thread(ctx: TaskContext) -> list[bool]:
    ctx.report_progress(0.5)
    while not ctx.cancelling:
        ctx.cancelled.wait(0.01)
    return [ctx.is_cancelled, 10_000 < ctx.grace_left_ms <= 60_000]


@agent.task(process=True)
def process(ctx: TaskContext) -> list[bool]:
    return thread.function(ctx)


@agent.task()
async def undo(result: list[bool]) -> None: ...


@agent.workflow()
def flow() -> None:
    for one in (coroutine, thread, process):
        one.node().compensate(undo)
"""


@pytest.fixture
async def node() -> AsyncIterator[LocalNode]:
    async with local_node() as running:
        await eventually(lambda: running.server.state_machine.state.level == HIGHEST_LEVEL)
        yield running


@pytest.mark.slow
async def test_what_handlers_return_in_the_grace_counts(node: LocalNode, tmp_path: Path) -> None:
    (tmp_path / "app_of_flow.py").write_text(APP)
    spec = importlib.util.spec_from_file_location("app_of_flow", tmp_path / "app_of_flow.py")
    assert spec is not None
    assert spec.loader is not None
    app = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(app)
    run = ("run", "app_of_flow.py", "--endpoints", node.address, "--slots", "4")
    async with agent(tmp_path, *run), Client(node.address) as client, app.agent.connect(client):
        handle = await app.flow.start(id="f")
        for one in (await handle.info()).nodes:
            while (await client.tasks.get(one.task_ids[0])).progress_permille != 500:  # noqa: ASYNC110
                await asyncio.sleep(0.05)
        assert await handle.cancel("enough", grace_ms=60_000) is WorkflowState.CANCELLING
        ended = await client.workflows.wait("f", wait_ms=30_000)
        assert ended.state is WorkflowState.CANCELLED
        shown = await handle.info()
        assert {one.state for one in shown.nodes} == {NodeState.COMPENSATED}
        for one in shown.nodes:
            assert await client.workflows.results("f", one.name) == [b"[false,true]"]


async def test_a_task_that_has_just_arrived_is_told_of_once_it_is_taken(node: LocalNode) -> None:
    told: list[EndingTask] = []
    definition = read_text("name: w\nnodes: {a: {queue: q}}")
    async with (
        Client(node.address) as client,
        client.tasks.work(["q"], on_ending=told.append) as work,
    ):
        await client.workflows.start(definition, workflow_id="w")
        await eventually(lambda: work.in_use == 1)
        await client.workflows.cancel("w", "enough", grace_ms=60_000)
        assert told == []
        task = await anext(work)
        await eventually(lambda: told != [])
        assert (told[0].task_id, told[0].reason) == (task.task_id, "cancelled: enough")
        assert 0 < told[0].grace_ms <= 60_000
        await work.complete(task, b"late")
        assert (await client.workflows.wait("w", wait_ms=30_000)).state is WorkflowState.CANCELLED


async def test_heartbeats_tell_of_the_grace(node: LocalNode) -> None:
    async with Client(node.address) as client:
        await client.workflows.start(read_text("name: w\nnodes: {a: {queue: q}}"), workflow_id="w")
        (task,) = await client.tasks.claim(["q"])
        beat = [HeartbeatItem(task.task_id, task.fencing_token)]
        (calm,) = await client.tasks.heartbeat(beat)
        assert (calm.ok, calm.grace_ms, calm.ending_reason) == (True, None, "")
        await client.workflows.cancel("w", "enough", grace_ms=60_000)
        (told,) = await client.tasks.heartbeat(beat)
        assert told.ok
        assert told.grace_ms is not None
        assert 0 < told.grace_ms <= 60_000
        assert told.ending_reason == "cancelled: enough"
        await client.tasks.complete(task, b"late")
        assert (await client.tasks.heartbeat(beat))[0].grace_ms is None
        assert (await client.workflows.wait("w", wait_ms=30_000)).state is WorkflowState.CANCELLED
