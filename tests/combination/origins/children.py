"""Tasks that a parent calls. Only the parent names the tenant."""

from agentnode import Context
from tests.combination.parts import Origin
from tests.combination.world import Answer, Order


class Child(Origin):
    name = "child"
    hedge_after_ms = 0

    def declare(self, program):
        program.work = program.agent.task(**program.options)(program.handler())

        @program.agent.task(labels=self.labels, **program.basics)
        async def parent(ctx: Context, order: Order) -> Answer:
            return await ctx.call(program.work.options(hedge_after_ms=self.hedge_after_ms), order)

        program.parent = parent

    async def start(self, run):
        run.root = (await self.trial.program.parent.submit(run.order)).task_id

    async def took_effect(self):
        return all(run.work[0].task_id != run.root for run in self.trial.timetable)


class Hedge(Child):
    name = "hedge"
    hedge_after_ms = 1_000
    holders = 2
    disabled_by = {"rate": "the copy starts too late to tie with the first task"}
    impossible = {
        **dict.fromkeys(("ordered", "supersede"), "ctx.call refuses to hedge with a strategy"),
        "approval": "a hedged task may not ask, because each copy would",
        "board": "a hedged task may not write to a board",
        "effect": "a hedged task may not call ctx.once",
        "lock": "a hedged task may not call ctx.lock",
        "transaction": "a hedged task may not make a transaction",
        "request": "a hedged task may not receive, not even a reply",
    }

    async def took_effect(self):
        return any(len(run.work) == 2 for run in self.trial.runs)
