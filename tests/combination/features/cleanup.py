"""Each run registers a cleanup between its two calls to the model. Some also start a child that
is due long after their end, and which their cleanup follows."""

import asyncio

from agentnode import Context, minutes
from tests.combination.parts import Feature


class Cleanup(Feature):
    name = "cleanup"
    impossible = {
        "revive": "a run cannot be retried after its cleanup",
        "fork": "a fork cannot share the cleanup of its source",
    }

    def __init__(self, trial):
        super().__init__(trial)
        self.registered, self.ran = set(), []
        self.postponed = set()  # the tasks that have such a child
        self.removals = []  # the task whose resource was removed, and when

    def declare(self, program):
        @program.agent.task(**program.basics)
        async def tidy(ctx: Context, task_id: str) -> None:
            self.ran.append((task_id, ctx.exit_state, self.trial.now()))
            await asyncio.sleep(3)  # it must not end just as the event `purge` strikes
            self.removals.append((task_id, self.trial.now()))

        @program.agent.task(**program.basics)
        async def follow_up() -> None:
            pass

        program.tidy, program.follow_up = tidy, follow_up

    async def between_calls(self, ctx, program, answer):
        await ctx.on_exit(program.tidy, ctx.task_id)
        self.registered.add(ctx.task_id)
        if answer.order.tenant.startswith("bob") or answer.order.item == "fig":
            self.postponed.add(ctx.task_id)
            await ctx.start(program.follow_up.options(delay_ms=minutes(20)))

    async def took_effect(self):
        return bool(self.ran)
