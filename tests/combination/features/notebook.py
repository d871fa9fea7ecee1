"""A step writes the time and a random ID into a list, which every replay must find unchanged."""

from agentnode import PermanentError
from tests.combination.parts import Feature


class Notebook(Feature):
    name = "notebook"

    async def prepare(self):
        self.has_written = False

    async def between_calls(self, ctx, program, answer):
        def write_down(notebook: list[str], line: str) -> list[str]:
            return [*notebook, line]

        line = f"{await ctx.now()} {await ctx.uuid()}"
        notebook = await ctx.step(write_down, [], line, key="notebook")
        if notebook != [line]:
            raise PermanentError(f"wrote {notebook}, but the replay has {line}")
        self.has_written = True

    async def took_effect(self):
        return self.has_written
