"""Tasks that a client creates."""

import json
from dataclasses import asdict

from agentnode import days
from tests.combination.features.cache import Cache
from tests.combination.parts import Origin
from tests.combination.world import QUEUE, Order


class Submit(Origin):
    name = "submit"

    async def took_effect(self):
        return all(task.spec.payload_form for task in self.trial.work)


class ByName(Origin):
    """As the command line, the HTTP API and MCP submit."""

    name = "by_name"

    def payload(self, order):
        return json.dumps(asdict(order)).encode()

    async def start(self, run):
        payload = self.payload(run.order)
        task = await self.client.tasks.submit(QUEUE, payload, type="work", retention_ms=days(2))
        run.root = task.task_id

    async def took_effect(self):
        return not any(task.spec.payload_form for task in self.trial.work)


class Forked(Origin):
    """Every run is a fork of its tenant's previous one, with a new payload."""

    name = "forked"

    async def warm_up(self):
        self.samples = {one: self.trial.add_run(Order(one, "sample")) for one in self.trial.tenants}
        for sample in self.samples.values():
            await super().start(sample)

    async def accompany(self):
        # A fork needs its source, and keeps its version.
        if self.trial.has("purge", "deploy", "rename"):
            await self.trial.until(40)
            await self.warm_up()

    async def start(self, run):
        run.root = await self.fork(self.samples[run.order.tenant], 0, run.order)
        self.samples[run.order.tenant] = run

    async def took_effect(self):
        return all("forked_from" in run.work[0].spec.labels for run in self.trial.timetable)


class CacheHit(Origin):
    """The result for jam is already cached, so its orders arrive while tea is being served."""

    name = "hit"
    brings = ("cache",)
    disabled_by = Cache.disabled_by

    async def warm_up(self):
        for tenant in self.trial.tenants:
            await self.start(self.trial.add_run(Order(tenant, "jam")))

    async def took_effect(self):
        return any(task.cached_from for task in self.trial.work)
