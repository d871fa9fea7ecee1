"""Events that replace the workers."""

from tests.combination.parts import Event
from tests.combination.program import Program
from tests.combination.world import QUEUE, WORK
from tests.support.offline import checked


class Crash(Event):
    """The workers are killed, and the cluster loses its leader."""

    name = "crash"

    async def strike(self):
        self.trial.workers.kill()
        await self.trial.cluster.lose_leader(3)

    async def took_effect(self):
        return self.call.outcome == "interrupted"


class Deploy(Event):
    """A second release replaces the first. With versions, the first one finishes its runs."""

    name = "deploy"
    is_rename = False

    async def strike(self):
        trial = self.trial
        old, trial.program = trial.workers, Program(trial, "second", is_renamed=self.is_rename)
        report = await checked(self.client, trial.program.agent)
        assert report.is_safe, (report.groups, report.held_back)
        trial.workers = trial.start_workers(trial.program)
        await trial.cluster.advance(1)
        if trial.has("versions"):
            await self.client.deployments.set("second")
        else:
            await old.stop()

    async def took_effect(self):
        handed_over = self.trial.has("versions") or self.call.outcome == "interrupted"
        return handed_over and self.trial.model.calls[-1].release == "second"


class Rename(Deploy):
    """The second release renames the task, and lists its former name in `aliases`."""

    name = "rename"
    is_rename = True

    async def took_effect(self):
        types = await self.client.queues.task_types(QUEUE)
        return await super().took_effect() and any(WORK[0] in one.aliases for one in types)
