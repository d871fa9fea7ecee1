"""A user cancels a run, with a reason that imitates one of coord's own messages."""

import asyncio
from functools import partial

from coord.client import TaskState
from tests.combination.parts import Event


class Cancel(Event):
    name = "cancel"
    reason = "no progress for 60000 ms"

    async def strike(self):
        await self.trial.origin.cancel(self.run, self.reason)
        self.run.cancelled_at = self.trial.now()

    async def took_effect(self):
        return self.call.outcome == "interrupted"


class Revive(Cancel):
    """All unfinished runs are cancelled by mistake, and retried newest first."""

    name = "revive"
    reason = "its agent has continued without it"
    impossible = {"node": "a cancelled workflow cannot be resumed"}

    async def strike(self):
        trial = self.trial
        runs = [run for run in trial.runs if run.tasks and not run.tasks[run.root].finished]
        for run in reversed(runs):
            await trial.origin.cancel(run, self.reason)
        await asyncio.sleep(10)
        for run in reversed(runs):
            run.retried = True
            state = await trial.insist(partial(self.client.tasks.retry, run.root))
            began = any(call.task_id == run.root for call in trial.model.calls)
            if trial.origin.name == "mailbox" and state is TaskState.CANCELLED and not began:
                run.root = ""  # the agent's next instance has received the order, and must answer
