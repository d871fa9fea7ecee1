"""Durable output."""

from coord.client import OutputChunk
from tests.combination.parts import Feature
from tests.combination.world import WORK


class Output(Feature):
    name = "output"
    options = {"durable_output": True}

    async def prepare(self):
        self.streams = {}

    def in_call(self, ctx, call):
        ctx.emit(call.text)

    async def inspect(self, task):
        if task.spec.type in WORK:
            *events, _end = [event async for event in self.client.tasks.stream(task.task_id)]
            chunks = [one.value if isinstance(one, OutputChunk) else one for one in events]
            self.streams[task.task_id] = chunks

    async def took_effect(self):
        return any(self.streams.values())
