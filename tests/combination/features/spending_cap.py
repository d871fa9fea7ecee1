"""A hard budget that admits one model request of a tenant in each period."""

from collections import defaultdict

from coord.client import Budget
from tests.combination.parts import Feature, left_out


class SpendingCap(Feature):
    """Each run makes two requests in a row, so the second is postponed. Its task does not name the
    budget."""

    name = "cap"
    period_ms = 10_000

    async def prepare(self):
        self.sent = defaultdict(list)  # the times, by tenant
        self.tries = 0
        await self.client.limits.set(
            "cap", budget=Budget(1, self.period_ms, hard=True), by="tenant"
        )

    async def between_calls(self, ctx, program, answer):
        model = left_out(self)

        async def request(tenant: str, number: int) -> None:
            await model().request(ctx, tenant)

        for number in range(2):
            await ctx.step(request, answer.order.tenant, number)

    async def request(self, ctx, tenant: str) -> None:
        # Releases, with which this package also runs, do not have the modules.
        from agentnode.handler.admission import Admission
        from agentnode.handler.requests import begin_request

        self.tries += 1
        admission = Admission(ctx, {"cap": 1})
        try:
            await admission.wait()
            self.sent[tenant].append(self.trial.now())
            begin_request(ctx, model=self.name).billed({"model": self.name}, {"cap": 1})
        finally:
            admission.release()

    async def took_effect(self):
        return self.tries > sum(map(len, self.sent.values())) > 0
