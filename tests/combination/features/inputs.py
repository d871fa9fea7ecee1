"""Recorded inputs, with a prompt that grows."""

from coord.client.runs.inputs import StepInputs
from tests.combination.parts import Feature

PROMPT = " ".join(map(str, range(100)))


def _count_words(prompt: str) -> int:
    return len(prompt.split())


class Inputs(Feature):
    name = "inputs"

    async def prepare(self):
        self.found = []

    def agent_options(self, program):
        return {"record_inputs": True}

    async def between_calls(self, ctx, program, answer):
        await ctx.step(_count_words, PROMPT)
        await ctx.step(_count_words, PROMPT + " more")
        entries = await self.client.journal.read(ctx.task_id)
        inputs = StepInputs(entries)
        self.found += [
            inputs.of(one.number) for one in entries if one.key.startswith("_count_words")
        ]

    async def took_effect(self):
        prompts = {one and (one.problem or one.value["prompt"]) for one in self.found}
        return prompts == {PROMPT, PROMPT + " more"}
