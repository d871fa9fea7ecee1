"""One task, and workers with changing code for it."""

import asyncio
import inspect
import itertools

from agentnode import Agent, Context, Retry, TaskContext, service


@service
class Deploys:
    """`calls` lists the steps that ran. Each `write` returns a new text, as a model does."""

    def __init__(self, cluster):
        self.cluster, self.tasks = cluster, cluster.client.tasks
        self.calls = []
        self.task = self.workers = None
        self._numbers = itertools.count(1)

    def write(self, prompt) -> str:
        self.calls.append(f"write {prompt}")
        return f"{prompt} {next(self._numbers)}"

    def compose(self, prompt) -> str:
        return self.write(prompt)

    async def slowly(self, prompt, seconds) -> str:
        await asyncio.sleep(seconds)
        return self.write(f"{prompt}/{seconds}")

    def pay(self, text) -> None:
        self.calls.append(f"pay {text}")

    def log(self, text) -> None:
        self.calls.append(f"log {text}")

    async def deploy(self, body, *settings, seconds=30, **options):
        """Replace the worker by one that runs `body(ctx, *settings)`, and let time pass. The first
        deploy submits the task."""
        agent = self.agent = Agent(**options)

        async def in_coroutine(ctx: Context):
            return await body(ctx, *settings)

        def in_thread(ctx: TaskContext):
            return body(ctx, *settings)

        @agent.task()
        async def child(text: str) -> str:
            self.calls.append(f"child {text}")
            return text

        handler = in_coroutine if inspect.iscoroutinefunction(body) else in_thread
        self.work, self.child = agent.task(name="work", retry=Retry(1))(handler), child
        if self.workers is not None:
            await self.workers.stop()
        self.workers = self.cluster.work(agent, slots=50)
        self.task = self.task or await self.work.submit()
        await self.cluster.advance(seconds)

    async def signal(self, name="approved"):
        await self.task.signal(name)
        await self.cluster.advance(30)

    async def resolve(self, **how):
        await self.tasks.resolve(self.task.task_id, **how)
        await self.cluster.advance(30)

    async def parked(self):
        """Return why the task is parked, or ""."""
        return (await self.tasks.get(self.task.task_id)).parked

    async def result(self):
        assert not await self.parked()
        return await self.task.result(timeout_ms=60_000)
