"""A person approves the first draft, slowly enough that events find other runs suspended. For
jam, the person also sends a comment, which the handler never reads."""

import asyncio

from tests.combination.parts import Feature


class Approval(Feature):
    name = "approval"

    async def prepare(self):
        self.asked = asyncio.Event()
        self.items, self.commented = {}, set()  # by task ID
        self.trial.cleanup.callback(asyncio.create_task(self.review()).cancel)

    async def review(self):
        tasks = self.client.tasks
        while await self.asked.wait():
            await asyncio.sleep(47)
            self.asked.clear()
            for one in await tasks.approvals():
                if self.items.get(one.task_id) == "jam":
                    await tasks.signal(one.task_id, "comment", "less sugar")
                    self.commented.add(one.task_id)
                await tasks.decide(one.task_id, one.name, approve=True, request_id=one.request_id)

    async def between_calls(self, ctx, program, answer):
        self.items[ctx.task_id] = answer.order.item
        self.asked.set()
        answer.notes["approval"] = await ctx.approve("draft", answer.drafts[0])

    async def took_effect(self):
        return any(run.answer and run.answer.notes["approval"] for run in self.trial.runs)
