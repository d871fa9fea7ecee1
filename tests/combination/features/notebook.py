"""A step writes the time and a random ID into a list, which every replay must find unchanged."""

from agentnode import PermanentError
from tests.combination.parts import Feature


class Notebook(Feature):
    name = "notebook"
    impossible = {"strict": "a strict step may not change its arguments"}

    async def prepare(self):
        self.has_written = False

    async def between_calls(self, ctx, program, answer):
        def write_down(notebook: list[str], line: str) -> str:
            notebook.append(line)
            return line

        notebook, line = [], f"{await ctx.now()} {await ctx.uuid()}"
        first = await ctx.step(write_down, notebook, line, key="notebook")
        if [first] != notebook or first != line:
            raise PermanentError(f"wrote {first}, but the replay has {line} and {notebook}")
        self.has_written = True

    async def took_effect(self):
        return self.has_written
