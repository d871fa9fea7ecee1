"""Named limits, which apply to each tenant separately."""

from collections import Counter

from agentnode import minutes
from coord.client import Budget, Rate
from coord.integrations.usage import charge_usage
from tests.combination.parts import Feature


class Slots(Feature):
    name = "slots"
    limits = {"slots": 1}

    async def prepare(self):
        await self.client.limits.set("slots", slots=self.trial.origin.holders, by="tenant")

    async def took_effect(self):
        named = all(self.name in task.spec.limits for task in self.trial.work)
        return named and self.trial.had_contention()


class Paced(Slots):
    name = "rate"
    limits = {"rate": 1}
    period_ms = minutes(1.5)

    async def prepare(self):
        await self.client.limits.set("rate", rate=Rate(1, self.period_ms, burst=1), by="tenant")


class Tokens(Feature):
    """A task that reports nothing pays its estimate, which is negligible next to the price."""

    name = "budget"
    limits = {"budget": 1}
    price = 1_000

    async def prepare(self):
        self.charged = Counter()
        await self.client.limits.set("budget", budget=Budget(10**9), by="tenant")

    def in_call(self, ctx, call):
        charge_usage(ctx, "budget", {"input_tokens": self.price})
        self.charged[call.order.tenant] += self.price

    async def took_effect(self):
        return self.charged["ann"] > 0
