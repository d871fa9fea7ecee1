"""Two steps share a key. It is only a name, so each of them has its own outcome."""

from tests.combination.parts import Feature


async def _repeat(text: str) -> str:
    return text


class SameKey(Feature):
    name = "same_key"

    async def between_calls(self, ctx, program, answer):
        answer.notes["repeated"] = [await ctx.step(_repeat, one, key="repeat") for one in "ab"]

    async def took_effect(self):
        return {tuple(run.answer.notes["repeated"]) for run in self.trial.runs if run.answer} == {
            ("a", "b")
        }
