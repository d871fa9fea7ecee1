"""Model requests that are reported from their start."""

from collections import Counter
from contextlib import asynccontextmanager

from coord.client import Budget
from tests.combination.parts import Feature


class Requests(Feature):
    """Each call makes a rejected request, a billed one, and one that stays open until its lease
    ends. The amounts differ in size, so that the spending shows how often each was charged.

    The call is also inside a `ctx.limit` block of another budget, which charges 1 for an answer."""

    name = "requests"
    limits = {"requests": 1}
    price, guess = 1_000_000, 1_000
    block_cost = 1_000

    async def prepare(self):
        self.calls = Counter()
        await self.client.limits.set("requests", budget=Budget(10**12), by="tenant")
        await self.client.limits.set("blocks", budget=Budget(10**12), by="tenant")

    @asynccontextmanager
    async def around_call(self, ctx, order):
        async with ctx.limit("blocks", self.block_cost):
            yield
            ctx.charge("blocks", 1)

    def in_call(self, ctx, call):
        # Releases, with which this package also runs, do not have the module.
        from agentnode.handler.requests import begin_request

        rejected, billed, _ = [
            begin_request(ctx, model=self.name, estimate={"requests": self.guess}) for _ in range(3)
        ]
        rejected.rejected()
        billed.billed({"model": self.name, "output_tokens": self.price}, {"requests": self.price})
        self.calls[call.order.tenant] += 1

    async def took_effect(self):
        return self.calls["ann"] > 0
