"""Bob has his own amount of a budget, which is zero until an operator raises it."""

from coord.client import Budget
from tests.combination.parts import Feature


class Allowance(Feature):
    name = "allowance"
    limits = {"allowance": 1}

    async def prepare(self):
        await self.client.limits.set("allowance", budget=Budget(10**9), by="tenant")

    async def accompany(self):
        await self.trial.until(0)
        await self.client.limits.set_key_budget("allowance", "bob", 0)
        await self.trial.until(30)
        self.blocked = range(self.trial.opening, self.trial.now())
        await self.client.limits.set_key_budget("allowance", "bob", 1_000)

    async def took_effect(self):
        calls = self.trial.calls_by(lambda call: call.order.tenant)
        return calls["bob"][-1].began >= self.blocked.stop
