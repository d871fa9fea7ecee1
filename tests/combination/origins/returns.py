"""Tasks that return to their queue."""

from collections import Counter

from agentnode import Context, Result
from tests.combination.parts import Origin
from tests.combination.world import Answer, Order


class Retried(Origin):
    """Every task is cancelled before it starts, and then retried."""

    name = "retried"
    retries = 0

    async def start(self, run):
        delay = {} if self.trial.has("debounce") else {"delay_ms": 1_000}
        task = await self.trial.program.work.options(**delay).submit(run.order)
        run.root = task.task_id
        await task.cancel()
        self.retries += (await task.status()).name == "CANCELLED"
        await self.client.tasks.retry(run.root)

    async def took_effect(self):
        return self.retries == len(self.trial.timetable)


class Restarted(Origin):
    name = "restarted"
    restarts = 0

    def declare(self, program):
        @program.agent.task(labels=self.labels, **program.options)
        async def work(ctx: Context, order: Order, restarted: bool = False) -> Result[Answer]:
            if not restarted:
                self.restarts += 1
                ctx.restart(order, True)
            return await program.serve(ctx, order)

        program.work = work

    def payload(self, order):
        return self.trial.program.work.spec(order, True).payload

    async def took_effect(self):
        return self.restarts > 0


class Resumed(Origin):
    name = "resumed"
    resumed = False

    async def prepare(self):
        self.executions = Counter()

    async def between_calls(self, ctx, program, answer):
        self.executions[ctx.task_id] += 1
        await ctx.sleep(30_000)
        self.resumed |= self.executions[ctx.task_id] > 1

    async def took_effect(self):
        return self.resumed
