"""A step outcome and a result that are large enough to be stored outside the state."""

import random

from tests.combination.parts import Feature


class Large(Feature):
    name = "large"

    @staticmethod
    async def scan(draft: str) -> str:
        return random.Random(draft).randbytes(4_000).hex()

    async def between_calls(self, ctx, program, answer):
        answer.notes["scan"] = await ctx.step(self.scan, answer.drafts[0])

    async def took_effect(self):
        return any(len(task.result) > 8_000 for task in self.trial.work)
