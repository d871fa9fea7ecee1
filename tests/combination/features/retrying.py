"""A step that `ctx.retrying` tries three times, and its compensation."""

import asyncio
from collections import defaultdict
from typing import NamedTuple

from agentnode import Agent, Retry
from tests.combination.parts import Feature, left_out


@Agent(queue="recalls").task()
async def _recall() -> None:
    """Each run looks for one, so that forks, deploys and restores also meet the step of `find`."""


class _Try(NamedTuple):
    at: int
    idempotency_key: str


class Retrying(Feature):
    """The warehouse fails twice for each request, and always for jam. The first backoff is spent
    in the worker. The second suspends the task, and events find other runs in it. The first
    try hangs until its timeout."""

    name = "retrying"
    max_tries = 3
    backoffs_ms = (1_000, 40_000)

    async def prepare(self):
        self.tries = defaultdict(list)  # by task ID
        self.apologies = {}  # the time, by task ID

    async def between_calls(self, ctx, program, answer):
        warehouse = left_out(self)

        async def reserve(item: str) -> str:
            return await warehouse().reserve(ctx, item)

        async def apologize() -> str:
            warehouse().apologies[ctx.task_id] = warehouse().trial.now()
            return "sorry"

        first_ms, second_ms = self.backoffs_ms
        retry = Retry(
            self.max_tries,
            backoff_initial_ms=first_ms,
            backoff_multiplier_permille=second_ms * 1_000 // first_ms,
            retry_jitter_permille=1,
        )
        if await _recall.find(answer.order.item):
            raise AssertionError("found a task that was never submitted")
        try:
            with ctx.retrying(retry, timeout_ms=20):
                answer.notes["stock"] = await ctx.step(reserve, answer.order.item)
        except ConnectionError, TimeoutError:
            answer.notes["stock"] = await ctx.step(apologize)

    async def reserve(self, ctx, item: str) -> str:
        # Reading `ctx.workflow_id` would keep the result out of the cache.
        tries, ids = self.tries[ctx.task_id], (ctx.task_id, ctx._held.workflow_id)
        tries.append(_Try(self.trial.now(), ctx.idempotency_key))
        # A fork may inherit failed tries, and then has fewer left.
        is_fork = any(run.source and run.root in ids for run in self.trial.runs)
        if item == "jam" or (len(tries) < self.max_tries and not is_fork):
            if len(tries) == 1:
                await asyncio.Event().wait()
            raise ConnectionError("the warehouse is down")
        return "reserved"

    async def took_effect(self):
        return any(len(tries) == self.max_tries for tries in self.tries.values())
