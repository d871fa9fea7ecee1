"""Versioned releases, alongside a canary that has no share of the runs."""

from tests.combination.parts import Feature
from tests.combination.program import Program


class Versions(Feature):
    name = "versions"

    async def accompany(self):
        await self.trial.until(2.5)
        self.trial.start_workers(Program(self.trial, "canary"))

    async def took_effect(self):
        return {"first", "canary"} <= {one.version for one in await self.client.deployments.list()}
