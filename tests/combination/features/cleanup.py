"""Each run registers a cleanup between its two calls to the model."""

import asyncio

from agentnode import Context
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
        self.removals = []  # the task whose resource was removed, and when

    def declare(self, program):
        @program.agent.task(**program.basics)
        async def tidy(ctx: Context, task_id: str) -> None:
            self.ran.append((task_id, ctx.exit_state, self.trial.now()))
            await asyncio.sleep(3)  # it must not end just as the event `purge` strikes
            self.removals.append((task_id, self.trial.now()))

        program.tidy = tidy

    async def between_calls(self, ctx, program, answer):
        await ctx.on_exit(program.tidy, ctx.task_id)
        self.registered.add(ctx.task_id)

    async def took_effect(self):
        return bool(self.ran)
