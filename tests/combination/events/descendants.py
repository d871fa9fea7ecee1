"""The model fails for a child until its parent is dead too. An operator retries only the parent."""

import asyncio

from tests.combination.catalog import ORIGINS
from tests.combination.origins.children import Child
from tests.combination.parts import Event


class RetryParent(Event):
    name = "retry_parent"
    impossible = {
        name: "no parent waits for the task"
        for name, origin in ORIGINS.items()
        if not issubclass(origin, Child)
    } | {"debounce": "it does not apply to a called child"}
    dead: tuple[str, ...] = ()

    async def strike(self):
        trial, run = self.trial, self.run
        trial.model.fails_for = set(run.tasks)
        await trial.origin.wait(run)
        trial.model.fails_for = set()
        await asyncio.sleep(20)  # the next run has started
        await trial.observe()
        self.dead = tuple(one for one, task in run.tasks.items() if task.state.name == "DEAD")
        run.retried = True
        await self.client.tasks.retry(run.root)

    async def took_effect(self):
        return self.call.task_id in self.dead and self.run.answer is not None
