"""Events that replace the workers."""

from tests.combination.parts import Event
from tests.combination.program import Program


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

    async def strike(self):
        from tests.support.offline import checked  # older releases import this module too

        trial = self.trial
        old, trial.program = trial.workers, Program(trial, "second")
        report = await checked(self.client, trial.program.agent)
        assert report.is_safe, report.groups
        trial.workers = trial.start_workers(trial.program)
        await trial.cluster.advance(1)
        if trial.has("versions"):
            await self.client.deployments.set("second")
        else:
            await old.stop()

    async def took_effect(self):
        handed_over = self.trial.has("versions") or self.call.outcome == "interrupted"
        return handed_over and self.trial.model.calls[-1].release == "second"
