"""An operator deletes all finished work: in the middle of a run, and again when it has finished."""

import asyncio

from coord.client import BulkAction, TaskFilter, WorkflowFilter
from tests.combination.parts import Event
from tests.combination.world import QUEUE


class Purge(Event):
    name = "purge"

    async def strike(self):
        await self.purge()
        await self.trial.origin.wait(self.run)
        await asyncio.sleep(5)
        await self.purge()

    async def purge(self):
        await self.trial.observe()
        for where in TaskFilter(queue=QUEUE), WorkflowFilter(name="flow"):
            await self.client.bulk.run(await self.client.bulk.count(BulkAction.DELETE, where))

    async def took_effect(self):
        return self.call.task_id not in {one.task_id for one in await self.client.tasks.list(QUEUE)}
