"""An application's own executor, task factory and subprocess protocol work in its handlers."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
import uvloop

from agentnode import Agent, Context
from agentnode.base.work.activity import Activity, current_activity
from agentnode.base.work.loops import tracking_work
from agentnode.runners.loop import new_loop
from coord.testing import LocalCluster

LOOPS = [asyncio.new_event_loop, uvloop.new_event_loop]


def run(make_loop, work):
    with asyncio.Runner(loop_factory=make_loop) as runner:
        return runner.run(work)


@pytest.mark.parametrize(
    ("make_loop", "is_late"),
    [*[(one, False) for one in LOOPS], (asyncio.new_event_loop, True), (new_loop, True)],
)
def test_handlers_share_the_executor_that_the_application_has_set(make_loop, is_late):
    async def main():
        loop, own = asyncio.get_running_loop(), ThreadPoolExecutor(1)
        if not is_late:
            loop.set_default_executor(own)
        with tracking_work():
            if is_late:
                loop.set_default_executor(own)
            current_activity.set(Activity())
            seen = {await asyncio.to_thread(threading.get_ident) for _ in range(8)}
        assert seen == {own.submit(threading.get_ident).result()}

    run(make_loop, main())


@pytest.mark.parametrize("make_loop", [*LOOPS, new_loop])
def test_otherwise_an_attempt_has_its_own_pool(make_loop):
    async def main():
        with tracking_work():
            await asyncio.get_running_loop().shutdown_default_executor()  # it rejects further calls
            current_activity.set(Activity())
            return await asyncio.to_thread(abs, -1)

    assert run(make_loop, main()) == 1


class Collector(asyncio.SubprocessProtocol):
    def __init__(self):
        self.stdout, self.stderr, self.ended = bytearray(b">"), asyncio.Queue(), asyncio.Event()

    def pipe_data_received(self, fd, data):
        self.stdout += data

    def connection_lost(self, exc):
        self.ended.set()


async def greet() -> str:
    transport, protocol = await asyncio.get_running_loop().subprocess_exec(Collector, "echo", "hi")
    await protocol.ended.wait()
    transport.close()
    return protocol.stdout.decode()


async def test_a_protocol_keeps_its_attributes_under_a_lock(cluster):
    agent = Agent()

    @agent.task()
    async def deploy(ctx: Context) -> str:
        async with ctx.lock("deploy"):
            return await ctx.step(greet)

    cluster.work(agent)
    assert await (await deploy.submit()).result() == ">hi\n"


async def tenant(item: str) -> str:
    return asyncio.current_task().tenant


async def test_branches_have_what_a_task_factory_attaches():
    agent, loop = Agent(), asyncio.get_running_loop()

    def inheriting(loop, work, **options):
        task = asyncio.Task(work, loop=loop, **options)
        task.tenant = getattr(asyncio.current_task(loop), "tenant", "")
        return task

    @agent.task()
    async def bill(ctx: Context) -> list[str]:
        async def nested():
            return await asyncio.create_task(ctx.step(tenant, "b"))

        asyncio.current_task().tenant = "acme"
        return await asyncio.gather(ctx.step(tenant, "a"), nested())

    loop.set_task_factory(inheriting)
    async with LocalCluster() as cluster:
        cluster.work(agent)
        assert await (await bill.submit()).result() == ["acme", "acme"]
