"""`agent.run` and `agent.serve` on configured clusters, and the commands that find their runs."""

import asyncio
import json
from functools import partial

import pytest

from agentnode import Agent, Context
from agentnode.errors import WorkerRefusedError
from coord.client import Client, Credentials, PermissionDeniedError
from tests.support.coord_command import coord_here
from tests.support.rpc import local_node
from tests.support.secure_nodes import secure_cluster
from tests.support.secured import ADMIN

pytestmark = pytest.mark.integration


def application():
    agent, sent = Agent(), []

    @agent.task()
    async def double(number: int) -> int:
        return 2 * number

    @agent.task()
    async def job(ctx: Context, number: int) -> int:
        await ctx.once(sent.append, number, key="send")
        return await ctx.call(double, await ctx.step(abs, number))

    @agent.workflow()
    def flow(number: int):
        return job.node(number)

    return agent, job, flow, sent


@pytest.mark.slow
async def test_run_and_serve_on_a_secured_cluster(tmp_path, capsys):
    agent, job, flow, sent = application()
    run = partial(asyncio.to_thread, agent.run)
    async with secure_cluster(tmp_path) as cluster:

        async def connect(*roles):
            roots, name = cluster.certificates.authority.pem, "-".join(roles)
            async with Client(
                cluster.endpoints, credentials=Credentials(ADMIN.text, roots)
            ) as admin:
                await admin.auth.put_user(name, [f"{role}@shop" for role in roles])
                own = Credentials((await admin.auth.create_token(name)).text, roots)
            return agent.connect(cluster.endpoints, credentials=own, namespace="shop")

        for role, error in ("worker", PermissionDeniedError), ("submitter", WorkerRefusedError):
            async with await connect(role) as client:
                with pytest.raises(error, match="queue"):
                    await run(job, 1)
                assert await client.tasks.list() == []
        async with await connect("worker", "submitter"):
            assert await run(job, 1) == 2
            assert "to make this run resumable" not in capsys.readouterr().err
            async with agent.serve():
                for function in job, job, flow, flow:
                    assert await run(function, 2, id="a") == 4
                    with pytest.raises(ValueError, match="use a new id"):
                        await run(function, 3, id="a")
    assert sent == [1, 2, 2]


@pytest.mark.slow
async def test_commands_find_a_run_by_its_id(capsys, monkeypatch):
    agent, job, _, _ = application()
    monkeypatch.setattr("coord.cli.task_ids._PAGE_TASKS", 1)
    async with local_node() as node, agent.connect(node.address) as client:

        def task(words):
            options = "--endpoints", node.address, "-o", "json"
            return asyncio.to_thread(coord_here, capsys, "task", *words.split(), *options)

        await asyncio.to_thread(agent.run, job, 1, id="order-7")
        own = (await client.tasks.list())[0].task_id
        assert json.loads((await task("get order-7")).stdout)["task_id"] == own
        assert (await task(f"wait order-7 {own}")).returncode == 0
        assert "'order-8' was not found" in (await task("get order-8")).stderr
        other = (await client.tasks.submit("mail", b"", idempotency_key="order-7")).task_id
        assert f"{other} in queue 'mail', {own} in" in (await task("cancel order-7")).stderr
        monkeypatch.setattr("coord.cli.task_ids._MAX_PAGES", 1)
        assert "too many tasks" in (await task("cancel order-7")).stderr
        assert not (await client.tasks.get(other)).state.finished


async def test_serve_adds_automatic_slots(monkeypatch):
    def update(tuner, usage, lag_s, tasks):  # the machine's real load must not matter
        seen.append(tasks)
        tuner.slots = tasks + 1

    monkeypatch.setattr("agentnode.worker.load.tuner.SlotTuner.update", update)
    monkeypatch.setattr("agentnode.worker.load.monitor._TUNING_PERIOD_S", 0.02)
    agent, together, seen = Agent(), asyncio.Barrier(3), []

    @agent.task()
    async def meet(number: int) -> int:
        await together.wait()
        return number

    async with local_node() as node, agent.connect(node.address):
        async with agent.serve(slots="auto"):
            assert [await one.result() for one in await meet.map(range(3))] == [0, 1, 2]
        assert {1, 2} <= set(seen)
        with pytest.raises(ValueError, match='an integer or "auto"'):
            await agent.serve(slots="8").__aenter__()
