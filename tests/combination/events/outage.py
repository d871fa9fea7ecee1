"""The model fails for one run until it is dead. An operator then resumes it."""

import asyncio

from tests.combination.parts import Event


class Retry(Event):
    name = "retry"

    async def strike(self):
        trial, run = self.trial, self.run
        trial.model.fails_for = set(run.tasks)
        await trial.origin.wait(run)
        trial.model.fails_for = set()
        await asyncio.sleep(20)  # the next run has started
        await trial.observe()
        run.retried = run.answer is None
        while any(task.state.name == "DEAD" for task in run.tasks.values()):
            await trial.insist(self.resume)
            await asyncio.sleep(60)  # a redrive skips runs that would overlap
            await trial.observe()
            if run.answer is not None:
                break  # what is still dead has lost a hedge, and cannot be retried

    async def resume(self):
        await self.trial.origin.retry(self.run)

    async def took_effect(self):
        return self.call.outcome == "failed" and self.run.retried


class Redrive(Retry):
    name = "redrive"

    async def resume(self):
        await self.trial.origin.redrive(self.run)
