"""An operator pauses all unfinished tasks for five minutes."""

import asyncio

from tests.combination.parts import Event


class Pause(Event):
    name = "pause"
    paused = ()

    async def strike(self):
        await self.trial.observe()
        self.paused = [task.task_id for task in self.trial.work if not task.finished]
        for task_id in self.paused:
            await self.client.tasks.pause(task_id)
        began = self.trial.now()
        await asyncio.sleep(300)
        self.period = range(began + 1, self.trial.now())
        for task_id in self.paused:
            await self.client.tasks.resume(task_id)

    async def took_effect(self):
        return bool(self.paused)
