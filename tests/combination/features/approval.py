"""A person approves the first draft, slowly enough that events find other runs suspended."""

import asyncio

from tests.combination.parts import Feature


class Approval(Feature):
    name = "approval"

    async def prepare(self):
        self.asked = asyncio.Event()
        self.trial.cleanup.callback(asyncio.create_task(self.review()).cancel)

    async def review(self):
        tasks = self.client.tasks
        while await self.asked.wait():
            await asyncio.sleep(47)
            self.asked.clear()
            for one in await tasks.approvals():
                await tasks.decide(one.task_id, one.name, approve=True, request_id=one.request_id)

    async def between_calls(self, ctx, program, answer):
        self.asked.set()
        answer.notes["approval"] = await ctx.approve("draft", answer.drafts[0])

    async def took_effect(self):
        return any(run.answer and run.answer.notes["approval"] for run in self.trial.runs)
