"""A counter for each tenant, which runs read and write under `ctx.lock`."""

import asyncio
from collections import defaultdict
from typing import NamedTuple

from tests.combination.parts import Feature, left_out
from tests.combination.world import QUEUE


class _Write(NamedTuple):
    task_id: str
    value: int
    token: int


class Lock(Feature):
    """A block lasts long enough that events find one run in it, and another waiting for it. An
    operator reruns the blocks that have lost their locks. A child outlasts each block."""

    name = "lock"
    block_ms = 80_000

    async def prepare(self):
        self.writes = defaultdict(list)  # by tenant
        self.working, self.overlaps = defaultdict(list), []
        self.entries, self.announcements = [], []  # the tenant, the holder, and when

    def declare(self, program):
        @program.agent.task(**program.basics)
        async def announce(tenant: str, holder: str) -> None:
            await asyncio.sleep(Lock.block_ms * 15 / 16_000)
            self.announcements.append((tenant, holder, self.trial.now()))

        program.announce = announce

    async def accompany(self):
        if self.trial.has("restore", "revive"):
            await self.trial.until(5)
            self.trial.cleanup.callback(asyncio.create_task(self.rerun_parked()).cancel)

    async def rerun_parked(self):
        while True:
            await asyncio.sleep(150)
            for task in await self.client.tasks.list(QUEUE, limit=100_000):
                if task.parked and task.return_cause == "LOST_LOCK":
                    await self.client.tasks.resolve(task.task_id, rerun=True)
                elif task.parked and task.return_cause == "STALE_OUTCOME":
                    await self.client.tasks.resolve(task.task_id, keep=True)

    async def between_calls(self, ctx, program, answer):
        feature, tenant = left_out(self), answer.order.tenant

        async def read_counter(tenant: str) -> int:
            feature().entries.append((tenant, ctx.task_id, feature().trial.now()))
            writes = feature().writes[tenant]
            return writes[-1].value if writes else 0

        async def write_counter(tenant: str, value: int, grant) -> None:
            feature().writes[tenant].append(_Write(ctx.task_id, value, grant.fencing_token))

        async def slow_to_stop(tenant: str) -> None:
            working = feature().working[tenant]
            feature().overlaps += [(one, ctx.task_id) for one in working]
            working.append(ctx.task_id)
            try:
                await asyncio.sleep(Lock.block_ms * 7 / 8_000)
            except asyncio.CancelledError:
                await asyncio.sleep(Lock.block_ms / 1_000)
                raise
            finally:
                working.remove(ctx.task_id)

        async def own_id() -> str:
            return ctx.task_id

        async with ctx.lock(f"counter/{tenant}") as grant:
            value = await ctx.step(read_counter, tenant)
            holder = await ctx.step(own_id)
            await ctx.sleep(self.block_ms // 8)
            child = asyncio.ensure_future(ctx.call(program.announce, tenant, holder))
            child.add_done_callback(lambda done: done.cancelled() or done.exception())
            await ctx.step(slow_to_stop, tenant)
            increased = await ctx.exec(["expr", str(value), "+", "1"], check=True)
            await ctx.step(write_counter, tenant, int(increased.stdout), grant)
        await child

    async def took_effect(self):
        return any(len(writes) > 1 for writes in self.writes.values())
