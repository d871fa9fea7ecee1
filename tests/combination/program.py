"""The application that a case generates: two model calls, with the features around them."""

from contextlib import AsyncExitStack

from agentnode import Agent, Context, Result, Retry, days
from tests.combination.parts import left_out
from tests.combination.world import QUEUE, WORK, Answer, Order


class Program:
    """One release of the application: "first", "second" or "canary"."""

    def __init__(self, trial, release: str, *, is_renamed: bool = False) -> None:
        self.trial, self.release = trial, release
        self.features = list(trial.features.values())
        options = {"version": release if trial.has("versions") else ""}
        for feature in self.features:
            options |= feature.agent_options(self)
        self.agent = Agent(queue=QUEUE, **options)
        self.basics = {"retry": Retry(trial.event.max_attempts), "retention_ms": days(2)}
        self.options = {**self.basics, "limits": {}}
        if is_renamed:
            self.options |= {"name": WORK[1], "aliases": [WORK[0]]}
        for feature in self.features:
            self.options |= feature.options
            self.options["limits"] |= feature.limits
        for part in *self.features, trial.origin:
            part.declare(self)

    def handler(self):
        async def work(ctx: Context, order: Order) -> Result[Answer]:
            return await self.serve(ctx, order)

        return work

    async def serve(self, ctx: Context, order: Order) -> Result[Answer]:
        answer = Answer(order, [await self.ask(ctx, order, "first")])
        for part in *self.features, self.trial.origin:
            await part.between_calls(ctx, self, answer)
        answer.drafts.append(await self.ask(ctx, order, "last"))
        commit = {}
        for feature in self.features:
            commit |= feature.commit(ctx)
        return Result(answer, **commit)

    async def ask(self, ctx: Context, order: Order, stage: str, minutes: int = 2) -> str:
        program = left_out(self)

        async def model(order: Order, stage: str) -> str:
            return await program().call_model(ctx, order, stage, minutes)

        return await ctx.step(model, order, stage)

    async def call_model(self, ctx: Context, order: Order, stage: str, minutes: int) -> str:
        async with AsyncExitStack() as blocks:
            for feature in self.features:
                await blocks.enter_async_context(feature.around_call(ctx, order))
            call = self.trial.model.begin(ctx, order, stage, self.release)
            for feature in self.features:
                feature.in_call(ctx, call)
            return await self.trial.model.respond(call, minutes)
