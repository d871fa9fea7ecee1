"""The driver for agent runs on this store, through the SDK."""

from __future__ import annotations

import itertools
from contextlib import AsyncExitStack

from bench.apps.coord_agent import agent, agent_run
from bench.drivers.agent_runs import checked_runs
from bench.drivers.base import Driver
from bench.harness.job import Job
from bench.harness.load import Operation


class CoordSdkDriver(Driver):
    """Submits tasks as an application does."""

    def __init__(self) -> None:
        self._stack = AsyncExitStack()

    async def open(self, job: Job) -> None:
        await self._stack.enter_async_context(agent.connect(job.connect["endpoints"]))

    async def close(self) -> None:
        await self._stack.aclose()

    def op_agent_run(self, job: Job) -> Operation:
        task = agent_run
        if "retention_ms" in job.connect:
            task = task.options(retention_ms=int(job.connect["retention_ms"]))

        async def run(name: str, size: int) -> str:
            handle = await task.submit(name, size)
            return await handle.result()

        return checked_runs(job, run)

    def op_suspend(self, job: Job) -> Operation:
        """Submit a run that waits for a signal after its last step."""
        numbers = itertools.count()

        async def suspend(_: int) -> int:
            await agent_run.submit(f"{job.name}-{next(numbers)}", job.payload_bytes, suspend=True)
            return 1

        return suspend
