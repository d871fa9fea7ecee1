"""One task, workers with changing code for it, and the outside world that its steps see."""

import asyncio
import contextlib
import inspect
from collections import Counter

import pytest

from agentnode import Agent, Context, Retry, TaskContext, current_context, service


class World:
    """`ledger` lists what has happened. A name in `outages` fails that many more times."""

    def __init__(self):
        self.ledger, self.outages, self.keys = [], Counter(), []


world = World()


@service
class Log(list):
    """A list outside the run, which a step may capture and change."""


def act(what: str, *details) -> str:
    """Do something, unless its service is down."""
    if world.outages[what] > 0:
        world.outages[what] -= 1
        raise ConnectionError(f"{what} is down")
    world.ledger.append(" ".join(map(str, (what, *details))))
    return world.ledger[-1]


def write(prompt: str) -> str:
    return act("write", prompt)


def check(text: str) -> str:
    return act("check", text)


async def slowly(what: str, seconds: float) -> str:
    await asyncio.sleep(seconds)
    return act(what)


def charge(*details) -> str:
    """A provider that deduplicates, and whose reply gets lost during an outage."""
    world.keys.append(key := current_context().idempotency_key)
    if world.keys.count(key) == 1:
        world.ledger.append("charge")
    if world.outages["charge"] > 0:
        world.outages["charge"] -= 1
        raise TimeoutError("no reply")
    return "charged"


class App:
    def __init__(self, cluster):
        self.cluster, self.tasks = cluster, cluster.client.tasks
        self.task = self.workers = None

    def build(self, body, *settings, attempts=3, **options):
        self.agent = agent = Agent(**options)

        async def in_coroutine(ctx: Context):
            return await body(ctx, *settings)

        def in_thread(ctx: TaskContext):
            return body(ctx, *settings)

        @agent.task(retry=Retry(1))
        async def child(ctx: Context, what: str, setting: str = "") -> str:
            return await ctx.step(act, what)

        handler = in_coroutine if inspect.iscoroutinefunction(body) else in_thread
        self.work, self.child = (
            agent.task(name="work", retry=Retry(attempts), retention_ms=10**9)(handler),
            child,
        )
        return agent

    async def deploy(self, body, *settings, seconds=60, **options):
        """Replace the worker by one that runs `body(ctx, *settings)`, and let time pass. The first
        deploy submits the task."""
        agent = self.build(body, *settings, **options)
        if self.workers is not None:
            await self.workers.stop()
        self.workers = self.cluster.work(agent, slots=20)
        self.task = self.task or await self.work.submit()
        await self.cluster.advance(seconds)

    async def crash(self, seconds=60):
        self.workers.kill()
        await self.cluster.advance(seconds)

    async def signal(self, name="go"):
        await self.task.signal(name)
        await self.cluster.advance(60)

    async def resolve(self, **how):
        await self.tasks.resolve(self.task.task_id, **how)
        await self.cluster.advance(60)

    async def retry(self, **how):
        await self.tasks.retry(self.task.task_id, **how)
        await self.cluster.advance(60)

    async def get(self):
        return await self.tasks.get(self.task.task_id)

    async def parked(self):
        """Return why the task is parked, or ""."""
        return (await self.get()).parked

    async def error(self):
        """Return why the task is dead."""
        task = await self.get()
        assert task.state.name == "DEAD", task.parked or task.state
        return task.last_error

    async def result(self):
        task = await self.get()
        assert task.state.name == "COMPLETED", task.parked or task.last_error or task.state
        return await self.task.result()


@pytest.fixture
async def app(cluster):
    world.__init__()
    return App(cluster)


@contextlib.contextmanager
def claiming_as_last_release():
    """Let the cluster take the workers that claim in this block for those of 0.9.0, whose runs
    are spared."""
    with pytest.MonkeyPatch.context() as patch:
        for module in ("claims", "work_link"):
            patch.setattr(f"coord.client.tasks.{module}.JOURNAL_FORMAT", 6)
        yield
