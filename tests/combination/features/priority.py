"""An operator gives each unfinished task a higher priority than all older ones."""

from tests.combination.parts import Feature


class Priority(Feature):
    name = "priority"

    async def accompany(self):
        self.changed = {}  # the tasks as they were, by their new priority
        await self.trial.until(4.1)
        await self.trial.observe()
        self.changed_at = self.trial.now()
        for priority, task in enumerate(self.trial.work, 1):
            if not task.finished:
                await self.client.tasks.set_priority(task.task_id, priority)
                self.changed[priority] = task

    async def took_effect(self):
        return bool(self.changed)
